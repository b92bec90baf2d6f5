"""What a start and a rebuild have in common: the confirmation, and the wait for the agents."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from quorate.admin.node.cleanup import clean_up
from quorate.agents.common.state import STATE_ATTRIBUTE
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

POLL_INTERVAL = 0.5
# Seconds without a start attempt after which Pacemaker is assumed to have reached the migration threshold.
RETRY_TIMEOUT = 20.0
# Seconds for one question to the agent.
QUERY_TIMEOUT = 60.0


class Refused(Exception):
    """The command cannot proceed. The message says why."""


def running_nodes(host: Host, resource: str) -> dict[str, str]:
    """Return the published state of each node on which *resource* is running."""
    states = host.attributes.all(STATE_ATTRIBUTE.name(resource))
    return {node: state for node, state in states.items() if state.partition(":")[0] == "run"}


def confirm() -> None:
    """Ask the operator on the terminal. Raises Refused unless the answer is "yes"."""
    try:
        answer = input("Type 'yes' to continue: ")
    except EOFError:
        answer = ""
    if answer.strip() != "yes":
        raise Refused("Not confirmed. Nothing was changed")


def await_agents(host: Host, resource: str, *, nodes: Sequence[str], timeout: int, is_done: Callable[[], bool]) -> bool:
    """Poll *is_done* for at most *timeout* seconds, and return its last result.

    Meanwhile, clear the fail counts of those *nodes* on which Pacemaker no longer retries.
    """
    deadline = Deadline(host.clock, timeout)
    retry_deadline = Deadline(host.clock, RETRY_TIMEOUT)
    idle = set(nodes)
    for _ in deadline.polls(POLL_INTERVAL):
        if is_done():
            return True
        if deadline.passed():
            break
        idle -= host.attributes.all(STATE_ATTRIBUTE.name(resource)).keys()
        if retry_deadline.passed():
            for node in sorted(idle):
                allow_retry(host, resource, node)
            idle = set(nodes)
            retry_deadline = Deadline(host.clock, RETRY_TIMEOUT)
    return False


def allow_retry(host: Host, resource: str, node: str) -> None:
    """Clean up a stopped instance. The caller waits for the start, and reports if it does not happen."""
    with suppress(OcfError):
        clean_up(host, resource, node, QUERY_TIMEOUT, start_wait=0)
