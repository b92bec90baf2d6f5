"""Follow a booting broker's progress in its log, and detect what blocks it.

*log* is always the list of lines that the broker has written since it was spawned. *states* maps node names to the
values described in :mod:`quorate.agents.rabbitmq.state`. A paused broker is one that ``pause_minority`` has suspended.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.state import PAUSED, RUN, Candidate, Marker, encode_boot_request
from quorate.lib.probes.tcp import HealthCheckError, amqp_start
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.state import States
    from quorate.lib.system.host import Clock, Host


# Seconds without a new log line after which a boot counts as stalled. A booting broker logs every few seconds.
STALLED_BOOT_THRESHOLD = 8.0
# The seconds until a boot counts as stalled if the log is empty. This is longer, as the broker may log elsewhere.
EMPTY_LOG_TIMEOUT = 30.0
# Seconds into a start before checking for hung peers.
HUNG_PEER_CHECK_DELAY = 12.0
# Seconds for which a peer must be unresponsive to count as hung.
HUNG_PEER_THRESHOLD = 5.0
# Seconds until a line is in the log file. Erlang's delayed_write keeps it in memory for 2 s.
LOG_DELAY = 2.5
AMQP_HANDSHAKE_TIMEOUT = 1.0

_TABLES_SYNCED = "Successfully synced tables"


def _contains(log: list[str], *fragments: str) -> bool:
    return any(fragment in line for line in log for fragment in fragments)


def has_tables(log: list[str]) -> bool:
    """Return whether Mnesia has loaded its tables, or Khepri has elected a leader."""
    return _contains(log, _TABLES_SYNCED, "Found the following metadata store members")


def has_collided(log: list[str]) -> bool:
    """Return whether Mnesia crashed, here or on a peer, because two brokers booted at the same moment.

    This happens if a third broker connects while two negotiate Mnesia's protocol. Both booting brokers exit ten
    seconds later (rabbitmq/rabbitmq-server#15502).
    """
    return _contains(log, "mnesia_monitor crashed", "{connect_nodes,")


def is_complete(log: list[str]) -> bool:
    """Return whether the log covers the start of the stores, which precedes that of the listeners."""
    return _contains(log, "Ready to start client connection listeners")


def has_crash_report(log: list[str]) -> bool:
    """Return whether a process seems to have crashed. Clients can forge this, so it only justifies a closer look."""
    return _contains(log, "crasher:")


def is_waiting_for_peers(log: list[str], *, khepri: bool) -> bool:
    if khepri:
        # Khepri logs nothing while it waits for its peers, so assume that it waits until the log shows a leader.
        return bool(log) and not has_tables(log)
    waiting = False
    for line in log:
        if "Waiting for Mnesia tables" in line:
            waiting = True
        elif _TABLES_SYNCED in line:
            waiting = False
    return waiting


def abort_for_failed_peers(aborted_for: Marker, failed_peers: list[str]) -> None:
    """Raise OcfError to abort this start if a peer has newly failed but its process is still alive.

    Mnesia waits for a hung peer before loading its tables, and Pacemaker does not stop that peer until our start
    returns. If the peer resumed instead, it could hand out outdated tables. The start is aborted only once per
    failure, as recorded in *aborted_for*, because Pacemaker may not intend to stop the peer.
    """
    try:
        handled = aborted_for.read().split() if aborted_for.exists() else []
        if set(handled) != set(failed_peers):
            aborted_for.write(" ".join(failed_peers))
    except OSError:
        return
    if new := [node for node in failed_peers if node not in handled]:
        raise OcfError(ERR_GENERIC, f"Start aborted so that Pacemaker can first stop the failed broker on {new[0]}")


class HungPeerDetector:
    """Detect a hung peer that blocks this boot while another broker is paused. *peers* maps nodes to addresses."""

    def __init__(self, host: Host, peers: dict[str, str], port: int) -> None:
        self._host = host
        self._peers = peers
        self._port = port
        self._started_at = self._last_ok_at = host.clock.monotonic()

    def poll(self, states: States, failed_peers: list[str]) -> str | None:
        """Check the peers, and return the blocking one once HUNG_PEER_THRESHOLD has passed."""
        now = self._host.clock.monotonic()
        hung = None
        if PAUSED in states.values() and now - self._started_at > HUNG_PEER_CHECK_DELAY:
            # In maintenance mode no monitor runs, so a hung peer does not publish its failure.
            hung = failed_peers[0] if failed_peers else self._find_unresponsive(states)
        if not hung:
            self._last_ok_at = now
        return hung if now - self._last_ok_at > HUNG_PEER_THRESHOLD else None

    def _find_unresponsive(self, states: States) -> str | None:
        for node in [node for node, value in states.items() if value == RUN and node in self._peers]:
            try:
                amqp_start(
                    self._host, (self._peers[node], self._port), Deadline(self._host.clock, AMQP_HANDSHAKE_TIMEOUT)
                )
            except HealthCheckError as error:
                if error.timed_out:
                    return node
        return None


class InDoubtResolver:
    """Unblock bootstrap node *me* if Mnesia is waiting for the outcome of an in-doubt transaction.

    An outage can interrupt a two-phase commit. Mnesia then loads no table until another participant reports the
    outcome, but the peers are waiting for this node. So while the log is stalled, they are asked to boot, one by one.

    The peers in *stopped_earlier* are never asked. They took no part in the transaction, and with all members present
    Mnesia could pick their outdated tables.
    """

    def __init__(self, me: str, stopped_earlier: frozenset[str], clock: Clock) -> None:
        self._me = me
        self._stopped_earlier = stopped_earlier
        self._clock = clock
        self._log: list[str] = []
        self._last_progress_at = clock.monotonic()
        self._requested: list[str] = []

    def poll(self, log: list[str], states: States) -> str:
        """Ask one more peer if the boot is stalled. Return the node state to publish."""
        now = self._clock.monotonic()
        if log != self._log:
            self._log = log
            self._last_progress_at = now
        if now - self._last_progress_at > (STALLED_BOOT_THRESHOLD if log else EMPTY_LOG_TIMEOUT):
            remaining = states.keys() - self._stopped_earlier - set(self._requested)
            if eligible := [node for node in remaining if self._would_wait_for_us(states[node])]:
                self._requested.append(min(eligible))
                self._last_progress_at = now
        return encode_boot_request(self._requested)

    def _would_wait_for_us(self, peer_state: str) -> bool:
        candidate = Candidate.decode(peer_state)
        return candidate is not None and self._me not in candidate.stopped_earlier
