"""``quorate restart``: restart services, or reboot machines, one node at a time."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from quorate.admin.node.status.model import Report
from quorate.admin.workstation.deploy import configuration, preflight
from quorate.admin.workstation.deploy.change import Change
from quorate.admin.workstation.deploy.plan import Plan
from quorate.admin.workstation.deploy.rollout import PEER_TIMEOUT, Rollout, restart_outages
from quorate.admin.workstation.deploy.survey import Questions
from quorate.cib.formats.yaml_source import suggest
from quorate.lib.errors import Failed, Problem


class Restart:
    """Restarts *services* on *nodes*, or reboots those nodes if there are no services.

    Empty *nodes* means all. With *upgrade*, a node's packages are upgraded before its reboot.
    """

    def __init__(
        self, change: Change, services: Sequence[str], nodes: Sequence[str] = (), *, upgrade: bool = False
    ) -> None:
        for node in nodes:
            change.cluster.address(node)
        self._change = change
        self._pacemaker = change.pacemaker
        self._services = list(services)
        self._named_nodes = list(nodes)
        self._upgrade = upgrade
        self._nodes: list[str] = []

    def plan(self) -> Plan:
        """Identify the cluster, and return the restarts in their order. Changes nothing. Raises Problem."""
        change = self._change
        with change.progress.step("examining the machines"):
            change.identify(lambda node: Questions(), needs_site=False)
            # An interrupted reboot leaves its node stopped. The operator can finish it by naming only that node.
            reboots_one = not self._services and len(self._named_nodes) == 1 and change.running
            change.require_deployed(may_be_stopped=self._named_nodes if reboots_one else ())
            live, status = self._pacemaker.cib(), self._pacemaker.status()
            preflight.require_managed(status, change.cluster.nodes)
        clones = {instance.resource for instance in status.instances if instance.clone}
        for name in self._services:
            if configuration.primitive_of(live, name) not in clones:
                hint = suggest(name, sorted(clones)) or f"; it has {', '.join(sorted(clones))}"
                raise Problem(f"{change.cluster} has no service {name!r}{hint}")
        resources = {configuration.primitive_of(live, name) for name in self._services} or clones
        hosts = {instance.node for instance in status.instances if instance.resource in resources}
        nodes = self._named_nodes or list(change.cluster.nodes)
        # A stopped instance has no node, and could belong on any.
        if self._services and "" not in hosts:
            nodes = [node for node in nodes if node in hosts]
        if not nodes:
            raise Problem(f"--node: {', '.join(self._named_nodes)} has no instance of {', '.join(self._services)}")
        self._nodes = Rollout(self._pacemaker, change.site).order(nodes)
        affected = [
            name
            for name, service in change.site.services.items()
            if configuration.primitive_of(live, name) in resources and service.hosts.keys() & set(nodes)
        ]
        outages = restart_outages(self._pacemaker, change.site, affected)
        if len(change.cluster.nodes) == 1:
            outages = dict.fromkeys(sorted(resources), "the cluster has only one node")
        return Plan((), outages=outages, restarts=tuple(map(self._describe, self._nodes)))

    def _describe(self, node: str) -> str:
        if self._services:
            action = f"Restart {', '.join(self._services)} on"
        else:
            action = "Upgrade the packages of, and reboot," if self._upgrade else "Reboot"
        return f"{action} {node}, and wait until it is ready."

    def apply(self, plan: Plan) -> None:
        """Carry out the result of :meth:`plan`. Raises Failed at the first node that does not become ready."""
        step = self._change.progress.step
        broker = configuration.primitive_of(self._pacemaker.cib(), "rabbitmq")
        rollout = Rollout(self._pacemaker, self._change.site, keeps_quorum=broker not in plan.outages)
        rollout.end_temporary_measures()
        for node in self._nodes:
            if self._services:
                with step(f"restarting {', '.join(self._services)} on {node}"):
                    rollout.restart(node, self._services)
            else:
                with step(f"{'upgrading and ' if self._upgrade else ''}rebooting {node}"):
                    rollout.reboot(node, upgrade=self._upgrade)

    def verify(self) -> Report:
        """Return the status, once HAProxy and the DNS aliases have followed the last node."""
        with suppress(Failed):
            return self._pacemaker.wait_ready("the status to be OK", lambda row: True, PEER_TIMEOUT)
        return self._pacemaker.report()
