"""Give the running nodes new files and parameters, one node at a time, and restart the services that read them."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from quorate.admin.workstation.deploy.cib import durations, objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.cluster.rollout import Rollout, restart_order
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.steps import Rollback, Step, grouped, outage_details, outage_interruption
from quorate.admin.workstation.deploy.target.cib import TargetCib
from quorate.admin.workstation.deploy.target.files import BACKUP_NOTE, NodeFiles
from quorate.cib.topology.model import SENTINEL


@dataclass(frozen=True)
class RollingUpdate:
    """Makes the steps that install *files*.

    Attributes:
        cib: Has the new parameters, if a node needs any.
        after_outage: The primitives that an outage has just restarted. That outage has also installed all files.
        outages: Why a primitive does not serve while one of its instances restarts, by its id.
        keeps_quorum: Stop no broker that a quorum queue needs.
    """

    session: Session
    files: NodeFiles
    live: LiveState
    cib: TargetCib | None = None
    after_outage: Collection[str] = ()
    outages: Mapping[str, str] = field(default_factory=dict)
    keeps_quorum: bool = True

    def steps(self, nodes: Sequence[NodeDiff]) -> Iterator[Step]:
        """Yield one step for each of *nodes* that needs an update. They must be in the topology's order."""
        by_name = {node.name: node for node in nodes if node.needs_update}
        for name in restart_order(self.live.status, list(by_name)):
            node = by_name[name]
            rollback = self._rollback(node)
            stopping = {objects.primitive_of(self.live.cib, service) for service in self._restarts(node)}
            outages = {resource: cause for resource, cause in self.outages.items() if resource in stopping}
            yield Step(
                self._description(node),
                partial(self._update, node),
                details=[*outage_details(outages), *self._details(node, rollback)],
                undo=partial(self._undo, node) if rollback else None,
                rollback=rollback,
                interruption=outage_interruption(outages),
                outage_seconds=durations.restart_seconds(self.live.cib, outages),
            )

    def _update(self, node: NodeDiff) -> None:
        rollout = Rollout(self.session.pacemaker, self.session.site, keeps_quorum=self.keeps_quorum)

        def while_stopped() -> None:
            if not self.after_outage:
                self.files.install(node)
            if self.cib and node.new_parameters:
                self.cib.load_parameters(node.name, node.new_parameters)
            if self._reloads_proxy(node):
                rollout.reload_proxy(node.name)

        if self.cib and node.new_parameters:
            self.cib.take_checkpoint()
        rollout.restart(node.name, self._restarts(node), while_stopped, may_repair=True)
        finished = [markers.RESTART + name for name in (*node.restarts, SENTINEL)]
        markers.remove(self.session.cluster, [node.name], finished)

    def _undo(self, node: NodeDiff) -> None:
        """Restore the old parameters of *node*, and the old versions of the files that take effect without a restart.

        The other files are not restored. A restarted service that fails gets no more clients, whereas a proxy with a
        bad file keeps its clients.
        """
        try:
            if self.cib and node.new_parameters:
                self.cib.restore_parameters(node.new_parameters)
        finally:
            restore_reloaded_files(self.session, self.files, self._reloaded_part(node))

    def _rollback(self, node: NodeDiff) -> Rollback | None:
        reloaded = self._reloaded_part(node)
        subjects = ["the parameters"] if node.new_parameters else []
        if reloaded.needs_update:
            subjects += reloaded.files or ["HAProxy"]
        if not subjects:
            return None
        return Rollback(f"{', '.join(subjects)} on {node.name}", proxies=(node.name,) if reloaded.needs_update else ())

    def _reloaded_part(self, node: NodeDiff) -> NodeDiff:
        """Return those changes of *node* that take effect without a restart, such as a new haproxy.cfg."""
        if "haproxy" in self.after_outage:
            return NodeDiff(node.name)
        proxy = node.restarts & {"haproxy"}
        paths = tuple(
            file.path
            for file in self.files.changing(node)
            # Keys are never rolled back. corosync.conf has its own step, and only a deployment reads the SQL files.
            if set(file.read_by) <= proxy and not file.key_store and not file.path.endswith(("corosync.conf", ".sql"))
        )
        return NodeDiff(node.name, files=paths, restarts=proxy)

    def _outdated_services(self, node: NodeDiff) -> set[str]:
        return {name for name in node.restarts if objects.primitive_of(self.live.cib, name) not in self.after_outage}

    def _restarts(self, node: NodeDiff) -> list[str]:
        names = (self._outdated_services(node) - {"haproxy"}) | node.new_parameters
        return sorted(name for name in names if objects.primitive_of(self.live.cib, name))

    def _reloads_proxy(self, node: NodeDiff) -> bool:
        return "haproxy" in self._outdated_services(node) - node.new_parameters

    def _description(self, node: NodeDiff) -> str:
        restarts = ", ".join(self._restarts(node))
        if restarts and self._reloads_proxy(node):
            return f"Restart {restarts} on {node.name}, and reload its HAProxy"
        if restarts:
            return f"Restart {restarts} on {node.name}"
        if self._reloads_proxy(node):
            return f"Reload HAProxy on {node.name}"
        return f"Update {node.name}"

    def _restart_reason(self, node: NodeDiff, service: str) -> str:
        paths = dict.fromkeys(
            file.key_store or file.path for file in self.files.changing(node) if service in file.read_by
        )
        if paths:
            return f"it reads {', '.join(paths)}"
        if service in node.new_parameters:
            return "it cannot reload its new parameters"
        if service == SENTINEL and node.needs_agents:
            return "it must run the new agents"
        if markers.RESTART + service in node.pending:
            return "an earlier run has not finished its restart"
        return "the configuration of the cluster that it uses changes"

    def _details(self, node: NodeDiff, rollback: Rollback | None) -> Iterator[str]:
        reasons = grouped((service, self._restart_reason(node, service)) for service in self._restarts(node))
        yield from (f"Restart of {services}: {reason}." for reason, services in reasons.items())
        if node.new_parameters:
            yield f"Load the new parameters of {', '.join(sorted(node.new_parameters))}."
        if node.files and not self.after_outage:
            yield from (f"Replace {path}" for path in node.files)
            yield BACKUP_NOTE
            if rollback and set(node.files) != set(self._reloaded_part(node).files):
                yield f"Only the change of {rollback.subject} can be undone."


def restore_reloaded_files(session: Session, files: NodeFiles, node: NodeDiff) -> None:
    """Restore the old files of *node*, and reload its HAProxy if HAProxy reads one of them. Raises Failed."""
    files.restore(node)
    if "haproxy" in node.restarts:
        session.rollout.reload_proxy(node.name)
