"""Faults that kill Corosync or a Pacemaker daemon."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.lab.cluster.power import RUNNING
from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.process import Processes, SignalName, timestamp_facts
from quorate.lab.faults.selection import ONE_RANDOM_NODE
from quorate.lab.healing import healed_by
from quorate.lab.services import COMMAND_LENGTH
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

_COROSYNC = "corosync"
PACEMAKER = (
    "pacemakerd",
    "pacemaker-based",
    "pacemaker-fenced",
    "pacemaker-execd",
    "pacemaker-attrd",
    "pacemaker-schedulerd",
    "pacemaker-controld",
)
DAEMONS = (_COROSYNC, *PACEMAKER)


@dataclass(frozen=True)
class KillDaemon:
    """Send SIGKILL to *daemon* on a random node, or on the DC if *dc* is set."""

    daemon: str
    dc: bool = False
    needs_machines = False

    @property
    def name(self) -> str:
        return f"kill-{self.daemon}"

    @property
    def description(self) -> str:
        return f"SIGKILL to {self.daemon} on {'the DC' if self.dc else 'one node'}"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return ""

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        (node,) = ONE_RANDOM_NODE.choose(cluster, rng)
        if self.dc:
            node = cluster.health().dc
        owner = cluster.process_owner(_COROSYNC if self.daemon == _COROSYNC else "pacemaker")
        processes = Processes("", (self.daemon[:COMMAND_LENGTH],), owner=owner)
        before = cluster.power.state(node)
        if before.status != RUNNING:
            raise NotInjected(f"cannot kill {self.daemon}: node {node} is {before.status}")
        with healed_by(
            partial(helpers.power_on_if_off, cluster, node),
            partial(helpers.retry_while_powered, cluster, node, partial(reset_if_cluster_stack_down, cluster, node)),
        ):
            try:
                # The daemon is respawned immediately. Do not kill the new process.
                result = processes.send_signal(cluster, node, SignalName.KILL, respawn_window=0)
                pid, _start = result.processes[0]
                facts = timestamp_facts({node: result})
                message = f"{node}: killed {self.daemon} (pid {pid})"
            except NotInjected:
                raise
            except Failed:
                if cluster.power.state(node) == before:
                    raise
                # The node went down before it could report the timestamps.
                pid = 0
                facts = {}
                message = f"{node}: the node went down when {self.daemon} was killed"
            yield Injected((node,), message, {"pid": pid, **facts})


def reset_if_cluster_stack_down(cluster: ClusterUnderTest, node: str) -> None:
    """Reset a node that has lost Corosync or Pacemaker but was not fenced, as an operator would."""
    # systemd restarts a failed Pacemaker, but leaves it inactive after a fatal error (exit status 100).
    unit_state = (
        cluster.exec(node, ["systemctl", "is-active", "pacemaker"], check=False).out if cluster.has_systemd else ""
    )
    if unit_state.strip() in ("inactive", "failed") or not Processes("", (_COROSYNC,)).find(cluster, node):
        cluster.power.off(node)
        cluster.power.on(node)
