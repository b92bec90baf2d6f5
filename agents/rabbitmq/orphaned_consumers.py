"""Disconnect clients that consume from a deleted queue, so that they reconnect and redeclare it.

When a broker dies, the others delete its transient queues by name, one at a time. A client that reconnects quickly may
already have redeclared its queue, which is then deleted without notice. The client stays connected and receives
nothing: this is the service that "hangs after a failover until it is restarted".
"""

from __future__ import annotations

from collections import Counter

from quorate.agents.rabbitmq.ctl import ControlError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.broker import Broker, MayChange
    from quorate.agents.rabbitmq.ctl import Control

# Seconds for which depth-10 monitors scan after a connection between brokers has changed.
SCAN_PERIOD = 300.0
_CLOSE_REASON = "the queue that this client consumes from was deleted with its broker"
# A batched close_connection, because each CLI call costs half a second of CPU. It runs in the background, as each
# connection takes several milliseconds.
_CLOSE = (
    "Pids = [rabbit_misc:string_to_pid(Name) || Name <- [%s]],"
    ' spawn(fun() -> rabbit_networking:close_connections(Pids, "%s") end), ok.'
)
# Consumer counts also differ for a healthy client that keeps subscribing and cancelling. This confirms, twice, that a
# channel consumes from a queue whose record is gone or belongs to another process. Any error means "healthy".
_CONFIRM = """\
Deleted = fun(Queue) ->
  {resource, _, queue, Name} = Resource = amqqueue:get_name(Queue),
  nomatch = string:prefix(Name, "amq.rabbitmq.reply-to"),
  Pid = amqqueue:get_pid(Queue),
  case rabbit_amqqueue:lookup(Resource) of
    {error, not_found} -> true;
    {ok, Now} -> amqqueue:get_pid(Now) =/= Pid andalso rpc:call(node(Pid), erlang, is_process_alive, [Pid], 1000)
  end
end,
Maps = fun Maps(Term) when is_map(Term) -> [Term];
  Maps(Term) when is_tuple(Term) -> lists:flatmap(Maps, tuple_to_list(Term));
  Maps(_) -> []
end,
Orphans = fun(Channels) ->
  [{Channel, Tag, Queue} || Channel <- Channels,
    Map <- Maps(catch sys:get_state(rabbit_misc:string_to_pid(Channel), 1000)),
    {Tag, {Queue, _}} <- maps:to_list(Map), (catch Deleted(Queue)) =:= true]
end,
First = Orphans([%s]),
timer:sleep(500),
Second = Orphans(lists:usort([Channel || {Channel, _, _} <- First])),
[list_to_binary(Channel) || {Channel, _, _} = Each <- Second, lists:member(Each, First)].
"""
# The number of pids that fit on one command line.
_BATCH_SIZE = 1000


def schedule_scan(broker: Broker) -> None:
    """Make the depth-10 monitors scan for orphaned consumers until a scan succeeds after SCAN_PERIOD."""
    try:
        broker.state.links_changed.write(f"{broker.host.clock.time():.0f}")
    except OSError as error:
        broker.log.info(f"monitor: cannot schedule a scan for orphaned consumers: {error.strerror}")


def scan_if_scheduled(broker: Broker, may_change: MayChange) -> None:
    """Find and disconnect orphaned consumers. If a command fails, log it and leave them to the next monitor."""
    marker, control = broker.state.links_changed, broker.control()
    if not marker.exists() or not may_change("disconnect orphaned consumers"):
        return
    try:
        is_last = not 0 <= broker.host.clock.time() - float(marker.read()) < SCAN_PERIOD
        connections = _find_orphaned(control)
        _close_connections(control, connections)
        if is_last:
            marker.remove()
    except ControlError as error:
        broker.log.info(f"monitor: cannot scan for orphaned consumers: {error.reason}")
    except (OSError, ValueError):
        # The marker is corrupt.
        marker.remove()
    else:
        if connections:
            broker.log.warning(f"monitor: disconnected {len(connections)} client(s) consuming from deleted queues")


def _find_orphaned(control: Control) -> list[str]:
    """Return the pids of the connections that have an orphaned consumer."""
    first = _mismatched_channels(control)
    if not first:
        return []
    # The counts also differ briefly while a channel closes or a queue changes its leader.
    second = _mismatched_channels(control)
    vhosts = {channel: vhost for channel, (vhost, _) in first.items() if channel in second}
    reliable = {vhost for vhost in set(vhosts.values()) if _lists_all_consumers(control, vhost)}
    suspects = [channel for channel, vhost in vhosts.items() if vhost in reliable]
    return sorted({first[channel][1] for channel in _confirm_orphaned(control, suspects)})


def _confirm_orphaned(control: Control, channels: list[str]) -> list[str]:
    """Return those *channels* that consume from a deleted queue. Raises ControlError."""
    confirmed = []
    for first in range(0, len(channels), _BATCH_SIZE):
        batch = channels[first : first + _BATCH_SIZE]
        output = control.text("eval", " ".join(_CONFIRM.split()) % ",".join(f'"{name}"' for name in batch))
        confirmed += [name for name in batch if name in output]
    return confirmed


def _mismatched_channels(control: Control) -> dict[str, tuple[str, str]]:
    """Return ``{channel: (vhost, connection)}`` for the channels that count more consumers than the queues list."""
    counts, locations = {}, {}
    # Use the table format: the JSON formatter prints pids in a form that RabbitMQ cannot parse back.
    for line in _table(control, "list_channels", "pid", "connection", "vhost", "consumer_count"):
        name, connection, vhost, count = [*line.split("\t"), "", "", ""][:4]
        if count.isdecimal() and int(count):
            counts[name], locations[name] = int(count), (vhost, connection)
    registered = Counter[str]()
    for vhost in sorted({vhost for vhost, _ in locations.values()}):
        registered.update(_table(control, "list_consumers", "--vhost", vhost, "channel_pid"))
    return {name: locations[name] for name, count in counts.items() if count > registered[name]}


def _table(control: Control, *args: str) -> list[str]:
    return control.text(*args, "--no-table-headers").splitlines()


def _lists_all_consumers(control: Control, vhost: str) -> bool:
    """Return whether ``list_consumers`` is complete for *vhost*. It omits streams and leaderless quorum queues."""
    rows = control.rows("list_queues", "--vhost", vhost, "type", "state")
    return not any(
        row.get("type") == "stream" or (row.get("type") == "quorum" and row.get("state") != "running") for row in rows
    )


def _close_connections(control: Control, connections: list[str]) -> None:
    for first in range(0, len(connections), _BATCH_SIZE):
        pids = ",".join(f'"{pid}"' for pid in connections[first : first + _BATCH_SIZE])
        control.text("eval", _CLOSE % (pids, _CLOSE_REASON))
