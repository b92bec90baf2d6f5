"""``quorate deploy``: carry out a plan, in an order that keeps the cluster serving."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial

from lxml import etree

from quorate.admin.installer import deb
from quorate.admin.node.status.model import Report
from quorate.admin.node.status.observation import Evidence
from quorate.admin.workstation.deploy import (
    configuration,
    front_end,
    identity,
    image_store,
    machines,
    markers,
    parameters,
    preflight,
    projects,
    queues,
    stack,
)
from quorate.admin.workstation.deploy.change import Change
from quorate.admin.workstation.deploy.configuration_files import ConfigurationFiles
from quorate.admin.workstation.deploy.move import Move
from quorate.admin.workstation.deploy.node_updates import NodeUpdates
from quorate.admin.workstation.deploy.pacemaker import failed_starts
from quorate.admin.workstation.deploy.plan import ENDPOINTS, TLS, NodePlan, Plan
from quorate.admin.workstation.deploy.planner import Planner
from quorate.admin.workstation.deploy.survey import is_repository
from quorate.admin.workstation.deploy.trial import Trial
from quorate.admin.workstation.nodeconfig import corosync
from quorate.admin.workstation.nodeconfig.database import ACCOUNTS
from quorate.cib.canonical.normalize import normalize
from quorate.cib.plan import history_workarounds
from quorate.cib.plan.diff import differences
from quorate.cib.topology.model import SENTINEL
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed

_VERIFY_TIMEOUT = 300.0
_UNCHANGED_VERIFY_TIMEOUT = 60.0
"""Seconds for the status to become OK after a run that has changed nothing, and so has no reason to expect that."""


class Deployment:
    """Brings the machines of *change* to its topology. *allowed* names the lint rules whose errors are accepted.

    Within ``change.locked()``, call :meth:`plan`, and then :meth:`apply` and :meth:`verify`.
    The methods raise Problem if nothing was changed, and otherwise Failed.
    """

    def __init__(self, change: Change, allowed: Collection[str] = ()) -> None:
        self._change = change
        self._cluster = change.cluster
        self._site = change.site
        self._pacemaker = change.pacemaker
        self._step = change.progress.step
        self._files = ConfigurationFiles(change)
        self._planner = Planner(change, self._files, allowed)
        self._updates = NodeUpdates(change, self._files)
        self._rollout = self._updates.rollout
        # For each node, the primitives that have not got their new parameters yet.
        self._old_parameters: dict[str, frozenset[str]] = {}
        # Set while the CIB must have both the old and the new front end.
        self._move: Move | None = None

    @property
    def identity(self) -> identity.Identity:
        """The cluster's Keystone. It needs :meth:`plan`."""
        return self._updates.identity

    def plan(self) -> Plan:
        """See :meth:`Planner.plan`."""
        return self._planner.plan()

    def apply(self, plan: Plan, *, bare: bool = False) -> None:
        """Carry out the result of :meth:`plan`. With *bare*, stop once the nodes have formed a cluster."""
        if not plan.has_work:
            self._update_site(plan)
            return
        self._old_parameters = plan.new_parameters
        agents = deb.build(deb.sources())[1] if any(node.needs_agents for node in plan.nodes) else b""
        # If the fence agents are there already, a broken device is refused before anything has changed.
        lacks_packages = any(node.packages or node.prepares_ndb for node in plan.nodes)
        if not lacks_packages:
            self._check_fencing(plan)
        self._change.record_revision(installs_agents=True)
        call_each(lambda node: markers.add(self._cluster, [node.name], self._markers(plan, node)), plan.nodes)
        self._files.save()
        if not plan.moves_from:
            self._files.save_clouds()
        self._rollout.undrain(self._cluster.nodes)
        self._install_packages(plan, agents)
        self._set_up_ndb(plan)
        if lacks_packages:
            self._check_fencing(plan)
            call_each(partial(self._files.rehearse, before_outage=bool(plan.outages)), plan.running)
        self._check_image_store(plan)
        self._prepare_machines(plan)
        if bare:
            self._start_nodes(plan)
            return
        if plan.moves_from:
            self._move = Move(self._change, self._planner, self._files, plan)
        with self._trial_of_outage(plan):
            if plan.running:
                self._change_running_cluster(plan)
            self._start_nodes(plan)
            self._load(self._absent())
            self._start_services(plan)
            self._updates.roll_out(self._move.remainder() if self._move else plan, self._trial_of_parameters)
        if self._move:
            self._move.finish()
            self._move = None
        self._start_new_services(plan)
        self._updates.remove_old_accounts(plan)
        self._pacemaker.clear_failures()
        call_each(partial(self._finish, plan), plan.nodes)

    def _update_site(self, plan: Plan) -> None:
        """Bring the site directory up to date with a cluster that matches the topology."""
        if plan.adopts:
            self._change.record_revision()
        self._files.save()
        self._files.save_clouds()
        self._planner.save_cib()
        # An interrupted `quorate restart` leaves no marker.
        self._rollout.end_temporary_measures()

    def _markers(self, plan: Plan, node: NodePlan) -> set[str]:
        needed = {
            markers.RUN: True,
            markers.PREPARE: node.is_new,
            markers.PLAIN_LOGINS: self._ends_tls(plan),
            markers.MOVE: bool(plan.moves_from),
            markers.RELOAD_COROSYNC: plan.reloads_corosync,
            markers.RESTART + SENTINEL: node.needs_agents and node.is_running,
        }
        return {name for name, is_needed in needed.items() if is_needed}

    def _finish(self, plan: Plan, node: NodePlan) -> None:
        markers.remove(self._cluster, [node.name], (node.pending | self._markers(plan, node)) - {markers.OLD_ACCOUNTS})

    # -- machines -----------------------------------------------------------------------------------------------------

    def _install_packages(self, plan: Plan, agents: bytes) -> None:
        def install(node: NodePlan) -> None:
            package = agents if node.needs_agents else b""
            units = projects.units(self._site, node.name)
            machines.install_packages(self._cluster, node.name, node.packages, package, units)

        # The next monitor runs the new agents, so a node that serves must prove them before another gets them.
        in_turn = [node for node in reversed(plan.running) if node.needs_agents]
        if together := [node for node in plan.nodes if (node.packages or node.needs_agents) and node not in in_turn]:
            with self._step(f"installing packages on {_names(together)} (the output is in {machines.LOG} there)"):
                call_each(install, together)
        if in_turn:
            pacemaker = self._change.running_pacemaker()
            try:
                trial = Trial(pacemaker)
            except Failed:
                # The status needs the agents, which may be damaged everywhere. One node may try the new ones.
                if len(in_turn) < len(plan.running):
                    raise
                with self._step(f"installing the agents on {in_turn[0].name}"):
                    install(in_turn.pop(0))
                    trial = Trial(pacemaker)
            # A repeated run must not take what the new agents have broken for the normal state.
            for node in plan.running:
                if markers.RESTART + SENTINEL in node.pending and not node.needs_agents:
                    # The files that are still to come may be the repair.
                    repaired = [configuration.primitive_of(self._planner.wanted, name) for name in node.restarts]
                    trial.require_alike(node.name, repaired)
            for node in in_turn:
                with self._step(f"installing the agents on {node.name}"):
                    install(node)
                    trial.require_no_harm()

    def _set_up_ndb(self, plan: Plan) -> None:
        if nodes := [node for node in plan.nodes if node.installs_ndb or node.prepares_ndb]:
            with self._step(f"setting up MySQL Cluster on {_names(nodes)}"):
                call_each(self._planner.ndb.apply, nodes)

    def _prepare_machines(self, plan: Plan) -> None:
        def prepare(node: NodePlan) -> None:
            # A node that joins a running cluster must not bring a CIB of its own.
            deadtime = "" if self._change.members else dict(self._cluster.topology.options).get("dc-deadtime", "")
            machines.prepare(self._cluster, node.name, projects.units(self._site, node.name), deadtime)

        call_each(lambda node: machines.adapt(self._cluster, node.name), plan.nodes)
        if new := [node for node in plan.nodes if node.is_new]:
            with self._step(f"stopping the standalone services on {_names(new)}"):
                call_each(prepare, new)
        call_each(partial(self._stop_standalone, plan), plan.running)
        if plan.stopped:
            with self._step(f"configuring and checking {_names(plan.stopped)}"):
                call_each(self._files.install, plan.stopped)
                blocked = partial(preflight.blocked_nodes, self._cluster, self._change.running)
                self._pacemaker.wait("the sentinels to stop blocking a lost node", blocked)
                for warning in preflight.examine_nodes(self._cluster, [node.name for node in plan.stopped]):
                    self._change.progress.note(warning)

    def _check_fencing(self, plan: Plan) -> None:
        # An unchanged device that has broken must not prevent other changes, such as the replacement of its node.
        if plan.new_devices:
            with self._step("checking the fence devices"):
                for warning in preflight.check_fencing(self._cluster, plan.new_devices):
                    self._change.progress.note(warning)

    def _check_image_store(self, plan: Plan) -> None:
        """Refuse a new instance of Glance that would lose images. A store that is in use must not block a repair."""
        if not self._planner.is_managed(image_store.SERVICE):
            return
        if problem := image_store.problem(self._cluster, self._site):
            hosts = self._site.services[image_store.SERVICE].hosts
            is_added = bool(plan.running) and image_store.SERVICE in plan.new_services
            if is_added or any(node.is_new and node.name in hosts for node in plan.nodes):
                raise Failed(f"{problem}.\n  {image_store.ADVICE}, and run this command again")
            self._change.progress.note(f"warning: {problem}. {image_store.ADVICE}")

    def _stop_standalone(self, plan: Plan, node: NodePlan) -> None:
        """Stop the new APIs and daemons whose package was there already. Pacemaker would adopt them with old files."""
        services = self._site.services.values()
        new = [service for service in services if service.name in plan.new_services and service.name in node.restarts]
        units = {service.parameters["unit"] for service in new if service.project or service.is_http}
        units -= {service.parameters["unit"] for service in services if service not in new}
        if units:
            machines.systemctl(self._cluster, node.name, "disable", "--now", *sorted(units))

    def _start_nodes(self, plan: Plan) -> None:
        if not plan.stopped or plan.restarts_corosync:
            return
        with self._step(f"starting Corosync and Pacemaker on {_names(plan.stopped)}"):
            if plan.is_pending(markers.RESTART_COROSYNC):
                # The interrupted run may have stopped only Pacemaker.
                stack.stop(self._cluster, plan.stopped)
            stack.start(self._pacemaker, plan.stopped)

    # -- what reaches all nodes together ------------------------------------------------------------------------------

    def _change_running_cluster(self, plan: Plan) -> None:
        """Remove nodes, go through any outage, and make the cluster expect the nodes that will join."""
        has_outage = bool(plan.outages) or plan.restarts_corosync
        if not plan.outages:
            self._pacemaker.release()
        if plan.switches_to_proxy and not plan.has_begun_outage:
            # A cell from version 0.2.0 has {hostname2}, which Nova cannot fill in from a URL with one host.
            self._updates.update_cells()
        if plan.cib and not has_outage:
            # Once nodes have left, a restart would leave only a minority of the old peers running.
            self._avoid_needless_restarts()
        if plan.leaving:
            self._remove_nodes(plan)
        if plan.adding and not plan.outages:
            # The HAProxy of a new node needs an account for its health check.
            with self._step("creating accounts"):
                self._updates.accounts.create()
        if has_outage:
            self._begin_outage(plan)
            call_each(self._files.install, plan.running)
        if self._move:
            self._move.begin()
        if plan.cib:
            with self._step("changing the CIB"):
                if has_outage:
                    self._load(self._absent())
                else:
                    self._try_cib(plan)
        self._change_corosync(plan)
        if self._move:
            self._move.publish()

    def _change_corosync(self, plan: Plan) -> None:
        if plan.restarts_corosync:
            with self._step("restarting Corosync and Pacemaker"):
                stack.stop(self._cluster, plan.nodes)
                stack.start(self._pacemaker, plan.nodes)
        elif plan.reloads_corosync:
            with self._step("reloading Corosync"):
                self._try_corosync(plan)
        for name in plan.leaving:
            self._pacemaker.forget(name)
        markers.remove(self._cluster, self._cluster.nodes, [markers.RELOAD_COROSYNC, markers.RESTART_COROSYNC])

    def _try_cib(self, plan: Plan) -> None:
        """Load the changes to the existing resources, and take them back if a service then works less well."""
        call_each(partial(self._install_unused_files, plan), plan.running)
        undo = partial(self._restore_cib, self._pacemaker.cib())
        with Trial(self._pacemaker).undone_by(undo, "the CIB"):
            self._load(self._absent())

    @contextmanager
    def _trial_of_parameters(self, node: NodePlan) -> Iterator[Callable[[], None]]:
        """Yield the step that gives the stopped instances of *node* their parameters. Undo it if it does harm."""
        before = self._pacemaker.cib()

        def load() -> None:
            self._old_parameters[node.name] = frozenset()
            self._load(self._absent())

        def undo() -> None:
            self._pacemaker.load(partial(parameters.restored, before=before, resources=node.new_parameters))
            self._retry_failed_starts()

        with Trial(self._pacemaker).undone_by(undo, f"the parameters on {node.name}"):
            yield load

    def _install_unused_files(self, plan: Plan, node: NodePlan) -> None:
        """Install what nothing on *node* reads yet, and what the new CIB needs at once.

        That is a new file which a parameter names, and the files of a service that moves to this node.
        """
        wanted = self._planner.wanted
        values = set(wanted.xpath("configuration/resources//instance_attributes/nvpair/@value"))
        paths = values.intersection(node.files) - self._change.facts[node.name].files.keys()
        active = {instance.resource for instance in self._pacemaker.status().instances if instance.node == node.name}
        arriving = {name for name in node.restarts if configuration.primitive_of(wanted, name) not in {"", *active}}
        arriving.difference_update(plan.new_services)
        for file in self._files.changing(node):
            readers = ("keystone",) if is_repository(file) else file.read_by
            if readers and arriving.issuperset(readers) and markers.PASSWORDS not in node.pending:
                paths.add(file.key_store or file.path)
        if paths:
            early = NodePlan(
                node.name, files=tuple(paths), restarts=frozenset(arriving), replaces_keys=node.replaces_keys
            )
            self._files.install(early)

    def _insist(self, action: Callable[[NodePlan], None], nodes: Collection[NodePlan]) -> None:
        """Carry out a part of an undo on each node independently. A bad change can have got one of them fenced."""
        call_each(
            lambda node: self._pacemaker.retry(f"{node.name} to get its files back", partial(action, node)), nodes
        )

    def _restore_cib(self, before: etree._Element) -> None:
        self._pacemaker.load(partial(configuration.reverted, before=before, after=self._target(before)))
        self._planner.restore_saved_cib()
        self._retry_failed_starts()

    def _retry_failed_starts(self) -> None:
        # A start with the bad parameters may still be running.
        self._pacemaker.settle()
        if failed_starts(self._pacemaker.status(), attempts=1):
            self._pacemaker.clean_up()

    def _try_corosync(self, plan: Plan) -> None:
        nodes = [NodePlan(node.name, files=(corosync.CONFIGURATION,)) for node in plan.running]

        def restore(node: NodePlan) -> None:
            self._files.restore(node)
            # Pacemaker may not answer, and the nodes may no longer hear each other.
            self._cluster.exec(node.name, ["corosync-cfgtool", "-R"])

        undo = partial(self._insist, restore, nodes)
        # With new nodes, only the nodelist changes. Their start comes next, and shows whether that works.
        with nullcontext() if plan.adding else Trial(self._pacemaker).undone_by(undo, "corosync.conf"):
            call_each(self._files.install, nodes)
            self._pacemaker.run("corosync-cfgtool", "-R")

    def _trial_of_outage(self, plan: Plan) -> AbstractContextManager[None]:
        """Go back to the earlier files and CIB if the services do not return from an outage.

        That is not enough once the members, the accounts, the queues or Keystone's catalog have changed. And after an
        interruption, what this run replaces is no longer what has worked.
        """
        changes_state = {ENDPOINTS, TLS, queues.CAUSE}.intersection(plan.outages.values()) or plan.catalog
        old_nodes = (node for facts in self._change.members.values() for node in facts.corosync.nodes.values())
        present = {address for facts in self._change.facts.values() for address in facts.addresses}
        has_lost_address = any(node.addresses[0] not in present for node in old_nodes)
        changes_members = plan.stopped or plan.leaving or has_lost_address
        is_resumed = plan.has_begun_outage or plan.is_pending(markers.PASSWORDS)
        if not plan.outages or changes_state or changes_members or is_resumed:
            return nullcontext()
        undo = partial(self._undo_outage, plan, self._pacemaker.cib())
        return Trial(self._pacemaker, self._cluster.nodes, is_outage=True).undone_by(undo, "the files and the CIB")

    def _undo_outage(self, plan: Plan, before: etree._Element) -> None:
        with self._step("going back to the earlier files and CIB"):
            try:
                self._mark_outage(plan)
                if plan.restarts_corosync:
                    stack.stop(self._cluster, plan.nodes)
                elif present := plan.outages.keys() & configuration.primitives(self._pacemaker.cib()):
                    self._pacemaker.hold(present)
            finally:
                self._insist(self._files.restore, plan.running)
            if plan.restarts_corosync:
                stack.start(self._pacemaker, plan.nodes)
            elif plan.reloads_corosync:
                self._pacemaker.run("corosync-cfgtool", "-R")
            markers.remove(self._cluster, self._cluster.nodes, [markers.RESTART_COROSYNC])
            self._restore_cib(before)
        self._start_services(plan)
        self._updates.roll_out(plan)

    def _mark_outage(self, plan: Plan) -> None:
        pending = [markers.STOP_EVERYWHERE + name for name in plan.outages]
        if plan.restarts_corosync:
            pending.append(markers.RESTART_COROSYNC)
        markers.add(self._cluster, self._cluster.nodes, pending)

    def _begin_outage(self, plan: Plan) -> None:
        """Change what the services will need at their start, and stop them on all nodes."""
        # The markers make the next run insist on the outage, so they follow every check that can refuse the plan.
        self._mark_outage(plan)
        if not plan.outages:
            return
        # An interrupted run may have stopped the database already.
        if not plan.has_begun_outage:
            self._allow_plain_logins(plan)
        with self._step(f"stopping {', '.join(plan.outages)} on all nodes"):
            self._pacemaker.hold(plan.outages)

    def _ends_tls(self, plan: Plan) -> bool:
        has_tls = any(facts.tls_everywhere for facts in self._change.members.values())
        return (has_tls or plan.is_pending(markers.PLAIN_LOGINS)) and not self._site.tls_everywhere

    def _allow_plain_logins(self, plan: Plan) -> None:
        if self._ends_tls(plan):
            with self._step("letting the database's accounts log in without TLS"):
                self._updates.accounts.allow_plain_logins()

    def _remove_nodes(self, plan: Plan) -> None:
        """Do all that depends on the leaving nodes now: once Pacemaker forgets them, the next run cannot know them."""
        self._updates.update_cells()
        for name in plan.leaving:
            with self._step(f"removing {name}"):
                self._rollout.remove(name)
        if not plan.outages:
            nodelists = [facts.corosync.nodes for facts in self._change.members.values()]
            gone = {nodes[name].addresses[0] for nodes in nodelists for name in plan.leaving if name in nodes}
            self._updates.accounts.remove_proxies(sorted(gone - {node.address for node in self._site.topology.nodes}))

    def _avoid_needless_restarts(self) -> None:
        """Restart, one node at a time, the instances that the new CIB would otherwise restart together.

        See :mod:`quorate.cib.plan.history_workarounds`.
        """
        live = self._pacemaker.cib()
        if not history_workarounds.probe_records_recur(live):
            return
        changes = differences(normalize(live), normalize(self._target(live)))
        changed = {change.subject for change in changes if change.kind == "parameter"}
        changed -= {device.name for device in self._cluster.topology.fencing}
        records = [
            (resource, node) for resource, node in history_workarounds.probe_records(live) if resource in changed
        ]
        for node in self._rollout.order({node for _, node in records}):
            resources = sorted(resource for resource, where in records if where == node)
            with self._step(f"restarting {', '.join(resources)} on {node}, to allow a reload"):
                self._rollout.restart(node, resources)

    def _absent(self) -> set[str]:
        """Return the ids of the topology's top-level resources that are not in the CIB yet, except fencing devices."""
        live = configuration.primitives(self._pacemaker.cib()).values()
        devices = {device.name for device in self._cluster.topology.fencing}
        return set(configuration.primitives(self._planner.wanted).values()) - {*live, *devices}

    def _target(self, live: etree._Element, postponed: Collection[str] = ()) -> etree._Element:
        return parameters.keeping((self._move or self._planner).target(live, postponed), live, self._old_parameters)

    def _load(self, postponed: Collection[str]) -> None:
        self._pacemaker.load(partial(self._target, postponed=postponed))
        # If this run fails, the next one must still remove what the operator takes out of the topology.
        if not self._move:
            self._planner.save_cib()

    # -- services -----------------------------------------------------------------------------------------------------

    def _start_services(self, plan: Plan) -> None:
        """End any outage, and wait for the services that it has stopped and for those of the nodes that have joined."""
        if plan.is_pending(markers.RUN) and failed_starts(self._pacemaker.status()):
            # The operator may have corrected the cause since the last run.
            self._pacemaker.clean_up()
        self._move_endpoints(plan)
        self._pacemaker.release()
        markers.remove(self._cluster, self._cluster.nodes, [markers.STOP_EVERYWHERE + name for name in plan.outages])
        # The database may have been down until now.
        self._allow_plain_logins(plan)
        present = configuration.primitives(self._pacemaker.cib())
        if stopped := plan.outages.keys() & present:
            with self._step(f"starting {', '.join(sorted(stopped))}"):
                self._pacemaker.wait_started(stopped)
        if plan.stopped and (resources := self._service_resources(present)):
            with self._step(f"waiting for the services on {_names(plan.stopped)}"):
                for node in plan.stopped:
                    self._pacemaker.wait_started(resources, node.name)

    def _move_endpoints(self, plan: Plan) -> None:
        """End the outage for all but Keystone's clients, and bring the catalog to the topology before they start.

        A client keeps the URL that it first finds there. After an interruption, or if the plan could not read the
        catalog, it may match either topology.
        """
        if not plan.outages or not self._planner.is_managed("keystone"):
            return
        live = self._pacemaker.cib()
        keystone = configuration.primitive_of(live, "keystone")
        is_uncertain = keystone in plan.outages and (plan.has_begun_outage or not plan.knows_catalog)
        if not (identity.moves(plan.catalog, "internal") or is_uncertain):
            return
        clients = {configuration.primitive_of(live, name) for name in front_end.catalog_clients(self._site)}
        with self._step("starting Keystone before its clients"):
            if held := clients.intersection(plan.outages):
                self._pacemaker.hold(held)
            else:
                self._pacemaker.release()
            self._pacemaker.wait_started({keystone, *(self._service_resources(plan.outages) - held)})
        self._allow_plain_logins(plan)
        with self._step("moving the endpoints in Keystone"):
            if plan.is_pending(markers.PASSWORDS):
                self._updates.accounts.create()
            self._pacemaker.retry("Keystone to answer", partial(self.identity.register, applies=True, may_bypass=True))

    def _service_resources(self, present: Collection[str]) -> set[str]:
        names = (*self._site.services, "haproxy", "memcached", SENTINEL)
        return {configuration.primitive_of(self._planner.wanted, name) for name in names}.intersection(present)

    def _start_new_services(self, plan: Plan) -> None:
        """Add the missing resources to the CIB in three stages: the back ends, Keystone, and Keystone's clients."""
        new = [self._site.services[name] for name in self._planner.services_missing_in(self._pacemaker.cib())]
        clients = [service.name for service in new if service.project or service.is_http]
        self._start_all_but(clients)
        lacks_accounts = any(ACCOUNTS in node.files or node.prepares_ndb for node in plan.nodes)
        if new or plan.adding or plan.is_pending(markers.RUN) or lacks_accounts:
            with self._step("creating databases and accounts"):
                self._updates.accounts.create()
        existing = {
            service.project
            for service in self._site.services.values()
            if service not in new and self._planner.is_managed(service.name)
        }
        names = sorted({service.project for service in new if service.databases} - existing)
        if names and self._site.database:
            with self._step(f"creating the schemas of {', '.join(names)}"):
                self._updates.schemas.create(names)
        if self._planner.is_managed("keystone"):
            self._start_all_but([name for name in clients if name != "keystone"])
            with self._step("registering the services in Keystone"):
                self._pacemaker.retry("Keystone to answer", partial(self.identity.register, applies=True), 120)
        self._start_all_but([])

    def _start_all_but(self, services: Collection[str]) -> None:
        tops = configuration.primitives(self._planner.wanted)
        postponed = {tops[configuration.primitive_of(self._planner.wanted, name)] for name in services}
        if services:
            # An alias would have no address to publish.
            postponed |= {resource.top_id for resource in self._cluster.topology.resources if resource.alias_of}
        absent = self._absent()
        added = [name for name, top in tops.items() if top in absent - postponed]
        resources = self._service_resources([name for name, top in tops.items() if top not in absent & postponed])
        if added:
            with self._step(f"starting {', '.join(added)}"):
                self._load(absent & postponed)
                self._pacemaker.wait_started(resources)
        else:
            self._pacemaker.wait_started(resources)

    def verify(self, plan: Plan) -> tuple[Report, list[str]]:
        """Return the status, in which every instance is ready, and the endpoints that have answered a request."""
        timeout = _VERIFY_TIMEOUT if plan.has_work else _UNCHANGED_VERIFY_TIMEOUT
        with self._step("checking the status and the endpoints"):
            # Only the full checks notice a broker without its safeguards, or a queue without replicas.
            report = self._pacemaker.wait_ready(
                "the status to be OK", lambda row: True, timeout, evidence=Evidence.FULL
            )
            if not self._planner.is_managed("keystone"):
                return report, []
            services = [name for name in self._site.services if self._planner.is_managed(name)]
            use_endpoints = partial(self.identity.use_endpoints, services)
            endpoints = self._pacemaker.retry("the endpoints to answer", use_endpoints, timeout)
        if "dashboard" in services:
            with self._step("logging in to Horizon"):
                self._pacemaker.retry("the page after Horizon's login to load", self.identity.use_dashboard, timeout)
        return report, endpoints


def _names(nodes: Collection[NodePlan]) -> str:
    return ", ".join(node.name for node in nodes)
