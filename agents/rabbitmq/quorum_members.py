"""Members of quorum queues whose log RabbitMQ does not find again, and queues that look led and are not.

RabbitMQ before 3.13 finds it by a table on the disk, names.dets, which it writes half a second late. When the power
goes within that time after a queue was deleted, the table goes on naming the log that is gone, also for a queue that is
declared by that name later. Its member then runs until the broker ends, and never again: after every node has been
restarted once, nobody has the queue's messages any more.

When the logs of all members are gone, each begins an empty one and waits for a leader that never comes. RabbitMQ lists
such a queue as running, with all its members and the leader that it had last; publishers to it wait for ever.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.ctl import ControlError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.ctl import Control
    from quorate.lib.ocf.log import Log

# Releases from this one on put the table right when a member starts.
PUTS_RIGHT = (3, 13)

# Erlang, for this broker alone. A queue may be deleted meanwhile: what is written for it is taken back.
_CORRECT = """\
{ok, Members} = ra_system:lookup_name(quorum_queues, directory),
{ok, Names} = ra_system:lookup_name(quorum_queues, directory_rev),
Known = fun(Log) -> ets:member(Members, Log) end,
Wrong = [{Name, Log} || {Log, Process, _, Name, _} <- ets:tab2list(Members),
  is_pid(Process), is_process_alive(Process), dets:lookup(Names, Name) =/= [{Name, Log}]],
ok = dets:insert(Names, Wrong),
Gone = [Entry || {_, Log} = Entry <- ra_directory:list_registered(quorum_queues),
  not Known(Log), not filelib:is_dir(ra_env:server_data_dir(quorum_queues, Log))],
[dets:delete_object(Names, Entry) || Entry <- Gone],
ok = dets:sync(Names),
Corrected = length(Wrong) + length(Gone),
"""
# In the same call of the tool: queues that this broker is said to lead, and whose member here does not. Those that have
# just elected another leader are told apart a moment later.
_UNLED = """\
Unled = fun() ->
  [#{vhost => VHost, name => Queue} || Record <- rabbit_amqqueue:list_local_leaders(),
    {Member, _} <- [amqqueue:get_pid(Record)],
    {resource, VHost, queue, Queue} <- [amqqueue:get_name(Record)],
    (catch ets:lookup_element(ra_state, Member, 2)) =/= leader]
end,
Before = Unled(),
Before =:= [] orelse timer:sleep(2000),
#{corrected => Corrected, unled => [Each || Before =/= [], Each <- Unled(), lists:member(Each, Before)]}.
"""


def see_to(log: Log, control: Control, *, repair: bool) -> list[tuple[str, str]]:
    """With *repair*, make the table of this broker name the logs that its members have.

    Returns the queues (virtual host, name) that are listed as led here, and are not. Raises ControlError.
    """
    first = _CORRECT if repair else "Corrected = 0, "
    said = control.facts("eval", " ".join((first + _UNLED).split())).get("value")
    found: dict[str, object] = said if isinstance(said, dict) else {}
    if found.get("corrected"):
        log.warning(
            f"monitor: logs of quorum queues that a restart would not have found are named again: {found['corrected']}"
        )
    unled = found.get("unled")
    return [(str(row.get("vhost")), str(row.get("name"))) for row in unled] if isinstance(unled, list) else []


def renew(log: Log, control: Control, broker: str, queue: tuple[str, str]) -> bool:
    """Replace the member at *broker* of *queue* (virtual host, name), most of whose members are up; whether it is done.

    What was confirmed is with most of the members, and so with those that are up.
    """
    where = ("--vhost", *queue, broker)
    try:
        control.text("delete_member", *where, tool="rabbitmq-queues")
        control.text("add_member", *where, tool="rabbitmq-queues")
    except ControlError as error:
        log.warning(f"monitor: the member of queue {queue[1]} that is down here is not replaced: {error.reason}")
        return False
    log.warning(f"monitor: the member of queue {queue[1]} that RabbitMQ could not start here is replaced by a new one")
    return True
