"""The optional steps of the stop action: wait for queue replicas beforehand, and clean up afterwards.

Queue leadership is not transferred first. ``rabbitmq-upgrade drain`` would also close all client connections and leave
the node in maintenance mode, and followers elect a new leader immediately after a clean shutdown anyway.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.server.broker import CONNECT_TIMEOUT, Broker
from quorate.agents.rabbitmq.server.cluster_status import PROBE_PREFIX, abbreviate
from quorate.agents.rabbitmq.server.ctl import EX_USAGE, Control
from quorate.agents.rabbitmq.state import DATA, RUN, statuses_of
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection, accepts, amqp_start
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from quorate.lib.system.process import PidRecord, read_recorded_process

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


# The largest fraction of the stop timeout that is spent waiting for replicas.
MAX_WAIT_SHARE = 0.3
POLL_INTERVAL = 1.0
# Seconds for checking that the broker is alive. The time is short, so that a hung broker does not delay the recovery.
LIVENESS_TIMEOUT = 0.5
# Seconds that must remain to update the membership record: every command involved may time out.
MEMBERSHIP_TIME = 45.0
QUORUM_CHECK = "check_if_node_is_quorum_critical"
MIRROR_CHECK = "check_if_node_is_mirror_sync_critical"
# epmd listens on the loopback address whatever ERL_EPMD_ADDRESS says.
EPMD_PORT = 4369
# https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html#get-all-registered-names-from-epmd
EPMD_NAMES_REQUEST = b"\x00\x01n"


def wait_for_replicas(broker: Broker, record: PidRecord | None) -> None:
    """Wait until no queue depends on this broker, for at most ``stop_sync_timeout``. Never raises."""
    try:
        timeout = min(broker.params.seconds("stop_sync_timeout"), MAX_WAIT_SHARE * broker.deadline().remaining())
        if timeout >= POLL_INTERVAL and _is_serving(broker, record):
            _wait(broker, timeout)
    except Exception as error:
        broker.log.info(f"stop: cannot check whether queues depend on this broker: {error}")


def _is_serving(broker: Broker, record: PidRecord | None) -> bool:
    process = read_recorded_process(broker.host, record) if record else None
    if process is None or process.stopped:
        return False
    deadline = Deadline(broker.host.clock, broker.deadline().at_most(LIVENESS_TIMEOUT))
    try:
        amqp_start(broker.host, broker.endpoint(), deadline)
    except HealthCheckError:
        return False
    return True


def _wait(broker: Broker, timeout: float) -> None:
    deadline = Deadline(broker.host.clock, timeout)
    control = broker.control(deadline)
    last_logged = ""
    for _ in deadline.polls(POLL_INTERVAL):
        reason = _reason_to_wait(broker, control)
        if not reason:
            if last_logged:
                waited = timeout - deadline.remaining()
                broker.log.info(f"stop: waited {waited:.0f} s, no queue depends on this broker now")
            return
        if reason != last_logged:
            broker.log.info(f"stop: waiting up to {timeout:.0f} s: {reason}")
            last_logged = reason
        if deadline.remaining() <= 2 * POLL_INTERVAL:
            break
    broker.log.warning(f"stop: waited {timeout:.0f} s for replicas, stopping anyway: {reason}")


def _reason_to_wait(broker: Broker, control: Control) -> str:
    """Describe the queues that depend on this broker. Return an empty string if waiting would not help any."""
    params = broker.params
    others = broker.other_peers()
    # A peer that is also stopping does not count as running, because it has already cleared its state.
    statuses = statuses_of(broker.state.published_states())

    def count_reachable(status: str, port: int) -> int:
        addresses = [address for node, address in others.items() if statuses.get(node) == status]
        return sum(accepts(broker.host, (address, port), LIVENESS_TIMEOUT) for address in addresses)

    running = count_reachable(RUN, params.number("port"))
    booting = count_reachable(DATA, params.number("distribution_port")) > 0
    mirrored = params.text("mirror") != "none" and params.text("mirror_sync") == "automatic"
    for check in applicable_checks(running, len(others), mirrored=mirrored, booting=booting):
        if queues := critical_queues(control.run("rabbitmq-queues", check, "--formatter", "json")):
            consequence = "would lose quorum" if check == QUORUM_CHECK else "would have no synchronised mirror"
            return f"{queues} {consequence}"
    return ""


def applicable_checks(running: int, peers: int, *, mirrored: bool, booting: bool = False) -> tuple[str, ...]:
    """Return the checks that waiting can satisfy, if *running* of the *peers* other brokers are running.

    Any running or *booting* peer can synchronise a mirror. A quorum queue cannot regain a member whose broker is down.
    """
    checks = (QUORUM_CHECK,) if running and running == peers else ()
    return (*checks, MIRROR_CHECK) if mirrored and (running or booting) else checks


def critical_queues(result: Result) -> str:
    """Summarise the queues that a check reported. Return an empty string if there are none or it is unsupported."""
    names = [name for name in reported_queues(result) or () if PROBE_PREFIX not in name]
    return abbreviate(names) if names else ""


def reported_queues(result: Result) -> list[str] | None:
    """Return the queues in the *result* of QUORUM_CHECK or MIRROR_CHECK, or None if the command itself has failed.

    RabbitMQ 4 has no mirrors, and answers MIRROR_CHECK with EX_USAGE.
    """
    if result.rc in (0, EX_USAGE):
        return []
    for output in (result.err, result.out):
        try:
            data = json.loads(output)
        except ValueError:
            continue
        queues = data.get("queues") if isinstance(data, dict) else None
        if isinstance(queues, list) and queues:
            return [str(q.get("readable_name", q.get("name", "?")) if isinstance(q, dict) else q) for q in queues]
    return None


def is_epmd_in_use(host: Host, deadline: Deadline) -> bool:
    """Return whether another Erlang node is, or may be, registered with epmd."""
    deadline = Deadline(host.clock, deadline.at_most(CONNECT_TIMEOUT))
    try:
        with ProbeConnection(host, ("127.0.0.1", EPMD_PORT), deadline) as connection:
            connection.send(EPMD_NAMES_REQUEST)
            # Four bytes of port number, then one line per node.
            connection.exactly(5)
    except HealthCheckError as error:
        return error.timed_out
    return True


def clean_up(broker: Broker) -> None:
    """Save the final membership, remove the stopped broker's markers, and log which of its ports are still in use."""
    if broker.deadline().remaining() > MEMBERSHIP_TIME and broker.state.membership.exists():
        broker.try_synchronise_membership()
    broker.state.node_env.remove()
    broker.state.longest_queues.remove()
    broker.state.clear_monitor_markers()
    for name in ("port", "distribution_port"):
        port = broker.params.number(name)
        if accepts(broker.host, broker.endpoint(name), CONNECT_TIMEOUT):
            broker.log.warning(f"stop: broker stopped, but another process is listening on port {port} ({name})")
    if accepts(broker.host, ("127.0.0.1", EPMD_PORT), CONNECT_TIMEOUT):
        # A running epmd is harmless, because all Erlang programs on a host share one epmd.
        broker.log.info(f"stop: broker stopped; leaving another program's epmd running on port {EPMD_PORT}")
