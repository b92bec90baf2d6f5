"""What a broker that is stopped on purpose waits for, so that its going costs no message: its queues' other copies.

Nothing here can fail a stop. Leadership is not moved away first (``rabbitmq-upgrade drain`` would also close every
client's connection and leave the node in maintenance mode): the followers of a leader that ends in good order elect
another one at once.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.absent_nodes import plain
from quorate.agents.rabbitmq.ctl import USAGE
from quorate.agents.rabbitmq.election import DATA, RUN
from quorate.lib.probes.tcp import HealthCheckError, accepts
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import read_recorded_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.agent import RabbitMQ
    from quorate.agents.rabbitmq.ctl import Control
    from quorate.lib.system.host import Result

# At most this share of a stop's time is spent on waiting.
SHARE = 0.3
POLL = 1.0
PEER_TIMEOUT = 0.5
# A broker that is stopped because it hangs must not hold up its own recovery.
SIGN_OF_LIFE = 0.5
QUORUM, MIRRORS = "check_if_node_is_quorum_critical", "check_if_node_is_mirror_sync_critical"


def questions(running: int, peers: int, *, mirrored: bool, booting: bool = False) -> tuple[str, ...]:
    """Which checks are worth waiting for when *running* of *peers* other brokers run, or one is *booting*.

    A mirror can be filled by any broker that runs, or soon will. A quorum queue lacks a member because a broker is
    away, or has only just come back: while one is away, nothing that this broker waits for can come.
    """
    checks = (QUORUM,) if running and running == peers else ()
    return (*checks, MIRRORS) if mirrored and (running or booting) else checks


def critical(result: Result) -> str:
    """The queues that a check names, for the log; empty when it names none, or this release does not know it."""
    import json

    if result.rc in (0, USAGE):
        return ""
    for text in (result.err, result.out):
        try:
            said = json.loads(text)
        except ValueError:
            continue
        queues = said.get("queues") if isinstance(said, dict) else None
        if isinstance(queues, list) and queues:
            names = [str(q.get("readable_name", q.get("name", "?")) if isinstance(q, dict) else q) for q in queues]
            return names[0] + (f" and {len(names) - 1} more" if len(names) > 1 else "")
    return ""


def wait(agent: RabbitMQ) -> None:
    """Wait until no queue needs this broker, within ``handover`` and a share of the stop's time. Never raises."""
    try:
        _wait(agent)
    except Exception as error:
        agent.log.info(f"stop: it is not known whether a queue needs this broker: {error}")


def _wait(agent: RabbitMQ) -> None:
    clock = agent.host.clock
    limit = min(agent.params.seconds("stop_sync_timeout"), SHARE * agent.deadline.remaining())
    if limit < POLL or not _serves(agent):
        return
    deadline = Deadline(clock, limit)
    control = agent.control(deadline)
    before = ""
    while True:
        needed = _needed(agent, control)
        if not needed:
            if before:
                agent.log.info(f"stop: waited {limit - deadline.remaining():.0f} s, no queue needs this broker now")
            return
        if needed != before:
            agent.log.info(f"stop: waiting, at most {limit:.0f} s: {needed}")
            before = needed
        if deadline.remaining() <= 2 * POLL:
            agent.log.warning(f"stop: waited {limit:.0f} s in vain: {needed}")
            return
        clock.sleep(POLL)


def _serves(agent: RabbitMQ) -> bool:
    """Whether the broker lives and answers: one that does not is not stopped for pleasure."""
    record = agent.pid_record()
    process = read_recorded_process(agent.host, record) if record else None
    if process is None or process.stopped:
        return False
    try:
        agent.check_health(Deadline(agent.host.clock, agent.deadline.at_most(SIGN_OF_LIFE)))
    except HealthCheckError:
        return False
    return True


def _needed(agent: RabbitMQ, control: Control) -> str:
    """Which queue needs this broker, if the brokers that run can change that."""
    me, words = agent.node(), plain(agent.published_states())
    others = {node: address for node, address in agent.peers().items() if node != me}

    def there(word: str, port: str) -> int:
        # Who stops too has withdrawn its word.
        said = [address for node, address in others.items() if words.get(node) == word]
        return sum(accepts(agent.host, (address, agent.params.number(port)), PEER_TIMEOUT) for address in said)

    running, booting = there(RUN, "port"), there(DATA, "distribution_port") > 0
    mirrored = agent.params.text("mirror") != "none" and agent.params.text("mirror_sync") == "automatic"
    for check in questions(running, len(others), mirrored=mirrored, booting=booting):
        named = critical(control.run("rabbitmq-queues", check, "--formatter", "json"))
        if named:
            what = "would stop without it" if check == QUORUM else "has no other synchronised copy"
            return f"{named} {what}"
    return ""
