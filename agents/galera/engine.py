"""Galera's part in the sentinels' rule.

A causal read waits until the server has applied all that was committed, so it finds a blocked or slow applier. But a
member that has stalled delays it on all servers. A plain read then tells them apart.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.engine import Confirmation, Engine, Peer, Probe, Request
from quorate.agents.common.sql_probes import FULL_SIZED_READ, reads
from quorate.agents.common.sql_waits import Waits
from quorate.agents.galera.client import GaleraClient
from quorate.agents.galera.datadir import Datadir
from quorate.agents.galera.stop import Evictor
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

STATUS_QUERY = (
    "SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_cluster_status','wsrep_local_state_comment','wsrep_gcomm_uuid')"
)
SYNCED = "Synced"
DONOR = "Donor/Desynced"


class GaleraEngine(Engine):
    def __init__(
        self,
        host: Host,
        *,
        nodes: tuple[str, ...],
        port: int,
        group_port: int,
        client: GaleraClient,
        waits: Waits,
        datadir: Datadir,
        evictor: Evictor,
    ) -> None:
        super().__init__(nodes=nodes, replication_ports=(group_port,), client_ports=(port,))
        self._host = host
        self._client = client
        self._waits = waits
        self._datadir = datadir
        self._evictor = evictor

    def probes(self, peer: Peer) -> Mapping[Request, Probe]:
        endpoint = (peer.address, self.client_ports[0])
        return {
            Request.PLAIN: partial(reads, self._host, endpoint, FULL_SIZED_READ, "SET SESSION wsrep_sync_wait = 0"),
            Request.CAUSAL_READ: partial(reads, self._host, endpoint, "SELECT 1", "SET SESSION wsrep_sync_wait = 1"),
        }

    def confirm(self, deadline: Deadline) -> Confirmation:
        if self._datadir.joining:
            return Confirmation(is_current=False, task="receives a state transfer")
        status = self._client.variables(STATUS_QUERY, deadline)
        state = status.get("wsrep_local_state_comment", "")
        identity = status.get("wsrep_gcomm_uuid", "")
        if status.get("wsrep_cluster_status") != "Primary":
            return Confirmation(is_current=False, task="is outside the primary component")
        if state != SYNCED:
            # A donor receives every write set, even while it applies none.
            return Confirmation(is_current=state == DONOR, identity=identity, task=f"is in the state {state}")
        sessions = self._waits.sessions(deadline)
        if any(session.changes_schema and not session.waits_for_table for session in sessions):
            return Confirmation(is_current=True, identity=identity, task="runs a schema change")
        return Confirmation(is_current=True, identity=identity, detail=self._waits.of_appliers(sessions, deadline))

    def cut_off(self, node: str, remaining: Collection[str]) -> None:
        # The sick node need not have reported its UUID. It is the one that no other member claims.
        unclaimed = set(self._datadir.members()).difference(remaining)
        if len(unclaimed) == 1:
            self._evictor.evict({node: unclaimed.pop()})

    def readmit(self) -> None:
        self._evictor.clear_evict_list()
