"""Carry out a deployment, in an order that keeps the cluster serving."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path

from lxml import etree

from quorate.admin.cluster import Cluster, File
from quorate.admin.deploy import configuration, identity, machines, plan, preflight, projects
from quorate.admin.deploy.accounts import Accounts
from quorate.admin.deploy.lease import Lease
from quorate.admin.deploy.pacemaker import Pacemaker, failed_starts
from quorate.admin.deploy.plan import NodePlan, Plan
from quorate.admin.deploy.planner import DEPLOYED_CIB, Planner
from quorate.admin.deploy.rollout import Rollout
from quorate.admin.deploy.schemas import CELL_BROKERS, Schemas
from quorate.admin.installer import deb
from quorate.admin.progress import Progress
from quorate.admin.status.model import Report
from quorate.cib.canonical.normalize import normalize
from quorate.cib.nodeconfig import corosync
from quorate.cib.nodeconfig.database import ACCOUNTS
from quorate.cib.nodeconfig.render import HYPERVISORS
from quorate.cib.nodeconfig.site import Site
from quorate.cib.plan import history_workarounds
from quorate.cib.plan.diff import differences
from quorate.cib.topology.model import SENTINEL
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.ssh import LoginFailed
from quorate.lib.errors import Failed, Problem
from quorate.lib.redact import redact_known
from quorate.lib.untrusted import printable

DEFAULT_TIMEOUT = 900
"""Seconds for each wait. The longest are the boot of a machine, and the state transfer to a new database server."""
_VERIFY_TIMEOUT = 300.0
_CLEANUP_ROUNDS = 3


class Deployment:
    """Brings the machines of *cluster* to its topology, with the secrets in the site *directory*.

    Within :meth:`locked`, call :meth:`plan`, and then :meth:`apply` and :meth:`verify`. *timeout* is in seconds.
    The methods raise Problem if nothing was changed, and otherwise Failed.
    """

    def __init__(
        self, cluster: Cluster, directory: Path, progress: Progress | None = None, timeout: float = DEFAULT_TIMEOUT
    ) -> None:
        self.cluster = cluster
        self.directory = directory
        self.site = Site(cluster.topology)
        self._progress = progress or Progress()
        self._pacemaker = Pacemaker(cluster, self._progress, timeout)
        self._rollout = Rollout(self._pacemaker, self.site)
        self._lease = Lease(cluster)
        self._planner = Planner(cluster, directory, self._progress, timeout)

    @contextmanager
    def locked(self, *, dry_run: bool = False) -> Iterator[None]:
        """Keep other runs away from the nodes, unless this is a *dry_run*. Remove secrets from any error."""
        try:
            with nullcontext() if dry_run else self._lease.held():
                yield
        except Problem as problem:
            known = [value.decode("ascii", "ignore").strip() for value in self._planner.secrets.values.values()]
            message = redact_known(str(problem), [each for each in known if len(each) > 11 and "\n" not in each])
            if isinstance(problem, LoginFailed):
                message = message.rstrip(".") + ". If the login needs options, give the ssh command with --ssh"
            if isinstance(problem, LoginFailed) and (self.directory / DEPLOYED_CIB).exists():
                message += ". If that machine is dead, see 'Replace a dead controller' in docs/guides/change.md"
            raise type(problem)(printable(message, keep="\n")) from None

    @property
    def identity(self) -> identity.Identity:
        """The cluster's Keystone. It needs :meth:`plan`."""
        return identity.Identity(self.cluster, self.site, self._planner.secrets)

    def plan(self, rotate: Collection[str] = (), allowed: Collection[str] = ()) -> Plan:
        """See :meth:`Planner.plan`."""
        return self._planner.plan(rotate, allowed)

    def apply(self, found: Plan, *, bare: bool = False) -> None:
        """Carry out the result of :meth:`plan`. With *bare*, stop once the nodes have formed a cluster."""
        agents = deb.build(deb.sources())[1] if any(node.needs_agents for node in found.nodes) else b""
        if not found.steps():
            self._planner.save_site()
            self._planner.save_cib()
            # An interrupted `quorate restart` leaves no marker.
            self._rollout.undrain(self.cluster.nodes)
            self._pacemaker.release()
            return
        # If the agents are there already, a broken device is refused before anything has changed.
        lacks_packages = any(node.packages for node in found.nodes)
        if not lacks_packages:
            self._check_fencing(found)
        # The markers come first: the next run may replace passwords only if it finds one.
        call_each(lambda node: machines.mark(self.cluster, node.name, self._markers(found, node)), found.nodes)
        self._planner.save_site()
        self._rollout.undrain(self.cluster.nodes)
        self._prepare_machines(found, agents)
        if lacks_packages:
            self._check_fencing(found)
        if any(node.is_running for node in found.nodes) and not bare:
            self._change_running_cluster(found)
        self._start_nodes(found)
        if not bare:
            self._finish_membership(found)
            self._roll_out(found)
            self._start_new_services(found)
            self._remove_old_accounts(found)
            self._clear_own_failures()
            markers = {name for node in found.nodes for name in node.pending | self._markers(found, node)}
            self._unmark(self.cluster.nodes, markers - {plan.OLD_ACCOUNTS})

    @contextmanager
    def _step(self, title: str) -> Iterator[None]:
        self._lease.require()
        with self._progress.step(title):
            yield

    def _unmark(self, nodes: Collection[str], steps: Collection[str]) -> None:
        call_each(lambda node: machines.unmark(self.cluster, node, steps), nodes)

    def _markers(self, found: Plan, node: NodePlan) -> set[str]:
        flags = {
            plan.RUN: True,
            plan.PREPARE: node.is_new,
            plan.PASSWORDS: self._planner.rotates_passwords,
            plan.OLD_ACCOUNTS: self._planner.rotates_passwords,
            plan.PLAIN_LOGINS: self._ends_tls(found),
            plan.RELOAD_COROSYNC: found.reloads_corosync,
            plan.RESTART + SENTINEL: node.needs_agents and node.is_running,
        }
        return {name for name, is_owed in flags.items() if is_owed}

    def _prepare_machines(self, found: Plan, agents: bytes) -> None:
        def install(node: NodePlan) -> None:
            package = agents if node.needs_agents else b""
            machines.install_packages(
                self.cluster, node.name, node.packages, package, projects.units(self.site, node.name)
            )

        def prepare(node: NodePlan) -> None:
            # A node that joins a running cluster must not bring a CIB of its own.
            is_first = all(each.is_new for each in found.nodes)
            deadtime = dict(self.cluster.topology.options).get("dc-deadtime", "") if is_first else ""
            machines.prepare(self.cluster, node.name, projects.units(self.site, node.name), deadtime)

        if nodes := [node for node in found.nodes if node.packages or node.needs_agents]:
            with self._step(f"installing packages on {_names(nodes)} (the output is in {machines.LOG} there)"):
                call_each(install, nodes)
        call_each(lambda node: machines.adapt(self.cluster, node.name), found.nodes)
        if nodes := [node for node in found.nodes if node.is_new]:
            with self._step(f"stopping the standalone services on {_names(nodes)}"):
                call_each(prepare, nodes)
        call_each(partial(self._stop_standalone, found), [node for node in found.nodes if node.is_running])
        if nodes := [node for node in found.nodes if not node.is_running]:
            with self._step(f"configuring and checking {_names(nodes)}"):
                call_each(self._planner.install, nodes)
                members = [node.name for node in found.nodes if node.is_running]
                self._pacemaker.wait(
                    "the sentinels to stop blocking a lost node",
                    partial(preflight.blocked_nodes, self.cluster, members),
                )
                for warning in preflight.examine_nodes(self.cluster, [node.name for node in nodes]):
                    self._progress.note(warning)

    def _check_fencing(self, found: Plan) -> None:
        # An unchanged device that has broken must not prevent other changes, such as the replacement of its node.
        if found.new_devices:
            with self._step("checking the fence devices"):
                for warning in preflight.check_fencing(self.cluster, found.new_devices):
                    self._progress.note(warning)

    def _stop_standalone(self, found: Plan, node: NodePlan) -> None:
        """Stop the new APIs and daemons whose package was there already. Pacemaker would adopt them with old files."""
        services = self.site.services.values()
        new = [each for each in services if each.name in found.new_services and each.name in node.restarts]
        units = {each.parameters["unit"] for each in new if each.project or each.is_http}
        if units := units - {each.parameters["unit"] for each in services if each not in new}:
            self._systemctl(("disable", "--now", *sorted(units)), node)

    def _change_running_cluster(self, found: Plan) -> None:
        """Remove nodes, go through any outage, and make the cluster expect the nodes that will join."""
        running = [node for node in found.nodes if node.is_running]
        if not found.outages:
            self._pacemaker.release()
        if found.cib and not (found.outages or found.restarts_corosync):
            # Once nodes have left, a restart would leave only a minority of the old peers running.
            self._avoid_needless_restarts()
        if found.leaving:
            self._remove_nodes(found)
        if found.adding and not found.outages:
            # The HAProxy of a new node needs an account for its health check.
            with self._step("creating accounts"):
                self._accounts().create()
        if found.outages or found.restarts_corosync:
            self._begin_outage(found)
            call_each(self._planner.install, running)
        if found.cib:
            with self._step("changing the CIB"):
                self._load(self._absent())
        if found.restarts_corosync:
            with self._step("restarting Corosync and Pacemaker"):
                self._stop_stack(found.nodes)
                self._start_stack(found.nodes)
        elif found.reloads_corosync:
            with self._step("reloading Corosync"):
                conf = next(
                    file for file in self._planner.files(running[0].name) if file.path == corosync.CONFIGURATION
                )
                call_each(lambda node: self.cluster.put(node.name, [File(conf.path, conf.content)]), running)
                self._pacemaker.run("corosync-cfgtool", "-R")
        for name in found.leaving:
            self._pacemaker.forget(name)
        self._unmark(self.cluster.nodes, [plan.RELOAD_COROSYNC, plan.RESTART_COROSYNC])

    def _begin_outage(self, found: Plan) -> None:
        """Change what the services will need at their start, and stop them on all nodes."""
        # These make the next run insist on the outage, so they follow every check that can refuse the plan.
        owed = [plan.STOP_EVERYWHERE + name for name in found.outages]
        owed += [plan.RESTART_COROSYNC] * found.restarts_corosync
        call_each(lambda node: machines.mark(self.cluster, node, owed), self.cluster.nodes)
        if not found.outages:
            return
        # An interrupted run may have stopped the database already.
        if not any(name.startswith(plan.STOP_EVERYWHERE) for node in found.nodes for name in node.pending):
            self._allow_plain_logins(found)
        if identity.internal_moves(found.catalog):
            # This is the last chance: a service that starts with the old catalog never becomes ready.
            with self._step("moving the endpoints in Keystone"):
                self.identity.register(applies=True, may_bypass=True)
        with self._step(f"stopping {', '.join(found.outages)} on all nodes"):
            self._pacemaker.hold(found.outages)

    def _ends_tls(self, found: Plan) -> bool:
        members = (self._planner.facts[node.name] for node in found.nodes if not node.is_new)
        had_tls = found.owes(plan.PLAIN_LOGINS) or any(each.tls_everywhere for each in members)
        return had_tls and not self.site.tls_everywhere

    def _allow_plain_logins(self, found: Plan) -> None:
        if self._ends_tls(found):
            with self._step("letting the database's accounts log in without TLS"):
                self._accounts().allow_plain_logins()

    def _remove_nodes(self, found: Plan) -> None:
        """Do all that depends on the leaving nodes now: once Pacemaker forgets them, the next run cannot know them."""
        if self._has_cells():
            with self._step("making Nova's cells list only the brokers that stay"):
                self._schemas().update_cells(self._brokers(without=found.adding))
        for name in found.leaving:
            with self._step(f"removing {name}"):
                self._rollout.remove(name)
        if not found.outages:
            lists = (plan.corosync_nodes(facts.corosync) for facts in self._planner.facts.values())
            gone = {each[name]["ring0_addr"] for each in lists for name in found.leaving if name in each}
            self._accounts().remove_proxies(sorted(gone - {node.address for node in self.cluster.topology.nodes}))

    def _has_cells(self) -> bool:
        live = self._pacemaker.cib()
        nova = (each.name for each in self.site.services.values() if each.project == "nova")
        return any(configuration.primitive_of(live, name) for name in nova)

    def _brokers(self, without: Collection[str] = ()) -> int:
        """Return how many brokers a cell may list. That must not exceed the configuration of a node that is older."""
        hosts = self.site.services["rabbitmq"].hosts if "rabbitmq" in self.site.services else {}
        return max(1, min(len(hosts.keys() - set(without)), CELL_BROKERS))

    def _avoid_needless_restarts(self) -> None:
        """Restart, one node at a time, the instances that the new CIB would otherwise restart together.

        See :mod:`quorate.cib.plan.history_workarounds`.
        """
        live = self._pacemaker.cib()
        if history_workarounds.probe_records_recur(live):
            changes = differences(normalize(live), normalize(self._planner.target(live)))
            changed = {change.subject for change in changes if change.kind == "parameter"}
            changed -= {device.name for device in self.cluster.topology.fencing}
            records = [each for each in history_workarounds.probe_records(live) if each[0] in changed]
            for node in self._rollout.order({node for _, node in records}):
                resources = sorted(resource for resource, where in records if where == node)
                with self._step(f"restarting {', '.join(resources)} on {node}, to allow a reload"):
                    self._rollout.restart(node, resources)

    def _systemctl(self, arguments: Sequence[str], node: NodePlan) -> None:
        machines.systemctl(self.cluster, node.name, *arguments)

    def _start_nodes(self, found: Plan) -> None:
        nodes = [node for node in found.nodes if not node.is_running]
        if not nodes or found.restarts_corosync:
            return
        with self._step(f"starting Corosync and Pacemaker on {_names(nodes)}"):
            if found.owes(plan.RESTART_COROSYNC):
                # The interrupted run may have stopped only Pacemaker.
                self._stop_stack(nodes)
            self._start_stack(nodes)

    def _stop_stack(self, nodes: Collection[NodePlan]) -> None:
        for unit in ("pacemaker", "corosync"):
            call_each(partial(self._systemctl, ("stop", unit)), nodes)

    def _start_stack(self, nodes: Collection[NodePlan]) -> None:
        """Start Corosync everywhere before Pacemaker, which would fence a listed node that it has not seen yet."""
        for node in nodes:
            restarts = {plan.RESTART + name for name in (*node.restarts, SENTINEL)}
            machines.unmark(self.cluster, node.name, {plan.PREPARE, *restarts})
        call_each(partial(self._systemctl, ("enable", "--now", "corosync")), nodes)

        def absent() -> list[str]:
            listed = self.cluster.exec(self.cluster.nodes[0], ["corosync-quorumtool", "-l"], check=False).out
            return [f"Corosync on {name} is not a member" for name in self.cluster.nodes if name not in listed.split()]

        self._pacemaker.wait("Corosync to form a cluster; check the firewall for UDP port 5405", absent, 120)
        call_each(partial(self._systemctl, ("enable", "--now", "pacemaker")), nodes)
        self._pacemaker.wait_online(self.cluster.nodes)

    def _absent(self) -> set[str]:
        """Return the ids of the topology's top-level resources that are not in the CIB yet, except fencing devices."""
        live = configuration.primitives(self._pacemaker.cib()).values()
        devices = {device.name for device in self.cluster.topology.fencing}
        return set(configuration.primitives(self._planner.wanted).values()) - {*live, *devices}

    def _load(self, postponed: Collection[str]) -> None:
        self._pacemaker.load(partial(self._planner.target, postponed=postponed))
        # If this run fails, the next one must still remove what the operator takes out of the topology.
        self._planner.save_cib()

    def _accounts(self) -> Accounts:
        return Accounts(self._pacemaker, self.site, self._planner.secrets, self._planner.rendered)

    def _finish_membership(self, found: Plan) -> None:
        """Give the new nodes their attributes, end any outage, and wait for what has been started."""
        self._load(self._absent())
        if found.owes(plan.RUN) and failed_starts(self._pacemaker.status()):
            # The operator may have corrected the cause since the last run.
            self._pacemaker.clean_up()
        self._pacemaker.release()
        self._unmark(self.cluster.nodes, [plan.STOP_EVERYWHERE + name for name in found.outages])
        # The database may have been down until now.
        self._allow_plain_logins(found)
        present = configuration.primitives(self._pacemaker.cib())
        if stopped := found.outages.keys() & present:
            with self._step(f"starting {', '.join(sorted(stopped))}"):
                self._pacemaker.wait_started(stopped)
        joined = [node for node in found.nodes if not node.is_running]
        if joined and (resources := self._service_resources(present)):
            with self._step(f"waiting for the services on {_names(joined)}"):
                for node in joined:
                    self._pacemaker.wait_started(resources, node.name)

    def _service_resources(self, present: Collection[str]) -> set[str]:
        names = (*self.site.services, "haproxy", "memcached", SENTINEL)
        return {configuration.primitive_of(self._planner.wanted, name) for name in names}.intersection(present)

    def _roll_out(self, found: Plan) -> None:
        """Replace the files of the running nodes, and restart the services that read them."""
        nodes = {node.name: node for node in found.nodes if node.is_running and (node.files or node.restarts)}
        live = self._pacemaker.cib()
        if found.owes(plan.PASSWORDS) or self._planner.rotates_passwords:
            with self._step("creating the new accounts"):
                self._accounts().create()
                if configuration.primitive_of(live, "keystone"):
                    self.identity.add_users(self.identity.service_users())
                # The cells of a cluster that was built by hand contain the old passwords.
                if self._has_cells():
                    self._schemas().update_cells(self._brokers(without=found.adding))
        for name in () if found.restarts_corosync else self._rollout.order(nodes):
            self._update(nodes[name], found, live)
        if self._brokers(without=found.adding) < self._brokers() and self._has_cells():
            with self._step("making Nova's cells list the new brokers"):
                self._schemas().update_cells(self._brokers())

    def _update(self, node: NodePlan, found: Plan, live: etree._Element) -> None:
        # What was stopped on all nodes has read the new files already.
        services = {name for name in node.restarts if configuration.primitive_of(live, name) not in found.outages}
        restarts = sorted(name for name in services - {"haproxy"} if configuration.primitive_of(live, name))

        def install() -> None:
            if not found.outages:
                self._planner.install(node)
            if "haproxy" in services:
                self._rollout.reload_proxy(node.name)

        # An outage has replaced the files already.
        otherwise = "finishing the change on" if found.outages else "updating"
        with self._step(f"restarting {', '.join(restarts)} on {node.name}" if restarts else f"{otherwise} {node.name}"):
            self._rollout.restart(node.name, restarts, install, may_repair=True)
            machines.unmark(self.cluster, node.name, [plan.RESTART + name for name in (*node.restarts, SENTINEL)])

    def _schemas(self) -> Schemas:
        return Schemas(self._pacemaker, self.site, self._planner.secrets)

    def _start_new_services(self, found: Plan) -> None:
        """Add the missing resources to the CIB in three stages: the back ends, Keystone, and Keystone's clients."""
        new = [self.site.services[name] for name in self._planner.services_missing_in(self._pacemaker.cib())]
        clients = [each.name for each in new if each.project or each.is_http]
        self._start_all_but(clients)
        if new or found.adding or found.owes(plan.RUN) or any(ACCOUNTS in node.files for node in found.nodes):
            with self._step("creating databases and accounts"):
                self._accounts().create()
        old = {
            each.project
            for each in self.site.services.values()
            if each not in new and self._planner.is_managed(each.name)
        }
        if names := sorted({each.project for each in new if each.databases and self.site.database} - old):
            with self._step(f"creating the schemas of {', '.join(names)}"):
                self._schemas().create(names)
        if self._planner.is_managed("keystone"):
            self._start_all_but([name for name in clients if name != "keystone"])
            with self._step("registering the services in Keystone"):
                self._pacemaker.wait("Keystone to answer", lambda: self.identity.register(applies=True)[:0], 120)
        self._start_all_but([])

    def _start_all_but(self, services: Collection[str]) -> None:
        tops = configuration.primitives(self._planner.wanted)
        postponed = {tops[configuration.primitive_of(self._planner.wanted, name)] for name in services}
        # An alias would have no address to publish.
        postponed |= {each.top_id for each in self.cluster.topology.resources if each.alias_of and services}
        absent = self._absent()
        added = [name for name, top in tops.items() if top in absent - postponed]
        resources = self._service_resources([name for name, top in tops.items() if top not in absent & postponed])
        if added:
            with self._step(f"starting {', '.join(added)}"):
                self._load(absent & postponed)
                self._pacemaker.wait_started(resources)
        else:
            self._pacemaker.wait_started(resources)

    def _remove_old_accounts(self, found: Plan) -> None:
        if not (self._planner.rotates_passwords or found.owes(plan.OLD_ACCOUNTS)):
            return
        with self._step("removing the old accounts"):
            if clients := self._accounts().clients_of_old():
                self._progress.note(
                    f"The old accounts remain, because {', '.join(clients[:5])} still use them. Install the files in "
                    f"{self.directory}/nodes/{HYPERVISORS}, restart the services there, and run `quorate deploy` again."
                )
                return
            self._accounts().remove_old()
            if self._planner.is_managed("keystone"):
                self.identity.disable_old_users()
            self._unmark(self.cluster.nodes, [plan.OLD_ACCOUNTS])

    def _clear_own_failures(self) -> None:
        """Clear what the instances have recorded while their peers or their accounts were not there yet."""
        with self._step("waiting until every instance is ready"):
            # A cleanup starts the monitors again, and a busy node can make one of them report a warning again.
            for remaining in range(_CLEANUP_ROUNDS, -1, -1):
                # Their first results arrive before the transition ends.
                with suppress(Failed):
                    self.cluster.settle()
                self._pacemaker.wait_ready("the cluster to be ready", lambda row: True)
                if not (failures := self._pacemaker.status().failures):
                    return
                if remaining:
                    self._pacemaker.clean_up()
            self._progress.note(f"warning: every instance is ready, but crm_mon keeps reporting {failures[0]}")

    def verify(self) -> tuple[Report, list[str]]:
        """Return the status, in which every instance is ready, and the endpoints that have answered a request."""
        with self._step("checking the status and the endpoints"):
            report = self._pacemaker.wait_ready("the status to be OK", lambda row: True, _VERIFY_TIMEOUT)
            used: list[str] = []

            def use() -> list[str]:
                used[:] = self.identity.use_endpoints(
                    [name for name in self.site.services if self._planner.is_managed(name)]
                )
                return []

            if self._planner.is_managed("keystone"):
                self._pacemaker.wait("the endpoints to answer", use, _VERIFY_TIMEOUT)
        return report, used


def _names(nodes: Collection[NodePlan]) -> str:
    return ", ".join(node.name for node in nodes)
