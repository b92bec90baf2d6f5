"""Monitor logic beyond the basic status query: diagnosis of a joining or non-primary node, and the depth-10 check."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.clustered import Joining
from quorate.agents.galera.client import Disconnected, GaleraClient, NotPrimary
from quorate.agents.galera.state import BOOT, NON_PRIMARY, RUN, TRANSFER, UNREACHABLE, WAIT, GaleraState, GaleraStore
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.galera.datadir import Datadir
    from quorate.lib.ocf import Log
    from quorate.lib.system.deadline import Deadline

DEEP_QUERY = (
    "SELECT LOWER(variable_name), variable_value FROM information_schema.global_status"
    " WHERE variable_name IN ('wsrep_local_state_comment', 'wsrep_flow_control_paused_ns',"
    " 'wsrep_flow_control_sent')"
    " UNION SELECT 'wsrep_desync', @@GLOBAL.wsrep_desync"
)
# Flow control is reported if it paused replication for this fraction of the time since the last check.
FLOW_CONTROL_THRESHOLD = 0.1
TRANSFER_IN_PROGRESS = "State transfer (SST or IST) in progress"


def follow_transfer(store: GaleraStore, datadir: Datadir, log: Log, idle: float, timeout: float) -> OcfError:
    """Return the monitor's result for a joiner whose files last changed *idle* seconds ago.

    That is DEGRADED while the transfer can finish. It is ERR_GENERIC after *timeout* seconds without a change, or if
    the peers are waiting to elect a bootstrap node.
    """
    if idle > timeout:
        store.record_failed_transfer("", f"no progress for {idle:.0f} s; check the donor and the SST port")
        return OcfError(ERR_GENERIC, f"State transfer stalled for {idle:.0f} s: check the donor and the SST port")
    try:
        # Publish the state again, because attrd forgets it when Pacemaker restarts.
        store.publish(GaleraState(TRANSFER, datadir.last_cluster()).encode())
        if blocks_election(store.node(), store.node_states()):
            return OcfError(ERR_GENERIC, "State transfer cannot finish: no donor is running")
    except OcfError as error:
        log.warning(f"monitor: {error.reason}")
    return _describe_transfer(store)


def _describe_transfer(store: GaleraStore) -> OcfError:
    from quorate.agents.galera.transfer import describe_failures

    failures = describe_failures(store)
    return OcfError(DEGRADED, f"{failures.rstrip('.')}; trying again") if failures else Joining(TRANSFER_IN_PROGRESS)


def diagnose_non_primary(error: NotPrimary, store: GaleraStore, datadir: Datadir, log: Log, timeout: float) -> OcfError:
    """Publish that this node is non-primary, and return the monitor's result.

    That is DEGRADED for up to *timeout* seconds while the component can still recover, and otherwise ERR_GENERIC.
    """
    elapsed = store.track_disconnection()
    try:
        store.publish(GaleraState(NON_PRIMARY, error.uuid).encode())
        states = store.node_states()
    except OcfError as attrd_error:
        log.warning(f"monitor: {attrd_error.reason}")
        states = {}
    if blocks_election(store.node(), states):
        return OcfError(ERR_GENERIC, f"{error.detail} and must stop: a peer needs its position to bootstrap")
    if isinstance(error, Disconnected):
        if datadir.disk_full:
            # Do not restart the server while the disk is full, because a restart would leave truncated files that
            # prevent later starts.
            return OcfError(DEGRADED, f"{error.detail} and its disk is full: free some space")
        return OcfError(ERR_GENERIC, f"{error.detail} and cannot rejoin without a restart")
    if _all_peers_crashed(store, states):
        return OcfError(ERR_GENERIC, f"{error.detail} and all its peers have crashed")
    if elapsed < timeout:
        return OcfError(DEGRADED, f"{error.detail} for {elapsed:.0f} s")
    return OcfError(ERR_GENERIC, error.detail)


def blocks_election(me: str, states: dict[str, GaleraState]) -> bool:
    """Return whether a starting peer is waiting for the position of *me*, which is joining or non-primary.

    The primary component cannot recover by itself then, because that peer was a member and is stopped.
    """
    phases = [state.phase for name, state in states.items() if name != me]
    return WAIT in phases and not any(phase in (RUN, BOOT) for phase in phases)


def _all_peers_crashed(store: GaleraStore, states: dict[str, GaleraState]) -> bool:
    """Detect a deadlock: restarted peers cannot join a non-primary server, and it cannot become primary alone."""
    others = [name for name in store.peers() if name != store.node()]
    return bool(others) and all(
        name in states and states[name].phase == UNREACHABLE and store.group_port_refuses(name) for name in others
    )


def deep_check(client: GaleraClient, store: GaleraStore, log: Log, deadline: Deadline) -> None:
    """Raise OcfError(DEGRADED) if this server lags behind the cluster, or slows it down."""
    try:
        variables = client.variables(DEEP_QUERY, deadline)
    except HealthCheckError as error:
        raise OcfError(DEGRADED, f"Cannot query the wsrep status: {error.detail}") from None
    desynced = variables.get("wsrep_desync", "") not in ("", "0", "OFF")
    problems = ["wsrep_desync is ON: the server may lag behind the cluster"] if desynced else []
    if not problems and variables.get("wsrep_local_state_comment") == "Donor/Desynced":
        log.info("monitor: this node is a state transfer donor and may lag behind the cluster")
    problems += _flow_control_problems(store, variables)
    if problems:
        raise OcfError(DEGRADED, "; ".join(problems))


def describe_joiner(store: GaleraStore) -> OcfError:
    """Return the result of ``quorate status`` for a joining server that does not answer yet."""
    try:
        if not any(state.phase == RUN for name, state in store.node_states().items() if name != store.node()):
            return OcfError(DEGRADED, "The server cannot join, because no peer is in a primary component")
    except OcfError as error:
        return OcfError(DEGRADED, f"The server is joining, but its peers' states are unknown: {error.reason}")
    return _describe_transfer(store)


def _flow_control_problems(store: GaleraStore, variables: dict[str, str]) -> list[str]:
    """Describe replication pauses that this node has caused by sending flow control messages.

    Pauses that a slow peer causes are reported by the monitor on that peer.
    """
    try:
        counters = int(variables["wsrep_flow_control_paused_ns"]), int(variables["wsrep_flow_control_sent"])
    except (KeyError, ValueError):
        return []
    increase = store.update_flow_control(*counters)
    if increase is None:
        return []
    elapsed, paused_ns, sent = increase
    paused = paused_ns / 1e9
    if sent <= 0 or elapsed < 1 or paused < FLOW_CONTROL_THRESHOLD * elapsed:
        return []
    return [f"Flow control from this node paused replication for {paused:.0f} of the last {elapsed:.0f} s"]
