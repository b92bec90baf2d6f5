"""Helpers shared by the faults: node selection, power state, and waiting."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.lab.faults.base import NotInjected
from quorate.lab.healing import HEALING_TIMEOUT, retry
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.docker.lab import Lab

NodeSelection = int | tuple[int, ...]
"""A number of randomly chosen nodes, or a tuple of 1-based positions in ``lab.nodes``."""
ALL = 0
"""Selects every node."""
_SUFFIX = {1: "", 2: "-on-two", ALL: "-on-all"}
_DESCRIPTIONS = {1: "one node", 2: "two nodes", ALL: "all nodes"}
_OFF = ("created", "exited", "dead")


def suffix(which: NodeSelection) -> str:
    """Return the suffix of a fault's name for this selection, such as ``-on-two`` or ``-on-1-3``."""
    return _SUFFIX[which] if isinstance(which, int) else f"-on-{'-'.join(map(str, which))}"


def describe_nodes(which: NodeSelection) -> str:
    """Describe the selection, for example "two nodes"."""
    if isinstance(which, int):
        return _DESCRIPTIONS[which]
    *others, last = map(str, which)
    return f"nodes {', '.join(others)} and {last}" if others else f"node {last}"


def node_count_problem(lab: Lab, which: NodeSelection) -> str:
    """Return a message if *lab* has too few nodes for the selection, or an empty string."""
    required = which if isinstance(which, int) else max(which)
    return f"requires {required} nodes, but the lab has {len(lab.nodes)}" if required > len(lab.nodes) else ""


def choose(lab: Lab, rng: random.Random, which: NodeSelection) -> tuple[str, ...]:
    """Return the names of the selected nodes, in the lab's order."""
    if not isinstance(which, int):
        return tuple(lab.nodes[position - 1] for position in sorted(which))
    chosen = rng.sample(lab.nodes, which or len(lab.nodes))
    return tuple(node for node in lab.nodes if node in chosen)


def boot_state(lab: Lab, node: str) -> tuple[str, str]:
    """Return the container's status (``running``, ``paused``, ``exited``…) and start time, which identifies a boot."""
    state = lab.container(node).attrs["State"]
    return str(state["Status"]), str(state["StartedAt"])


def is_off(lab: Lab, node: str) -> bool:
    """Return whether *node* is powered off. A paused node counts as on."""
    return boot_state(lab, node)[0] in _OFF


def power_on_if_off(lab: Lab, node: str) -> None:
    """Power on *node*, unless fencing has already done so."""

    def step() -> None:
        if is_off(lab, node):
            lab.power_on(node)

    retry(step)


def freeze(lab: Lab, node: str) -> None:
    """Pause the container of *node* if it is running.

    Retries, because Docker can fail to freeze a container that keeps forking.
    """

    def step() -> None:
        if boot_state(lab, node)[0] == "running":
            lab.container(node).pause()

    retry(step)


def unfreeze(lab: Lab, node: str) -> None:
    """Unpause the container of *node* if it is still paused. It may have been fenced in the meantime."""

    def step() -> None:
        if boot_state(lab, node)[0] == "paused":
            lab.container(node).unpause()

    retry(step)


def wait_until(description: str, condition: Callable[[], bool], timeout: float, interval: float = 0.1) -> None:
    """Poll *condition* every *interval* seconds. Raises :class:`NotInjected` after *timeout* seconds."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise NotInjected(f"timed out after {timeout:.0f} s waiting for: {description}")
        time.sleep(interval)


def retry_while_powered(lab: Lab, node: str, step: Callable[[], object], timeout: float = HEALING_TIMEOUT) -> None:
    """Retry *step* until it succeeds or *node* is powered off. Re-raises after *timeout* seconds.

    Use it to undo a fault that does not survive a power-off. *step* may fail while the node is still booting.
    """

    def unless_off() -> None:
        try:
            step()
        except Failed:
            if not is_off(lab, node):
                raise

    retry(unless_off, timeout)
