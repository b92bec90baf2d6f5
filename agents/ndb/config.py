"""Render NDB's ``config.ini``. The output depends only on the arguments, so every host generates the same file.

Each host runs one management node, one data node and one SQL node. Their node ids follow from the order of the hosts.
"""

from __future__ import annotations

from quorate.lib.ocf.params import parse_time
from quorate.lib.system.addresses import ANY_IPV4, ANY_IPV6, numeric, with_port

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

# Each node type has a range of MAX_HOSTS node ids.
FIRST_MANAGEMENT_ID = 1
FIRST_DATA_ID = 11
FIRST_SQL_ID = 21
FIRST_API_ID = 31
MAX_HOSTS = 10
# The data node's option for a partial start. With no ids after it, the data node waits for all others.
NOWAIT_NODES = "--nowait-nodes="
# API slots per host, for programs such as ndb_desc and ndb_restore.
API_SLOTS_PER_HOST = 2
MAX_NODE_ID = 255
MAX_REPLICAS = 4
# The data nodes shut down at this global checkpoint (MAX_SAFE_GCI_VALUE in DbdihMain.cpp, MySQL bug 35749589).
MAX_GCI = 2**31 - 1
# Milliseconds between global checkpoints if the clients' commits wait for them.
DURABLE_GCP_INTERVAL = 50
_MS_PER_YEAR = 365 * 86400 * 1000

MANAGEMENT_PORT = 1186
DATA_PORT = 2202
MANAGEMENT_DIR = "/var/lib/mysql-cluster/mgmd"
DATA_DIR = "/var/lib/mysql-cluster/data"
CLUSTER_LOG = "/var/log/mysql/ndb-cluster.log"

# The values of parameter tls, and the settings that each enables on management and data nodes.
TLS_MODES = ("allow", "prefer", "require")
_TLS_SETTINGS = {"prefer": ("RequireCertificate",), "require": ("RequireCertificate", "RequireTls")}

# The minimum values in milliseconds. NDB rejects smaller values with only a generic parse error.
_MINIMUM_MS = {"heartbeat_interval": 100, "arbitration_timeout": 10, "gcp_interval": 20}

FIXED_SETTINGS = (
    # NDB must never choose a partial start itself. The agents decide, because they know whether Pacemaker has quorum
    # and whether the missing node may have newer data.
    ("StartPartialTimeout", "0"),
    ("StartPartitionedTimeout", "0"),
    ("StartFailureTimeout", "0"),
    # Make a failed data node exit instead of restarting itself, so that Pacemaker restarts it.
    ("StopOnError", "1"),
    # Enough tables for a full control plane: seven OpenStack services used 571 schema objects.
    ("MaxNoOfTables", "1024"),
    ("MaxNoOfAttributes", "16000"),
    ("MaxNoOfOrderedIndexes", "2048"),
    ("MaxNoOfUniqueHashIndexes", "1024"),
    ("MaxNoOfTriggers", "8192"),
)


class NdbSettings:
    """The configurable values. Sizes use NDB's notation (``256M``), and times are in milliseconds.

    *options* are ``Name=Value`` lines for ``[ndbd default]``, which override the generated ones. *tls* is one of
    :data:`TLS_MODES`. *api_hosts* are IP addresses that get API slots in addition to the peers.
    """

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
        management_dir: str = MANAGEMENT_DIR,
        data_dir: str = DATA_DIR,
        log: str = CLUSTER_LOG,
        options: Iterable[str] = (),
        tls: str = TLS_MODES[0],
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
        self.management_dir = management_dir
        self.data_dir = data_dir
        self.log = log
        self.options = tuple(options)
        self.tls = tls


def checkpoint_years(gcp_interval: int) -> float:
    """Return for how many years the checkpoint numbers last, with one every *gcp_interval* milliseconds."""
    return MAX_GCI * gcp_interval / _MS_PER_YEAR


def gcp_interval_in(settings: str) -> int | None:
    """Return TimeBetweenGlobalCheckpoints from a rendered config.ini or the parameter ``options``, if it is there."""
    for setting in settings.split():
        name, _, value = setting.partition("=")
        if name.lower() == "timebetweenglobalcheckpoints" and value.isdecimal() and len(value) < 10:
            return int(value)
    return None


def stated_gcp_interval(parameters: Mapping[str, str]) -> int | None:
    """Return the milliseconds between checkpoints that ndb-mgmd's *parameters* state, or None without a valid value."""
    option = gcp_interval_in(parameters.get("options", ""))
    try:
        return option or round(1000 * parse_time(parameters.get("gcp_interval", "")))
    except (ValueError, OverflowError):
        return None


def node_id(first_id: int, nodes: Iterable[str], node: str) -> int:
    """Return the id of *node* in the range starting at *first_id*. Raises ValueError if it is not in *nodes*."""
    return first_id + tuple(nodes).index(node)


def names_by_id(first_id: int, nodes: Iterable[str]) -> dict[int, str]:
    """Return ``{node id: node name}`` for the range starting at *first_id*."""
    return dict(enumerate(nodes, first_id))


def replica_count(nodes: int, replicas: int) -> int:
    """Return NoOfReplicas: *replicas*, or for 0 the highest valid value. Raises ValueError if it does not fit."""
    if not 0 < nodes <= MAX_HOSTS:
        raise ValueError(f"An NDB cluster must have 1 to {MAX_HOSTS} nodes, not {nodes}")
    if not replicas:
        replicas = next(n for n in range(min(nodes, MAX_REPLICAS), 0, -1) if nodes % n == 0)
        if replicas < min(nodes, 2):
            raise ValueError(f"{nodes} data nodes cannot be divided into equal node groups: add a node")
    if not 0 < replicas <= MAX_REPLICAS or nodes % replicas:
        raise ValueError(f"{nodes} data nodes cannot hold {replicas} replicas: use a multiple of {replicas} nodes")
    return replicas


def groups(nodes: Iterable[str], replicas: int) -> tuple[tuple[str, ...], ...]:
    """Return the node groups, whose members hold the same rows. Raises ValueError like :func:`replica_count`."""
    ordered = tuple(nodes)
    size = replica_count(len(ordered), replicas)
    return tuple(ordered[at : at + size] for at in range(0, len(ordered), size))


def connectstring(peers: Mapping[str, str], port: int, own: str = "") -> str:
    """Return the management nodes' addresses with that of node *own* first: ``10.0.0.2:1186,10.0.0.1:1186``."""
    ordered = sorted(peers, key=lambda node: node != own)
    return ",".join(with_port(peers[node], port) for node in ordered)


def render(peers: Mapping[str, str], settings: NdbSettings) -> str:
    """Return ``config.ini`` for *peers* (``{node: address}``). Raises ValueError for invalid settings."""
    for name, minimum in _MINIMUM_MS.items():
        if getattr(settings, name) < minimum:
            raise ValueError(f"{name} must be at least {minimum} ms, not {getattr(settings, name)}")
    for name in ("data_memory", "transaction_memory"):
        size = getattr(settings, name)
        # NDB reads only the first letter of the unit (InitConfigFileParser::convertStringToUint64).
        unit = size.lstrip("0123456789").strip()[:1]
        if not size[:1].isdecimal() or unit.upper() not in ("", "K", "M", "G"):
            raise ValueError(f"{name} must be a whole number with K, M or G, such as 512M, not '{size}'")
    tls = [(name, "true") for name in _TLS_SETTINGS.get(settings.tls, ())]
    defaults = [
        ("NoOfReplicas", str(replica_count(len(peers), settings.replicas))),
        ("DataDir", settings.data_dir),
        ("ServerPort", str(settings.data_port)),
        ("DataMemory", settings.data_memory),
        ("TransactionMemory", settings.transaction_memory),
        ("NoOfFragmentLogFiles", str(settings.redo_files)),
        ("HeartbeatIntervalDbDb", str(settings.heartbeat_interval)),
        ("HeartbeatIntervalDbApi", str(settings.heartbeat_interval)),
        ("ArbitrationTimeout", str(settings.arbitration_timeout)),
        ("TimeBetweenGlobalCheckpoints", str(settings.gcp_interval)),
        *tls,
        *FIXED_SETTINGS,
    ]
    overrides = [_option(text) for text in settings.options]
    overridden = {name.lower() for name, _ in overrides}
    defaults = [pair for pair in defaults if pair[0].lower() not in overridden] + overrides
    sections = [_section("ndbd default", defaults)]
    for number, address in enumerate(peers.values()):
        sections.append(
            _section(
                "ndb_mgmd",
                [
                    ("NodeId", str(FIRST_MANAGEMENT_ID + number)),
                    ("HostName", address),
                    ("PortNumber", str(settings.port)),
                    ("DataDir", settings.management_dir),
                    ("LogDestination", f"FILE:filename={settings.log},maxsize=10000000,maxfiles=4"),
                    # Management nodes are the preferred arbitrators. SQL nodes are the fallback.
                    ("ArbitrationRank", "1"),
                    *tls,
                ],
            )
        )
    for number, address in enumerate(peers.values()):
        sections.append(_section("ndbd", [("NodeId", str(FIRST_DATA_ID + number)), ("HostName", address)]))
    for number, address in enumerate(peers.values()):
        sections.append(
            _section(
                "mysqld", [("NodeId", str(FIRST_SQL_ID + number)), ("HostName", address), ("ArbitrationRank", "2")]
            )
        )
    # Give every API slot a HostName. An API node reads and writes every table without logging in, and a slot without
    # HostName admits any host.
    slots = [
        address for address in (*peers.values(), *map(_api_host, settings.api_hosts)) for _ in range(API_SLOTS_PER_HOST)
    ]
    if settings.api_hosts and "127.0.0.1" in slots and len(set(slots)) > 1:
        raise ValueError("api_hosts is invalid: NDB does not allow mixing 127.0.0.1 with other addresses")
    if FIRST_API_ID + len(slots) - 1 > MAX_NODE_ID:
        raise ValueError(f"api_hosts has too many entries: NDB node ids end at {MAX_NODE_ID}")
    for number, address in enumerate(slots, FIRST_API_ID):
        sections.append(_section("api", [("NodeId", str(number)), ("HostName", address), ("ArbitrationRank", "0")]))
    return "# Generated by ocf:quorate:ndb-mgmd at every start. Do not edit.\n\n" + "\n".join(sections)


def _api_host(text: str) -> str:
    """Validate one entry of ``api_hosts``. Names are refused: ndb_mgmd does not start if one fails to resolve."""
    if numeric(text) not in ("", ANY_IPV4, ANY_IPV6):
        return numeric(text)
    raise ValueError(f"api_hosts must list IP addresses of single hosts, not '{text}'")


def _option(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not (name.isalnum() and equals and value) or "\n" in value:
        raise ValueError(f"Each entry of options must be Name=Value, not '{text}'")
    return name, value


def _section(title: str, pairs: Iterable[tuple[str, str]]) -> str:
    return f"[{title}]\n" + "".join(f"{name}={value}\n" for name, value in pairs)
