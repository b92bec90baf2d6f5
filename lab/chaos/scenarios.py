"""The catalogue of scenarios and scenario groups. Scenarios are named after their fault.

A fault of one controller always has API, SQL and RPC clients, and lasts long enough to show whether the clients fail
again. Beside those clients, each scenario runs only the workloads that its fault can affect, because three nodes and
all clients may share two CPU cores. Hold and recovery times are in seconds.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations

from quorate.cib.formats.yaml_source import suggest
from quorate.cib.topology.model import Topology
from quorate.lab import faults
from quorate.lab.chaos import composed
from quorate.lab.chaos.comparison import COMPARISON
from quorate.lab.chaos.harmless import HARMLESS
from quorate.lab.chaos.health import HEALTH
from quorate.lab.chaos.scenario import ALL_WORKLOADS, LIGHT, Scenario, failover
from quorate.lab.chaos.sick import SICK, SICK_BY_ROLE, SICK_EXTRA
from quorate.lab.chaos.smoke import SMOKE
from quorate.lab.checkers.base import VALID
from quorate.lab.faults import incidents, partitions
from quorate.lab.faults.base import Fault
from quorate.lab.faults.composed.aliases import sickness
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.daemons import KillDaemon
from quorate.lab.faults.lossy_node import LossyNode
from quorate.lab.faults.network import Partition
from quorate.lab.faults.operations import Ban, Move
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.process import Signal, SignalName
from quorate.lab.faults.roles import Role
from quorate.lab.faults.schedule import Schedule, ScheduledFault
from quorate.lab.faults.selection import NodesAt
from quorate.lab.services import BASE_SERVICES, SERVICES
from quorate.lab.workloads.heartbeats import Heartbeats
from quorate.lab.workloads.rpc import STOCK_RPC
from quorate.lib.errors import Problem

_APIS = ("keystone", "nova-api", "dashboard")
_QUEUES = ("queue-mirrored", "queue-quorum")
_SQL = ("sql-set", "sql-register")
_DATABASE = ("keystone", *_SQL)
"""The workloads for a database fault.

The list includes keystone, to show the effect on an application that uses the database.
"""
_DATA = (*_QUEUES, "sql-set", "sql-register")

_NO_HOLD = 0.0
_HANG_HOLD = 30.0
"""Seconds for which a hang is held. A hung process is only restarted after its monitor (every 10 s) has timed out."""
_FENCING_HOLD = 20.0
"""Seconds for which a fault that leads to fencing is held. A lost node is fenced after about 15 s."""
_OUTAGE_HOLD = 5.0
"""Long enough for every client to notice a total outage."""
_DETECTION_HOLD = 5.0
"""Seconds to wait until the cluster detects a fault. Until then, the cluster still reports itself healthy."""
_PARTITION_HOLD = 30.0
"""The minority is fenced after about 15 s and reboots while still partitioned, and must then do no harm."""
_EVICTION_HOLD = 25.0
"""Long enough for an eviction. Galera suspects a silent peer after 5 s and evicts it after 15 s."""
_DISK_FULL_HOLD = 25.0
"""Long enough for two monitors to run while nothing can be written."""

_PLUG_HOLD = 30.0
"""Long enough for two attempts to fence the node."""
_BOOT_HOLD = 45.0
"""Long enough to request a server after the failover, and to see the server become active."""
_INCIDENT_HOLD = 90.0
"""Long enough for a failed start to be retried, and for a deep monitor to run."""

_SHORT_RECOVERY = 120.0
"""Restarting one instance takes 10-30 s on an idle host, and up to twice that under full load."""
_LONG_RECOVERY = 240.0
"""Starting all services of a node or the cluster takes 50-100 s on an idle host, twice that on a slow host."""
_DATA_NODE_RECOVERY = 400.0
"""An NDB data node copies from its peer for a minute or more after its start action, with no action pending."""
_CLOUD_RECOVERY = 400.0
"""The recovery timeout of a cloud. A node of the profile ``full`` starts twenty services."""


def _scenario(
    name: str, workloads: tuple[str, ...], hold: float, recovery: float = _SHORT_RECOVERY, expect: str = VALID
) -> Scenario:
    return _for_fault(faults.find(name), workloads, hold, recovery, expect)


def _for_fault(
    fault: Fault, workloads: tuple[str, ...], hold: float, recovery: float = _SHORT_RECOVERY, expect: str = VALID
) -> Scenario:
    scenario = Scenario(
        name=fault.name,
        description=fault.description,
        fault=fault,
        workloads=workloads,
        hold=hold,
        recovery=recovery,
        expect=expect,
    )
    return failover(scenario) if _hits_one_node(fault) else scenario


def _hits_one_node(fault: Fault) -> bool:
    if isinstance(fault, Partition):
        return fault.shape in (partitions.ISOLATE, partitions.HALVES, partitions.INBOUND, partitions.OUTBOUND)
    if isinstance(fault, incidents.ScriptedIncident):
        return not fault.is_shared and (fault.crash is None or fault.crash.is_one_node)
    if isinstance(fault, ComposedFault):
        return fault.hits_one_node
    if isinstance(fault, KillDaemon | Move | LossyNode):
        return True
    which = getattr(fault, "which", None)
    return which is not None and which.is_one_node


SCENARIOS: tuple[Scenario, ...] = (
    # One service on one node: SIGKILL, SIGTERM, SIGSTOP.
    _scenario("kill-keystone", _APIS, _NO_HOLD),
    _scenario("term-keystone", _APIS, _NO_HOLD),
    _scenario("hang-keystone", _APIS, _HANG_HOLD),
    _scenario("kill-nova-api", _APIS, _NO_HOLD),
    _scenario("term-nova-api", _APIS, _NO_HOLD),
    _scenario("hang-nova-api", _APIS, _HANG_HOLD),
    _scenario("kill-dashboard", _APIS, _NO_HOLD),
    _scenario("term-dashboard", _APIS, _NO_HOLD),
    _scenario("hang-dashboard", _APIS, _HANG_HOLD),
    _scenario("kill-rabbitmq", _QUEUES, _NO_HOLD),
    _scenario("term-rabbitmq", _QUEUES, _NO_HOLD),
    _scenario("hang-rabbitmq", _QUEUES, _HANG_HOLD),
    _scenario("kill-galera", _DATABASE, _NO_HOLD),
    _scenario("term-galera", _DATABASE, _NO_HOLD),
    _scenario("hang-galera", _DATABASE, _HANG_HOLD),
    _scenario("kill-ndb-mgmd", _DATABASE, _NO_HOLD),
    _scenario("term-ndb-mgmd", _DATABASE, _NO_HOLD),
    _scenario("hang-ndb-mgmd", _DATABASE, _HANG_HOLD),
    _scenario("kill-ndb-data", _DATABASE, _NO_HOLD, _DATA_NODE_RECOVERY),
    _scenario("term-ndb-data", _DATABASE, _NO_HOLD, _DATA_NODE_RECOVERY),
    _scenario("hang-ndb-data", _DATABASE, _HANG_HOLD, _DATA_NODE_RECOVERY),
    _scenario("kill-ndb-sql", _DATABASE, _NO_HOLD),
    _scenario("term-ndb-sql", _DATABASE, _NO_HOLD),
    _scenario("hang-ndb-sql", _DATABASE, _HANG_HOLD),
    # Stateful services, on a majority and on all nodes.
    _scenario("kill-rabbitmq-on-two", _QUEUES, _NO_HOLD, _LONG_RECOVERY),
    _scenario("kill-rabbitmq-on-all", _QUEUES, _NO_HOLD, _LONG_RECOVERY),
    _scenario("kill-galera-on-two", _DATABASE, _NO_HOLD, _LONG_RECOVERY),
    _scenario("kill-galera-on-all", _DATABASE, _NO_HOLD, _LONG_RECOVERY),
    _scenario("kill-ndb-data-on-two", _DATABASE, _NO_HOLD, _LONG_RECOVERY),
    _scenario("kill-ndb-data-on-all", _DATABASE, _NO_HOLD, _LONG_RECOVERY),
    # Nodes. Healing powers them on.
    _scenario("pull-plug", ALL_WORKLOADS, _FENCING_HOLD, _LONG_RECOVERY),
    _scenario("pull-plug-on-holder", (), _FENCING_HOLD, _LONG_RECOVERY),
    _scenario("power-off", ALL_WORKLOADS, _FENCING_HOLD, _LONG_RECOVERY),
    _scenario("power-off-on-two", ALL_WORKLOADS, _FENCING_HOLD, _LONG_RECOVERY),
    _scenario("power-off-on-all", ALL_WORKLOADS, _OUTAGE_HOLD, _LONG_RECOVERY),
    _scenario("power-off-on-all-staggered", ALL_WORKLOADS, _OUTAGE_HOLD, _LONG_RECOVERY),
    _scenario("power-loss-on-all", _DATA, _NO_HOLD, _LONG_RECOVERY),
    _scenario("pause", ALL_WORKLOADS, _FENCING_HOLD, _LONG_RECOVERY),
    _scenario("pause-on-two", ALL_WORKLOADS, _FENCING_HOLD, _LONG_RECOVERY),
    _scenario("pause-on-all", ALL_WORKLOADS, _OUTAGE_HOLD, _LONG_RECOVERY),
    _scenario("pause-on-all-staggered", ALL_WORKLOADS, _OUTAGE_HOLD, _LONG_RECOVERY),
    _scenario("reset", ALL_WORKLOADS, _NO_HOLD, _LONG_RECOVERY),
    _scenario("reset-on-all", ALL_WORKLOADS, _NO_HOLD, _LONG_RECOVERY),
    _scenario("reboot", ALL_WORKLOADS, _NO_HOLD, _LONG_RECOVERY),
    _scenario("reboot-on-two", ALL_WORKLOADS, _NO_HOLD, _LONG_RECOVERY),
    _scenario("reboot-on-all", ALL_WORKLOADS, _NO_HOLD, _LONG_RECOVERY),
    _scenario("reboot-on-all-staggered", ALL_WORKLOADS, _NO_HOLD, _LONG_RECOVERY),
    # The network between the nodes.
    _scenario("partition-isolate", _DATA, _PARTITION_HOLD, _LONG_RECOVERY),
    _scenario("partition-halves", _DATA, _PARTITION_HOLD, _LONG_RECOVERY),
    _scenario("partition-inbound", _DATA, _PARTITION_HOLD, _LONG_RECOVERY),
    _scenario("partition-outbound", _DATA, _PARTITION_HOLD, _LONG_RECOVERY),
    _scenario("partition-bridge", _DATA, _PARTITION_HOLD, _LONG_RECOVERY),
    _scenario("partition-total", _DATA, _PARTITION_HOLD, _LONG_RECOVERY),
    _scenario("partition-isolate-tcp-25672", _QUEUES, _EVICTION_HOLD, _LONG_RECOVERY),
    _scenario("partition-bridge-tcp-25672", _QUEUES, _EVICTION_HOLD, _LONG_RECOVERY),
    _scenario("partition-isolate-tcp-4567", _DATABASE, _EVICTION_HOLD, _LONG_RECOVERY),
    _scenario("partition-bridge-tcp-4567", _DATABASE, _EVICTION_HOLD, _LONG_RECOVERY),
    _scenario("partition-isolate-udp-5405", _DATA, _PARTITION_HOLD, _LONG_RECOVERY),
    _scenario("loss-10", _DATA, _PARTITION_HOLD, _LONG_RECOVERY),
    # Disks.
    _scenario("disk-full-rabbitmq", _QUEUES, _DISK_FULL_HOLD, _LONG_RECOVERY),
    _scenario("disk-full-galera", _DATABASE, _DISK_FULL_HOLD, _LONG_RECOVERY),
    _scenario("hung-disk-rabbitmq", _QUEUES, _HANG_HOLD, _LONG_RECOVERY),
    _scenario("hung-disk-galera", _DATABASE, _HANG_HOLD, _LONG_RECOVERY),
    _scenario("slow-disk-rabbitmq", _QUEUES, _HANG_HOLD),
    _scenario("slow-disk-galera", _DATABASE, _HANG_HOLD),
    # Memory.
    _scenario("oom-kill-rabbitmq", _QUEUES, _NO_HOLD),
    _scenario("oom-kill-galera", _DATABASE, _NO_HOLD),
    # A database server that answers, but cannot write.
    _scenario("read-lock", _DATABASE, _HANG_HOLD),
    _scenario("read-only", _DATABASE, _HANG_HOLD),
    # The cluster stack.
    _scenario("kill-corosync", ALL_WORKLOADS, _FENCING_HOLD, _LONG_RECOVERY),
    _scenario("kill-pacemakerd", _DATA, _DETECTION_HOLD, _LONG_RECOVERY),
    _scenario("kill-pacemaker-based", _DATA, _DETECTION_HOLD, _LONG_RECOVERY),
    _scenario("kill-pacemaker-fenced", _DATA, _DETECTION_HOLD, _LONG_RECOVERY),
    _scenario("kill-pacemaker-execd", _DATA, _DETECTION_HOLD, _LONG_RECOVERY),
    _scenario("kill-pacemaker-attrd", _DATA, _DETECTION_HOLD, _LONG_RECOVERY),
    _scenario("kill-pacemaker-schedulerd", _DATA, _DETECTION_HOLD, _LONG_RECOVERY),
    _scenario("kill-pacemaker-controld", _DATA, _DETECTION_HOLD, _LONG_RECOVERY),
    # Operator actions.
    _scenario("rolling-restart", ALL_WORKLOADS, _NO_HOLD, _SHORT_RECOVERY),
    _scenario("standby-on-holder", (), _DETECTION_HOLD, _LONG_RECOVERY),
    _scenario("move-galera", _DATABASE, _DETECTION_HOLD, _SHORT_RECOVERY),
    _scenario("ban-rabbitmq", _QUEUES, _DETECTION_HOLD, _SHORT_RECOVERY),
    _scenario("cleanup-galera", _DATABASE, _NO_HOLD, _SHORT_RECOVERY),
    _scenario("maintenance", ALL_WORKLOADS, _DETECTION_HOLD, _SHORT_RECOVERY),
    _scenario("restart-rabbitmq", _QUEUES, _NO_HOLD, _LONG_RECOVERY),
    _scenario("restart-galera", _DATABASE, _NO_HOLD, _LONG_RECOVERY),
)


def _with_servers(fault: Fault, hold: float = _NO_HOLD, *, graceful: bool = False) -> Scenario:
    """Replace the usual clients with ``servers``, which uses the APIs, SQL and RPC, and needs both cores."""
    workloads = ("servers-strict",) if graceful else ("servers", Heartbeats.name)
    scenario = _for_fault(fault, workloads, hold, _CLOUD_RECOVERY)
    return replace(scenario, name=f"servers-{fault.name}", workloads=workloads, steady_load=10.0)


CLOUD = (
    _with_servers(faults.find("kill-nova-conductor")),
    _with_servers(faults.find("kill-rabbitmq")),
    _with_servers(faults.find("kill-galera")),
    _with_servers(faults.find("kill-ndb-sql")),
    _with_servers(faults.find("pull-plug"), _BOOT_HOLD),
    replace(_with_servers(sickness("hung-node", Role.HOLDER), _BOOT_HOLD), name="servers-hung-node"),
    _with_servers(faults.find("rolling-restart"), graceful=True),
)
"""The scenarios that boot servers. They need the profile ``cloud``."""

SUBSET = (
    "kill-keystone",
    "hang-rabbitmq",
    "kill-galera-on-all",
    "power-off",
    "partition-isolate",
    "kill-pacemaker-controld",
)
"""A representative selection with one scenario per kind of fault."""

_DRILL = (
    *(f"kill-{name}" for name in ("keystone", "nova-api", "rabbitmq", "galera", "ndb-data", "ndb-sql")),
    "hang-keystone",
    # A partition depends on fencing, so fencing is tested first.
    "power-off",
    "partition-isolate",
)

_NODE_NUMBERS = (1, 2, 3)
LOADS = {"rabbitmq": _QUEUES, "galera": _SQL, "ndb-data": _SQL}
"""The stateful services, and the workloads that detect data loss in them."""

PLUGS = tuple(
    _for_fault(PowerFault(PowerAction.PULL_PLUG, NodesAt(node)), (STOCK_RPC,), _PLUG_HOLD, _LONG_RECOVERY)
    for node in _NODE_NUMBERS
)


def subsets(service: str) -> tuple[Scenario, ...]:
    """Return 28 scenarios: four faults of *service* on each non-empty subset of three nodes.

    This covers the leader, the followers and every combination of them. *service* is a key of :data:`LOADS`.
    """
    chosen = (combination for size in _NODE_NUMBERS for combination in combinations(_NODE_NUMBERS, size))
    return tuple(scenario for nodes in chosen for scenario in _scenarios_on(NodesAt(*nodes), service))


def _scenarios_on(nodes: NodesAt, service: str) -> Iterator[Scenario]:
    load = LOADS[service]
    yield _for_fault(Signal(SignalName.KILL, service, nodes), load, _NO_HOLD, _LONG_RECOVERY)
    yield _for_fault(Signal(SignalName.STOP, service, nodes), load, _HANG_HOLD, _LONG_RECOVERY)
    # A power-off affects all services, so this scenario is identical in every group.
    yield _for_fault(
        PowerFault(PowerAction.POWER_OFF, nodes),
        (*_QUEUES, *_SQL),
        _OUTAGE_HOLD if nodes.positions == _NODE_NUMBERS else _FENCING_HOLD,
        _LONG_RECOVERY,
    )
    yield _for_fault(Ban(service, nodes), load, _DETECTION_HOLD, _LONG_RECOVERY)


def _incident(fault: incidents.ScriptedIncident) -> Scenario:
    hold = _INCIDENT_HOLD if fault.correction else _NO_HOLD
    scenario = _for_fault(fault, LOADS.get(fault.service, _APIS), hold, _LONG_RECOVERY)
    if fault in (incidents.MISSPELLED_OPTION, incidents.MISSPELLED_OPTION_ON_JOINER):
        # All servers crash, but the service must be back before the mistake is corrected.
        scenario = replace(scenario, max_failover=hold, fails_over=True)
    return replace(scenario, samples_status=bool(hold))


REGRESSIONS = (
    # Regression: the stop resumed a hung server during its eviction, and the other two servers then excluded each
    # other.
    replace(
        _scenario("hang-galera", _SQL, _HANG_HOLD),
        name="hang-galera-without-outage",
        description="hang-galera; the other nodes must keep committing",
        max_failover=10.0,
    ),
    # Regression: an incomplete IST from the second node made the third node's start block Pacemaker for five minutes.
    replace(
        _scenario("kill-galera-on-all", _SQL, _NO_HOLD, recovery=60.0),
        name="kill-galera-on-all-without-stall",
        description="kill-galera-on-all; no start may run into its timeout",
    ),
    # Regression: a node that had just regained quorum removed both peers from an alias, and made them lose their
    # quorum.
    _for_fault(LossyNode(), _APIS, _INCIDENT_HOLD, _LONG_RECOVERY),
    # Regression: an isolated broker confirmed messages after it had lost its mirrors, and before it paused.
    _for_fault(incidents.ISOLATED_QUEUE_LEADER, _QUEUES, _EVICTION_HOLD, _LONG_RECOVERY),
    # Regression: clients reconnected to an isolated broker before it paused, and that broker confirmed their messages.
    _for_fault(incidents.SLOW_PAUSE, _QUEUES, _EVICTION_HOLD, _LONG_RECOVERY),
    # Regression: a mirror took over while its broker was pausing, although the leader kept confirming.
    replace(
        _for_fault(
            # This seed cuts the link between n2 and n3. The queues' leader is n1. The broker that exits is
            # started again while the link is still down.
            Schedule(
                "partition-between-mirrors",
                (ScheduledFault(at=0, fault=faults.find("partition-bridge-tcp-25672"), hold=70, seed=1),),
            ),
            _QUEUES,
            hold=70.0,
            recovery=_LONG_RECOVERY,
        ),
        description="cut the link between two brokers, while both still reach the one that leads the queues",
    ),
    # Regression: the peers resumed from the tables of a broker that hung in its shutdown, and promoted an empty mirror.
    replace(
        _for_fault(
            Schedule(
                "partition-with-hung-pause",
                (
                    ScheduledFault(at=0, fault=incidents.HUNG_PAUSE, hold=35, seed=0),
                    ScheduledFault(at=2, fault=incidents.ISOLATED_MIRROR, hold=33, seed=0),
                ),
            ),
            _QUEUES,
            hold=35.0,
            recovery=_LONG_RECOVERY,
        ),
        description="cut all links between the brokers, and restore them while the queues' leader hangs in its pause",
    ),
    # Regression: a paused broker was restarted while a peer was booting to unpause it, which doubled the outage.
    replace(
        _scenario("power-off-on-two", _QUEUES, _FENCING_HOLD, _LONG_RECOVERY),
        name="power-off-on-two-without-stall",
        description="power-off-on-two; the paused broker must resume with the first peer",
        max_failover=90.0,
    ),
    # Regression: a failed start left its broker booting, and Mnesia later chose that broker's outdated tables.
    replace(
        _for_fault(
            Schedule(
                "partition-during-broker-recovery",
                (
                    ScheduledFault(at=0, fault=Signal(SignalName.KILL, "rabbitmq", NodesAt(1, 2)), hold=0, seed=0),
                    # This seed cuts the link between those two nodes.
                    ScheduledFault(at=18, fault=faults.find("partition-bridge"), hold=20, seed=1475216845),
                ),
            ),
            _QUEUES,
            hold=40.0,
            recovery=_LONG_RECOVERY,
        ),
        description="kill two brokers, and partition their nodes while they start",
    ),
)
"""The bugs that ``chaos run random`` has found."""


@dataclass(frozen=True)
class ScenarioGroup:
    """Scenarios that can be run under one name."""

    description: str
    scenarios: tuple[Scenario, ...]


GROUPS: Mapping[str, ScenarioGroup] = {
    "all": ScenarioGroup("every scenario above", SCENARIOS),
    "smoke": ScenarioGroup("quick test: kill each service of the lab, then power off a node, under light load", SMOKE),
    "drill": ScenarioGroup(
        "about 15 minutes, one node at a time; the default for your own cluster",
        tuple(scenario for name in _DRILL for scenario in SCENARIOS if scenario.name == name),
    ),
    "plugs": ScenarioGroup("pull the plug of each node in turn, and compare our RPC clients with stock ones", PLUGS),
    "sick": ScenarioGroup("one controller stays in the cluster, but is cut off, hung, slow or blocked", SICK),
    "sick-by-role": ScenarioGroup(
        "each of those on the holder of the address, the writer, the DC and another node", SICK_BY_ROLE
    ),
    "sick-extra": ScenarioGroup(
        "a sick controller with a blocked log, with a dead fence device, and for ten minutes", SICK_EXTRA
    ),
    "harmless": ScenarioGroup("load, stalls and routine work, for which nothing may be stopped or evicted", HARMLESS),
    "comparison": ScenarioGroup("faults for any set of agents, judged by what the clients see", COMPARISON),
    "cloud": ScenarioGroup("boot servers while controllers fail; needs --profile cloud", CLOUD),
    "services": ScenarioGroup(
        "kill, terminate and hang each service of the profiles cloud and full, and each declared one",
        tuple(
            replace(_scenario(f"{verb}-{service.name}", ("servers",), hold), audit=verb == "hang")
            for service in SERVICES
            if service not in BASE_SERVICES
            for verb, hold in (("kill", _NO_HOLD), ("term", _NO_HOLD), ("hang", _HANG_HOLD))
        ),
    ),
    "incidents": ScenarioGroup(
        "configuration mistakes, overload and a slow SST",
        tuple(map(_incident, incidents.INCIDENTS)),
    ),
    "health": ScenarioGroup(
        "one instance runs but cannot work; clients must recover, and the status must say why", HEALTH
    ),
    "damaged-files": ScenarioGroup(
        "truncate, zero and delete each kind of state file on one node",
        tuple(map(_incident, incidents.DAMAGED_FILES)),
    ),
    "regressions": ScenarioGroup("the bugs that random faults have found", REGRESSIONS),
    "subset": ScenarioGroup(
        "one scenario per kind of fault",
        tuple(scenario for name in SUBSET for scenario in SCENARIOS if scenario.name == name),
    ),
    **{
        f"{name}-subsets": ScenarioGroup(
            f"kill, hang, power off and ban {name} on each subset of three nodes", subsets(name)
        )
        for name in LOADS
    },
}


def declared(topology: Topology | None) -> Iterator[Scenario]:
    """Yield a kill, a termination and a hang of each service that *topology* declares.

    The declared APIs of the service's project get clients, because users reach a daemon only through an API.
    """
    services = topology.declared if topology else ()
    for service in services:
        project = service.agent.project
        pings = tuple(f"ping-{api.name}" for api in services if api.http_port and api.agent.project == project)
        for signal in SignalName:
            hold = _HANG_HOLD if signal == SignalName.STOP else _NO_HOLD
            scenario = _for_fault(Signal(signal, service.name), pings, hold)
            yield replace(scenario, profiles={**scenario.profiles, **dict.fromkeys(pings, LIGHT["ping-keystone"])})


def groups(topology: Topology | None) -> dict[str, ScenarioGroup]:
    """Return :data:`GROUPS` with the scenarios of the services that *topology* declares."""
    services = GROUPS["services"]
    return {**GROUPS, "services": replace(services, scenarios=(*services.scenarios, *declared(topology)))}


def find(name: str, topology: Topology | None = None) -> Scenario:
    """Return the scenario called *name*, which may be a composed name. Raises :class:`Problem` if there is none."""
    candidates = [scenario for group in groups(topology).values() for scenario in group.scenarios]
    for scenario in candidates:
        if scenario.name == name:
            return scenario
    if by_parts := composed.find(name):
        return by_parts
    known = [*GROUPS, *composed.SERIES, *(scenario.name for scenario in candidates)]
    raise Problem(f"there is no scenario {name!r}: `quorate chaos list [GROUP]` shows them{suggest(name, known)}")


def select(names: Sequence[str], topology: Topology | None = None) -> list[Scenario]:
    """Expand scenario and group names, dropping duplicates. Raises :class:`Problem` for an unknown name."""
    return list({scenario.name: scenario for name in names for scenario in _named(name, topology)}.values())


def _named(name: str, topology: Topology | None) -> tuple[Scenario, ...]:
    return groups(topology)[name].scenarios if name in GROUPS else (find(name, topology),)
