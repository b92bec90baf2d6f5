"""The ``memcached`` agent. A cache that hangs delays each request of Keystone and of the token validation."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.filtered import PACKET_FILTER_SOURCES, Filtered, packet_filter_parameter
from quorate.agents.common.parameters import check_timeout_parameter, port_parameter, supervision_parameters
from quorate.lib.ocf.declare import Action, Command, Parameter
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.addresses import ANY_IPV4, connectable
from quorate.lib.system.process import user_ids

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.packet_filter.rules import PortGuard
    from quorate.lib.system.deadline import Deadline

PACKAGE_USER = "memcache"


class Memcached(Filtered):
    name = "memcached"
    packages = ("memcached", "nftables")
    shortdesc = "Manages memcached"
    longdesc = (
        "Runs memcached with the options of its own configuration. The monitor asks a worker thread for the version, "
        "at the address on which the process listens, so a hung memcached is restarted. One that rejects the "
        "question, for example at its connection limit or because it requires SASL or TLS, is reported as degraded."
    )
    parameters = (
        *supervision_parameters("memcached.service"),
        Parameter(
            "binary",
            default="/usr/share/memcached/scripts/systemd-memcached-wrapper",
            shortdesc="Program",
            longdesc="Used without systemd. It gets the configuration file as its argument, and runs memcached in the "
            "foreground.",
        ),
        Parameter(
            "config",
            default="/etc/memcached.conf",
            shortdesc="Configuration",
            longdesc="Used without systemd, and by the packet filter.",
        ),
        port_parameter("port", 11211, "Port", "The TCP port in memcached's configuration."),
        packet_filter_parameter(
            "Admit only the cluster to the cache",
            "If true, only this node and packet_filter_sources may connect. Only root, the account memcache and the "
            "user in config may answer on the port.",
        ),
        PACKET_FILTER_SOURCES.replace(
            shortdesc="Addresses that the packet filter admits",
            longdesc="The addresses of the cache's clients, separated by spaces. A topology adds those of its nodes.",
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
    filter_parameters = ("port",)
    # Each request to an API waits for the caches of all nodes.
    nice = -5

    def may_run_here(self) -> bool:
        return self.host.files.exists(self.params.text("config"))

    def filter_settings(self) -> list[str]:
        """Return the values of the option ``--user``."""
        users = []
        text = self.host.files.read(self.params.text("config")).decode(errors="replace")
        for line in text.splitlines():
            words = line.partition("#")[0].replace("=", " ").split()
            if len(words) > 1 and words[0] in ("-u", "--user"):
                users.append(words[1].strip("\"'"))
        return users

    def guards(self) -> list[PortGuard]:
        from quorate.agents.common.packet_filter.rules import PortGuard

        servers = self.root_and(*self.filter_settings(), PACKAGE_USER)
        return [PortGuard(self.params.number("port"), members=self.admitted_hosts(), servers=servers)]

    def command(self) -> Command:
        return Command([self.params.text("binary"), self.params.text("config")])

    def listens_on(self) -> tuple[str, int]:
        # Get the listening address from the kernel, because each distribution keeps memcached's option --listen in a
        # different file and syntax.
        port = self.params.number("port")
        pid = self.processes.pid()
        owners = user_ids(self.host, pid) if pid else ()
        bound = (listener.address for listener in self.host.listeners(port) if listener.uid in owners)
        return connectable(min(bound, default=ANY_IPV4)), port

    def check_health(self, deadline: Deadline) -> None:
        with ProbeConnection(self.host, self.listens_on(), deadline) as connection:
            # See https://github.com/memcached/memcached/blob/master/doc/protocol.txt.
            connection.send(b"version\r\n")
            reply = connection.receive(256)
            if not reply.startswith(b"VERSION"):
                raise HealthCheckError(f"{connection.label} answered {reply[:60].decode('ascii', 'replace').strip()!r}")

    def diagnose(self, error: HealthCheckError) -> OcfError:
        if error.refused or error.timed_out:
            return self.default_diagnosis(error)
        # The server has answered with an error. A restart would empty the cache, and the error would return.
        return OcfError(DEGRADED, error.detail)
