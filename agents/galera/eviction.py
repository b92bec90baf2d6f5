"""Evict a crashed server without waiting for ``evs.suspect_timeout``.

While a dead member is in the view, no commit succeeds, and if its node rejoins, the peers return errors to clients.
Galera cannot tell a dead server from a slow one, but Pacemaker can:

1. The stop action publishes the member UUID of the crashed server.
2. On the post-stop notification, each peer evicts that member (``evs.evict``) and publishes that it has done so.
3. The next start waits for these confirmations, or for Galera's own timeout, before it joins.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from quorate.agents.common.sql_monitor import load_pymysql
from quorate.agents.galera.client import GaleraClient
from quorate.agents.galera.datadir import Datadir
from quorate.agents.galera.state import GaleraStore
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

# All in seconds. VIEW_CHANGE_TIMEOUT is the time that the survivors need to agree on a new view.
GALERA_DEFAULT_SUSPECT_TIMEOUT = 5.0
VIEW_CHANGE_TIMEOUT = 1.5
POLL_INTERVAL = 0.05


def report_crash(store: GaleraStore, datadir: Datadir, log: Log) -> None:
    """Publish the stopped server's member UUID, if it did not leave the cluster cleanly. Never raises."""
    try:
        if member := datadir.member():
            store.record_crash(member)
    except OSError as error:
        log.warning(f"stop: cannot record the unclean shutdown: {error.filename}: {error.strerror}")
    except OcfError as error:
        log.info(f"stop: {error.reason}")


def confirm_eviction(store: GaleraStore, running: Iterable[str], suspect_timeout: float) -> bool:
    """Return whether this node may rejoin, and if so delete its crash record.

    The node may rejoin once all *running* peers have evicted its crashed server, or once Galera's suspect timeout has
    certainly passed. *suspect_timeout* is in seconds, with 0 for Galera's default.
    """
    crash = store.last_crash()
    if crash is None:
        return True
    age, member = crash
    # A negative age means that the crash was recorded before a reboot.
    if 0 <= age < (suspect_timeout or GALERA_DEFAULT_SUSPECT_TIMEOUT) + VIEW_CHANGE_TIMEOUT:
        evicted = store.evicted_members()
        if not member or any(member not in evicted.get(name, ()) for name in running):
            return False
    store.forget_crash()
    return True


class Evictor:
    """Evicts members on a surviving node. The handlers of the clone notifications log their errors."""

    def __init__(self, context: ActionContext, store: GaleraStore, datadir: Datadir, client: GaleraClient) -> None:
        self._clock = context.host.clock
        self._log = context.log
        self._store = store
        self._datadir = datadir
        self._client = client

    def after_peers_stopped(self, nodes: Iterable[str]) -> None:
        """Evict those of *nodes* whose server crashed, and publish the confirmation."""
        try:
            published = self._store.crashed_members()
            crashed = {node: published[node] for node in nodes if node in published}
            if not crashed:
                return
            are_evicted = self.evict(crashed)
            if are_evicted:
                self._store.publish_evicted(crashed.values())
        except (OSError, OcfError) as error:
            self._log.warning(f"notify: cannot evict crashed members; Galera will time them out: {error}")

    def before_peer_starts(self) -> None:
        """Clear the evict list, if any server has crashed.

        Members share their evict lists. While any list has an entry, a join takes 6 s and blocks commits (Galera
        26.4.23).
        """
        try:
            if self._store.crashed_members():
                self.clear_evict_list()
        except OcfError as error:
            self._log.info(f"notify: {error.reason}")

    def evict(self, gone: dict[str, str]) -> bool:
        """Evict *gone* (``{node: member UUID}``). Return whether they are all out of the view. Raises OSError."""
        members = self._datadir.members()
        in_view = {node: member for node, member in gone.items() if member in members}
        # Never evict half or more of the members. The remaining minority would stay primary, although the evicted
        # members may have committed more transactions.
        if not members or 2 * len(in_view) >= len(members):
            return False
        deadline = self._view_change_deadline()
        try:
            for member in in_view.values():
                self._client.evict(member, deadline)
        except HealthCheckError as error:
            self._log.info(f"Cannot evict the server on {', '.join(in_view)}; Galera will time it out: {error}")
            return False
        for _ in deadline.polls(POLL_INTERVAL):
            if set(in_view.values()).isdisjoint(self._datadir.members()):
                break
        else:
            return False
        # Every surviving node runs this method, so another node may have evicted these members first.
        if in_view:
            self._log.info(f"Evicted the server on {', '.join(in_view)}")
        self.clear_evict_list()
        return True

    def clear_evict_list(self) -> None:
        """Let any member join. An error is ignored."""
        with suppress(HealthCheckError):
            self._client.evict("", self._view_change_deadline())

    def _view_change_deadline(self) -> Deadline:
        # Import PyMySQL before the deadline begins. On a busy host, the import would use up much of
        # VIEW_CHANGE_TIMEOUT.
        load_pymysql()
        return Deadline(self._clock, VIEW_CHANGE_TIMEOUT)
