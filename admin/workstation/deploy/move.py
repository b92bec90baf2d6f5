"""Move the front end: serve the new URLs, put them in the catalog, restart its clients, and only then drop the old.

Invariant: after every step, each URL in the catalog answers, and so does each one that a running service has read.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from functools import partial

from lxml import etree

from quorate.admin.workstation.deploy import configuration, front_end, markers
from quorate.admin.workstation.deploy.change import Change
from quorate.admin.workstation.deploy.configuration_files import ConfigurationFiles
from quorate.admin.workstation.deploy.identity import Identity
from quorate.admin.workstation.deploy.node_updates import NodeUpdates
from quorate.admin.workstation.deploy.plan import NodePlan, Plan, with_restarts
from quorate.admin.workstation.deploy.planner import Planner
from quorate.lib.cluster.crm_mon import ACTIVE_ROLES
from quorate.lib.cluster.parallel import call_each

_TIMEOUT = 120.0
"""Seconds for an address to start, or for Keystone to answer."""


class Move:
    """The steps that *plan* needs besides those of any deployment. *files* serve the old and the new front end.

    Call :meth:`begin`, load :meth:`target`, call :meth:`publish`, roll out :meth:`remainder`, and call :meth:`finish`.
    Each step raises Failed.
    """

    def __init__(self, change: Change, planner: Planner, files: ConfigurationFiles, plan: Plan) -> None:
        self._change = change
        self._planner = planner
        self._files = files
        self._plan = plan
        self._pacemaker = change.pacemaker
        self._step = change.progress.step
        self._clients = front_end.catalog_clients(change.site)
        self._wanted = front_end.beside(self._pacemaker.cib(), change.cluster.topology, plan.new_services)

    def begin(self) -> None:
        """Make every HAProxy listen at the new addresses and ports too."""
        self._planner.extend_saved_cib(self._wanted)
        updates, dns = NodeUpdates(self._change, self._files), self._change.site.frontend.dns
        for node in reversed(self._plan.running):
            if dns and dns.key_file in node.files:
                self._files.install(NodePlan(node.name, files=(dns.key_file,), replaces_keys=True))
            if paths := self._proxy_files(node):
                with self._step(f"adding the new front end to HAProxy on {node.name}"):
                    updates.update_proxy(node.name, paths, self._plan)
                    markers.remove(self._change.cluster, [node.name], [markers.RESTART + "haproxy"])

    def _proxy_files(self, node: NodePlan) -> tuple[str, ...]:
        return tuple(file.path for file in self._files.of(node.name) if file.read_by == ("haproxy",))

    def target(self, live: etree._Element, postponed: Collection[str]) -> etree._Element:
        """Like :meth:`Planner.target`, but with both the old and the new addresses and aliases."""
        ours = front_end.resources(self._wanted).values()
        kept = front_end.resources(live).values()
        return self._planner.target(live, set(postponed).difference(ours), wanted=self._wanted, kept=kept)

    def publish(self) -> None:
        """Change the catalog once the new front end serves. If Keystone needs a repair first, :meth:`finish` does."""
        if self._plan.knows_catalog:
            self._change_catalog(self._plan)

    def _change_catalog(self, plan: Plan) -> None:
        change = self._change

        def mark(node: NodePlan) -> None:
            markers.add(change.cluster, [node.name], [markers.RESTART + name for name in node.restarts & self._clients])

        with self._step("moving the endpoints in Keystone"):
            self._wait_for(front_end.holders(self._pacemaker.cib(), self._planner.wanted).values())
            # Afterwards, nothing else shows that a service still has an old URL.
            call_each(mark, plan.running)
            keystone = Identity(change.running_pacemaker().cluster, change.site, change.secrets)
            self._pacemaker.retry("Keystone to answer", partial(keystone.register, applies=True), _TIMEOUT)
            self._files.save_clouds()

    def remainder(self) -> Plan:
        """Return the plan without what :meth:`begin` does. An undo of that would now take the new URLs away."""
        nodes = []
        for node in self._plan.running:
            files = tuple(path for path in node.files if path not in self._proxy_files(node))
            nodes.append(replace(node, files=files, restarts=node.restarts - {"haproxy"}))
        return replace(self._plan, nodes=(*nodes, *self._plan.stopped))

    def finish(self) -> None:
        """Remove the old front end from the CIB, and then from the files."""
        change = self._change
        if not self._plan.knows_catalog:
            restarts = with_restarts(Plan(tuple(map(NodePlan, change.cluster.nodes))), change.site, self._clients)
            self._change_catalog(restarts)
            NodeUpdates(change, self._files).roll_out(restarts)
        with self._step("removing the old front end from the CIB"):
            self._remove_old_resources()
        # These have their own backup, so that an undo returns to the files with both front ends.
        final = ConfigurationFiles(change)
        final.render(change.secrets.values)
        nodes = []
        for name in change.cluster.nodes:
            changed = [file for file in final.of(name) if file not in self._files.of(name)]
            readers = frozenset(reader for file in changed for reader in file.read_by)
            nodes.append(NodePlan(name, files=tuple(file.path for file in changed), restarts=readers))
        NodeUpdates(change, final).roll_out(Plan(tuple(nodes)))

    def _remove_old_resources(self) -> None:
        live, wanted = self._pacemaker.cib(), configuration.primitives(self._planner.wanted)
        holders = front_end.holders(live, self._planner.wanted)
        predecessors = {name: holder for name, holder in holders.items() if holder != name}
        ending = set(predecessors.values()) - wanted.keys()
        postponed = set(wanted.values()) - {*configuration.primitives(live).values(), *holders}

        def hand_over(cib: etree._Element) -> etree._Element:
            target = self._planner.target(cib, postponed, kept=ending)
            front_end.add_handover(target, predecessors, ending)
            return target

        self._planner.extend_saved_cib(self._planner.wanted)
        # One load has both the stop and the start, so that Pacemaker finishes them without this run.
        self._pacemaker.load(hand_over)
        self._wait_for(holders, stopped=ending)
        self._pacemaker.load(partial(self._planner.target, postponed=postponed))
        self._planner.save_cib()

    def _wait_for(self, started: Collection[str], stopped: Collection[str] = ()) -> None:
        """One instance of an alias is enough, because a node may be stopped."""

        def problems() -> list[str]:
            instances = self._pacemaker.status().instances
            active = {instance.resource for instance in instances if instance.role in ACTIVE_ROLES}
            disabled = {instance.resource for instance in instances if instance.disabled}
            placed = {instance.resource for instance in instances if instance.node}
            return [
                *(f"{name} has not started" for name in started if name not in active | disabled),
                *(f"{name} has not stopped" for name in stopped if name in placed),
            ]

        self._pacemaker.settle()
        self._pacemaker.wait("the addresses of the front end", problems, _TIMEOUT)
