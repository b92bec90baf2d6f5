"""Routine operator actions used as faults: rolling restart, move, ban, refresh, maintenance mode and restart."""

from __future__ import annotations

import random
import shlex
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.cib.formats.safe_xml import parse_xml
from quorate.lab.cluster import health
from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.selection import ONE_RANDOM_NODE, NodeSelection
from quorate.lab.healing import healed_by, retry
from quorate.lab.interrupt import is_interrupted
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

_ACTION_TIMEOUT = 120.0
"""Seconds to wait for the cluster to carry out a command."""
_RECOVERY_TIMEOUT = 400.0
"""Seconds to wait for full recovery before the next node goes into standby."""
_POLL_INTERVAL = 0.5
_CLEAR = ("crm_resource", "--clear", "--resource")


def run_on_any_node(cluster: ClusterUnderTest, argv: list[str]) -> str:
    """Run *argv* on the first running node and return its output. Raises Failed on error."""
    return cluster.exec(cluster.any_node(), argv, timeout=60).out


def _undo_timer(cluster: ClusterUnderTest, *commands: list[str]) -> AbstractContextManager[object]:
    """Start a timer that runs *commands* on every node, because a change of the CIB survives a node's reboot."""
    return cluster.undo_timer(cluster.nodes, "\n".join(map(shlex.join, commands)))


def _standby(cluster: ClusterUnderTest, node: str, *action: str) -> list[str]:
    """Return the ``crm_standby`` command that applies *action* to *node*.

    A real cluster gets a transient attribute, so the operator's own attribute stays unchanged.
    """
    return ["crm_standby", "--node", node, *([] if cluster.disposable else ["--lifetime", "reboot"]), *action]


def active_nodes(cluster: ClusterUnderTest, clone: str) -> set[str]:
    """Return the nodes that have an instance of *clone*, including one that is stopping."""
    return {instance.node for instance in cluster.health().instances if instance.clone == clone and instance.node}


def await_state(description: str, condition: Callable[[], bool], timeout: float = _ACTION_TIMEOUT) -> None:
    """Poll *condition*, treating Failed as false. Raises :class:`NotInjected` after *timeout* seconds."""

    def check() -> bool:
        try:
            return condition()
        except Failed:
            return False

    helpers.wait_until(description, check, timeout, _POLL_INTERVAL)


class RecoveryFailed(Failed):
    """The cluster did not become healthy again after a node left standby."""


@dataclass(frozen=True)
class RollingRestart:
    """Put each node in standby and back, waiting for the cluster to recover before the next one.

    If the cluster does not recover, the restart ends early. With *strict*, that early end raises
    :class:`RecoveryFailed`. Otherwise the fault counts as injected, and the checkers decide the verdict.
    """

    name: str = "rolling-restart"
    description: str = "put each node in standby and back, waiting for full recovery before the next"
    strict: bool = False
    needs_machines = False

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return "" if len(cluster.nodes) > 1 else "a rolling restart requires at least two nodes"

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        clones = tuple(cluster.clones())
        durations: dict[str, float] = {}
        with (
            _undo_timer(cluster, *(_standby(cluster, node, "--delete") for node in cluster.nodes)),
            healed_by(*(partial(retry, partial(self._leave_standby, cluster, node)) for node in cluster.nodes)),
        ):
            for node in cluster.nodes:
                if is_interrupted():
                    break
                started = time.monotonic()
                run_on_any_node(cluster, _standby(cluster, node, "--update", "on"))
                await_state(
                    f"node {node} in standby without services", partial(self._is_drained, cluster, node, clones)
                )
                self._leave_standby(cluster, node)
                try:
                    health.wait_serving(cluster, _RECOVERY_TIMEOUT)
                except Failed as failure:
                    message = (
                        f"{_describe_restarts(durations)}; no recovery after {node}: {str(failure).splitlines()[0]}"
                    )
                    if self.strict:
                        raise RecoveryFailed(f"rolling restart failed: {message}") from failure
                    yield Injected(cluster.nodes, message, durations)
                    return
                durations[node] = round(time.monotonic() - started, 1)
            yield Injected(cluster.nodes, _describe_restarts(durations), durations)

    def _leave_standby(self, cluster: ClusterUnderTest, node: str) -> None:
        run_on_any_node(cluster, _standby(cluster, node, "--delete"))

    def _is_drained(self, cluster: ClusterUnderTest, node: str, clones: tuple[str, ...]) -> bool:
        health = cluster.health()
        standby = any(state.name == node and state.standby for state in health.nodes)
        return standby and not any(instance.node == node and instance.clone in clones for instance in health.instances)


def _describe_restarts(durations: dict[str, float]) -> str:
    return "restarted in turn: " + (", ".join(f"{node} {seconds} s" for node, seconds in durations.items()) or "none")


@dataclass(frozen=True)
class Standby:
    """Put one node in standby until the fault is healed."""

    which: NodeSelection = ONE_RANDOM_NODE
    needs_machines = False

    @property
    def name(self) -> str:
        return f"standby{self.which.suffix}"

    @property
    def description(self) -> str:
        return f"put {self.which.description} in standby"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return self.which.unavailable_reason(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        (node,) = self.which.choose(cluster, rng)
        leave = _standby(cluster, node, "--delete")
        with _undo_timer(cluster, leave), healed_by(partial(retry, partial(run_on_any_node, cluster, leave))):
            run_on_any_node(cluster, _standby(cluster, node, "--update", "on"))
            await_state(
                f"node {node} in standby",
                lambda: any(state.name == node and state.standby for state in cluster.health().nodes),
            )
            yield Injected((node,), f"{node} is in standby")


@dataclass(frozen=True)
class Move:
    """Run `crm_resource --move` on the clone of *service*.

    The clone already runs on the target, so nothing should stop.
    """

    service: str
    needs_machines = False

    @property
    def name(self) -> str:
        return f"move-{self.service}"

    @property
    def description(self) -> str:
        return f"run crm_resource --move on {self.service}, which must stop no instance, then clear the constraint"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return helpers.missing_service_reason(cluster, self.service)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        (node,) = ONE_RANDOM_NODE.choose(cluster, rng)
        clone = cluster.clone_of(self.service)
        with _undo_timer(cluster, [*_CLEAR, clone]), healed_by(partial(retry, partial(_clear, cluster, clone))):
            run_on_any_node(cluster, ["crm_resource", "--move", "--resource", clone, "--node", node])
            if not (constraint := _constraint(cluster, "cli-prefer", clone)):
                raise NotInjected(f"no constraint prefers {node} for {clone}")
            yield Injected((node,), f"moved {clone} to {node}: {constraint}")


@dataclass(frozen=True)
class Ban:
    """Ban *service* from the selected nodes, which stops it cleanly there. Healing clears the ban."""

    service: str
    which: NodeSelection = ONE_RANDOM_NODE
    needs_machines = False

    @property
    def name(self) -> str:
        return f"ban-{self.service}{self.which.suffix}"

    @property
    def description(self) -> str:
        return f"ban {self.service} from {self.which.description}, then clear the ban"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return helpers.missing_service_reason(cluster, self.service) or self.which.unavailable_reason(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        nodes = self.which.choose(cluster, rng)
        clone = cluster.clone_of(self.service)
        with _undo_timer(cluster, [*_CLEAR, clone]), healed_by(partial(retry, partial(_clear, cluster, clone))):
            for node in nodes:
                run_on_any_node(cluster, ["crm_resource", "--ban", "--resource", clone, "--node", node])
            await_state(f"{clone} stopped on {', '.join(nodes)}", lambda: not {*nodes} & active_nodes(cluster, clone))
            yield Injected(nodes, f"{clone} stopped on {', '.join(nodes)}: {_constraint(cluster, 'cli-ban', clone)}")


def _clear(cluster: ClusterUnderTest, clone: str) -> None:
    run_on_any_node(cluster, [*_CLEAR, clone])
    if left := _constraint(cluster, "cli-", clone):
        raise Failed(f"crm_resource --clear did not remove the constraint {left}")


def _constraint(cluster: ClusterUnderTest, prefix: str, clone: str) -> str:
    """Return the id of the first location constraint on *clone* that starts with *prefix*, or an empty string."""
    locations = parse_xml(cluster.cib()).iterfind(".//constraints/rsc_location")
    ids = (location.get("id") or "" for location in locations if location.get("rsc") == clone)
    return next((constraint_id for constraint_id in ids if constraint_id.startswith(prefix)), "")


@dataclass(frozen=True)
class Refresh:
    """Erase the operation history of *service* with `crm_resource --refresh`, so that every node probes it again."""

    service: str
    needs_machines = False

    @property
    def name(self) -> str:
        return f"cleanup-{self.service}"

    @property
    def description(self) -> str:
        return f"erase the operation history of {self.service} and probe it again on all nodes"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return helpers.missing_service_reason(cluster, self.service)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        clone = cluster.clone_of(self.service)
        before = self._probes(cluster)
        run_on_any_node(cluster, ["crm_resource", "--refresh", "--resource", clone])

        def probed() -> bool:
            now = self._probes(cluster)
            return all(now.get(node, before.get(node)) != before.get(node) for node in cluster.nodes)

        await_state(f"{clone} reprobed on every node", probed)
        yield Injected(cluster.nodes, f"{clone}: history erased, reprobed on every node")

    def _probes(self, cluster: ClusterUnderTest) -> dict[str, str]:
        """Map each node to the transition key of its recorded probe."""
        by_node = {}
        for state in parse_xml(cluster.cib()).iterfind("status/node_state"):
            for probe in state.iterfind(f".//lrm_resource[@id='{self.service}']/lrm_rsc_op[@operation='monitor']"):
                if probe.get("interval") == "0":
                    by_node[state.get("uname") or ""] = probe.get("transition-key") or ""
        return by_node


@dataclass(frozen=True)
class Maintenance:
    """Put the cluster in maintenance mode. Healing ends maintenance mode."""

    name: str = "maintenance"
    description: str = "put the cluster in maintenance mode and back"
    needs_machines = False

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return ""

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        undo = ["crm_attribute", "--type", "crm_config", "--name", _MAINTENANCE, "--delete"]
        with _undo_timer(cluster, undo), healed_by(partial(retry, partial(run_on_any_node, cluster, undo))):
            run_on_any_node(
                cluster, ["crm_attribute", "--type", "crm_config", "--name", _MAINTENANCE, "--update", "true"]
            )
            await_state(
                "every resource unmanaged",
                lambda: not any(instance.managed for instance in cluster.health().instances if instance.node),
            )
            yield Injected(cluster.nodes, "maintenance mode: no resource is managed")


_MAINTENANCE = "maintenance-mode"


@dataclass(frozen=True)
class Restart:
    """Stop *service* on all nodes and start it again. This planned outage must not lose data."""

    service: str
    needs_machines = False

    @property
    def name(self) -> str:
        return f"restart-{self.service}"

    @property
    def description(self) -> str:
        return f"stop {self.service} on all nodes with target-role=Stopped, then start it again"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return helpers.missing_service_reason(cluster, self.service)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        clone = cluster.clone_of(self.service)
        role = ["crm_resource", "--resource", clone, "--meta"]
        undo = [*role, "--delete-parameter", "target-role"]
        with _undo_timer(cluster, undo), healed_by(partial(retry, partial(run_on_any_node, cluster, undo))):
            run_on_any_node(cluster, [*role, "--set-parameter", "target-role", "--parameter-value", "Stopped"])
            await_state(f"{clone} inactive everywhere", lambda: not active_nodes(cluster, clone))
            yield Injected(cluster.nodes, f"{clone} is stopped on every node")
