"""Take one node out of service at a time: for a restart, a reboot, a standby or its removal."""

from __future__ import annotations

import csv
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress

from quorate.admin.node.rabbitmq import forget
from quorate.admin.node.rabbitmq.ctl import TIMEOUT, Ctl
from quorate.admin.node.status.model import Row
from quorate.admin.workstation.deploy import projects, shell
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster import address_move
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker
from quorate.admin.workstation.deploy.nodes import machines, upgrades
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.rabbitmq.stop import MIRROR_CHECK, QUORUM_CHECK, critical_queues, reported_queues
from quorate.cib.topology.model import SENTINEL
from quorate.lib.cluster.crm_mon import ClusterStatus
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed

PEER_TIMEOUT = 120.0
"""Seconds for the other nodes to become ready, before one is taken out."""
DRAIN_TIMEOUT = 30.0
"""Seconds for the requests in progress to end. An upload or a console can last much longer."""
SQL_DRAIN_TIMEOUT = 35.0
"""Seconds until every pool has replaced the connections that it uses: the rendered connection_recycle_time is 30 s."""
ONE_NODE = "it runs on only one node"
"""The reason, as shown to the operator, why the restart of a service with one instance is an outage."""

_BOOT_MARKER = "/run/quorate-deploy.boot"


def restart_order(status: ClusterStatus, nodes: Sequence[str]) -> list[str]:
    """Return *nodes* in the order in which to restart them.

    Nodes with a failed start come first. The other nodes follow in reverse order, because the first node is the SQL
    writer.
    """
    working = [instance.node for instance in status.instances if instance.healthy and instance.clone]
    failed = {failure.node for failure in status.failures if failure.operation.endswith("_start_0")}
    most = max(map(working.count, nodes), default=0)
    backwards = reversed(nodes)
    return sorted(backwards, key=lambda node: not (node in failed and working.count(node) < most))


def single_instances(site: Site) -> dict[str, str]:
    """Return ``{service name: ONE_NODE}`` for each service that runs on only one node, except for the sentinel."""
    return {name: ONE_NODE for name, service in site.services.items() if name != SENTINEL and len(service.hosts) == 1}


def restart_outages(pacemaker: Pacemaker, site: Site, services: Collection[str]) -> dict[str, str]:
    """Return ``{primitive id: cause}`` for each of *services* that cannot restart without an outage."""
    causes = {name: cause for name, cause in single_instances(site).items() if name in services}
    cause = _two_broker_outage(pacemaker, site) if "rabbitmq" in services else ""
    if cause:
        causes["rabbitmq"] = cause
    resources = {objects.primitive_of(pacemaker.cib(), name): cause for name, cause in causes.items()}
    return {resource: cause for resource, cause in resources.items() if resource}


def _two_broker_outage(pacemaker: Pacemaker, site: Site) -> str:
    """Return why a cluster of two brokers stops serving while one broker restarts, or "" if it keeps serving."""
    broker = site.services.get("rabbitmq")
    if broker is None or len(broker.hosts) != 2:
        return ""
    if broker.parameters["partition_handling"] == "pause_minority":
        return "one of two brokers is a minority, and pauses"
    resource = objects.primitive_of(pacemaker.cib(), "rabbitmq")
    for node in (
        instance.node for instance in pacemaker.status().instances if instance.resource == resource and instance.healthy
    ):
        # Ignore a failed query, because a broken broker must not prevent the change that repairs it.
        with suppress(Failed):
            _, queues = forget.read_cluster(Ctl(Gateway(pacemaker.cluster.remote, node)))
            is_classic = all(queue.kind == "classic" for queue in queues)
            return "" if is_classic else "quorum queues and streams need both of two brokers"
    return ""


class Rollout:
    """Changes that affect the clients of one node of *site*. Services are given by the names of their agents.

    Every method raises Failed at the first problem. The other nodes have then not been touched. If
    *keeps_quorum* is false, a broker is stopped even if a quorum queue needs it.
    """

    def __init__(self, pacemaker: Pacemaker, site: Site, *, keeps_quorum: bool = True) -> None:
        self._replica_checks = (QUORUM_CHECK, MIRROR_CHECK) if keeps_quorum else (MIRROR_CHECK,)
        self._pacemaker = pacemaker
        self._cluster = pacemaker.cluster
        self._site = site

    def restart(
        self,
        node: str,
        services: Collection[str],
        while_stopped: Callable[[], None] = lambda: None,
        *,
        may_repair: bool = False,
    ) -> None:
        """Restart those of *services* that are in the CIB on *node*, and wait until they are ready.

        With *may_repair*, an OpenStack service that fails on *node* does not wait for its peers.
        """
        live = self._pacemaker.cib()
        resources = {objects.primitive_of(live, name) for name in services} - {""}
        if not resources:
            while_stopped()
            return
        self._require_peers(node, resources, may_repair=may_repair)
        # The services of a node reach the database only through that node's HAProxy. So if HAProxy restarts, drain all
        # APIs of the node until it is back.
        proxy = objects.primitive_of(live, "haproxy") if "haproxy" in services else ""
        apis = [name for name, service in self._site.services.items() if proxy and service.is_http]
        with self._without_addresses(node) if proxy else nullcontext(), self._drained(node, {*services, *apis}):
            try:
                self._pacemaker.hold(resources, node)
                while_stopped()
                self._pacemaker.forget_failures(resources, node)
            finally:
                self._pacemaker.release()
            if proxy:
                self._pacemaker.wait_started([proxy], node, attempts=2)
        # Allow a second attempt: a bad setting fails every start, but a member's join can fail once because of a race.
        self._pacemaker.wait_started(resources, node, attempts=2)
        self._pacemaker.wait_node_ready(node, resources)

    def reload_proxy(self, node: str) -> None:
        """Make the HAProxy on *node* read its configuration again. No connection is lost."""
        shell.run(self._cluster.remote, node, "haproxy", "reload")

    def reboot(self, node: str, *, upgrade: bool) -> None:
        """Reboot *node*, and wait until its services are ready. With *upgrade*, install the downloads first."""
        resources = self._resources_on(node)
        self._require_peers(node, resources)
        self._require_quorum_without(node)
        with self._without_clients(node):
            self._pacemaker.progress.detail("waiting for Pacemaker to stop the services")
            machines.systemctl(self._cluster, node, "stop", "pacemaker")
        if upgrade:
            self._pacemaker.progress.detail(f"waiting for apt, which writes to {machines.LOG}")
            result = upgrades.install(self._cluster, node, projects.units(self._site, node))
            for line in result.lines():
                self._pacemaker.progress.note(f"{node}: {line}")
        self._cluster.exec(node, ["touch", _BOOT_MARKER])
        with suppress(Unreachable):
            machines.systemctl(self._cluster, node, "reboot")

        def problems() -> list[str]:
            is_back = self._cluster.exec(node, ["test", "-e", _BOOT_MARKER], timeout=10, check=False).rc == 1
            return [] if is_back else [f"{node} is shutting down"]

        self._pacemaker.wait(f"{node} to boot", problems)
        with address_move.returning(self._pacemaker, self._site, [node]):
            self._pacemaker.wait_online([node])
            self._pacemaker.wait_started(resources, node)
            self._pacemaker.wait_node_ready(node, resources)

    def enter_standby(self, node: str) -> None:
        """Put *node* in standby once its peers can replace it and its requests have ended, and wait for the stops."""
        self._require_peers(node, self._resources_on(node))
        with self._without_clients(node):
            self._pacemaker.run("crm_standby", f"--node={node}", "--lifetime=forever", "--update=on")
            self._pacemaker.wait_vacated(node)

    def leave_standby(self, nodes: Collection[str]) -> None:
        """End the standby of *nodes*, and wait until their services are ready."""
        self.end_temporary_measures()
        with address_move.returning(self._pacemaker, self._site, nodes):
            for node in nodes:
                for lifetime in ("forever", "reboot"):
                    self._pacemaker.run("crm_standby", f"--node={node}", f"--lifetime={lifetime}", "--delete")
            self._pacemaker.wait_online(nodes)
            clones = {instance.resource for instance in self._pacemaker.status().instances if instance.clone}
            for node in nodes:
                self._pacemaker.wait_started(clones, node)
                self._pacemaker.wait_node_ready(node, clones)

    def remove(self, node: str) -> None:
        """Stop the cluster on *node* for good, and remove its broker. A dead node must have been fenced.

        A node that is offline is not touched. If it returns, Corosync rejects it, and it has no quorum by itself.
        """
        state = next(member for member in self._pacemaker.status().nodes if member.name == node)
        if state.unclean:
            raise Failed(
                f"{node} is lost and not fenced. Make sure that it is off, and run: stonith_admin --confirm {node}"
            )
        if state.online:
            self._require_peers(node, self._resources_on(node))
            self._require_quorum_without(node)
            with self._without_clients(node):
                machines.systemctl(self._cluster, node, "disable", "--now", "pacemaker", "corosync")
        self._pacemaker.wait(
            f"{node} to leave",
            lambda: [
                f"{node} is online"
                for member in self._pacemaker.status().nodes
                if member.name == node and member.online
            ],
        )
        if objects.primitive_of(self._pacemaker.cib(), "rabbitmq"):
            gateway = Gateway(self._cluster.remote, self._pacemaker.hosts_of("rabbitmq")[0])
            members = forget.parse_members(Ctl(gateway).mapping("cluster_status")).nodes
            if any(member.partition("@")[2] == node for member in members):
                forget.remove_member(gateway, forget.check_removal(gateway, node))

    def _require_quorum_without(self, node: str) -> None:
        """Raise Failed if the cluster would lose its quorum without *node*.

        This counts the members that Pacemaker knows, whatever the topology lists. A cluster of two nodes keeps its
        quorum through Corosync's ``two_node``.
        """
        members = [member for member in self._pacemaker.status().nodes if not member.remote]
        votes = sum(member.online and not member.unclean for member in members if member.name != node)
        if len(members) > 2 and 2 * votes <= len(members):
            raise Failed(f"without {node}, only {votes} of {len(members)} nodes would be online, so it was not stopped")

    def _resources_on(self, node: str) -> set[str]:
        return {
            instance.resource
            for instance in self._pacemaker.status().instances
            if instance.node == node and instance.clone
        }

    def _require_peers(self, node: str, resources: Collection[str], *, may_repair: bool = False) -> None:
        """Wait until the other nodes are ready to take over the clients of the *resources* that run on *node*."""
        running = self._resources_on(node).intersection(resources)
        peers = set(self._cluster.nodes) - {node}
        if all(member.name in self._cluster.nodes for member in self._pacemaker.status().nodes if not member.remote):
            # A stopped instance of a service that runs on only some nodes has the node "". Wait for such an instance
            # only if no node is leaving, because it may belong to the leaving node.
            peers.add("")

        def matters(row: Row) -> bool:
            return row.resource in running and row.node in peers

        live = self._pacemaker.cib()
        openstack = (service.name for service in self._site.services.values() if service.project or service.is_http)
        stateless = {objects.primitive_of(live, name) for name in openstack}

        def is_useless(row: Row) -> bool:
            """Return whether *row* is a stateless instance on *node* that may be repaired without ready peers.

            A failed instance needs no replacement. If all instances have failed, waiting would prevent their repair.
            """
            return may_repair and row.resource in stateless and row.node == node

        if running:
            what = f"the other nodes to be ready to replace {node}"
            self._pacemaker.wait_ready(what, matters, PEER_TIMEOUT, is_exempt=is_useless)
        if objects.primitive_of(live, "rabbitmq") in running:
            what = f"the queues to have enough replicas without the broker on {node}"
            self._pacemaker.wait(what, lambda: self._queues_that_need(node))

    def _queues_that_need(self, node: str) -> list[str]:
        """Describe the queues that need the broker on *node* to stay available. Raises Failed if the check fails.

        This does not use ``rabbitmq-upgrade await_online_quorum_plus_one``, which would also wait for the sentinels'
        own queues. Nobody repairs the missing replicas of those queues.
        """
        for check in self._replica_checks:
            result = self._cluster.remote.run(node, ["rabbitmq-queues", check, "--formatter", "json"], timeout=TIMEOUT)
            if reported_queues(result) is None:
                raise Failed(f"rabbitmq-queues {check}: {result.last_line()}")
            queues = critical_queues(result)
            if queues:
                return [f"it is needed by {queues}"]
        return []

    @contextmanager
    def _without_clients(self, node: str) -> Iterator[None]:
        """Keep all clients away from *node* for the ``with`` block."""
        # The addresses move first, because their move reloads the node's HAProxy, which forgets the drained servers.
        with address_move.moved_off(self._pacemaker, self._site, node), self._drained(node, self._site.services):
            yield

    @contextmanager
    def _without_addresses(self, node: str) -> Iterator[None]:
        """Move the floating addresses off *node* for a ``with`` block that restarts its HAProxy."""
        with (
            address_move.moved_off(self._pacemaker, self._site, node),
            address_move.returning(self._pacemaker, self._site, [node]),
        ):
            yield

    @contextmanager
    def _drained(self, node: str, services: Collection[str]) -> Iterator[None]:
        """Drain the HTTP *services* on *node* for the ``with`` block: send no new requests, and let current ones end.

        NDB's SQL server is drained too. MySQL counts idle time in whole seconds, so the agent cannot close a busy
        connection safely, but the client's pool replaces the connection between two requests.
        """
        proxied = [name for name in services if name in self._site.proxied]
        backends = [name for name in proxied if name == "ndb-sql" or self._site.services[name].is_http]
        timeout = SQL_DRAIN_TIMEOUT if "ndb-sql" in backends else DRAIN_TIMEOUT
        proxies = [name for name in self._cluster.nodes if name in self._site.proxy_hosts and backends]

        def servers(proxy: str) -> list[dict[str, str]]:
            with suppress(Failed, csv.Error):
                text = shell.run(self._cluster.remote, proxy, "haproxy", "statistics", timeout=10)
                rows = csv.DictReader(text.splitlines())
                return [row for row in rows if row.get("# pxname") in backends and row.get("svname") == node]
            return []

        def drain(proxy: str) -> None:
            # Drain only the servers that are UP, so that a server which the operator has drained is not enabled
            # afterwards.
            names = [f"{row['# pxname']}/{node}" for row in servers(proxy) if str(row.get("status"))[:2] == "UP"]
            if names:
                shell.run(self._cluster.remote, proxy, "haproxy", "drain", *names)

        def busy() -> list[str]:
            rows = [row for proxy_rows in call_each(servers, proxies).values() for row in proxy_rows]
            return [f"{row['# pxname']} has open connections" for row in rows if row.get("scur") != "0"]

        try:
            call_each(drain, proxies)
            with suppress(Failed):
                self._pacemaker.wait("the requests to end", busy, timeout)
            yield
        finally:
            self.undrain(proxies)

    def end_temporary_measures(self) -> None:
        """Undo what an interrupted run has done for a time: stop instances, drain servers, and move addresses."""
        self._pacemaker.release()
        address_move.end(self._cluster.remote, self._cluster.nodes)
        self.undrain(self._cluster.nodes)

    def undrain(self, nodes: Collection[str]) -> None:
        """Enable the servers that this run or an interrupted one has drained in the HAProxy of *nodes*."""

        def undrain(node: str) -> None:
            with suppress(Unreachable):
                shell.run(self._cluster.remote, node, "haproxy", "undrain", timeout=20)

        call_each(undrain, nodes)
