"""Back up MySQL Cluster with START BACKUP, and restore it with ndb_restore.

A restore loads the backup into empty data nodes, so the checkpoint numbers begin again. The SQL nodes are stopped
meanwhile. They keep their accounts and stored procedures, and replace their table definitions when they start.

Invariant: the files of a data node are renamed, and never deleted.
Source: https://dev.mysql.com/doc/refman/8.4/en/mysql-cluster-programs-ndb-restore.html
"""

from __future__ import annotations

import os.path
import re
import time
from contextlib import suppress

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
from quorate.admin.workstation.deploy.ndb.setup import NdbSetup
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.deploy.services import accounts
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.steps import Step, nothing_to_undo
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.common import sql_readiness
from quorate.agents.common.parameters import parse_peers
from quorate.agents.common.rebuild import REBUILDING
from quorate.agents.common.recovery import TIMELINE_COPY
from quorate.agents.ndb import config
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed, Problem
from quorate.lib.untrusted import printable

_BAN = "quorate-restore-data-nodes"
_SURVEY_TIMEOUT = 120.0
_PART = re.compile(r"ndb-([1-9][0-9]{0,2})\.tar\.gz")
_STATUSES = "SELECT JSON_OBJECTAGG(node_id, status) FROM ndbinfo.nodes"
_USED_MEMORY = "SELECT MAX(used) FROM ndbinfo.memoryusage WHERE memory_type = 'Data memory'"
_OTHER_TABLES = (
    "SELECT CONCAT(table_schema, '.', table_name) FROM information_schema.tables WHERE engine <> 'ndbcluster' "
    "AND table_schema NOT IN ('mysql', 'sys', 'ndbinfo', 'performance_schema') LIMIT 1"
)
# This query lists the NDB tables that an SQL node does not know yet. The DELETE matches no row and only tests for write
# access: after a restore, an SQL node refuses writes until it has replaced its table definitions.
_MISSING_TABLES = (
    f"DELETE FROM {sql_readiness.TABLE} WHERE node = ''; "
    "SELECT CAST(CONCAT(database_name, '.', table_name) AS BINARY) FROM ndbinfo.dictionary_tables "
    "WHERE database_name NOT IN ('mysql', 'sys') AND table_name NOT LIKE 'NDB$%' AND table_name NOT LIKE '#sql%' "
    "EXCEPT SELECT CAST(CONCAT(table_schema, '.', table_name) AS BINARY) FROM information_schema.tables "
    "WHERE engine = 'ndbcluster'"
)


class _DataNodes:
    """The configuration of the data nodes of *site*. Sizes are in bytes, for one node."""

    def __init__(self, site: Site) -> None:
        service = site.services["ndb-data"]
        parameters = service.parameters
        management = site.services["ndb-mgmd"].parameters
        pairs = (option.partition("=") for option in management["options"].split())
        options = {name.lower(): value for name, _, value in pairs}
        peers = parse_peers(parameters["peers"])
        self.ids = {node: config.node_id(config.FIRST_DATA_ID, peers, node) for node in peers}
        self.groups = len(config.groups(peers, int(parameters["replicas"])))
        self.user = parameters["user"]
        self.datadir = parameters["datadir"].rstrip("/")
        self.backup_dir = options.get("backupdatadir", self.datadir)
        self.bin_dir = os.path.dirname(parameters["binary"])
        self.memory = _size(options.get("datamemory", management["data_memory"]))
        self.redo_log = (
            _size(options.get("nooffragmentlogparts", "4"))
            * _size(options.get("nooffragmentlogfiles", management["redo_files"]))
            * _size(options.get("fragmentlogfilesize", "16M"))
        )
        self._peers = peers
        self._parameters = parameters

    def tool_options(self, node: str) -> list[str]:
        """Return the options with which NDB's tools connect on *node*. They use a certificate if there is one."""
        servers = config.connectstring(self._peers, int(self._parameters["management_port"]), node)
        return [f"--ndb-connectstring={servers}", f"--ndb-tls-search-path={self._parameters['certificates']}"]


class Ndb:
    """The :class:`~.engine.Engine` for MySQL Cluster. A backup has one part from each running data node."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._cluster = session.cluster
        self._data = _DataNodes(session.site)

    def dump(self) -> Dump:
        """Write all NDB tables, as they are when the backup ends, to OUTGOING. Raises Failed."""
        data = self._data
        pacemaker = self._session.running_pacemaker()
        server, started = pacemaker.retry("the data nodes to be started or stopped", self._survey, _SURVEY_TIMEOUT)
        # Skip the stopped data nodes. They write no part of the backup, so a full or broken disk there does not matter.
        hosts = [node for node, number in data.ids.items() if number in started and node in self._session.running]
        memory = shell.decode(server, accounts.sql(self._cluster, server, _USED_MEMORY), int)
        if table := printable(accounts.sql(self._cluster, server, _OTHER_TABLES).strip()[:200]):
            self._session.progress.note(f"warning: the backup omits the tables that are not in NDB, such as {table}")
        # Use the time as the backup's number. NDB's own numbers begin again after a restore, and could then name a
        # backup that exists.
        number = str(int(time.time()))

        def run(node: str, action: str, *arguments: str) -> str:
            words = (action, data.user, data.backup_dir, number, *arguments)
            return shell.run(self._cluster.remote, node, "ndb_backup", *words, timeout=machines.LONG_TIMEOUT)

        def prepare(node: str) -> None:
            try:
                run(node, "begin")
                # Require space for the whole database, because a data node writes all its rows while its peers are
                # down.
                transfer.require_space(
                    self._cluster, [Space(node, path, memory) for path in (data.backup_dir, OUTGOING)]
                )
                transfer.make_empty(self._cluster, [node], OUTGOING)
            except Failed as failure:
                raise Failed(
                    f"{failure}\nEvery running data node takes part in NDB's backup. "
                    f"To back up without {node}, first run: crm --wait node standby {node}"
                ) from None

        def pack(node: str) -> Part | None:
            name = f"ndb-{data.ids[node]}.tar.gz"
            size = run(node, "pack", f"{OUTGOING}/{name}")
            return None if size.strip() == "null" else Part(name, node, shell.decode(node, size, int))

        try:
            call_each(prepare, hosts)
            run(server, "take", data.bin_dir, *data.tool_options(server))
            started |= self._started(server)
            parts = [part for part in call_each(pack, hosts).values() if part]
        finally:
            for host in hosts:
                # If this cleanup fails, the next backup removes the remaining files.
                with suppress(Failed):
                    run(host, "end")
        # Require a part from every started data node, because ndb_restore would not notice that rows are missing.
        if missing := started - {data.ids[part.node] for part in parts}:
            raise Failed(f"the part of data node {min(missing)} is missing. Try again when `quorate status` is OK")
        return Dump(parts, {"backup-id": number, "memory": str(memory * data.groups)})

    def _survey(self) -> tuple[str, set[int]]:
        """Return the node of an SQL server that works, and the ids of the started data nodes. Raises Failed."""
        failures = []
        for server in self._session.running_pacemaker().hosts_of("ndb-sql"):
            try:
                return server, self._started(server)
            except Failed as failure:
                failures.append(failure)
        raise failures[0]

    def _started(self, server: str) -> set[int]:
        statuses = shell.decode(server, accounts.sql(self._cluster, server, _STATUSES), dict[int, str])
        for number, status in statuses.items():
            if status != "STARTED":
                raise Failed(f"data node {number} is starting or stopping. Try again when it has finished")
        return set(statuses)

    def plan_restore(self, job: RestoreJob) -> RestorePlan:
        """Return the steps for *job*. The database need not work. Raises Problem if the backup does not fit."""
        data = self._data
        restore = _Restore(self._session, data, job)
        memory = _detail(job, "memory") // data.groups
        if memory > data.memory:
            raise Problem(
                f"the backup needs {-(-memory // 2**20)} MiB of DataMemory, but the data nodes have "
                f"{data.memory >> 20} MiB, so nothing was changed. "
                "Raise services.ndb-mgmd.parameters.data_memory, and run `quorate deploy`"
            )
        NdbSetup(self._cluster, self._session.site).require_mounted(data.ids)
        # Require space for the redo log and the local checkpoints, which take up to twice the size of the rows.
        space = [Space(node, data.datadir, data.redo_log + 2 * memory) for node in data.ids]
        kept = f"{data.datadir}/ndb_*_fs.before-restore-{job.id}"
        return RestorePlan(
            uploads={restore.node: sorted(job.parts)},
            space=[*space, Space(restore.node, data.datadir, sum(job.parts.values()))],
            staging=Staging(restore.node, f"{data.datadir}/quorate-restore", restore.discard),
            prepare=[Step(f"Unpack and test the backup on {restore.node}", restore.unpack, undo=nothing_to_undo)],
            replace=[
                Step("Stop the SQL nodes", job.stop_database),
                Step(
                    "Restart the data nodes empty, and load the backup",
                    restore.load,
                    details=[f"Each keeps its present data in {kept}."],
                    is_done=restore.is_loaded,
                ),
                Step("Start the SQL nodes, and wait until each has all tables", restore.finish),
            ],
            kept=f"The previous data is in {kept} on each node.",
        )


class _Restore:
    """The steps of the restore *job*.

    All parts of the backup are loaded from one *node*, so the backup may come from a cluster with other nodes.
    """

    def __init__(self, session: Session, data: _DataNodes, job: RestoreJob) -> None:
        numbers = [match[1] for match in map(_PART.fullmatch, sorted(job.parts)) if match]
        if not numbers or len(numbers) != len(job.parts):
            raise Problem("the archive's parts are not those of NDB's data nodes, so nothing was changed")
        self.node = next(iter(data.ids))
        self._session = session
        self._cluster = session.cluster
        self._data = data
        self._job = job
        self._backup = (data.bin_dir, str(_detail(job, "backup-id")), " ".join(numbers))
        self._loaded = f"{INCOMING}/loaded-{job.id}"

    def _run(self, node: str, title: str, action: str, *arguments: str) -> None:
        command = shell.command("ndb_restore", action, self._data.user, self._data.datadir, *arguments)
        machines.run_to_completion(self._cluster, node, command, title)

    def unpack(self) -> None:
        self._run(self.node, "unpacking the backup", "unpack", *self._backup, INCOMING)

    def is_loaded(self) -> bool:
        """Return whether the backup is completely loaded. A load can finish after the run that began it was killed."""
        return self._cluster.exec(self.node, ["test", "-e", self._loaded], check=False).rc == 0

    def load(self) -> None:
        """Load the backup. Each attempt empties the data nodes first, because ndb_restore fails if a table exists."""
        pacemaker = self._session.pacemaker
        resource = objects.primitive_of(pacemaker.cib(), "ndb-data")
        pacemaker.ban(_BAN, [resource])
        # If the timeline's copy or the marker of a rebuild exists, the agent refuses to create an empty cluster. So
        # both files are set aside with the data.
        markers = (TIMELINE_COPY.path(datadir=self._data.datadir), REBUILDING.path(resource))
        for node in self._data.ids:
            self._run(node, "setting the data aside", "set-aside", self._job.id, *markers)
            pacemaker.forget_failures([resource], node)
        pacemaker.ban(_BAN, [])
        pacemaker.wait_started([resource])
        self._run(self.node, "ndb_restore", "load", *self._backup, self._loaded, *self._data.tool_options(self.node))

    def finish(self) -> None:
        self._job.start_database()
        self._session.pacemaker.wait("the SQL nodes to find the tables", self._missing_tables)
        self.discard()

    def discard(self) -> None:
        self._run(self.node, "removing the unpacked backup", "end")

    def _missing_tables(self) -> list[str]:
        return [
            f"{node} lacks {printable(table[:200])}"
            for node in self._session.site.services["ndb-sql"].hosts
            for table in accounts.sql(self._cluster, node, _MISSING_TABLES).splitlines()
        ]


def _detail(job: RestoreJob, name: str) -> int:
    text = job.details.get(name, "")
    if not re.fullmatch(r"[0-9]{1,18}", text):
        raise Problem(f"the archive has no valid {name} for NDB, so nothing was changed")
    return int(text)


def _size(text: str) -> int:
    match = re.match(r"([0-9]{1,18}) *([KMG]?)", text.upper())
    if not match:
        raise Problem(f"services.ndb-mgmd.parameters: {text!r} is not a whole number with K, M or G")
    return int(match[1]) << {"": 0, "K": 10, "M": 20, "G": 30}[match[2]]
