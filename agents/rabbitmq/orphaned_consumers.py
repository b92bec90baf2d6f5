"""Clients that consume from a queue that is no more: they are disconnected, so that they come back and declare it.

When a broker dies, the others delete the queues that died with it, by name, one after the other. A client that came
back at once has declared its queue anew by then, loses it again, and is not told: its connection stands, and it waits
for ever. That is the service that "hangs after a failover until it is restarted".
"""

from __future__ import annotations

from collections import Counter

from quorate.agents.rabbitmq.ctl import ControlError
from quorate.lib.ocf.daemon import RUN_DIR

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.agent import RabbitMQ
    from quorate.agents.rabbitmq.ctl import Control

# Seconds for which the deep monitors look for such clients after a connection between brokers has changed.
UNSETTLED = 300.0
_WHY = "the queue that this client consumes from was deleted with its broker"
# What the tools' own close_connection does, for many: a call for each would take half a second of a processor. The
# broker goes on with it by itself, for each takes it some milliseconds.
_CLOSE = (
    "Them = [rabbit_misc:string_to_pid(Name) || Name <- [%s]],"
    ' spawn(fun() -> rabbit_networking:close_connections(Them, "%s") end), ok.'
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
# So many fit into one command.
_MANY = 1000


def expect(agent: RabbitMQ) -> None:
    """A broker came or went: the next deep monitors look for such clients."""
    try:
        agent.host.files.write(_path(agent), b"%.0f" % agent.host.clock.time())
    except OSError as error:
        agent.log.info(f"monitor: clients whose queues are deleted under them will not be looked for: {error.strerror}")


def look(agent: RabbitMQ, control: Control) -> None:
    """Disconnect them, if they are expected. Never raises: they wait for the next look then."""
    files, path = agent.host.files, _path(agent)
    if not files.exists(path) or not agent.may_change("disconnect orphaned consumers"):
        return
    try:
        if not 0 <= agent.host.clock.time() - float(files.read(path)) < UNSETTLED:
            files.remove(path)
            return
        found = deaf(control)
        close(control, found)
    except ControlError as error:
        agent.log.info(f"monitor: clients whose queues were deleted under them are not looked for: {error.reason}")
    except (OSError, ValueError):
        # Nothing that we have written down.
        files.remove(path)
    else:
        if found:
            agent.log.warning(
                f"monitor: {len(found)} clients waited at queues that had been deleted with their broker; they were"
                " disconnected, to declare them anew"
            )


def _path(agent: RabbitMQ) -> str:
    return f"{RUN_DIR}/{agent.context.instance}.unsettled"


def deaf(control: Control) -> list[str]:
    """The connections whose channels have more consumers than the queues know of. Raises ControlError."""
    seen = _lacking(control)
    if not seen:
        return []
    # One that is just ending looks the same, and one whose queue is just getting another leader.
    again = _lacking(control)
    left = {name: vhost for name, (vhost, _) in seen.items() if name in again}
    told = {vhost for vhost in set(left.values()) if _all_told(control, vhost)}
    suspects = [name for name, vhost in left.items() if vhost in told]
    return sorted({seen[name][1] for name in _confirm_orphaned(control, suspects)})


def _confirm_orphaned(control: Control, channels: list[str]) -> list[str]:
    """Return those *channels* that consume from a deleted queue. Raises ControlError."""
    confirmed = []
    for first in range(0, len(channels), _MANY):
        batch = channels[first : first + _MANY]
        output = control.text("eval", " ".join(_CONFIRM.split()) % ",".join(f'"{name}"' for name in batch))
        confirmed += [name for name in batch if name in output]
    return confirmed


def _lacking(control: Control) -> dict[str, tuple[str, str]]:
    """Virtual host and connection of each channel that counts more consumers than its virtual host's queues do."""
    counts, where = {}, {}
    # As a table: in JSON a process is not named as the tools themselves take it.
    for line in _table(control, "list_channels", "pid", "connection", "vhost", "consumer_count"):
        name, connection, vhost, count = [*line.split("\t"), "", "", ""][:4]
        if count.isdecimal() and int(count):
            counts[name], where[name] = int(count), (vhost, connection)
    known = Counter[str]()
    for vhost in sorted({vhost for vhost, _ in where.values()}):
        known.update(_table(control, "list_consumers", "--vhost", vhost, "channel_pid"))
    return {name: where[name] for name, count in counts.items() if count > known[name]}


def _table(control: Control, *words: str) -> list[str]:
    return control.text(*words, "--no-table-headers").splitlines()


def _all_told(control: Control, vhost: str) -> bool:
    """Whether every queue of *vhost* tells its consumers: a stream never does, nor a quorum queue without a leader."""
    rows = control.rows("list_queues", "--vhost", vhost, "type", "state")
    return not any(
        row.get("type") == "stream" or (row.get("type") == "quorum" and row.get("state") != "running") for row in rows
    )


def close(control: Control, connections: list[str]) -> None:
    """Close *connections*, as the tools name them. Raises ControlError."""
    for first in range(0, len(connections), _MANY):
        some = ",".join(f'"{one}"' for one in connections[first : first + _MANY])
        control.text("eval", _CLOSE % (some, _WHY))
