"""Back up and restore Galera with mariabackup. See https://mariadb.com/kb/en/full-backup-and-restore-with-mariabackup/.

Invariants of a restore:
    No node's data is replaced before the backup has been prepared, and every node has a copy of its present data.
    One node gets the backup and the others are empty, so the agents' ordinary election chooses it.
    The restored cluster has a new UUID. Its seqnos are therefore never compared with those of the earlier data.
"""

from __future__ import annotations

import uuid
from contextlib import suppress
from functools import partial

from quorate.admin.node.status.model import Verdict
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.backup import transfer
from quorate.admin.workstation.deploy.backup.engine import (
    INCOMING,
    OUTGOING,
    Dump,
    Part,
    RestoreJob,
    RestorePlan,
    Space,
    Staging,
)
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.deploy.services.accounts import sql
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.steps import Step, nothing_to_undo
from quorate.agents.common.recovery import TIMELINE_COPY
from quorate.agents.galera import state
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import TimedOut
from quorate.lib.errors import Failed, Problem
from quorate.lib.probes.haproxy import CHECK_USER

STREAM = "galera.mbstream"
MARKERS = (
    TIMELINE_COPY,
    state.BEFORE_JOIN,
    state.BOOTSTRAP_POSITION,
    state.DIVERGED,
    state.JOINING,
    state.LAST_CLUSTER,
    state.LAST_VIEW,
)
"""The agent's state files beside the datadir. They describe the present data, and so are set aside with that data."""

_STATUS_TIMEOUT = 30
_STATUS = (
    "SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_local_state_comment', 'wsrep_cluster_size');"
    "SELECT 'clients', COUNT(*) FROM information_schema.processlist"
    f" WHERE host LIKE '%:%' AND user NOT IN ('{CHECK_USER}', 'unauthenticated user')"
)


class Galera:
    """The :class:`.engine.Engine` for the Galera cluster of *session*."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._cluster = session.cluster
        service = session.site.services["galera"]
        self._nodes = list(service.hosts)
        self._datadir = service.parameters["datadir"].rstrip("/")
        self._user = service.parameters["user"]
        self._socket = service.parameters["socket"]

    def dump(self) -> Dump:
        """Copy the ready member with the fewest clients, or the next member if that fails.

        The proxies send all queries to one member, so the others have no clients.
        """
        clients = self._synced_members()
        if not clients:
            raise Failed("no Galera member is Synced, so no backup was made. See `quorate status`")
        ready = self._ready_members().intersection(clients) or set(clients)
        # Among the members without clients, prefer the last one: the proxies fail over to it last.
        backwards = reversed(clients)
        candidates = sorted(backwards, key=lambda node: (node not in ready, clients[node]))
        failures = []
        for node in candidates:
            ready.discard(node)
            try:
                return Dump([self._copy(node, may_desync=bool(ready))], details={})
            except TimedOut:
                # Do not try the next member, which would time out too.
                raise
            except Failed as failure:
                failures.append(str(failure))
                self._session.progress.note(f"warning: {node} cannot make the backup: {failure}")
                with suppress(Failed):
                    transfer.remove(self._cluster, [node], OUTGOING)
        raise Failed(f"no Galera member could make the backup. {failures[0]}")

    def _copy(self, node: str, *, may_desync: bool) -> Part:
        # The size of the datadir includes the redo log and the gcache, for which a restored server needs room too.
        size = transfer.size_of(self._cluster, node, self._datadir)
        transfer.require_space(self._cluster, [Space(node, OUTGOING, size)])
        transfer.make_empty(self._cluster, [node], OUTGOING)
        if not may_desync:
            self._session.progress.note(f"warning: only {node} is usable, so its commits pause as the copy ends")
        mode = "desync" if may_desync else "stay-synced"
        command = shell.command("galera_backup", self._datadir, self._user, self._socket, f"{OUTGOING}/{STREAM}", mode)
        advice = "No backup was made. Raise the --timeout"
        machines.run_to_completion(self._cluster, node, command, "mariabackup", timeout_advice=advice)
        return Part(STREAM, node, size)

    def _ready_members(self) -> set[str]:
        """Return the nodes whose Galera instance passes its readiness check.

        A member whose disk is full or hung stays Synced, so the wsrep state is not enough.
        """
        pacemaker = self._session.running_pacemaker()
        resource = objects.primitive_of(pacemaker.cib(), "galera")
        rows = pacemaker.report(_STATUS_TIMEOUT).rows
        return {row.node for row in rows if row.resource == resource and row.verdict is Verdict.OK}

    def _synced_members(self) -> dict[str, int]:
        """Return the number of clients of each Synced member of the largest component, in the topology's order."""
        sizes = {}
        clients = {}
        for node in (node for node in self._nodes if node in self._session.running):
            with suppress(Failed, KeyError, ValueError):
                rows = sql(self._cluster, node, _STATUS, f"--socket={self._socket}", "--connect-timeout=10")
                status = dict(row.split("\t") for row in rows.splitlines())
                if status["wsrep_local_state_comment"] == "Synced":
                    sizes[node] = int(status["wsrep_cluster_size"])
                    clients[node] = int(status["clients"])
        return {node: count for node, count in clients.items() if sizes[node] == max(sizes.values())}

    def plan_restore(self, job: RestoreJob) -> RestorePlan:
        """See :meth:`.engine.Engine.plan_restore`. No server has to be running."""
        if set(job.parts) != {STREAM}:
            raise Problem(f"a backup of Galera must have exactly the part {STREAM}, so nothing was changed")
        first = self._nodes[0]
        kept = f"{self._datadir}.before-restore-{job.id}"
        paths = [kept, *(marker.path(datadir=self._datadir) for marker in MARKERS)]

        def keep(node: str) -> None:
            self._run(node, "keeping the present data", "keep", *paths)

        def replace(node: str) -> None:
            action = ["install_backup", str(uuid.uuid4())] if node == first else ["await_sst"]
            self._run(node, "replacing the data", *action, *paths)

        def discard() -> None:
            self._run(first, "removing the unpacked backup", "discard")

        def start() -> None:
            discard()
            job.start_database()
            self._session.pacemaker.wait("the state transfers", self._unsynced)

        unpack = partial(self._run, first, "preparing the backup", "unpack", f"{INCOMING}/{STREAM}")
        return RestorePlan(
            uploads={first: [STREAM]},
            space=[need for node in self._nodes for need in self._space(node, job.parts[STREAM], kept)],
            staging=Staging(first, f"{self._datadir}.restore", discard),
            prepare=[Step(f"Unpack and prepare the backup on {first}", unpack, undo=nothing_to_undo)],
            replace=[
                Step("Stop Galera on all nodes", job.stop_database),
                Step(f"Keep each node's present data in {kept}", partial(call_each, keep, self._nodes)),
                Step(f"Give {first} the backup, and empty the other nodes", partial(call_each, replace, self._nodes)),
                Step("Start Galera, and wait until every member is Synced", start),
            ],
            kept=f"The earlier data is in {kept} on each node.",
        )

    def _space(self, node: str, size: int, kept: str) -> list[Space]:
        answer = shell.run(self._cluster.remote, node, "galera_restore", "examine", self._datadir, self._user)
        can_link = shell.decode(node, answer, bool)
        if can_link:
            return [Space(node, self._datadir, size)]
        present = transfer.size_of(self._cluster, node, self._datadir)
        unpacked = size if node == self._nodes[0] else 0
        return [Space(node, kept, present + unpacked), Space(node, self._datadir, size - present)]

    def _unsynced(self) -> list[str]:
        synced = self._synced_members()
        return [f"Galera on {node} is not Synced" for node in self._nodes if node not in synced]

    def _run(self, node: str, title: str, action: str, *arguments: str) -> None:
        command = shell.command("galera_restore", action, self._datadir, self._user, *arguments)
        machines.run_to_completion(self._cluster, node, command, title)
