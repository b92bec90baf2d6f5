"""Workarounds for RabbitMQ defects that leave replicated queues blocked or without a member."""

from __future__ import annotations

import json

from quorate.agents.rabbitmq.server import erlang
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.ctl import Control, ControlError
from quorate.lib.ocf import Log
from quorate.lib.system.deadline import Deadline

# (virtual host, queue name)
QueueId = tuple[str, str]

# From this version on, RabbitMQ corrects names.dets when a member starts.
NAMES_DETS_FIXED_IN = (3, 13)


def unblock_queues(broker: Broker, control: Control) -> int:
    """Abort stuck mirror synchronisations on all brokers, and return their number. Raises ControlError.

    RabbitMQ can start to synchronise a mirror that is just disappearing, as in a partition between two of three
    brokers. The syncer process then waits forever, and the queue is unresponsive until that process exits.
    """
    if not broker.params.flag("inject_code"):
        return 0
    output = control.text("eval", erlang.call("kill_stuck_syncers")).strip()
    count = int(output) if output.isdigit() else 0
    if count:
        broker.log.warning(f"monitor: aborted {count} queue synchronisation(s) blocked by unresponsive mirrors")
    return count


def check_local_members(log: Log, control: Control, *, repair: bool) -> list[QueueId]:
    """Return the quorum queues that wrongly list this broker as their leader. Raises ControlError.

    If all members lose their Raft logs, they wait forever for a leader, and so do publishers. RabbitMQ still lists
    the queue as running, with its last leader.

    With *repair*, first correct ``names.dets``, which maps members to their logs and is written half a second late.
    After a power failure just after a queue was deleted, it points to the deleted log even if the queue is redeclared.
    That member does not survive a restart, so a rolling restart would lose all the queue's messages.
    """
    corrections = f"({erlang.function('repair_names_dets')})()" if repair else "0"
    value = control.mapping("eval", erlang.call("find_stale_leaders", corrections)).get("value")
    result: dict[str, object] = value if isinstance(value, dict) else {}
    if corrected := result.get("corrected"):
        log.warning(f"monitor: corrected {corrected} stale quorum queue log reference(s) in names.dets")
    rows = result.get("stale_leaders")
    return [(str(row.get("vhost")), str(row.get("name"))) for row in rows] if isinstance(rows, list) else []


def replace_member(broker: Broker, control: Control, queue: QueueId, *, delete: bool = True) -> bool:
    """Delete and re-add the member of a quorum queue on *broker*. Return whether that succeeded.

    A majority of the members must be online, which guarantees that they have every confirmed message. A power
    loss needs this: see :func:`check_local_members`.

    The queue is listed in :func:`unfinished_replacements` until both steps have succeeded. A later monitor finishes
    the job without *delete*, which is harmless if the member still exists: ``add_member`` then does nothing.
    """
    vhost, name = queue
    try:
        if delete:
            _record_replacements(broker, unfinished_replacements(broker) | {queue})
            control.text("delete_member", "--vhost", vhost, name, broker.name(), tool="rabbitmq-queues")
        control.text("add_member", "--vhost", vhost, name, broker.name(), tool="rabbitmq-queues")
    except (ControlError, OSError) as error:
        cause = error.reason if isinstance(error, ControlError) else error
        broker.log.warning(f"monitor: cannot replace the failed local member of quorum queue {name}: {cause}")
        return False
    outcome = "replaced the failed local member" if delete else "ended an interrupted replacement of the local member"
    broker.log.warning(f"monitor: {outcome} of quorum queue {name}")
    forget_replacement(broker, queue)
    return True


def unfinished_replacements(broker: Broker) -> set[QueueId]:
    """Return the queues from which the agent, and not an operator, may have deleted the member on *broker*."""
    try:
        return {(str(vhost), str(name)) for vhost, name in json.loads(broker.state.replacing.read())}
    except (OSError, ValueError, TypeError, RecursionError):
        return set()


def forget_replacement(broker: Broker, queue: QueueId) -> None:
    """Remove *queue* from :func:`unfinished_replacements`. Errors are only logged."""
    try:
        _record_replacements(broker, unfinished_replacements(broker) - {queue})
    except OSError as error:
        broker.log.warning(f"monitor: cannot write {broker.state.replacing.path}: {error}")


def _record_replacements(broker: Broker, queues: set[QueueId]) -> None:
    if queues:
        broker.state.replacing.write(json.dumps(sorted(queues)))
    else:
        broker.state.replacing.remove()


def add_stream_replicas(broker: Broker, deadline: Deadline, streams: list[QueueId]) -> list[str]:
    """Give *broker* a replica of *streams*, without which its clients cannot consume them. Return the first failure."""
    # Use the tool's full path, because Debian does not link it into /usr/sbin.
    tool = f"{broker.params.text('binary').rpartition('/')[0]}/rabbitmq-streams"
    problems = []
    for vhost, name in streams:
        if deadline.remaining() < 1:
            problems.append(f"No time left to add a replica of stream {name}")
            break
        result = broker.control(deadline).run(tool, "add_replica", "--vhost", vhost, name, broker.name())
        if result.rc != 0:
            problems.append(f"Cannot add a replica of stream {name}: {result.last_line()}")
    return problems[:1]
