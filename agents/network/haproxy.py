"""The ``haproxy`` agent. The services on a node reach the database and each other only through its HAProxy."""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.filtered import Filtered, packet_filter_parameter
from quorate.agents.common.parameters import check_timeout_parameter, supervision_parameters
from quorate.agents.registry import SERVICE_CLASSES
from quorate.lib.ocf import sentinel_client
from quorate.lib.ocf.declare import RUN_DIR, Action, Command, Parameter, ServiceFile
from quorate.lib.probes import haproxy
from quorate.lib.probes.tcp import HealthCheckError, WrongParameterError
from quorate.lib.rc import DEGRADED, SUCCESS, OcfError, Rc
from quorate.lib.system import addresses

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.packet_filter.rules import PortGuard
    from quorate.lib.system.deadline import Deadline

PACKAGE_USER = "haproxy"

WRITER_STATE = ServiceFile(
    "{run}/haproxy.writer",
    purpose="The database server that HAProxy prefers. A new process reads it after a reload or a restart.",
    lifetime="Until the proxies choose another server.",
    if_lost="A new process uses the first usable server for about a second, until the sentinel corrects that.",
)


class Haproxy(Filtered):
    name = "haproxy"
    packages = ("haproxy", "nftables")
    shortdesc = "Manages HAProxy, and steers its traffic by the readiness of its servers"
    longdesc = (
        "Runs HAProxy on every node. The monitor asks the worker process a question through the admin socket, so a "
        "hung HAProxy is restarted. The sentinel uses that socket to take out a server that alone is not ready: it "
        "sets the weight to 0, and closes the sessions unless they are HTTP requests. It changes only backends that "
        "are named after an ocf:quorate agent or an openstack-api resource, "
        "and leaves the states drain and maint to you. If no sentinel is "
        "running, the monitor restores the weights. The sentinels also make all proxies stay with one database server "
        "when another one returns."
    )
    parameters = (
        *supervision_parameters("haproxy.service"),
        Parameter("binary", default="/usr/sbin/haproxy", shortdesc="Program", longdesc="Used without systemd."),
        Parameter(
            "config",
            default="/etc/haproxy/haproxy.cfg",
            shortdesc="Configuration",
            longdesc="Used without systemd, and by the packet filter.",
        ),
        Parameter(
            "socket",
            default="/run/haproxy/admin.sock",
            shortdesc="Admin socket",
            longdesc="The path in the configuration's line 'stats socket PATH level admin'.",
            unique_group="socket",
            reloadable=True,
        ),
        packet_filter_parameter(
            "Keep other accounts off the proxy's ports",
            "If true, only root, the account haproxy and the user in config may answer at each numeric ADDRESS:PORT "
            "of that file's bind lines. So no other account can pose as a stopped HAProxy.",
        ),
        check_timeout_parameter("3s"),
    )
    actions = (
        Action("start", 30),
        Action("stop", 30),
        Action("monitor", 20, interval=10, depth=0, watched_interval=10),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    readiness_interval = 1.0
    # All services of this node reach the database and the brokers through it.
    nice = -5

    def may_run_here(self) -> bool:
        return self.host.files.exists(self.params.text("config"))

    def filter_settings(self) -> list[str]:
        """Return the keyword and the first argument of the lines that name a listener or the workers' account."""
        lines = self.host.files.read(self.params.text("config")).decode(errors="replace").splitlines()
        settings = [line.split()[:2] for line in lines if line.lstrip().startswith(("bind", "user", "uid"))]
        return [" ".join(words) for words in settings]

    def guards(self) -> list[PortGuard]:
        from quorate.agents.common.packet_filter.rules import PortGuard

        values: dict[str, list[str]] = {"bind": [], "user": [], "uid": []}
        for setting in self.filter_settings():
            keyword, _, value = setting.partition(" ")
            if keyword in values and value:
                values[keyword].append(value.strip("\"'"))
        servers = self.root_and(*values["user"], PACKAGE_USER) + [int(uid) for uid in values["uid"] if uid.isdecimal()]
        guards = []
        for listener in ",".join(values["bind"]).split(","):
            host, _, port = listener.rpartition(":")
            address = addresses.numeric(host.strip("[]"))
            if not port.isdecimal() or not 0 < int(port) < 65536:
                continue
            if host in ("", "*") or address in (addresses.ANY_IPV4, addresses.ANY_IPV6):
                guards.append(PortGuard(int(port), servers=servers))
            elif address:
                guards.append(PortGuard(int(port), servers=servers, addresses=[address]))
        return guards

    def command(self) -> Command:
        return Command([self.params.text("binary"), "-W", "-db", "-f", self.params.text("config")])

    def prepare(self) -> None:
        self.host.files.make_dir(self.params.text("socket").rpartition("/")[0], 0o755)

    def check_health(self, deadline: Deadline) -> None:
        try:
            haproxy.ask(self.host, self.params.text("socket"), "show cli level", deadline)
        except HealthCheckError as error:
            if error.refused and (path := self._other_socket(deadline)):
                raise WrongParameterError(f"Parameter socket does not fit HAProxy, which answers at {path}") from None
            raise

    def _other_socket(self, deadline: Deadline) -> str:
        """Return a configured socket that answers, if the configuration lacks the one in the parameter, or else ""."""
        try:
            lines = self.host.files.read(self.params.text("config")).decode(errors="replace").splitlines()
            paths = [words[2] for words in map(str.split, lines) if words[:2] == ["stats", "socket"] and words[2:]]
            if not paths or self.params.text("socket") in paths:
                return ""
            haproxy.ask(self.host, paths[0], "show cli level", deadline)
        except (OSError, HealthCheckError):
            return ""
        return paths[0]

    def monitor(self, depth: int) -> Rc:
        rc = self.monitor_filter_and_service(depth)
        # Restore the server weights that a sentinel has set to 0, in case that sentinel was killed.
        if rc == SUCCESS and self.context.recurring and sentinel_client.ask(self.host, "ping", RUN_DIR) != "pong":
            try:
                self.steer_traffic(frozenset(), self.check_deadline())
            except HealthCheckError as error:
                raise OcfError(DEGRADED, f"Cannot restore the servers' weights: {error.detail}") from None
        return rc

    def servers(self, deadline: Deadline) -> list[haproxy.BackendServer]:
        """Return HAProxy's view of the servers of all backends. Raises HealthCheckError."""
        return haproxy.read_servers(self.host, self.params.text("socket"), deadline)

    def steer_traffic(
        self,
        withdrawn: frozenset[tuple[str, str]],
        deadline: Deadline,
        writers: list[str | None] | None = None,
        *,
        services: frozenset[str] | None = None,
    ) -> str | None:
        """Make HAProxy avoid exactly the *withdrawn* (service, node) pairs. Raises HealthCheckError.

        Returns the node whose database it prefers, "" if it has not chosen, or None if it cannot prefer one.
        *writers* has these results of the other nodes, and is None without a sentinel. Only the backends of *services*
        are changed. By default, they are read from the CIB.
        """
        from quorate.agents.network.steering import commands

        servers = self.servers(deadline)
        services = services or self._own_services(servers, deadline)
        if changes := list(commands(servers, withdrawn, services)):
            for command in changes:
                self._send(command, deadline)
            servers = self.servers(deadline)
        databases = [server for server in servers if server.is_writer is not None and server.service in SERVICE_CLASSES]
        return self._prefer_writer(databases, writers, deadline) if databases else None

    def _own_services(self, servers: list[haproxy.BackendServer], deadline: Deadline) -> frozenset[str]:
        """Return the services whose server weights a monitor restores.

        The CIB is read only if a server with a weight of 0 belongs to no built-in service.
        """
        if all(server.weight or server.service in SERVICE_CLASSES for server in servers):
            return frozenset(SERVICE_CLASSES)
        from xml.etree import ElementTree

        from quorate.agents.network.steering import steered_services
        from quorate.lib.system.attributes import ENVIRONMENT

        result = self.host.run(["cibadmin", "--query"], timeout=deadline.share(0.5).remaining(), env=ENVIRONMENT)
        try:
            return steered_services(ElementTree.fromstring(result.out))
        except ElementTree.ParseError:
            # The CIB could not be read, so handle only the built-in services. The next monitor reads the CIB again.
            return frozenset(SERVICE_CLASSES)

    def _prefer_writer(
        self, servers: list[haproxy.BackendServer], peers: list[str | None] | None, deadline: Deadline
    ) -> str:
        from quorate.agents.network import writer
        from quorate.lib.untrusted import is_plain_name

        service = servers[0].service
        marked = {server.name for server in servers if server.is_writer}
        usable = list(filter(is_plain_name, writer.usable_nodes(servers)))
        chosen = writer.choose(usable, min(marked, default=""), peers)
        if marked != {chosen} - {""} and self.may_change("prefer another database server"):
            # Mark the new server before unmarking the old one, so that no client goes to a third server in between.
            for name in filter(None, (chosen, *sorted(marked - {chosen}))):
                self._send(f"set server {service}{haproxy.WRITER}/{name} weight {int(name == chosen)}", deadline)
            try:
                self.host.files.write(WRITER_STATE.path(), writer.state_file(service, chosen))
            except OSError as error:
                self.log.warning(f"{self.context.instance}: cannot save the preferred database server: {error}")
        return chosen

    def _send(self, command: str, deadline: Deadline) -> None:
        if self.may_change(command):
            if reply := haproxy.ask(self.host, self.params.text("socket"), command, deadline):
                raise HealthCheckError(f"HAProxy refused '{command}': {reply}")
            self.log.info(f"{self.context.instance}: {command}")
