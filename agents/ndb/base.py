"""Base class and parameters shared by the three NDB agents."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.clustered import Clustered, peers_parameter
from quorate.agents.common.parameters import port_parameter
from quorate.agents.ndb import config
from quorate.agents.ndb.client import ManagementClient, ManagementSessions
from quorate.lib.ocf.declare import Parameter, UnitOverride
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.process import Process

BIN_DIR = "/opt/mysql-cluster/bin"

PEERS = peers_parameter(
    "The order breaks ties in elections and determines the NDB node ids. A change restarts all nodes at once.",
    reloadable=False,
)
MANAGEMENT_PORT = port_parameter(
    "management_port", config.MANAGEMENT_PORT, "Management port", "Must match parameter port of the ndb-mgmd resource."
)
CERTIFICATES = Parameter(
    "certificates",
    default="/etc/mysql/ndb-tls",
    shortdesc="TLS certificate directory",
    longdesc="The directory with this host's certificates and keys from ndb_sign_keys (--ndb-tls-search-path). Use "
    "the same value for all three NDB resources. Parameter tls of ndb-mgmd sets which connections are encrypted. "
    "If the directory does not exist, none are.",
)


class NdbNode(Clustered):
    """A management, data or SQL node of an NDB cluster."""

    unit_override = UnitOverride()
    # The lowest NDB node id of this node type, and the name that ndb_sign_keys gives the type's certificate.
    first_node_id = 0
    certificate_name = ""
    # Process names of this node type, and the files that it locks in its data directory.
    programs: tuple[str, ...] = ()
    lock_files: tuple[str, ...] = ()
    # The parameter that names the management nodes' port.
    management_parameter = "management_port"

    _sessions: ManagementSessions | None = None

    def address(self) -> str:
        """Return this node's address. Raises OcfError(ERR_ARGS) if ``peers`` does not list it."""
        peers = self.peers()
        # With a single peer, a manual monitor works without asking Pacemaker for the node name.
        node = next(iter(peers)) if len(peers) == 1 else self.node()
        if node not in peers:
            raise OcfError(ERR_ARGS, f"Parameter peers does not list this node ({node})")
        return peers[node]

    def own_id(self) -> int:
        """Return this node's NDB node id."""
        address = self.address()
        return self.first_node_id + list(self.peers().values()).index(address)

    def servers_on_data(self) -> list[Process]:
        from quorate.lib.system.ownership import servers_in

        programs = (self.params.text("binary"), *self.programs)
        return servers_in(self.host, self.params.text("datadir"), programs, self.service_user(), self.lock_files)

    def before_stop(self) -> None:
        """Do nothing: only data nodes publish a state that must be cleared."""

    def tls_options(self) -> list[str]:
        """Return the TLS option only if the certificate directory exists, because NDB before 8.3 rejects it."""
        directory = self.params.text("certificates")
        return [f"--ndb-tls-search-path={directory}"] if self.host.files.exists(directory) else []

    def certificate(self) -> str:
        """Return the path prefix of this node's certificate and key, or "" if it has none."""
        path = f"{self.params.text('certificates')}/{self.certificate_name}"
        return path if self.host.files.exists(f"{path}-cert") else ""

    def connectstring(self) -> str:
        """Return the value for ``--ndb-connectstring``."""
        own = self.address()
        peers = self.peers()
        return config.connectstring(
            peers, self.params.number(self.management_parameter), next(n for n in peers if peers[n] == own)
        )

    def management_client(self) -> ManagementClient:
        """Return a client that tries the local management node first."""
        own = self.address()
        port = self.params.number(self.management_parameter)
        addresses = [(address, port) for address in sorted(self.peers().values(), key=lambda address: address != own)]
        return ManagementClient(self.host, addresses, self.certificate(), self.sessions())

    def sessions(self) -> ManagementSessions:
        """Return the sessions with the management nodes, which the sentinel keeps from one check to the next."""
        self._sessions = self._sessions or ManagementSessions(self.host)
        return self._sessions
