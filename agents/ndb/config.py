"""The configuration of a MySQL Cluster (``config.ini``), from values. Pure: the same values give the same bytes.

Every node runs one management, one data and one SQL node; their node ids follow from the order of the nodes, so that
whoever knows the nodes knows the ids.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

# The first node id of each kind, and how many there can be before the next kind begins.
MANAGEMENT, DATA, SQL, TOOLS = 1, 11, 21, 31
MOST = 10
# API slots per host, for programs such as ndb_desc and ndb_restore.
SPARE = 2
MAX_NODE_ID = 255
MOST_REPLICAS = 4

MANAGEMENT_PORT, DATA_PORT = 1186, 2202
MANAGEMENT_FOLDER = "/var/lib/mysql-cluster/mgmd"
DATA_FOLDER = "/var/lib/mysql-cluster/data"
CLUSTER_LOG = "/var/log/mysql/ndb-cluster.log"

# How much encryption is asked for, and the settings that ask management and data nodes for it.
TLS = ("allow", "prefer", "require")
_TLS_SETTINGS = {"prefer": ("RequireCertificate",), "require": ("RequireCertificate", "RequireTls")}

# For one smaller value (ms) NDB refuses the whole configuration, and says only that a line could not be parsed.
_LEAST = {"heartbeat_interval": 100, "arbitration_timeout": 10, "gcp_interval": 20}

# What no parameter decides, and why it is so.
FIXED = (
    # NDB never begins without a node by itself, however long that stays away: the agents decide it, who know whether
    # the nodes that are there have quorum and what the missing one may hold.
    ("StartPartialTimeout", "0"),
    ("StartPartitionedTimeout", "0"),
    ("StartFailureTimeout", "0"),
    # A node that fails ends, and whoever started it sees that.
    ("StopOnError", "1"),
    # Room for the tables of a whole control plane: 571 objects were counted for seven services.
    ("MaxNoOfTables", "1024"),
    ("MaxNoOfAttributes", "16000"),
    ("MaxNoOfOrderedIndexes", "2048"),
    ("MaxNoOfUniqueHashIndexes", "1024"),
    ("MaxNoOfTriggers", "8192"),
)


class Settings:
    """What an operator chooses. Sizes as NDB reads them (``256M``), times in milliseconds.

    *options* are more lines for all data nodes, ``Name=Value``; they win over everything else but the nodes.
    *tls* is one of :data:`TLS`. *api_hosts* are IP addresses that get API slots in addition to the peers.
    """

    __slots__ = (
        "api_hosts",
        "arbitration_timeout",
        "data_folder",
        "data_memory",
        "data_port",
        "gcp_interval",
        "heartbeat_interval",
        "log",
        "management_folder",
        "options",
        "port",
        "redo_files",
        "replicas",
        "tls",
        "transaction_memory",
    )

    def __init__(
        self,
        *,
        replicas: int = 0,
        data_memory: str = "256M",
        transaction_memory: str = "64M",
        redo_files: int = 8,
        heartbeat_interval: int = 1500,
        arbitration_timeout: int = 3000,
        gcp_interval: int = 1000,
        port: int = MANAGEMENT_PORT,
        data_port: int = DATA_PORT,
        management_folder: str = MANAGEMENT_FOLDER,
        data_folder: str = DATA_FOLDER,
        log: str = CLUSTER_LOG,
        options: Iterable[str] = (),
        tls: str = TLS[0],
        api_hosts: Iterable[str] = (),
    ) -> None:
        self.api_hosts = tuple(api_hosts)
        self.replicas = replicas
        self.data_memory = data_memory
        self.transaction_memory = transaction_memory
        self.redo_files = redo_files
        self.heartbeat_interval = heartbeat_interval
        self.arbitration_timeout = arbitration_timeout
        self.gcp_interval = gcp_interval
        self.port = port
        self.data_port = data_port
        self.management_folder = management_folder
        self.data_folder = data_folder
        self.log = log
        self.options = tuple(options)
        self.tls = tls


def node_id(first: int, nodes: Iterable[str], node: str) -> int:
    """The id of *node*'s management, data or SQL node (*first* says which). Raises ValueError if it is none of them."""
    return first + tuple(nodes).index(node)


def names(first: int, nodes: Iterable[str]) -> dict[int, str]:
    """``{node id: node}`` of one kind."""
    return dict(enumerate(nodes, first))


def copies(nodes: int, replicas: int) -> int:
    """How many copies of each row there are: *replicas*, or with 0 one on every node, as far as NDB goes.

    Raises ValueError with what is wrong.
    """
    if not 0 < nodes <= MOST:
        raise ValueError(f"a cluster has 1 to {MOST} nodes, not {nodes}")
    if not replicas:
        replicas = next(n for n in range(min(nodes, MOST_REPLICAS), 0, -1) if nodes % n == 0)
        if replicas < min(nodes, 2):
            raise ValueError(f"{nodes} data nodes cannot be parted into groups that hold the same rows: use one more")
    if not 0 < replicas <= MOST_REPLICAS or nodes % replicas:
        raise ValueError(f"{nodes} data nodes cannot hold {replicas} copies: their number must be a multiple of it")
    return replicas


def groups(nodes: Iterable[str], replicas: int) -> tuple[tuple[str, ...], ...]:
    """The node groups: the nodes of each hold the same rows. Raises ValueError as :func:`copies` does."""
    every = tuple(nodes)
    size = copies(len(every), replicas)
    return tuple(every[at : at + size] for at in range(0, len(every), size))


def connectstring(peers: Mapping[str, str], port: int, own: str = "") -> str:
    """Where the management nodes are, *own* node's first: ``10.0.0.2:1186,10.0.0.1:1186,10.0.0.3:1186``."""
    ordered = sorted(peers, key=lambda node: node != own)
    return ",".join(f"{peers[node]}:{port}" for node in ordered)


def config(peers: Mapping[str, str], settings: Settings) -> str:
    """The text of ``config.ini`` for *peers* (``{node: address}``, in the order that gives the ids).

    Raises ValueError with one sentence for what cannot be.
    """
    s = settings
    for name, least in _LEAST.items():
        if getattr(s, name) < least:
            raise ValueError(f"{name} must be at least {least} ms, not {getattr(s, name)}")
    tls = [(name, "true") for name in _TLS_SETTINGS.get(s.tls, ())]
    general = [
        ("NoOfReplicas", str(copies(len(peers), s.replicas))),
        ("DataDir", s.data_folder),
        ("ServerPort", str(s.data_port)),
        ("DataMemory", s.data_memory),
        ("TransactionMemory", s.transaction_memory),
        ("NoOfFragmentLogFiles", str(s.redo_files)),
        ("HeartbeatIntervalDbDb", str(s.heartbeat_interval)),
        ("HeartbeatIntervalDbApi", str(s.heartbeat_interval)),
        ("ArbitrationTimeout", str(s.arbitration_timeout)),
        ("TimeBetweenGlobalCheckpoints", str(s.gcp_interval)),
        *tls,
        *FIXED,
    ]
    chosen = [_option(text) for text in s.options]
    said = {name.lower() for name, _ in chosen}
    general = [pair for pair in general if pair[0].lower() not in said] + chosen
    sections = [_section("ndbd default", general)]
    for number, address in enumerate(peers.values()):
        sections.append(
            _section(
                "ndb_mgmd",
                [
                    ("NodeId", str(MANAGEMENT + number)),
                    ("HostName", address),
                    ("PortNumber", str(s.port)),
                    ("DataDir", s.management_folder),
                    ("LogDestination", f"FILE:filename={s.log},maxsize=10000000,maxfiles=4"),
                    # Asked first which half of a cluster may go on; without any of them the SQL nodes are.
                    ("ArbitrationRank", "1"),
                    *tls,
                ],
            )
        )
    for number, address in enumerate(peers.values()):
        sections.append(_section("ndbd", [("NodeId", str(DATA + number)), ("HostName", address)]))
    for number, address in enumerate(peers.values()):
        sections.append(
            _section("mysqld", [("NodeId", str(SQL + number)), ("HostName", address), ("ArbitrationRank", "2")])
        )
    # An API node reads and writes every table without logging in, and a slot without HostName admits any host.
    slots = [address for address in (*peers.values(), *map(_api_host, s.api_hosts)) for _ in range(SPARE)]
    if s.api_hosts and "127.0.0.1" in slots and len(set(slots)) > 1:
        raise ValueError("api_hosts is invalid: NDB does not allow mixing 127.0.0.1 with other addresses")
    if TOOLS + len(slots) - 1 > MAX_NODE_ID:
        raise ValueError(f"api_hosts has too many entries: NDB node ids end at {MAX_NODE_ID}")
    for number, address in enumerate(slots, TOOLS):
        sections.append(_section("api", [("NodeId", str(number)), ("HostName", address), ("ArbitrationRank", "0")]))
    return "# Made from the parameters of the cluster's agents: what is changed here is lost.\n\n" + "\n".join(sections)


def _api_host(text: str) -> str:
    """Validate one entry of ``api_hosts``. Names are refused: ndb_mgmd does not start if one fails to resolve."""
    from ipaddress import IPv4Address

    try:
        if not IPv4Address(text).is_unspecified:
            return text
    except ValueError:
        pass
    raise ValueError(f"api_hosts must list IPv4 addresses of single hosts, not '{text}'")


def _option(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not (name.isalnum() and equals and value) or "\n" in value:
        raise ValueError(f"an option of the data nodes must be Name=Value, not '{text}'")
    return name, value


def _section(title: str, pairs: Iterable[tuple[str, str]]) -> str:
    return f"[{title}]\n" + "".join(f"{name}={value}\n" for name, value in pairs)
