"""Routine operator actions used as faults: rolling restart, move, ban, refresh, maintenance mode and restart."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.cib.safe_xml import parse_xml
from quorate.lab.cluster import health
from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.healing import healed_by, retry
from quorate.lab.services import service
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.docker.lab import Lab

_ACTION_TIMEOUT = 120.0
"""Seconds to wait for the cluster to carry out a command."""
_RECOVERY_TIMEOUT = 400.0
"""Seconds to wait for full recovery before the next node goes into standby."""
_POLL_INTERVAL = 0.5


def run_on_any_node(lab: Lab, argv: list[str]) -> str:
    """Run *argv* on the first running node and return its output. Raises Failed on error."""
    running = lab.running()
    if not running:
        raise Failed(f"cannot run `{' '.join(argv)}`: no node is running")
    return lab.exec(running[0], argv, timeout=60).out


def active_nodes(lab: Lab, clone: str) -> set[str]:
    """Return the nodes that have an instance of *clone*, including one that is stopping."""
    return {each.node for each in lab.health().instances if each.clone == clone and each.node}


def await_state(description: str, condition: Callable[[], bool], timeout: float = _ACTION_TIMEOUT) -> None:
    """Poll *condition*, treating Failed as false. Raises :class:`NotInjected` after *timeout* seconds."""

    def check() -> bool:
        try:
            return condition()
        except Failed:
            return False

    helpers.wait_until(description, check, timeout, _POLL_INTERVAL)


def _missing_service_reason(lab: Lab, name: str) -> str:
    return "" if service(name).clone in lab.clones() else f"{name} is not in the lab's topology"


class RecoveryFailed(Failed):
    """The cluster did not become healthy again after a node left standby."""


@dataclass(frozen=True)
class RollingRestart:
    """Put each node in standby and back, waiting for the cluster to recover before the next one.

    If it does not recover, the restart ends early. With *strict* that raises :class:`RecoveryFailed`. Otherwise the
    fault counts as injected, and the checkers decide the verdict.
    """

    name: str = "rolling-restart"
    description: str = "put each node in standby and back, waiting for full recovery before the next"
    strict: bool = False

    def unavailable_reason(self, lab: Lab) -> str:
        return "" if len(lab.nodes) > 1 else "a rolling restart requires at least two nodes"

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        clones = tuple(lab.clones())
        durations: dict[str, float] = {}
        with healed_by(*(partial(retry, partial(self._leave_standby, lab, node)) for node in lab.nodes)):
            for node in lab.nodes:
                started = time.monotonic()
                run_on_any_node(lab, ["crm_standby", "--node", node, "--update", "on"])
                await_state(f"node {node} in standby without services", partial(self._is_drained, lab, node, clones))
                self._leave_standby(lab, node)
                try:
                    health.wait_serving(lab, _RECOVERY_TIMEOUT)
                except Failed as failure:
                    message = (
                        f"{_describe_restarts(durations)}; no recovery after {node}: {str(failure).splitlines()[0]}"
                    )
                    if self.strict:
                        raise RecoveryFailed(f"rolling restart failed: {message}") from failure
                    yield Injected(lab.nodes, message, durations)
                    return
                durations[node] = round(time.monotonic() - started, 1)
            yield Injected(lab.nodes, _describe_restarts(durations), durations)

    def _leave_standby(self, lab: Lab, node: str) -> None:
        run_on_any_node(lab, ["crm_standby", "--node", node, "--delete"])

    def _is_drained(self, lab: Lab, node: str, clones: tuple[str, ...]) -> bool:
        health = lab.health()
        standby = any(state.name == node and state.standby for state in health.nodes)
        return standby and not any(each.node == node and each.clone in clones for each in health.instances)


def _describe_restarts(durations: dict[str, float]) -> str:
    return "restarted in turn: " + (", ".join(f"{node} {seconds} s" for node, seconds in durations.items()) or "none")


@dataclass(frozen=True)
class Move:
    """Run `crm_resource --move` on the clone of *service*. It already runs on the target, so nothing should stop."""

    service: str

    @property
    def name(self) -> str:
        return f"move-{self.service}"

    @property
    def description(self) -> str:
        return f"move {self.service} to one node with crm_resource --move, then clear the constraint"

    def unavailable_reason(self, lab: Lab) -> str:
        return _missing_service_reason(lab, self.service)

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        (node,) = helpers.choose(lab, rng, 1)
        clone = service(self.service).clone
        with healed_by(partial(retry, partial(_clear, lab, clone))):
            run_on_any_node(lab, ["crm_resource", "--move", "--resource", clone, "--node", node])
            if not (constraint := _constraint(lab, "cli-prefer", clone)):
                raise NotInjected(f"no constraint prefers {node} for {clone}")
            yield Injected((node,), f"moved {clone} to {node}: {constraint}")


@dataclass(frozen=True)
class Ban:
    """Ban *service* from the selected nodes, which stops it cleanly there. Healing clears the ban."""

    service: str
    which: helpers.NodeSelection = 1

    @property
    def name(self) -> str:
        return f"ban-{self.service}{helpers.suffix(self.which)}"

    @property
    def description(self) -> str:
        return f"ban {self.service} from {helpers.describe_nodes(self.which)}, then clear the ban"

    def unavailable_reason(self, lab: Lab) -> str:
        return _missing_service_reason(lab, self.service) or helpers.node_count_problem(lab, self.which)

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        nodes = helpers.choose(lab, rng, self.which)
        clone = service(self.service).clone
        with healed_by(partial(retry, partial(_clear, lab, clone))):
            for node in nodes:
                run_on_any_node(lab, ["crm_resource", "--ban", "--resource", clone, "--node", node])
            await_state(f"{clone} stopped on {', '.join(nodes)}", lambda: not {*nodes} & active_nodes(lab, clone))
            yield Injected(nodes, f"{clone} stopped on {', '.join(nodes)}: {_constraint(lab, 'cli-ban', clone)}")


def _clear(lab: Lab, clone: str) -> None:
    run_on_any_node(lab, ["crm_resource", "--clear", "--resource", clone])
    if left := _constraint(lab, "cli-", clone):
        raise Failed(f"crm_resource --clear did not remove the constraint {left}")


def _constraint(lab: Lab, prefix: str, clone: str) -> str:
    """Return the id of the first location constraint on *clone* that starts with *prefix*, or an empty string."""
    found = parse_xml(lab.cib()).iterfind(".//constraints/rsc_location")
    ids = (each.get("id") or "" for each in found if each.get("rsc") == clone)
    return next((each for each in ids if each.startswith(prefix)), "")


@dataclass(frozen=True)
class Refresh:
    """Erase the operation history of *service* with `crm_resource --refresh`, so that every node probes it again."""

    service: str

    @property
    def name(self) -> str:
        return f"cleanup-{self.service}"

    @property
    def description(self) -> str:
        return f"erase the operation history of {self.service} and probe it again on all nodes"

    def unavailable_reason(self, lab: Lab) -> str:
        return _missing_service_reason(lab, self.service)

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        clone = service(self.service).clone
        before = self._probes(lab)
        run_on_any_node(lab, ["crm_resource", "--refresh", "--resource", clone])

        def probed() -> bool:
            now = self._probes(lab)
            return all(now.get(node, before.get(node)) != before.get(node) for node in lab.nodes)

        await_state(f"{clone} reprobed on every node", probed)
        yield Injected(lab.nodes, f"{clone}: history erased, reprobed on every node")

    def _probes(self, lab: Lab) -> dict[str, str]:
        """Map each node to the transition key of its recorded probe."""
        found = {}
        for state in parse_xml(lab.cib()).iterfind("status/node_state"):
            for probe in state.iterfind(f".//lrm_resource[@id='{self.service}']/lrm_rsc_op[@operation='monitor']"):
                if probe.get("interval") == "0":
                    found[state.get("uname") or ""] = probe.get("transition-key") or ""
        return found


@dataclass(frozen=True)
class Maintenance:
    """Put the cluster in maintenance mode. Healing ends it."""

    name: str = "maintenance"
    description: str = "put the cluster in maintenance mode and back"

    def unavailable_reason(self, lab: Lab) -> str:
        return ""

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        with healed_by(partial(retry, partial(_leave_maintenance, lab))):
            run_on_any_node(lab, ["crm_attribute", "--type", "crm_config", "--name", _MAINTENANCE, "--update", "true"])
            await_state("every resource unmanaged", lambda: _count_managed(lab) == 0)
            yield Injected(lab.nodes, "maintenance mode: no resource is managed")


_MAINTENANCE = "maintenance-mode"


def _leave_maintenance(lab: Lab) -> None:
    run_on_any_node(lab, ["crm_attribute", "--type", "crm_config", "--name", _MAINTENANCE, "--delete"])


def _count_managed(lab: Lab) -> int:
    """Return the number of managed resource instances."""
    root = parse_xml(run_on_any_node(lab, ["crm_mon", "-1", "--output-as=xml"]))
    return sum(each.get("managed") == "true" for each in root.iterfind("resources//resource"))


@dataclass(frozen=True)
class Restart:
    """Stop *service* on all nodes and start it again. This planned outage must not lose data."""

    service: str

    @property
    def name(self) -> str:
        return f"restart-{self.service}"

    @property
    def description(self) -> str:
        return f"stop {self.service} on all nodes with target-role=Stopped, then start it again"

    def unavailable_reason(self, lab: Lab) -> str:
        return _missing_service_reason(lab, self.service)

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        clone = service(self.service).clone
        role = ["crm_resource", "--resource", clone, "--meta"]
        with healed_by(
            partial(retry, partial(run_on_any_node, lab, [*role, "--delete-parameter", "target-role"])),
        ):
            run_on_any_node(lab, [*role, "--set-parameter", "target-role", "--parameter-value", "Stopped"])
            await_state(f"{clone} inactive everywhere", lambda: not active_nodes(lab, clone))
            yield Injected(lab.nodes, f"{clone} is stopped on every node")
