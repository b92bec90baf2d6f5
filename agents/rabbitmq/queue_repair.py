"""Mirrored queues that answer nobody, because they wait for a mirror that never will.

RabbitMQ can begin to synchronise a queue with mirrors that are just going, as in a partition between two of three
brokers. Its leader starts a process for that and waits for it; the process waits for the mirrors. When that process
ends, the leader goes on.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.ctl import Control
    from quorate.lib.ocf.log import Log

# Erlang, on all brokers at once. Mirrors that are there answer within milliseconds. A queue that goes on may wait once
# more: as often as it was to be synchronised.
_FREE = """\
Waiting = fun() ->
  [Process || Process <- processes(),
    {current_function, {rabbit_mirror_queue_sync, Name, _}} <- [process_info(Process, current_function)],
    string:find(atom_to_list(Name), "await_slaves") =/= nomatch]
end,
Free = fun Free(Freed, Rounds) ->
  Seen = Waiting(),
  Seen =:= [] orelse timer:sleep(1000),
  case [Process || Process <- Waiting(), lists:member(Process, Seen)] of
    Stuck when Stuck =:= []; Rounds =:= 0 -> Freed;
    Stuck ->
      [exit(Process, kill) || Process <- Stuck],
      timer:sleep(500),
      Free(Freed + length(Stuck), Rounds - 1)
  end
end,
{Counts, _} = rpc:multicall([node() | nodes()], erlang, apply, [Free, [0, 5]], 10000),
lists:sum([Count || Count <- Counts, is_integer(Count)]).
"""


def unblock_queues(log: Log, control: Control) -> int:
    """Let the queues of all brokers that run go on; how many waits that ended. Raises ControlError."""
    said = control.text("eval", " ".join(_FREE.split())).strip()
    count = int(said) if said.isdigit() else 0
    if count:
        log.warning(f"monitor: mirrored queues waited for mirrors that do not answer, and go on without: {count}")
    return count
