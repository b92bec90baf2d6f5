"""The ``sentinel`` agent. It runs the daemon of this package, which detects failures between monitors."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.filtered import PACKET_FILTER_SOURCES, Filtered, packet_filter_parameter
from quorate.agents.common.parameters import (
    check_timeout_parameter,
    parse_peers,
    supervision_parameters,
)
from quorate.lib.ocf import LOG_FILE_VARIABLES
from quorate.lib.ocf.declare import Action, Command, Parameter, UnitOverride
from quorate.lib.ocf.watch_records import SOCKET, is_valid_name
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.rc import ERR_CONFIGURED, OcfError
from quorate.lib.system.addresses import numeric
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.packet_filter.rules import PortGuard


def parse_watch(text: str) -> dict[str, str]:
    """Parse ``haproxy=/run/haproxy.pid ...`` into ``{resource: pid file}``. Raises OcfError(ERR_CONFIGURED)."""
    watch: dict[str, str] = {}
    for entry in text.split():
        resource, _, path = entry.partition("=")
        if not is_valid_name(resource) or not path.startswith("/"):
            raise OcfError(ERR_CONFIGURED, f"Parameter watch must contain RESOURCE=/PID/FILE pairs, not '{entry}'")
        if resource in watch:
            raise OcfError(ERR_CONFIGURED, f"Parameter watch lists {resource} twice")
        watch[resource] = path
    return watch


def parse_ports(text: str) -> list[int]:
    """Parse a list of ports such as ``25672 4369``, ignoring ``0``. Raises OcfError(ERR_CONFIGURED)."""
    entries = text.split()
    if len(entries) > 15 or not all(entry.isdecimal() and len(entry) <= 5 and int(entry) < 65536 for entry in entries):
        raise OcfError(ERR_CONFIGURED, f"Parameter isolated_ports must contain up to 15 ports, not '{text}'")
    return [port for port in map(int, entries) if port]


def parse_address(text: str) -> str:
    """Return the canonical form of the parameter ``metrics_address``. Raises OcfError(ERR_CONFIGURED)."""
    if not numeric(text):
        raise OcfError(ERR_CONFIGURED, f"Parameter metrics_address must be an IP address, not '{text}'")
    return numeric(text)


class Sentinel(Filtered):
    name = "sentinel"
    packages = ("nftables",)
    shortdesc = "Detects service failures between monitors and reports them to Pacemaker"
    longdesc = (
        "Runs a daemon that watches the main process of each ocf:quorate resource on its node, and runs its depth-0 "
        "health check about once a second. A process exit or repeated check failures are reported to Pacemaker at "
        "once (crm_resource --fail). When a node leaves the cluster, the daemon also closes the TCP connections to "
        "it, so that services do not wait for a timeout. It also runs each service's readiness check, "
        "and takes an instance that alone cannot serve out of HAProxy and the DNS aliases. A majority of the sentinels "
        "cuts off what holds up the other nodes: see sick_nodes. Without the daemon, recurring "
        "monitors still detect failures. Run it as an anonymous clone on every node, with no order or colocation "
        "constraints. 'quorate-sentinel status' lists the watched resources."
    )
    parameters = (
        Parameter(
            "peers",
            default="",
            fill="peers",
            shortdesc="Cluster nodes",
            longdesc="Pacemaker node names and addresses, as name=address pairs separated by spaces. When one of these "
            "nodes leaves the cluster, TCP connections to it are closed. If empty, no connections are closed.",
            reloadable=True,
        ),
        Parameter(
            "readiness_port",
            "integer",
            "5404",
            shortdesc="Port for readiness reports",
            longdesc="The UDP port on which the sentinels in 'peers' tell each other which instances are ready. The "
            "firewalld service high-availability opens the default. With 0, readiness does not steer traffic.",
            minimum=0,
            maximum=65535,
        ),
        packet_filter_parameter(
            "Admit only the peers to readiness_port",
            "If true, only the peers' addresses may send to readiness_port, and on this node only root may use it.",
        ),
        PACKET_FILTER_SOURCES,
        Parameter(
            "sick_nodes",
            "select",
            "act",
            choices=("act", "report"),
            shortdesc="What the majority does about a sick node",
            longdesc="With 'act', a majority of the sentinels cuts off a database server or broker that holds up its "
            "cluster. It evicts a node that stays useless from Corosync, so that Pacemaker fences it. With 'report', "
            "they only withdraw its traffic, and report the other steps.",
        ),
        Parameter(
            "time_scale",
            "integer",
            "1",
            shortdesc="Factor for the times of late requests",
            longdesc="Multiplies the times after which a request is late (0.2 s), a node is withdrawn (1.5 s in 8 s) "
            "and a member is cut off (3 s in 8 s). Raise it if the network or the disks are often that slow.",
            minimum=1,
            maximum=10,
        ),
        Parameter(
            "isolated_ports",
            default="25672 4369",
            shortdesc="Ports to block for lost nodes",
            longdesc="TCP ports, separated by spaces, on which nftables rejects traffic to and from a lost node until "
            "it rejoins, for at most a minute. The default is RabbitMQ's distribution and epmd ports: a broker would "
            "otherwise try to reach the node for 7 s, and pause if it detected a partial partition. 0 disables this.",
        ),
        Parameter(
            "watch",
            default="",
            shortdesc="Additional resources to watch",
            longdesc="Resources that do not use an ocf:quorate agent, as RESOURCE=PIDFILE pairs separated by spaces, "
            "for example 'haproxy=/run/haproxy.pid'. RESOURCE is the id of the primitive, not of its clone. Only a "
            "process exit is detected for these.",
        ),
        Parameter(
            "metrics_port",
            "integer",
            "0",
            shortdesc="Metrics port",
            longdesc="The TCP port that serves /metrics for Prometheus. 0 disables it.",
            unique_group="metrics",
            minimum=0,
            maximum=65535,
        ),
        Parameter(
            "metrics_address",
            default="127.0.0.1",
            shortdesc="Metrics address",
            longdesc="The IPv4 or IPv6 address for metrics_port, such as ::1. With 0.0.0.0 or ::, other hosts can read "
            "the metrics without authentication.",
        ),
        Parameter(
            "binary",
            default="/usr/sbin/quorate-sentinel",
            shortdesc="Daemon program",
            longdesc="The path of the quorate-sentinel executable.",
        ),
        *supervision_parameters("quorate-sentinel.service"),
        check_timeout_parameter(),
        Parameter(
            "log",
            default="",
            shortdesc="Log file",
            longdesc="An existing file that the daemon logs to in addition to syslog. The default is Pacemaker's log.",
        ),
    )
    # The timeouts are short because these actions hold up a transition. A failed stop must not fence the node: the
    # next start terminates any leftover process.
    actions = (
        Action("start", 20),
        Action("stop", 20, on_fail="ignore"),
        Action("monitor", 20, interval=10, depth=0, watched_interval=10),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    # Restarts are cheap, so allow many. A daemon that keeps crashing is retried after a minute.
    meta = (("failure-timeout", "60s"), ("migration-threshold", "10"))
    watched = False
    # The servers that it measures have this priority, and must not keep it from a CPU.
    nice = -5
    unit_override = UnitOverride()
    filter_parameters = ("readiness_port",)

    def peers(self) -> dict[str, str]:
        return parse_peers(self.params.text("peers"))

    def guards(self) -> list[PortGuard]:
        from quorate.agents.common.packet_filter.rules import PortGuard

        port = self.params.number("readiness_port")
        if not port or not self.peers():
            return []
        return [PortGuard(port, "udp", members=self.admitted_hosts(), clients=[0], servers=[0])]

    def validate_service(self) -> None:
        parse_watch(self.params.text("watch"))
        self.peers()
        parse_ports(self.params.text("isolated_ports"))
        parse_address(self.params.text("metrics_address"))

    def command(self) -> Command:
        params = self.params
        given = (f"{name}={value}" for name, value in params.given.items())
        argv = [params.text("binary"), "daemon", self.context.instance, *given]
        # Pacemaker passes its log file only to agents, so forward it to the daemon.
        environ = self.log.environ
        log = params.text("log") or next((environ[name] for name in LOG_FILE_VARIABLES if environ.get(name)), "")
        return Command(argv, env={LOG_FILE_VARIABLES[0]: log} if log else {})

    def reload(self) -> None:
        """Send the running daemon the new list of peers.

        If the daemon cannot apply the list while it runs, restart the daemon, which stops no other service.
        """
        pairs = (f"{node}={address}" for node, address in self.peers().items())
        try:
            reply = self._ask(" ".join(("peers", *pairs)), self.check_deadline()).decode("ascii", "replace").strip()
        except HealthCheckError as error:
            reply = error.detail
        if reply != "ok":
            self.log.info(f"reload-agent: restarting the daemon, which has not accepted the peers: {reply}")
            self.stop()
            self.start()

    def check_health(self, deadline: Deadline) -> None:
        if self._ask("ping", deadline) != b"pong\n":
            raise HealthCheckError(f"Unexpected reply to ping on {SOCKET}")

    def _ask(self, request: str, deadline: Deadline) -> bytes:
        with ProbeConnection(self.host, SOCKET, deadline) as connection:
            connection.send(f"{request}\n".encode())
            return connection.receive(256)
