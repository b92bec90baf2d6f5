"""What every fault needs: which nodes it takes, what a node's power is, and healing that goes on when a part fails."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.lab.faults.base import NotInjected
from quorate.lab.healing import HEALING_TIMEOUT, retry
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab

Which = int | tuple[int, ...]
"""The nodes of a fault: how many, for rng to choose; or which, by their place in the lab, from 1."""
ALL = 0
"""How many nodes a fault takes, when it is every node that the lab has."""
_SUFFIX = {1: "", 2: "-on-two", ALL: "-on-all"}
_WORDS = {1: "one node", 2: "two nodes", ALL: "all nodes"}
_OFF = ("created", "exited", "dead")


def suffix(which: Which) -> str:
    """What the name of a fault on these nodes ends with."""
    return _SUFFIX[which] if isinstance(which, int) else f"-on-{'-'.join(map(str, which))}"


def words(which: Which) -> str:
    """The nodes of a fault in words."""
    if isinstance(which, int):
        return _WORDS[which]
    *others, last = map(str, which)
    return f"the lab's nodes {', '.join(others)} and {last}" if others else f"the lab's node {last}"


def too_few(lab: Lab, which: Which) -> str:
    """Why *lab* cannot have a fault on these nodes; empty when it can."""
    least = which if isinstance(which, int) else max(which)
    return f"it takes {least} nodes and the lab has {len(lab.nodes)}" if least > len(lab.nodes) else ""


def choose(lab: Lab, rng: random.Random, which: Which) -> tuple[str, ...]:
    """The nodes of a fault, in the lab's order."""
    if not isinstance(which, int):
        return tuple(lab.nodes[place - 1] for place in sorted(which))
    chosen = rng.sample(lab.nodes, which or len(lab.nodes))
    return tuple(node for node in lab.nodes if node in chosen)


def boot_state(lab: Lab, node: str) -> tuple[str, str]:
    """The node's state (``running``, ``paused``, ``exited``…) and when its life began: another one after a reboot."""
    state = lab.container(node).attrs["State"]
    return str(state["Status"]), str(state["StartedAt"])


def is_off(lab: Lab, node: str) -> bool:
    """Whether the node's power is off. A frozen node is on."""
    return boot_state(lab, node)[0] in _OFF


def power_on_if_off(lab: Lab, node: str) -> None:
    """Power for a node that nobody has given it back to."""

    def step() -> None:
        if is_off(lab, node):
            lab.power_on(node)

    retry(step)


def freeze(lab: Lab, node: str) -> None:
    """The node stands still, with everything in memory; one that was fenced meanwhile does not.

    The engine gives up a node that makes new processes all the while, and may freeze it the next time.
    """

    def step() -> None:
        if boot_state(lab, node)[0] == "running":
            lab.container(node).pause()

    retry(step)


def unfreeze(lab: Lab, node: str) -> None:
    """The node runs on if it is frozen; one that was fenced meanwhile is not any more."""

    def step() -> None:
        if boot_state(lab, node)[0] == "paused":
            lab.container(node).unpause()

    retry(step)


def wait_until(what: str, seen: Callable[[], bool], patience: float, pause: float = 0.1) -> None:
    """Until *seen*, at most *patience* seconds; then :class:`NotInjected` says that *what* did not happen."""
    until = time.monotonic() + patience
    while not seen():
        if time.monotonic() > until:
            raise NotInjected(f"{what}: not seen within {patience:.0f} s")
        time.sleep(pause)


def retry_while_powered(lab: Lab, node: str, step: Callable[[], object], patience: float = HEALING_TIMEOUT) -> None:
    """Do *step* on *node* until it succeeds, as long as the node's power is on.

    A node that is fenced while it is being healed loses what its memory held, and a booting one answers late.
    Raises what *step* raised after *patience* seconds.
    """

    def unless_off() -> None:
        try:
            step()
        except Failed:
            if not is_off(lab, node):
                raise

    retry(unless_off, patience)
