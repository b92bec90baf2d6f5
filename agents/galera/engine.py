"""How the sentinels test a Galera member, and how they cut it off.

:mod:`quorate.agents.sentinel.decide.majority` lists the conditions and the times for a cut-off. In short, a member is
cut off after about 3 s if only its answers are late, and the writes on all other members wait for it. This module
supplies the evidence, and carries out Galera's part of the decision:

* ``probes`` are the two reads that the sentinels time. A causal read waits until the server has applied every
  committed write set, so it finds a blocked or slow applier. But one stalled member delays the causal reads on all
  servers. A plain read is then slow only on the stalled member.
* ``confirm`` reports whether the local server has all the data, and whether a task explains why it is slow.
* ``cut_off`` evicts the sick member with ``evs.evict``, so that commits need not wait for ``evs.suspect_timeout``.
  The member is evicted only if its UUID is certain, and if more than half of the view remains.
* ``readmit`` clears the evict list, so that the member can join again.

By then, the proxies already send no clients to the sick member. Once the sentinels of all other members have voted for
the cut-off, these steps follow. :meth:`quorate.agents.sentinel.enforcer.Enforcer.act` drives the first three:

1. Each other member's sentinel blocks the sick member's replication port with nftables.
2. When all of those sentinels report the block, they close their replication connections to the sick member, and call
   ``cut_off``. The remaining members form a new primary component, and their commits continue.
3. Independently, the sick member's own sentinel kills its server as soon as it learns of the decision.
4. The member is now *banned*, for 60 s the first time. While a majority runs without the member, its start action
   fails, and Pacemaker retries the start at least every 30 s. ``quorate-recover RESOURCE --cleanup`` ends a ban early.
5. When the ban ends, the other sentinels remove their blocks and call ``readmit``. The next start tests that the
   member's disk is fast enough, and joins the cluster. The member gets clients once it is ready and has run for 8 s.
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
from quorate.agents.galera.eviction import Evictor
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

STATUS_QUERY = (
    "SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_cluster_status','wsrep_local_state_comment','wsrep_gcomm_uuid')"
)
SYNCED = "Synced"
DONOR = "Donor/Desynced"


class GaleraEngine(Engine):
    """The local Galera server, as its sentinel sees it."""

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
        super().__init__(nodes=nodes, replication_ports=(group_port,), client_ports=(port,), has_shared_tasks=True)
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
            # A donor counts as having all data, because it receives every write set even while it applies none.
            return Confirmation(is_current=state == DONOR, identity=identity, task=f"is in the state {state}")
        sessions = self._waits.sessions(deadline)
        if any(session.changes_schema and not session.waits_for_table for session in sessions):
            return Confirmation(is_current=True, identity=identity, task="runs a schema change")
        return Confirmation(is_current=True, identity=identity, detail=self._waits.of_appliers(sessions, deadline))

    def cut_off(self, node: str, remaining: Collection[str]) -> None:
        # The sick node need not have reported its UUID. Its UUID is the one that no remaining member reports.
        unclaimed = set(self._datadir.members()).difference(remaining)
        if len(unclaimed) == 1:
            self._evictor.evict({node: unclaimed.pop()})

    def readmit(self) -> None:
        self._evictor.clear_evict_list()
