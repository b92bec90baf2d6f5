"""Recognise a running server that accepts writes which its peers do not get.

Galera does not notice this. A second primary component keeps the cluster's UUID and uses the same seqnos for other
transactions, so a later IST or SST silently corrupts or overwrites the data. The agent therefore records what it finds
in ``DATADIR.diverged``. A node with that marker fails its monitor, and does not start until an operator rebuilds it.

:mod:`quorate.agents.galera.election` has the rules for a second component that no monitor has seen.
"""

from __future__ import annotations

from typing import NoReturn

from quorate.agents.common.clustered import Diverged
from quorate.agents.common.rebuild import advise_rebuild, is_majority
from quorate.agents.common.recovery import recovery_advice
from quorate.agents.common.timeline import Fork, newest
from quorate.agents.galera.client import Component, GaleraClient
from quorate.agents.galera.datadir import Datadir
from quorate.agents.galera.state import RUN, GaleraState, GaleraStore
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

REPLICATION_OFF = "it ran with wsrep_on=OFF"
SECOND_COMPONENT = "it ran as a second primary component"
WAS_ALONE = "it ran alone (safe_to_bootstrap: 1)"
# Seconds within which a peer that hangs or has become non-primary stops publishing that it is running.
STALE_STATE_TIMEOUT = 30.0


class Guard:
    """Records and reports the divergence of this node's data."""

    def __init__(self, context: ActionContext, store: GaleraStore, datadir: Datadir) -> None:
        self._context = context
        self._store = store
        self._datadir = datadir

    def error(self, cause: str) -> Diverged:
        """Return the error that names *cause* and the next command.

        That is a rebuild only while a majority is running elsewhere. Otherwise this node may have the newest data.
        """
        text = f"May have rows that its peers lack: {cause}"
        resource = self._context.instance
        try:
            replaceable = is_majority(len(self._running_peers()), len(self._store.peers()))
        except OcfError:
            replaceable = False
        if not replaceable:
            return Diverged(ERR_GENERIC, text + recovery_advice(resource))
        return Diverged(ERR_GENERIC, advise_rebuild(text, resource, self._store.node(), certain=True).reason)

    def record(self, cause: str) -> NoReturn:
        """Mark the data as diverged, and raise :class:`Diverged`."""
        try:
            self._datadir.mark_diverged(cause)
        except OSError as error:
            self._context.log.warning(f"{self._context.action}: cannot record that the data has diverged: {error}")
        raise self.error(cause)

    def check_minority(self, component: Component, client: GaleraClient, deadline: Deadline) -> None:
        """Examine a primary *component* that has at most half of the nodes. That is normal while the others are down.

        Raises:
            Diverged: Peers are running in another component.
            OcfError: DEGRADED, while their published states may only be outdated.
        """
        store = self._store
        forced = (component.is_first_view or self._datadir.view_was_forced()) and not store.is_accepted(component.view)
        try:
            running = self._running_peers()
        except OcfError as error:
            self._context.log.info(f"{self._context.action}: cannot compare with the peers: {error.reason}")
            return
        outside = len(running) - (component.size - 1)
        if forced and outside > 0:
            self.record(SECOND_COMPONENT)
        if outside > component.size:
            elapsed = store.track_disconnection()
            if elapsed > STALE_STATE_TIMEOUT:
                self.record(SECOND_COMPONENT)
            raise OcfError(DEGRADED, f"Primary component of {component.size}, but {', '.join(running)} run outside it")
        if forced:
            self._record_fork(running, client, deadline)
            store.accept(component.view)

    def _running_peers(self) -> list[str]:
        """Return the peers that publish the state RUN and may be alive.

        A peer whose port does not answer counts too, because a firewall can separate two primary components.
        """
        store = self._store
        states = {name: GaleraState.decode(text) for name, text in store.published().items() if name in store.peers()}
        names = [
            name for name, state in sorted(states.items()) if name != store.node() and state and state.phase == RUN
        ]
        return [name for name in names if not store.group_port_refuses(name)]

    def _record_fork(self, members: list[str], client: GaleraClient, deadline: Deadline) -> None:
        """Record an operator's own bootstrap as a forced start, so that a peer with newer data is not overwritten."""
        try:
            position = client.view_seqno(deadline) - 1
        except HealthCheckError as error:
            self._context.log.warning(f"{self._context.action}: no peer can join without a rebuild: {error.detail}")
            position = 0
        recovery = self._store.recovery()
        latest = newest(recovery.timelines().values())
        excluded = tuple(sorted(set(self._store.peers()) - {self._store.node(), *members}))
        self._context.log.warning(
            f"{self._context.action}: this server was bootstrapped by hand from seqno {position}, "
            f"without {', '.join(excluded)}; later transactions there may be lost"
        )
        recovery.switch_to((*recovery.timeline(), Fork(latest[-1].number + 1 if latest else 1, position, excluded)))
