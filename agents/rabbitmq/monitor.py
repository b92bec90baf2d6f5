"""Tell apart the reasons for which a running broker accepts no clients: a boot, a pause, a drain and ``stop_app``.

The broker's ports look the same in all cases. A restart could lose a paused broker's messages, and would undo a drain.
"""

from __future__ import annotations

from quorate.agents.common.clustered import Joining
from quorate.agents.rabbitmq.parameters import BACKGROUND_BOOT_TIMEOUT
from quorate.agents.rabbitmq.server import erlang
from quorate.agents.rabbitmq.server.cluster_status import drained_brokers
from quorate.agents.rabbitmq.server.ctl import EX_USAGE, ControlError
from quorate.agents.rabbitmq.state import FORM, PAUSED, RUN, statuses_of
from quorate.lib.probes.tcp import HealthCheckError, amqp_start
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.common.state import StateStore
    from quorate.agents.rabbitmq.server.broker import Broker

DRAINING = "draining"
STOPPED = "stopped"
REASONS = {
    DRAINING: "Broker is drained for maintenance. To end that, run: rabbitmq-upgrade revive",
    STOPPED: "Broker application is stopped, as by rabbitmqctl stop_app. To start it, run: rabbitmqctl start_app",
}
RESTORING_REPLICAS = "Broker has rejoined, and is still restoring its queue replicas"
# The fraction of the action's remaining time for asking the broker.
QUERY_SHARE = 0.4


class Drained(OcfError):
    """An operator has run ``rabbitmq-upgrade drain``. The broker is left alone for as long as that lasts."""

    def __init__(self) -> None:
        super().__init__(DEGRADED, REASONS[DRAINING])


def judge_boot(broker: Broker) -> OcfError | None:
    """Return what to report for a failed health check if a start has left the broker booting, or else None.

    Once no peer serves, the broker counts as paused, and gets only ``pause_timeout``.
    """
    since = broker.state.background_boot.read_time()
    if not since or all(broker.status_at(address) != RUN for address in broker.other_peers().values()):
        return None
    if not broker.is_paused():
        try:
            # The boot may have ended just after the health check.
            amqp_start(broker.host, broker.endpoint(), broker.deadline().within(broker.params.seconds("check_timeout")))
        except HealthCheckError:
            return None
    if (elapsed := broker.host.clock.time() - since) > BACKGROUND_BOOT_TIMEOUT:
        return OcfError(ERR_GENERIC, f"Broker has not finished its boot {elapsed:.0f} s after its start: check its log")
    return Joining(RESTORING_REPLICAS)


def judge_failure(broker: Broker, store: StateStore, error: OcfError) -> OcfError:
    """Return what a monitor that has failed with *error* reports, and record why the broker accepts no clients.

    A paused or stopped broker is OCF_DEGRADED until ``pause_timeout`` expires. It may resume at any moment, and a
    restart would then lose messages that only it has. The pause timer is in *store*.
    """
    if booting := judge_boot(broker):
        return booting
    if not broker.is_paused():
        return error
    timeout = broker.params.seconds("pause_timeout")
    paused_for = store.track_disconnection()
    state = _ask_why_closed(broker) or _recorded_state(broker)
    try:
        broker.state.closed.write(state)
    except OSError as write_error:
        broker.log.warning(f"monitor: cannot record why the broker accepts no clients: {write_error}")
    if state == DRAINING:
        # If the broker pauses later, it gets the full pause_timeout.
        store.clear_disconnection()
        store.track_disconnection()
        return Drained()
    expired = paused_for >= 2 * timeout or (paused_for >= timeout and not _majority_is_returning(broker))
    # Check again that the broker is paused, because it may have resumed while it was being queried.
    if expired and broker.is_paused():
        return (
            OcfError(error.rc, f"Broker application was stopped for {paused_for:.0f} s") if state == STOPPED else error
        )
    return OcfError(DEGRADED, REASONS.get(state, f"Broker paused by partition handling for {paused_for:.0f} s"))


def explain_refusal(broker: Broker, error: HealthCheckError, *, ask: bool) -> HealthCheckError:
    """Name a drain or a stopped application in the *error* of a check, and return it.

    Unless *ask* is set, this runs no command and relies on what the last monitor has recorded.
    """
    if error.refused and (ask or broker.state.closed.exists()) and broker.is_paused():
        state = (ask and _ask_why_closed(broker)) or _recorded_state(broker)
        error.detail = REASONS.get(state, error.detail)
    return error


def _ask_why_closed(broker: Broker) -> str:
    """Return DRAINING, STOPPED or another state, or "" if the broker does not answer. STOPPED needs ``inject_code``."""
    try:
        control = broker.control(broker.deadline().share(QUERY_SHARE))
        if broker.params.flag("inject_code"):
            return control.text("eval", erlang.call("why_closed")).strip()
        return DRAINING if broker.name() in drained_brokers(control.mapping("cluster_status")) else PAUSED
    except OcfError as error:
        # A broker whose RabbitMQ application is stopped refuses cluster_status with EX_USAGE. A drained broker still
        # answers.
        return PAUSED if isinstance(error, ControlError) and error.status == EX_USAGE else ""


def _recorded_state(broker: Broker) -> str:
    try:
        return broker.state.closed.read()
    except OSError:
        return ""


def _majority_is_returning(broker: Broker) -> bool:
    """Return whether a majority of the brokers, including this one, is paused or booting."""
    try:
        statuses = statuses_of(broker.state.published_states())
    except OcfError:
        statuses = {}
    # The peer that was elected to unpause this broker needs several seconds to open its distribution port.
    returning = sum(
        statuses.get(node) == FORM or broker.status_at(address) == PAUSED
        for node, address in broker.other_peers().items()
    )
    return 2 * (1 + returning) > len(broker.peers())
