"""Give the running nodes their new files and accounts, one node at a time. ``deploy`` and ``rotate`` share this."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import partial

from quorate.admin.workstation.deploy import configuration, markers
from quorate.admin.workstation.deploy.accounts import Accounts
from quorate.admin.workstation.deploy.change import Change
from quorate.admin.workstation.deploy.configuration_files import ConfigurationFiles
from quorate.admin.workstation.deploy.identity import Identity
from quorate.admin.workstation.deploy.plan import NodePlan, Plan
from quorate.admin.workstation.deploy.rollout import Rollout
from quorate.admin.workstation.deploy.schemas import Schemas
from quorate.admin.workstation.deploy.trial import Trial
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS
from quorate.cib.topology.model import SENTINEL

ParameterChange = Callable[[NodePlan], AbstractContextManager[Callable[[], None]]]
"""Surrounds the restart of a node that has ``new_parameters``, and yields the step that loads them."""


def _same_parameters(_node: NodePlan) -> AbstractContextManager[Callable[[], None]]:
    return nullcontext(lambda: None)


class NodeUpdates:
    """Installs *files* on the running nodes of *change*. Each method raises Failed at the first node that fails."""

    def __init__(self, change: Change, files: ConfigurationFiles) -> None:
        self._change = change
        self._files = files
        self._pacemaker = change.pacemaker
        self._step = change.progress.step
        self.rollout = Rollout(change.pacemaker, change.site)

    @property
    def accounts(self) -> Accounts:
        """The services' accounts, with the secrets that were last rendered."""
        return Accounts(self._pacemaker, self._change.site, self._change.secrets, self._files.rendered)

    @property
    def identity(self) -> Identity:
        """The cluster's Keystone."""
        return Identity(self._change.cluster, self._change.site, self._change.secrets)

    @property
    def schemas(self) -> Schemas:
        """The services' databases."""
        return Schemas(self._pacemaker, self._change.site, self._change.secrets)

    def roll_out(self, plan: Plan, parameters: ParameterChange = _same_parameters) -> None:
        """Replace the files and the parameters of the running nodes, and restart the services that read them."""
        if plan.is_pending(markers.PASSWORDS):
            with self._step("creating the new accounts"):
                self.accounts.create()
                if self._has("keystone"):
                    self.identity.add_users(self.identity.service_users())
                # The cells of a cluster that was built by hand contain the old passwords.
                self.update_cells()
        nodes = {node.name: node for node in plan.running if node.files or node.restarts or node.new_parameters}
        if not plan.restarts_corosync:
            for name in self.rollout.order(nodes):
                self._update(nodes[name], plan, parameters if nodes[name].new_parameters else _same_parameters)

    def _update_proxy_first(self, node: NodePlan, plan: Plan) -> NodePlan:
        """Try the new haproxy.cfg by itself, and return the rest of the plan of *node*.

        If that file were undone after the services have restarted, they would lose their only way to a broker.
        """
        paths = tuple(file.path for file in self._files.changing(node) if file.read_by == ("haproxy",))
        with self._step(f"adding the brokers to HAProxy on {node.name}"):
            self.update_proxy(node.name, paths, plan)
        return replace(node, files=tuple(path for path in node.files if path not in paths))

    def update_proxy(self, node: str, paths: tuple[str, ...], plan: Plan) -> None:
        """Install only the files at *paths* on *node*, and reload its HAProxy. Undo that if it does harm."""
        proxy = NodePlan(node, files=paths, restarts=frozenset({"haproxy"}))
        with self._trial_of_reloads(proxy, plan):
            self._files.install(proxy)
            self.rollout.reload_proxy(node)

    def _update(self, node: NodePlan, plan: Plan, parameters: ParameterChange) -> None:
        if node.switches_to_proxy and "haproxy" in node.restarts and not plan.outages:
            node = self._update_proxy_first(node, plan)
        live = self._pacemaker.cib()
        # What was stopped on all nodes has read the new files already.
        services = {name for name in node.restarts if configuration.primitive_of(live, name) not in plan.outages}
        stopping = (services - {"haproxy"}) | node.new_parameters
        restarts = sorted(name for name in stopping if configuration.primitive_of(live, name))

        def install(load_parameters: Callable[[], None]) -> None:
            if not plan.outages:
                self._files.install(node)
            load_parameters()
            if "haproxy" in services - stopping:
                self.rollout.reload_proxy(node.name)

        if restarts:
            title = f"restarting {', '.join(restarts)} on {node.name}"
        else:
            title = f"finishing the change on {node.name}" if plan.outages else f"updating {node.name}"
        with self._step(title):
            with self._trial_of_reloads(node, plan), parameters(node) as load:
                self.rollout.restart(node.name, restarts, partial(install, load), may_repair=True)
            done = [markers.RESTART + name for name in (*node.restarts, SENTINEL)]
            markers.remove(self._change.cluster, [node.name], done)

    def _trial_of_reloads(self, node: NodePlan, plan: Plan) -> AbstractContextManager[None]:
        """Put back the files that take effect without a restart, if they do harm.

        A restarted service that fails gets no clients, but a proxy with a bad file keeps them.
        """
        proxy = node.restarts & {"haproxy"}
        paths = tuple(
            file.path
            for file in self._files.changing(node)
            # Keys are never taken back. Corosync has had its own trial, and only a deployment reads the SQL files.
            if set(file.read_by) <= proxy and not file.key_store and not file.path.endswith(("corosync.conf", ".sql"))
        )
        if not (paths or proxy) or "haproxy" in plan.outages:
            return nullcontext()

        def undo() -> None:
            self._files.restore(NodePlan(node.name, files=paths, restarts=proxy))
            if proxy:
                self.rollout.reload_proxy(node.name)

        subject = f"{', '.join(paths) or 'HAProxy'} on {node.name}"
        return Trial(self._pacemaker, [node.name]).undone_by(undo, subject)

    def update_cells(self) -> None:
        """Make Nova's cells, if there are any, follow its configuration."""
        if any(self._has(service.name) for service in self._change.site.services.values() if service.project == "nova"):
            with self._step("updating Nova's cells"):
                self.schemas.update_cells()

    def _has(self, service: str) -> bool:
        return service in self._change.site.services and bool(
            configuration.primitive_of(self._pacemaker.cib(), service)
        )

    def remove_old_accounts(self, plan: Plan) -> None:
        """Remove the accounts from before a rotation of the passwords, unless a client still uses them."""
        if not plan.is_pending(markers.OLD_ACCOUNTS):
            return
        with self._step("removing the old accounts"):
            if clients := self.accounts.clients_of_old():
                self._change.progress.note(
                    f"The old accounts remain, because {', '.join(clients[:5])} still use them. Install the files in "
                    f"{self._change.directory.path}/nodes/{HYPERVISORS}, restart the services there, and run "
                    "`quorate deploy`."
                )
                return
            self.accounts.remove_old()
            if self._has("keystone"):
                self.identity.disable_old_users()
            markers.remove(self._change.cluster, self._change.cluster.nodes, [markers.OLD_ACCOUNTS])
