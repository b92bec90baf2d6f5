"""What the three agents of a MySQL Cluster share: its nodes, their ids, and what its management nodes say."""

from __future__ import annotations

from quorate.agents.common.clustered import Clustered
from quorate.agents.ndb import config, mgm_client
from quorate.agents.ndb.mgm_client import State
from quorate.lib.ocf.declare import Parameter
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from quorate.lib.system.process import Process

PREFIX = "/opt/mysql-cluster/bin"
# Seconds for one management node's answer, which takes less than a millisecond: there are others to ask.
PATIENCE = 1.0


MANAGEMENT_PORT = Parameter(
    "management_port",
    "integer",
    str(config.MANAGEMENT_PORT),
    shortdesc="Management port",
    minimum=1,
    maximum=65535,
    longdesc="The TCP port of the cluster's management nodes: parameter port of the agent ndb-mgmd.",
)
USER = Parameter("user", default="mysql", shortdesc="User", longdesc="The system user that the program runs as.")
CERTIFICATES = Parameter(
    "certificates",
    default="/etc/mysql/ndb-tls",
    shortdesc="Folder with certificates",
    longdesc="Where this machine's certificates and keys for the cluster are, as ndb_sign_keys writes them; the same "
    "for all three agents. A program that finds its own there encrypts its connections to management nodes that have "
    "one, and all where the parameter tls of the agent ndb-mgmd says so. Without the folder they are in clear.",
)


class NdbNode(Clustered):
    """One node of a MySQL Cluster; *first* is the lowest node id of its kind, *kind* what its certificate is called."""

    first = 0
    kind = ""
    # Process names of this node type, and the files that it locks in its data directory.
    programs: tuple[str, ...] = ()
    lock_files: tuple[str, ...] = ()
    # The parameter that names the management nodes' port.
    management_parameter = "management_port"

    def address(self) -> str:
        """This node's own address. Raises OcfError(ERR_ARGS) where ``peers`` has none."""
        peers = self.peers()
        # A monitor by hand has nobody to ask for the node's name; of a single one there is no doubt.
        node = next(iter(peers)) if len(peers) == 1 else self.node()
        if node not in peers:
            raise OcfError(ERR_ARGS, f"parameter peers does not name this node ({node})")
        return peers[node]

    def own_id(self) -> int:
        """This node's id in the cluster."""
        address = self.address()
        return self.first + list(self.peers().values()).index(address)

    def servers_on_data(self) -> list[Process]:
        from quorate.lib.system.ownership import servers_in

        programs = (self.params.text("binary"), *self.programs)
        return servers_in(self.host, self.params.text("datadir"), programs, self.service_user(), self.lock_files)

    def before_stop(self) -> None:
        """Nothing was published, unless a subclass did."""

    def tls_options(self) -> list[str]:
        """What tells a program where its certificate is. Versions before 8.3 know no such option, and need none."""
        folder = self.params.text("certificates")
        return [f"--ndb-tls-search-path={folder}"] if self.host.files.exists(folder) else []

    def certificate(self) -> str:
        """Where this node's own certificate is, as :func:`ndb_mgm.ask` takes it, or the empty string."""
        path = f"{self.params.text('certificates')}/{self.kind}"
        return path if self.host.files.exists(f"{path}-cert") else ""

    def ask(self, address: tuple[str, int], question: Iterable[str], deadline: Deadline) -> list[str]:
        """The answer of the management node at *address*. Raises ProbeError."""
        return mgm_client.ask(self.host, address, question, deadline, self.certificate())

    def connectstring(self) -> str:
        own = self.address()
        peers = self.peers()
        return config.connectstring(
            peers, self.params.number(self.management_parameter), next(n for n in peers if peers[n] == own)
        )

    def management(self) -> list[tuple[str, int]]:
        """The management nodes, this machine's first."""
        own = self.address()
        port = self.params.number(self.management_parameter)
        return [(address, port) for address in sorted(self.peers().values(), key=lambda each: each != own)]

    def states(self, kind: str, deadline: Deadline) -> dict[int, State]:
        """The nodes of one kind, each by the management node that knows most of it. Raises Unmanaged.

        One that has only just started has not heard of everybody yet.
        """
        known: dict[int, State] = {}
        for states in self.opinions(kind, deadline):
            for number, state in states.items():
                if number not in known or known[number].status in mgm_client.AWAY:
                    known[number] = state
            if all(state.status not in mgm_client.AWAY for state in known.values()):
                break
        return known

    def opinions(self, kind: str, deadline: Deadline) -> Iterator[dict[int, State]]:
        """What one management node after the other says. Raises Unmanaged if none answers."""
        seen = ""
        answered = False
        for address in self.management():
            patience = Deadline(self.host.clock, deadline.at_most(PATIENCE))
            try:
                states = mgm_client.status(self.host, address, kind, patience, self.certificate())
            except HealthCheckError as error:
                seen = seen or error.detail
                continue
            answered = True
            yield states
        if not answered:
            raise Unmanaged(f"no management node answers ({seen})")


class Unmanaged(HealthCheckError):
    """No management node answers: nothing is known of the others."""
