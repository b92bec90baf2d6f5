"""The :class:`RealCluster`: an operator's cluster, described by what its nodes say about themselves."""

from __future__ import annotations

import re
import secrets
import ssl
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, closing, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import cache, cached_property, partial
from urllib.parse import urlsplit

from quorate.admin.node.rabbitmq.ctl import Ctl, Row
from quorate.admin.workstation import bundle, cluster_health, node_files
from quorate.admin.workstation.deploy.services.accounts import sql
from quorate.admin.workstation.nodeconfig.site import LOOPBACK
from quorate.agents.rabbitmq.server import cluster_status
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.query.cluster import read_cib
from quorate.cib.topology.model import NdbCommits
from quorate.lab import paths
from quorate.lab.cluster import database
from quorate.lab.cluster.clients import ApiRole, Endpoint, KeystoneLogin, RpcHost
from quorate.lab.cluster.secrets import Secrets
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.drill import apache, arrival, discovery, hosts, review, settings
from quorate.lab.drill.access import Cloud, NamedRemote, addresses_of
from quorate.lab.drill.discovery import ClientSettings
from quorate.lab.drill.settings import Proxy, ServiceSetting
from quorate.lab.drill.undo import FencingPower, UndoTimer
from quorate.lab.report.model import PLACEMENT, Weakness
from quorate.lab.services import Owner, Service, client_port
from quorate.lab.workloads import identity
from quorate.lab.workloads.base import Refused
from quorate.lab.workloads.http import Http, UnexpectedStatus
from quorate.lib.cluster import stranded
from quorate.lib.cluster.gateway import Gateway, first_answering
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import run_checked
from quorate.lib.errors import Failed
from quorate.lib.redact import redact
from quorate.lib.untrusted import decode_json, printable

_CATALOG = {"catalog": [{"type": str, "endpoints": [{"url": str, "interface": str, "region": (str, type(None))}]}]}
DATABASES = ("galera", "ndb-sql")
# Count the sessions through any proxy. This excludes health checks, which select no database or use the Unix socket.
_SESSIONS = """SELECT COUNT(IF(time < 30, 1, NULL)), COUNT(*) FROM information_schema.processlist
WHERE db IS NOT NULL AND host LIKE '%:%';"""


@dataclass(frozen=True)
class CatalogEndpoint:
    """An entry of Keystone's service catalog."""

    service_type: str
    interface: str
    url: str


@dataclass(frozen=True)
class _ClockReading:
    """In seconds: the *round_trip* time, how far the node's clock is *ahead*, and its time zone's *utc_offset*."""

    round_trip: float
    ahead: float
    utc_offset: float


class RealCluster(ClusterUnderTest):
    """The cluster behind *remote*. Its users log in to *cloud*, and open the URL *dashboard*. Either may be missing.

    The RPC clients run on the *hypervisors*, or else on the controllers.
    Creating it changes nothing. It raises Failed or Unavailable if no node returns the CIB.
    """

    disposable = False
    prefix = "quorate_drill_"

    def __init__(
        self,
        remote: NamedRemote,
        cloud: Cloud | None = None,
        dashboard: str = "",
        hypervisors: NamedRemote | None = None,
    ) -> None:
        self.hypervisors = hypervisors
        first = first_answering(remote, ["cibadmin", "--query"]).node
        text = run_checked(remote, first, ["cibadmin", "--query"], timeout=30).out
        self.view = read_cib(parse_xml(text))
        cmap = run_checked(remote, first, ["corosync-cmapctl"], timeout=30).out
        topology = discovery.topology_of(self.view, cmap)
        in_apache = discovery.resources_in_apache(self.view, topology)
        self._apache = apache.read_config(
            node_files.read(remote, first, apache.PATHS, each=bundle.MAX_FILE, follow_links=True) if in_apache else {}
        )
        guests = discovery.guests_of_apache(self.view, topology, apache.hosted_agents(self._apache))
        self._in_apache = {service.name: service for service in (*in_apache, *guests)}
        topology = replace(topology, services=(*topology.services, *guests))
        knows_second_link = all(node.ring1_address for node in topology.nodes)
        self.has_unknown_link = bool(re.search(rf"\.ring[{2 if knows_second_link else 1}-7]_addr ", cmap))
        self.votes = discovery.votes(cmap, len(topology.nodes))
        self.floating_addresses = discovery.floating_addresses(self.view)
        self.switches = FencingPower(remote, [node.name for node in topology.nodes], self.view.properties)
        folder = paths.state() / "drills" / re.sub(r"\W", "_", topology.name)
        super().__init__(topology, remote, power=self.switches, load_secrets=lambda: self._secrets, folder=folder)
        self.cloud = cloud
        self.services = {service.name: service.clone_id for service in topology.services}
        self._named = remote
        self._dashboard = dashboard
        self._clones = discovery.clones_on_all_nodes(self.view)
        self._amqp_password = secrets.token_hex(20)
        self._known_secrets = bundle.cib_secrets(text) | {cloud.login.password if cloud else ""}
        self._endpoints: dict[str, Sequence[Endpoint]] = {}
        self._listeners: dict[str, set[str]] = {}
        self._policies: dict[str, Sequence[Row]] = {}
        self._clocks: dict[str, tuple[float, float]] = {}

    # -- what the nodes say -------------------------------------------------------------------------------------------

    @cached_property
    def _files(self) -> dict[str, dict[str, str]]:
        wanted = {*bundle.CONFIGURATION, *hosts.FILES, *(f"/etc/{project}" for project in settings.PROJECTS)}
        # A run saves the logs of these projects, so their secrets must be known.
        wanted |= {f"/etc/{service.agent.project}" for service in self.topology.declared}
        wanted |= {path + suffix for path in discovery.config_files(self.view) for suffix in ("", ".d")}

        def read(node: str) -> dict[str, str]:
            return node_files.read(self.remote, node, sorted(wanted), each=bundle.MAX_FILE, follow_links=True)

        return call_each(read, self.running())

    @cached_property
    def _secrets(self) -> Secrets:
        texts = {
            text
            for files in self._files.values()
            for path, text in files.items()
            if "policy" not in path and path != "/etc/hosts"
        }
        secret_values = {
            *self._known_secrets,
            self._amqp_password,
            *(secret for text in texts for secret in bundle.secrets_in(text)),
        }
        return Secrets(
            {str(number): secret.encode(errors="replace") for number, secret in enumerate(secret_values) if secret}
        )

    @cached_property
    def clients(self) -> list[ClientSettings]:
        """The OpenStack services' settings for the database and the brokers."""
        return [
            client for node, files in self._files.items() for client in discovery.clients_on(node, files, self.services)
        ]

    @cached_property
    def _settings(self) -> dict[str, list[ServiceSetting]]:
        configs = discovery.config_files(self.view)
        return {node: settings.effective(files, configs) for node, files in self._files.items()}

    @property
    def ndb_commits(self) -> NdbCommits:
        """Replicated commits if any service uses them, or else durable commits.

        Replicated commits are less durable, and the drill must show which writes they can lose.
        """
        values = (setting.value for own in self._settings.values() for setting in own)
        if any("plugin=quorate_ndb_replicated" in value for value in values):
            return NdbCommits.REPLICATED
        return NdbCommits.DURABLE

    @cached_property
    def _cells(self) -> list[ServiceSetting]:
        """The URLs in Nova's cell mappings.

        Nova's APIs use these URLs instead of the URLs in Nova's configuration files.
        """
        urls = [
            setting.value
            for own in self._settings.values()
            for setting in own
            if setting.name == "[api_database] connection"
        ]
        match = re.fullmatch(r"mysql.*@[^/]*/(\w+)(\?.*)?", urls[0]) if urls else None
        server = next((name for name in DATABASES if name in self.services), "")
        if not (match and server):
            return []
        columns = ("transport_url", "database_connection")
        query = f"SELECT name, {', '.join(columns)} FROM `{match[1]}`.cell_mappings;"
        # Nova may be configured without having a schema on this cluster.
        rows = self.exec(self.node_with(server), database.CLIENT, stdin=query, check=False).out.splitlines()
        return [
            ServiceSetting("nova", f"Nova's cell {cell}", column, url)
            for cell, *values in (row.split("\t") for row in rows)
            for column, url in zip(columns, values, strict=False)
        ]

    @cached_property
    def proxies(self) -> dict[str, list[Proxy]]:
        """The sections of each node's HAProxy."""
        return {node: settings.proxies(files) for node, files in self._files.items()}

    @cached_property
    def _hosts(self) -> hosts.Hosts:
        files = self._files
        own_settings = self._settings
        cells = self._cells
        proxies = self.proxies

        def resolve(node: str) -> dict[str, list[str]]:
            names = [host for proxy in proxies[node] for host, _ in proxy.servers]
            for setting in (*own_settings[node], *cells):
                names += [host for host, is_certain in setting.hosts().items() if is_certain]
            return hosts.resolve(self, node, names, files[node])

        addresses = call_each(lambda node: hosts.own_addresses(self, node, files[node]), files)
        floating = {*self.floating_addresses.values(), *discovery.aliases(self.view)}
        return hosts.Hosts(addresses, call_each(resolve, files), floating)

    def bypasses_proxy(self, client: ClientSettings) -> bool:
        """Return whether *client* connects straight to a broker."""
        return review.bypasses_proxy(client, self.proxies.get(client.node, []), self._hosts)

    @cached_property
    def broker_client(self) -> ClientSettings:
        """The service that the AMQP workloads imitate. It is the service whose settings are least able to fail over."""
        users = [client for client in self.clients if client.brokers]
        if users:
            return min(
                users, key=lambda client: (not self.bypasses_proxy(client), len(client.brokers), client.quorum_queues)
            )
        brokers = tuple((self.address(node), 5672) for node in self.nodes)
        return ClientSettings("", "", brokers=brokers, quorum_queues=not self._is_mirrored("/"))

    def node_with(self, name: str) -> str:
        """Return a node on which the service *name* works according to Pacemaker, or else any running node."""
        working = [
            instance
            for instance in self.health().instances
            if instance.clone == self.clone_of(name) and instance.healthy
        ]
        nodes = (instance.node for instance in working if instance.role != "Unpromoted" and instance.node in self.nodes)
        return min(nodes, default="") or self.any_node()

    @cached_property
    def client_address(self) -> str:
        """The floating address to which Keystone's URL leads, or else the first one."""
        floating = list(self.floating_addresses.values())
        host = urlsplit(self.url("keystone")).hostname
        return min(addresses_of(host).intersection(floating) if host else (), default=next(iter(floating), ""))

    def writer(self) -> str:
        """Return the node of the active database server, which is the server with the most sessions in use."""
        if not self.services.keys() & DATABASES:
            return self.nodes[0]
        return max(self.nodes, key=self._sessions)

    def _sessions(self, node: str) -> list[int]:
        return [int(count) for count in sql(self, node, _SESSIONS).split() if count.isdecimal()]

    def ctl(self) -> Ctl:
        """Return rabbitmqctl on a node whose broker runs."""
        return Ctl(Gateway(self.remote, self.node_with("rabbitmq")))

    @cached_property
    def _broker_version(self) -> str:
        return self.exec(self.any_node(), ["rabbitmqctl", "version"]).out

    def _is_mirrored(self, vhost: str, queue: str = review.TYPICAL_QUEUE) -> bool:
        if vhost not in self._policies:
            self._policies[vhost] = self.ctl().rows("list_policies", "--vhost", vhost)
        return review.is_mirrored(self._policies[vhost], self._broker_version, queue)

    def mirrors_only_the_services(self) -> bool:
        """Return whether a classic queue of the drill would lack the mirrors that the services' queues have."""
        vhost = self.broker_client.vhost
        return self._is_mirrored(vhost) and not self._is_mirrored(vhost, f"{self.prefix}chaos-classic")

    def replica_problems(self) -> list[str]:
        """Describe the replicated queues in the services' virtual host that could not lose a broker now."""
        if "rabbitmq" not in self.services:
            return []
        columns = cluster_status.queue_columns(has_mirroring=review.has_mirroring(self._broker_version))
        rows = self.ctl().rows("list_queues", "--vhost", self.broker_client.vhost, *columns)
        return [
            f"the queue {row.get('name')!r} has replicas that are offline or not synchronised"
            for row in rows
            if cluster_status.lacks_replicas(row) and not str(row.get("name")).startswith(self.prefix)
        ][:5]

    def masked(self, text: str) -> str:
        return bundle.mask(text, self.secrets.values())

    def diagnostics(self) -> str:
        """Return no log excerpt. The logs of a real cluster are full of older errors, which would hide the message."""
        return ""

    @cached_property
    def _catalog(self) -> list[CatalogEndpoint]:
        """The endpoints in the cloud's region. The endpoints from ``clouds.yaml`` come first."""
        if self.cloud is None:
            return []
        try:
            headers = {"X-Auth-Token": identity.demo_token(self)}
            region = self.cloud.region
        except Failed as failure:
            raise Failed(f"{failure}. Check auth_url and the login in clouds.yaml") from None
        try:
            reply = Http(identity.PORT).request(
                self.endpoints("keystone")[0], "GET", "/v3/auth/catalog", timeout=30, headers=headers
            )
            return [CatalogEndpoint(kind, self.cloud.interface, url) for kind, url in self.cloud.urls.items()] + [
                CatalogEndpoint(service["type"], endpoint["interface"], endpoint["url"])
                for service in decode_json(reply.expect(200).body.decode(), _CATALOG)["catalog"]
                for endpoint in service["endpoints"]
                if region in ("", endpoint.get("region"))
            ]
        except (Refused, UnexpectedStatus, OSError, ValueError, KeyError) as error:
            raise Failed(f"cannot read Keystone's catalog: {error}") from None

    def url(self, name: str) -> str:
        """Return where users reach the HTTP service *name*, or an empty string."""
        if self.cloud is None or name not in ("keystone", "nova-api"):
            return self._dashboard if self.cloud and name == "dashboard" else ""
        if name == "keystone":
            return self.cloud.urls["identity"]
        compute = (entry for entry in self._catalog if entry.service_type == "compute")
        return next((entry.url for entry in compute if entry.interface == self.cloud.interface), "")

    @cached_property
    def foreign_cloud(self) -> str:
        """Why the API clients must not be used, or an empty string if their URLs lead to this cluster.

        Raises Failed.
        """
        # Check Keystone first, because looking up Nova's URL sends the password to Keystone.
        for name in ("keystone", "nova-api", "dashboard"):
            if self.url(name) and not self._reaches_this_cluster(self.endpoints(name)[0]):
                return (
                    f"{'--dashboard' if name == 'dashboard' else 'clouds.yaml'} does not lead to {self}: no node saw "
                    f"a connection to {self.url(name)}, or logged a request to it. Name this cluster's cloud. If a "
                    f"load balancer or NAT is in between, let {name} log its requests."
                )
        return ""

    def _reaches_this_cluster(self, endpoint: Endpoint) -> bool:
        if endpoint.forwarded:
            # A node makes this connection, so resolve the address on a node.
            addresses = self._resolved_by_node(endpoint.address)
            own = set(self._hosts.floating).union(*self._hosts.addresses.values())
            if addresses <= own:
                return True
        return arrival.arrives(self, endpoint)

    def _resolved_by_node(self, host: str) -> set[str]:
        return set(hosts.resolve(self, self.any_node(), [host], {}).get(host) or [host])

    @cached_property
    def stranded_resources(self) -> dict[str, str]:
        """For each resource that cannot move to another node, the reason. Raises Failed."""
        node = self.any_node()
        return stranded.find(lambda argv: self.exec(node, argv, timeout=310, check=False), 300)

    @cached_property
    def weaknesses(self) -> list[Weakness]:
        """The settings that defeat a failover. The cluster must be healthy."""
        if self.foreign_cloud:
            weaknesses = [Weakness("foreign-cloud", "clouds.yaml", self.foreign_cloud)]
        else:
            urls = [*((entry.service_type, entry.url) for entry in self._catalog), ("dashboard", self.url("dashboard"))]
            weaknesses = list(review.endpoints(urls, cache(self._owner)))
        for resource, cause in self.stranded_resources.items():
            message = f"{cause}. Next step: {stranded.ADVICE.format(resource=resource)}."
            weaknesses.append(Weakness("nowhere-else-to-run", PLACEMENT, message))
        cells = [
            ClientSettings(cell.path, node, brokers=discovery.servers_in(cell.value, 5672))
            for cell in self._cells
            for node in self.nodes
            # Nova fills in a URL template from its configuration files.
            if cell.value.startswith("rabbit://") and "{hostname" not in cell.value
        ]
        weaknesses += [
            *review.settings({node: own + self._cells for node, own in self._settings.items()}, self._hosts),
            *review.proxies(self.proxies, self._hosts),
            *review.rpc([client for client in (*self.clients, *cells) if self.bypasses_proxy(client)]),
            *review.addresses(self.view),
            *review.fencing(self.view),
            *self._broken_fence_devices(),
        ]
        if "rabbitmq" in self.services:
            vhosts = {client.vhost for client in self.clients if client.brokers and not client.quorum_queues}
            weaknesses += review.queues(self.clients, {vhost: self._is_mirrored(vhost) for vhost in vhosts})
        return [replace(weakness, message=printable(redact(weakness.message))) for weakness in weaknesses]

    def _broken_fence_devices(self) -> Iterator[Weakness]:
        running = {
            instance.resource: instance.node for instance in self.health().instances if instance.node in self.nodes
        }
        for device in (candidate.id for candidate in self.view.devices if candidate.id in running):
            result = self.exec(running[device], ["stonith_admin", f"--query={device}", "--timeout=30"], check=False)
            if result.rc:
                message = (
                    f"The fence device {device} does not work: `stonith_admin --query` fails on {running[device]}."
                )
                yield Weakness("broken-fence-device", "fencing", f"{message} Check its address and its password.")

    def _owner(self, host: str) -> str:
        """Return the one node to which *host* leads, or an empty string."""
        if not host or host in self._hosts.floating:
            return ""
        addresses = addresses_of(host)
        if addresses == {host} and not hosts.canonical(host):
            addresses = self._resolved_by_node(host)
        nodes = self._hosts.destinations(hosts.ELSEWHERE, [host, *addresses])
        return nodes.pop() if len(nodes) == 1 else ""

    # -- health -------------------------------------------------------------------------------------------------------

    def clone_of(self, name: str) -> str:
        return self.services.get(name, "")

    def clones(self) -> dict[str, int]:
        return dict(self._clones)

    def health_problems(self) -> tuple[str, ...]:
        """Return the health problems.

        Include the problems that Pacemaker would not recover, but not disabled resources.
        """
        try:
            status = self.health()
        except Failed as failure:
            return (str(failure),)
        status = replace(status, instances=tuple(instance for instance in status.instances if not instance.disabled))
        return (
            *cluster_health.health_problems(status, self.nodes, self._clones),
            *dict.fromkeys(
                f"{instance.resource} is not managed" for instance in status.instances if not instance.managed
            ),
            *(f"fencing ({action}) of {node} is pending" for action, node in status.pending_fencing),
        )

    def connection_problems(self, services: Sequence[Service]) -> tuple[str, ...]:
        """Compare the nodes' listening sockets with the sockets that were listening at the first call.

        This opens no connection, because the workstation may be unable to reach the ports.
        """
        ports = {str(client_port(service.port, tls)): service.name for service in services for tls in ("", "tls")}

        def problems(node: str) -> list[str]:
            try:
                now = set(re.findall(r"^(?:\S+\s+){3}(\S+)", self.exec(node, ["ss", "-Hltn"], timeout=10).out, re.M))
            except Failed as failure:
                return [str(failure)]
            expected = self._listeners.setdefault(node, now)
            missing = (listener.rpartition(":") for listener in sorted(expected - now))
            return [
                f"{ports[port]} on {node} does not listen on {address}:{port}"
                for address, _, port in missing
                if port in ports and address.strip("[]") not in self.floating_addresses.values()
            ]

        return tuple(problem for node_problems in call_each(problems, self.nodes).values() for problem in node_problems)

    # -- clients ------------------------------------------------------------------------------------------------------

    def endpoints(self, name: str) -> Sequence[Endpoint]:
        if name not in self._endpoints:
            self._endpoints[name] = [
                reached for endpoint, through in self._servers(name) for reached in self._named.reach(endpoint, through)
            ]
        return self._endpoints[name]

    def _servers(self, name: str) -> Iterator[tuple[Endpoint, Sequence[str]]]:
        """Yield each server of the service *name*, and the nodes that can forward to it."""
        if name in DATABASES:
            ca_file = next(
                (self._ca(candidate.node, candidate.database_ca) for candidate in self.clients if candidate.database),
                "",
            )
            for node in self.nodes:
                answer = self.exec(node, database.CLIENT, stdin="SELECT @@port, @@bind_address;").out
                port, bound = re.split("[\t,]", answer.strip("\n"))[:2]
                address = self.address(node) if bound in ("", "NULL", "*", "0.0.0.0", "::") else bound
                yield Endpoint(node, address, ca_file, int(port)), [node]
        elif name == "rabbitmq":
            client = self.broker_client
            ca_file = self._ca(client.node, client.broker_ca)
            # The queue workloads compare the brokers, so they need the addresses of the brokers behind a node's proxy.
            proxies = self.proxies.get(client.node, [])
            behind = [
                server
                for broker in client.brokers
                if hosts.is_loopback(broker[0])
                for server in settings.servers_behind(proxies, broker)
            ]
            for host, port in dict.fromkeys(behind or client.brokers):
                node = self._owner(host)
                yield (
                    Endpoint(node or host, host, ca_file=ca_file, port=port, root=client.vhost),
                    [node] if node else self.nodes,
                )
        else:
            assert self.cloud, "without a cloud, no HTTP workload is selected"
            url = urlsplit(self.url(name))
            ca_file = (self.cloud.ca_file or self._ca("", "system")) if url.scheme == "https" else ""
            host = url.hostname or ""
            port = url.port or client_port(80, ca_file)
            yield (
                Endpoint(self._owner(host) or host, host, ca_file=ca_file, port=port, root=url.path.rstrip("/")),
                self.nodes,
            )

    def client_path(self, name: str) -> Sequence[Endpoint]:
        """Return the clients' path. SQL clients connect like the services on each node, usually through HAProxy."""
        path: dict[str, list[Endpoint]] = {}
        for client in self.clients if name in DATABASES else ():
            if client.database and client.node not in path:
                host, port = client.database
                node = client.node
                path[node] = self._named.reach(Endpoint(node, host, self._ca(node, client.database_ca), port), [node])
        return [endpoint for endpoints in path.values() for endpoint in endpoints]

    def _ca(self, node: str, path: str) -> str:
        """Return a file on this host with the CA certificates that *path* on *node* stands for."""
        if path in ("", "system"):
            return path and (ssl.get_default_verify_paths().cafile or "/etc/ssl/certs/ca-certificates.crt")
        copy = self.folder / re.sub(r"\W", "_", f"{node}{path}")
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        copy.write_text(self.exec(node, ["sed", "-n", "/BEGIN CERTIFICATE/,/END CERTIFICATE/p", "--", path]).out)
        return str(copy)

    def api_login(self, role: ApiRole = ApiRole.USER) -> KeystoneLogin:
        """Return the same login for every role.

        A user may validate and revoke its own tokens, so one login is enough.
        """
        assert self.cloud, "without a cloud, no HTTP workload is selected"
        return self.cloud.login

    @cached_property
    def rpc_projects(self) -> dict[str, str]:
        """The machines for the RPC workload.

        Each maps to the project whose account and settings the workload uses on that machine.
        """
        if self.hypervisors:
            return dict.fromkeys(self.hypervisors.nodes, "nova")
        # Glance only sends notifications.
        usable = [client for client in self.clients if client.brokers and client.project != "glance"]
        # The last client of each node wins. After the sort, that is the client that is least able to fail over.
        return {client.node: client.project for client in sorted(usable, key=self.bypasses_proxy)}

    def rpc_hosts(self, *, stock: bool = False) -> AbstractContextManager[Sequence[RpcHost]]:
        remote = self.hypervisors or self._named

        def host(name: str, project: str) -> RpcHost:
            def reach(port: int) -> Endpoint:
                return remote.reach(Endpoint(name, LOOPBACK, port=port), [name])[0]

            run = partial(remote.run, name, user=project)
            return RpcHost(name=name, address=LOOPBACK, config=f"/etc/{project}/{project}.conf", run=run, reach=reach)

        return nullcontext([host(name, project) for name, project in sorted(self.rpc_projects.items())])

    def amqp_login(self) -> tuple[str, str]:
        return f"{self.prefix}client", self._amqp_password

    # -- faults and logs ----------------------------------------------------------------------------------------------

    def process_owner(self, name: str) -> Owner:
        return discovery.process_owner(self.view, self._in_apache[name].id if name in self._in_apache else name)

    def as_installed(self, target: Service) -> Service:
        if target.name not in self._in_apache:
            return target
        return apache.with_processes(target, self._in_apache[target.name].agent, self._apache)

    def undo_timer(self, nodes: Sequence[str], script: str) -> AbstractContextManager[object]:
        return closing(UndoTimer(self.remote, nodes, script))

    @property
    def by_corosync_id(self) -> Sequence[str]:
        names = {node.id: node.name for node in self.view.nodes}
        return [names.get(str(number), str(number)) for number in range(1, 256)]

    def clock(self, node: str) -> tuple[float, float]:
        """Measure the node's clock offset once, using the fastest of three exchanges.

        The offset of a node that does not answer is taken to be zero.
        """
        if node not in self._clocks:
            with suppress(Failed, ValueError):
                fastest = min((self._read_clock(node) for _ in range(3)), key=lambda reading: reading.round_trip)
                self._clocks[node] = (fastest.ahead, fastest.utc_offset)
        return self._clocks.get(node, (0.0, 0.0))

    def _read_clock(self, node: str) -> _ClockReading:
        sent = time.time()
        now, zone = self.exec(node, ["date", "+%s.%N %z"], timeout=10).out.split()
        delay = time.time() - sent
        utc_offset = int(f"{zone[0]}1") * (int(zone[1:3]) * 3600 + int(zone[3:]) * 60)
        return _ClockReading(round_trip=delay, ahead=float(now) - sent - delay / 2, utc_offset=utc_offset)
