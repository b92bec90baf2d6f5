"""Restart services, or reboot machines, one node at a time."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from quorate.admin.cluster import Cluster
from quorate.admin.deploy import configuration, preflight
from quorate.admin.deploy.lease import Lease
from quorate.admin.deploy.pacemaker import Pacemaker
from quorate.admin.deploy.rollout import PEER_TIMEOUT, Rollout, two_broker_outage
from quorate.admin.progress import Progress
from quorate.admin.status.model import Report
from quorate.cib.nodeconfig.site import Site
from quorate.cib.yaml_source import suggest
from quorate.lib.errors import Failed, Problem


class Restart:
    """Restarts *services* on *nodes* of *cluster*, or reboots those nodes if there are no services.

    Empty *nodes* means all. With *upgrade*, a node's packages are upgraded before its reboot. *timeout* is in seconds
    for each wait. Raises Problem for an unknown name, and if there would be an outage that is not allowed.
    """

    def __init__(
        self,
        cluster: Cluster,
        services: Sequence[str],
        nodes: Sequence[str],
        progress: Progress,
        timeout: float,
        *,
        upgrade: bool = False,
        allow_outage: bool = False,
    ) -> None:
        self._services, self._upgrade, self._progress = list(services), upgrade, progress
        self._pacemaker = Pacemaker(cluster, progress, timeout)
        for node in nodes:
            cluster.address(node)
        live, status = self._pacemaker.cib(), self._pacemaker.status()
        preflight.require_managed(status, cluster.nodes)
        clones = {each.resource for each in status.instances if each.clone}
        for name in services:
            if configuration.primitive_of(live, name) not in clones:
                hint = suggest(name, sorted(clones)) or f"; it has {', '.join(sorted(clones))}"
                raise Problem(f"{cluster} has no service {name!r}{hint}")
        resources = {configuration.primitive_of(live, name) for name in services} or clones
        instances = [each for each in status.instances if each.resource in resources]
        # A stopped instance could belong on any node.
        hosts = {each.node for each in instances} if all(each.node for each in instances) else set(cluster.nodes)
        site = Site(cluster.topology)
        cause = "the cluster has only one node" if len(cluster.nodes) == 1 else ""
        if configuration.primitive_of(live, "rabbitmq") in resources:
            cause = cause or two_broker_outage(self._pacemaker, site)
        if cause and not allow_outage:
            raise Problem(f"{cause}, so this causes an outage. To accept that, add --allow-outage")
        self._rollout = Rollout(self._pacemaker, site, keeps_quorum=not cause)
        self.nodes = self._rollout.order([node for node in nodes or cluster.nodes if node in hosts or not services])

    def steps(self) -> list[str]:
        """Describe the plan for the operator."""
        what = "Upgrade the packages of, and reboot," if self._upgrade else "Reboot"
        what = f"Restart {', '.join(self._services)} on" if self._services else what
        return [f"{what} {node}, and wait until it is ready." for node in self.nodes]

    def apply(self) -> Report:
        """Carry out the plan, and return the status afterwards. Raises Failed at the first node that is not ready."""
        lease = Lease(self._pacemaker.cluster)
        with lease.held():
            self._pacemaker.release()
            self._rollout.undrain(self._pacemaker.cluster.nodes)
            for node in self.nodes:
                lease.require()
                if self._services:
                    with self._progress.step(f"restarting {', '.join(self._services)} on {node}"):
                        self._rollout.restart(node, self._services)
                else:
                    with self._progress.step(f"{'upgrading and ' if self._upgrade else ''}rebooting {node}"):
                        self._rollout.reboot(node, upgrade=self._upgrade)
        # HAProxy and the DNS aliases follow the last node some seconds later.
        with suppress(Failed):
            return self._pacemaker.wait_ready("the status to be OK", lambda row: True, PEER_TIMEOUT)
        return self._pacemaker.report()
