"""Examine the machines of a cluster, and compare them with its topology and its site directory."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from lxml import etree

from quorate.admin.node.rabbitmq.ctl import Ctl
from quorate.admin.workstation.deploy import (
    configuration,
    front_end,
    identity,
    keys,
    machines,
    markers,
    parameters,
    preflight,
    projects,
    queues,
)
from quorate.admin.workstation.deploy.change import Change
from quorate.admin.workstation.deploy.configuration_files import ConfigurationFiles
from quorate.admin.workstation.deploy.ndb_setup import NdbSetup, require_same_data
from quorate.admin.workstation.deploy.pacemaker import Pacemaker
from quorate.admin.workstation.deploy.plan import (
    ENDPOINTS,
    TLS,
    NodePlan,
    Plan,
    incompatible_services,
    needs_corosync_restart,
    plan_node,
    require_quorum,
    require_subnets,
    with_restarts,
)
from quorate.admin.workstation.deploy.rollout import ONE_NODE, restart_outages
from quorate.admin.workstation.deploy.site_directory import DEPLOYED_CIB
from quorate.admin.workstation.deploy.survey import CorosyncConf, Questions, fingerprint
from quorate.admin.workstation.nodeconfig import amqp_proxy, corosync, database, haproxy, rabbitmq, sizing
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.openstack import FRAGMENT, KEY_REPOSITORIES
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, require_deployable
from quorate.admin.workstation.nodeconfig.secrets import NODE_IDS, Secrets
from quorate.agents.ndb import mgmd
from quorate.cib.canonical.normalize import normalize
from quorate.cib.generate.xml import render_cib
from quorate.cib.lint.check import check_change
from quorate.cib.plan import diff, history_workarounds, push
from quorate.cib.plan.plan import outages
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Listener, Node
from quorate.lib.cluster.crm_mon import ClusterStatus
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed, Problem
from quorate.lib.ocf.params import Params
from quorate.lib.rc import OcfError

_CATALOG_TIMEOUT = 20.0
"""Seconds for Keystone to answer. That outlasts a failover, which must not turn a move into an outage."""
_UNKNOWN_CATALOG = (
    "Keystone does not answer, so its catalog can follow the front end only during an outage. "
    "If you repair Keystone first, a new address or port needs none"
)


class Planner:
    """What the topology and the site directory of *change* ask for, and how the machines differ from it.

    It renders *files*. *allowed* names the lint rules whose errors the operator accepts.

    Attributes:
        wanted: The topology's CIB.
        ndb: Sets up MySQL Cluster from the archive that :meth:`plan` has checked.
    """

    def __init__(self, change: Change, files: ConfigurationFiles, allowed: Collection[str]) -> None:
        self._change = change
        self._cluster = change.cluster
        self._site = change.site
        self._files = files
        self._allowed = allowed
        self._deployed: etree._Element | None = None
        self.ndb = NdbSetup(change.cluster, change.site)
        self.wanted = parse(render_cib(build(change.cluster.topology)))

    def plan(self) -> Plan:
        """Identify the machines, and compare them with the topology. Changes nothing. Raises Problem."""
        change = self._change
        push.require_tools()
        require_deployable(self._site)
        with change.progress.step("examining the machines"):
            self._deployed = change.directory.deployed_cib()
            stored = change.directory.secrets()
            self._files.render(stored)
            change.identify(self._questions)
            require_subnets(self._cluster.topology, change.facts.values())
            secrets = self._with_keys_in_use(self._with_node_ids(stored))
            sizes = {node: facts.size for node, facts in change.facts.items()}
            secrets = sizing.with_machine_sizes(Secrets(secrets, str(change.directory.secrets_path)), sizes)
            secrets = queues.with_broker_version(self._site, secrets, change.facts)
            rendered = self._files.render(secrets)
            sql_nodes = [name for name, facts in change.members.items() if database.ACCOUNTS in facts.files]
            plan = Plan(
                self.ndb.plan(call_each(self._plan_node, self._cluster.topology.nodes).values(), sql_nodes),
                adopts=bool(change.members) and not change.is_recorded,
                warnings=(*rendered.warnings, *self.ndb.warnings, *preflight.advice(self._site)),
            )
            plan = self._plan_running_cluster(plan) if plan.running else self._plan_start(plan)
            if plan.moves_from:
                self._files.render(secrets, plan.moves_from.added_to(self._cluster.topology))
            # A removal that has finished may be repeated. The site remembers the id of every node that it has had.
            for name in change.intent.removes:
                if name not in plan.leaving and f"{NODE_IDS}/{name}" not in secrets:
                    raise Problem(f"--remove-node: {self._cluster} has no node {name!r}, so nothing was changed")
            changed = [self._checkable(node) for node in plan.nodes if node.files and not node.is_new]
            call_each(partial(self._files.rehearse, before_outage=bool(plan.outages)), changed)
        return plan

    def _checkable(self, node: NodePlan) -> NodePlan:
        """Return the plan of *node* without the new files whose owner may only come with a missing package."""
        if not (node.packages or node.prepares_ndb):
            return node
        present = self._change.facts[node.name].files
        files = (file for file in self._files.of(node.name) if file.path in present or file.group == "root")
        paths = tuple(file.path for file in files if file.path in present or not file.log_directory)
        return replace(node, files=paths, is_complete=False)

    def _questions(self, node: str) -> Questions:
        files = self._files.of(node)
        return Questions(
            [*files, *self._ndb_configuration()],
            packages=projects.packages(self._site, node),
            programs=sorted({device.agent for device in self._cluster.topology.fencing}),
            options=[file.path for file in files if b"[oslo_messaging_rabbit]" in file.content],
        )

    def _ndb_configuration(self) -> list[ConfigFile]:
        """Return the config.ini that ndb-mgmd would write at its next start, if there is one. Raises Problem."""
        path = "configuration/resources//primitive[@type='ndb-mgmd']/instance_attributes/nvpair"
        if "ndb-mgmd" not in self._site.services or not (pairs := self.wanted.xpath(path)):
            return []
        try:
            params = Params(mgmd.NdbMgmd.parameters, {pair.get("name"): pair.get("value") for pair in pairs})
            content = mgmd.configuration(params).encode()
        except OcfError as error:
            raise Problem(f"services.ndb-mgmd.parameters: {error.reason}") from None
        return [ConfigFile(mgmd.CONFIG_INI.path(datadir=params.text("datadir")), content)]

    def _plan_node(self, node: Node) -> NodePlan:
        change, files = self._change, self._files.of(node.name)
        is_member = node.name in change.members
        needs = plan_node(self._site, node, change.facts[node.name], files, change.agents, is_member=is_member)
        return replace(needs, corrections=machines.adapt(self._cluster, node.name, dry_run=True))

    def _with_node_ids(self, secrets: Mapping[str, bytes]) -> dict[str, bytes]:
        """Return the site's *secrets* with the Corosync ids that are in use and that it does not know yet."""
        result = dict(secrets)
        for facts in self._change.members.values():
            for name in (*self._cluster.nodes, *self._change.intent.removes):
                if name in facts.corosync.nodes and facts.corosync.nodes[name].id:
                    result.setdefault(f"{NODE_IDS}/{name}", b"%d\n" % facts.corosync.nodes[name].id)
        return result

    def _with_keys_in_use(self, secrets: dict[str, bytes]) -> dict[str, bytes]:
        """Return the site's *secrets* with any keys that were rotated on the nodes."""
        keystone = self._site.services.get("keystone")
        if keystone is None:
            return secrets
        fragment = f"{keystone.parameters['config']}.d/{FRAGMENT}"
        hosts = {node: facts for node, facts in self._change.members.items() if node in keystone.hosts}
        for name in KEY_REPOSITORIES.values():
            own = keys.repository(secrets, name)
            # Keystone's package creates random keys, which an interrupted run has not replaced yet.
            installed = {
                node: facts.keys.get(name, {})
                for node, facts in hosts.items()
                if fragment in facts.files or not (own and markers.RUN in facts.pending)
            }
            secrets = keys.with_repository(secrets, name, keys.choose(name, own, installed))
        return secrets

    def _require_unused_addresses(self, live: etree._Element | None) -> None:
        """Raise Problem if another host has a floating address that is new to the cluster."""
        known = configuration.addresses(live) | configuration.addresses(self._deployed)
        for facts in self._change.facts.values():
            known |= facts.addresses
        preflight.require_unused(self._cluster, configuration.addresses(self.wanted) - known)

    def _plan_start(self, plan: Plan) -> Plan:
        """Complete *plan* for a cluster that is new, or that is down."""
        for facts in self._change.members.values():
            if facts.corosync.nodes.keys() != set(self._cluster.nodes):
                raise Problem("nodes: the cluster is down, so its members cannot change. Start it, and try again")
        if plan.switches_to_proxy and not plan.has_begun_outage:
            raise Problem("the cluster is down, so Nova's cells cannot follow transport_url. Start it, and try again")
        if plan.is_pending(markers.MOVE):
            raise Problem("the cluster is down, so the move of its front end cannot finish. Start it, and try again")
        plan = replace(plan, warnings=(*plan.warnings, *check_change(None, self.wanted, self._allowed)))
        if self._change.members:
            if self._deployed is not None:
                require_same_data(self._deployed, self.wanted, configuration.primitives(self._deployed))
            return plan
        self._require_unused_addresses(None)
        devices = configuration.changed_devices(None, self.wanted)
        return replace(plan, new_services=self.services_missing_in(None), new_devices=devices)

    def _plan_running_cluster(self, plan: Plan) -> Plan:
        """Add what concerns the whole cluster to the plans of its nodes."""
        pacemaker = self._change.running_pacemaker()
        live, status = pacemaker.cib(), pacemaker.status()
        preflight.require_managed(status, self._cluster.nodes)
        known = [node.name for node in status.nodes if not node.remote]
        if configuration.primitives(live):
            require_quorum(self._site, known)
        self._require_unused_addresses(live)
        target = self.target(live)
        require_same_data(live, target, {instance.resource for instance in status.instances if instance.node})
        # The check would lack a password that only the CIB has.
        untestable = configuration.changed_devices(target, self.wanted)
        before, after = configuration.without_hold(live), configuration.without_hold(target)
        plan = replace(
            plan,
            adding=tuple(name for name in self._cluster.nodes if name not in known),
            leaving=tuple(name for name in self._change.intent.removes if name in known),
            new_services=self.services_missing_in(live),
            new_devices=tuple(name for name in configuration.changed_devices(live, target) if name not in untestable),
            cib=tuple(map(_describe, diff.differences(normalize(before), normalize(after)))),
        )
        plan = self._with_new_parameters(self._with_corosync(plan), live, target, status)
        queue_causes = self._queue_outages(plan.running, live, status)
        plan = replace(plan, outages=queue_causes | self._outages(pacemaker, plan, live, target))
        plan = self._with_front_end(plan, pacemaker, live, target, status)
        if plan.moves_from:
            plan = replace(plan, outages=queue_causes | self._outages(pacemaker, plan, live, target))
            front_end.require_same_records(live, target, self._cluster.nodes)
            self._require_only_move(plan, live, status)
        plan = _with_parameters_in_outage(plan)
        warnings = list(plan.warnings)
        changes_urls = plan.moves_from or {TLS, ENDPOINTS}.intersection(plan.outages.values())
        if changes_urls and HYPERVISORS in self._files.rendered.files:
            path = f"{self._change.directory.path}/nodes/{HYPERVISORS}"
            warnings.append(f"after this change, hypervisors and other clients need the new settings, as in {path}")
        if plan.switches_to_proxy:
            warnings.append(
                f"after this change, let the hypervisors reach TCP port {amqp_proxy.READINESS_PORT} of the brokers' "
                "nodes, and give them their own proxy; see 'How the services reach the brokers' in the RabbitMQ guide"
            )
        if plan.has_work:
            staying = configuration.with_members(before, (), plan.leaving)
            final = self.target(configuration.with_members(staying, plan.adding, ()))
            warnings += check_change(staying, final, self._allowed)
        return replace(plan, warnings=tuple(warnings))

    def _with_new_parameters(
        self, plan: Plan, live: etree._Element, target: etree._Element, status: ClusterStatus
    ) -> Plan:
        """Return *plan* with the restarts that parameters need. An instance that is stopped gets them at once."""
        hosts: dict[str, list[str]] = {}
        for instance in status.instances:
            if instance.node in self._cluster.nodes:
                hosts.setdefault(instance.resource, []).append(instance.node)
        outdated = {
            resource: parameters.outdated(live, target, resource, names)
            for resource, names in hosts.items()
            if len(names) > 1
        }
        nodes = []
        for node in plan.nodes:
            resources = frozenset(resource for resource, names in outdated.items() if node.name in names)
            node = replace(node, new_parameters=resources)
            nodes.append(replace(node, restarts=node.restarts | self._ndb_restarts(node)))
        return replace(plan, nodes=tuple(nodes))

    def _ndb_restarts(self, node: NodePlan) -> set[str]:
        """Return the services of *node* that need a new config.ini, which can also come from a new default.

        A data node would restart by itself, but only later, and the run would neither wait for that nor check it.
        """
        present = self._change.facts[node.name].files
        is_outdated = "ndb-mgmd" in node.new_parameters or any(
            file.path in present and not present[file.path].startswith(fingerprint(file).split()[0])
            for file in self._ndb_configuration()
        )
        services = {"ndb-mgmd", "ndb-data"}.intersection(projects.services_on(self._site, node.name))
        return services if is_outdated and node.is_running and "ndb-mgmd" in services else set()

    def _with_corosync(self, plan: Plan) -> Plan:
        file = next(file for file in self._files.of(plan.running[0].name) if file.path == corosync.CONFIGURATION)
        wanted = CorosyncConf.parse(file.content.decode())
        changed = [self._change.facts[node.name].corosync for node in plan.running if file.path in node.files]
        if any(needs_corosync_restart(old, wanted) for old in changed) or plan.is_pending(markers.RESTART_COROSYNC):
            return replace(plan, restarts_corosync=True)
        if plan.adding and any(old.totem != wanted.totem for old in changed):
            raise Problem(
                "config.corosync: a change of these options cannot be undone once a node has joined, so nothing was "
                "changed. Deploy the options first, and then the new nodes"
            )
        return replace(plan, reloads_corosync=bool(changed) or plan.is_pending(markers.RELOAD_COROSYNC))

    def _with_front_end(
        self, plan: Plan, pacemaker: Pacemaker, live: etree._Element, target: etree._Element, status: ClusterStatus
    ) -> Plan:
        """Return *plan* with the changes in Keystone, and with the move or the outage that they need."""
        keystone = configuration.primitive_of(live, "keystone")
        if not keystone or "keystone" not in self._site.services:
            return plan
        present, wanted = self._listeners(plan)
        is_resumed = plan.is_pending(markers.MOVE)
        stops_anyway = plan.outages.keys() >= {keystone, configuration.primitive_of(live, "haproxy")}
        if not stops_anyway:
            # This comes first, because the login could otherwise go to another service.
            front_end.require_free_ports(present, wanted)
        if any(instance.resource == keystone and instance.healthy for instance in status.instances):
            plan = self._with_catalog(plan, pacemaker)
        old = front_end.old_front_end(present, wanted, live, target)
        internal = identity.moves(plan.catalog, "internal")
        if any(before.scheme != after.scheme for before, after in internal):
            if is_resumed:
                raise _not_during_move("the endpoints change between HTTP and HTTPS")
        elif is_resumed:
            return self._with_move(plan, old)
        elif present and plan.knows_catalog and not stops_anyway:
            urls = [before for before, _ in (*internal, *identity.moves(plan.catalog, "public"))]
            if any(map(old.serves, urls)) or front_end.replaces_address(self._site, live, target):
                return self._with_move(plan, old)
        if plan.knows_catalog:
            ends_urls = any(
                (before.scheme, before.netloc.rpartition(":")[2]) != (after.scheme, str(after.port))
                or before.hostname in old.hosts
                for before, after in internal
            )
        else:
            ends_urls = bool(old.hosts) or front_end.may_end_urls(self._site, present, wanted)
        return self._with_endpoint_outage(plan, live) if ends_urls else plan

    def _listeners(self, plan: Plan) -> tuple[list[Listener], list[Listener]]:
        """Return the listeners that the running nodes have in haproxy.cfg, and those that they are to get."""
        present: list[Listener] = []
        wanted: list[Listener] = []
        for node in plan.running:
            for file in self._files.of(node.name):
                if file.path == haproxy.CONFIGURATION:
                    present += self._change.facts[node.name].listeners
                    wanted += haproxy.read_listeners(file.content.decode())
        return present, wanted

    def _with_catalog(self, plan: Plan, pacemaker: Pacemaker) -> Plan:
        keystone = identity.Identity(pacemaker.cluster, self._site, self._change.secrets)
        compare = partial(keystone.register, applies=False, may_bypass=True)
        # A Keystone that does not work must not prevent the change that repairs it.
        with suppress(Failed):
            changes = pacemaker.retry("Keystone's catalog", compare, _CATALOG_TIMEOUT)
            return replace(plan, catalog=tuple(changes), knows_catalog=True)
        return plan

    def _with_move(self, plan: Plan, old: front_end.OldFrontEnd) -> Plan:
        # A service can also have an old address from the catalog as it was before an earlier run.
        if plan.catalog or old.hosts:
            plan = with_restarts(plan, self._site, front_end.catalog_clients(self._site))
        pauses = (
            f"{name} is down while it restarts, because {ONE_NODE}"
            for name, service in self._site.services.items()
            if len(service.hosts) == 1 and any(name in node.restarts for node in plan.running)
        )
        return replace(plan, moves_from=old, warnings=(*plan.warnings, *pauses))

    def _require_only_move(self, plan: Plan, live: etree._Element, status: ClusterStatus) -> None:
        """A move begins with the new haproxy.cfg, which must fit the running services and reach every proxy."""
        for name, cause in plan.outages.items():
            raise _not_during_move(f"{name} must stop on all nodes, because {cause}")
        proxy = configuration.primitive_of(live, "haproxy")
        hosts = {instance.node for instance in status.instances if instance.resource == proxy}
        if lost := hosts.intersection(self._cluster.nodes) - self._site.proxy_hosts.keys():
            raise _not_during_move(f"HAProxy leaves {min(lost)}")

    def _with_endpoint_outage(self, plan: Plan, live: etree._Element) -> Plan:
        """Return *plan* with an outage for an internal URL that ends when HAProxy gets its new file.

        That is so if its protocol changes, or if the old file was written by hand. While only some proxies have
        changed, the one URL in the catalog would be wrong for the others. Nor is the old front end kept while Keystone
        does not answer, because it can be the cause.
        """
        if not any(node.is_running and "haproxy" in node.restarts for node in plan.nodes):
            return plan
        # If Keystone stops anyway, there is no outage to avoid.
        if not plan.knows_catalog and configuration.primitive_of(live, "keystone") not in plan.outages:
            plan = replace(plan, warnings=(*plan.warnings, _UNKNOWN_CATALOG))
        names = ("haproxy", "keystone", *sorted(front_end.catalog_clients(self._site)))
        stopping = filter(None, (configuration.primitive_of(live, name) for name in names))
        return replace(plan, outages={**dict.fromkeys(stopping, ENDPOINTS), **plan.outages})

    def _queue_outages(
        self, running: Sequence[NodePlan], live: etree._Element, status: ClusterStatus
    ) -> dict[str, str]:
        """Return the brokers and their clients if the type of the queues changes. See :mod:`.queues`."""
        files = [
            file
            for node in running
            for file in queues.changed_files(self._change.facts[node.name], self._files.of(node.name))
        ]
        if not files:
            return {}
        broker = configuration.primitive_of(live, "rabbitmq")
        vhost = rabbitmq.services_vhost(self._site.services["rabbitmq"])
        for node in [
            instance.node for instance in status.instances if instance.resource == broker and instance.healthy
        ][:1]:
            ctl = Ctl(Gateway(self._cluster.remote, node))
            queues.require_no_obstacle(ctl.rows("list_queues", "--vhost", vhost, "name", "type", "durable"), files[0])
        clients = sorted({configuration.primitive_of(live, name) for file in files for name in file.read_by})
        return dict.fromkeys(filter(None, (broker, *clients)), queues.CAUSE)

    def _outages(
        self, pacemaker: Pacemaker, plan: Plan, live: etree._Element, target: etree._Element
    ) -> dict[str, str]:
        present = configuration.primitives(live)
        if plan.restarts_corosync:
            devices = live.xpath("configuration/resources//primitive[@class='stonith']/@id")
            return {name: "Corosync must restart" for name in present if name not in devices}
        # apply() avoids the restarts that only a probe record would cause, and moves the resources of leaving nodes.
        target = parameters.keeping(target, live, plan.new_parameters)
        before, after = (
            history_workarounds.clear_stale_history(configuration.without_hold(version)) for version in (live, target)
        )
        causes = {
            name: "the topology no longer has it"
            if risk.code == "last-instance"
            else "Pacemaker cannot reload the change"
            for name, risk in outages(before, after).items()
            if not configuration.is_address(live, name)
        }
        for marker in sorted({marker for node in plan.running for marker in node.pending}):
            if marker.startswith(markers.STOP_EVERYWHERE):
                causes[marker.removeprefix(markers.STOP_EVERYWHERE)] = "an interrupted run had begun to do that"
        restarts = {name for node in plan.running for name in node.restarts | node.new_parameters}
        for name, cause in restart_outages(pacemaker, self._site, restarts).items():
            # Old and new URLs work side by side, so even a service without a peer needs only its restart.
            if not (plan.moves_from and cause == ONE_NODE):
                causes[name] = cause
        for name, cause in incompatible_services(self._site, plan.running, self._change.facts).items():
            causes[configuration.primitive_of(live, name)] = cause
        return {name: cause for name, cause in causes.items() if name in present}

    def services_missing_in(self, live: etree._Element | None) -> tuple[str, ...]:
        """Return the names of the topology's services that the CIB *live* lacks, which is all without one."""
        wanted = (name for name in self._site.services if configuration.primitive_of(self.wanted, name))
        return tuple(name for name in wanted if live is None or not configuration.primitive_of(live, name))

    def target(
        self,
        live: etree._Element,
        postponed: Collection[str] = (),
        *,
        wanted: etree._Element | None = None,
        kept: Collection[str] = (),
    ) -> etree._Element:
        """Return the CIB *live* with what the topology states, except for the top-level resources in *postponed*.

        An intermediate stage can have another *wanted* CIB, and top-level resources that are *kept* for now.
        """
        deployed = None if self._deployed is None else configuration.without(self._deployed, kept)
        wanted = self.wanted if wanted is None else wanted
        live = configuration.without_handover(live)
        return configuration.target(live, wanted, deployed, self._cluster.topology.implied, postponed)

    def extend_saved_cib(self, stage: etree._Element) -> None:
        """Record the objects of an intermediate CIB too, so that any later run removes those that it does not want."""
        self._deployed = stage if self._deployed is None else configuration.with_objects(self._deployed, stage)
        self.restore_saved_cib()

    def save_cib(self) -> None:
        """Record in the site directory that the CIB has been deployed."""
        self._change.directory.write(DEPLOYED_CIB, etree.tostring(self.wanted, encoding="unicode"))

    def restore_saved_cib(self) -> None:
        """Undo :meth:`save_cib`."""
        if self._deployed is not None:
            self._change.directory.write(DEPLOYED_CIB, etree.tostring(self._deployed, encoding="unicode"))

    def is_managed(self, service: str) -> bool:
        """Return whether the topology's CIB has *service*, with any agent."""
        return service in self._site.services and bool(configuration.primitive_of(self.wanted, service))


def _not_during_move(other_change: str) -> Problem:
    return Problem(
        f"frontend: it cannot move in a run in which {other_change}. Nothing was changed. "
        "First deploy only the new addresses and ports of the front end, and then the other changes"
    )


def _with_parameters_in_outage(plan: Plan) -> Plan:
    """An outage changes the files and the CIB of all nodes in one step, which is also undone as a whole."""
    if not plan.outages:
        return plan
    causes = dict(plan.outages)
    for resource in sorted({resource for node in plan.nodes for resource in node.new_parameters}):
        causes.setdefault(resource, "its parameters change during another outage")
    return replace(plan, outages=causes, nodes=tuple(replace(node, new_parameters=frozenset()) for node in plan.nodes))


def _describe(change: diff.Change) -> str:
    shows_values = change.action != diff.REMOVED and change.name and change.values
    return f"{change.label} is {change.action}" + (f": {change.values}" if shows_values else "")
