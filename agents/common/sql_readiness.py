"""The readiness check of Galera and of NDB's SQL nodes: an unprivileged account commits a write to its node's row.

Status variables would miss a read lock, ``read_only`` for clients, and a hung disk.
The design follows ``pt-heartbeat``.
"""

from __future__ import annotations

from quorate.agents.common.sql_monitor import read_account
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes import mysql
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline

ACCOUNT = "quorate_readiness"
TABLE = "quorate_readiness.writes"
# Each node has its own row, so that the checks never conflict in Galera's certification.
WRITE = f"INSERT INTO {TABLE} (node, checks) VALUES (X'{{node}}', 1) ON DUPLICATE KEY UPDATE checks = checks + 1"
# Without a limit, the writes would wait for a lock long after the check has gone, and pile up.
LIMIT_WAITS = "SET SESSION autocommit = 1, lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds}"
LOCK_WAIT_TIMEOUT, USER_LIMIT_REACHED = 1205, 1226
# No such database, table or column, or no privilege for it.
NOT_SET_UP = (1044, 1049, 1054, 1142, 1143, 1146)
SET_UP = "run 'quorate config render', install.sh and accounts.sql again"


def commit_write(agent: Daemon, evidence: str, deadline: Deadline) -> str:
    """Commit a write on the local server, and return the last value of the query *evidence* in the same session.

    Raises:
        Unverified: The resource is unmanaged, or the account or its table is missing.
        OcfError: DEGRADED, if the server refuses the write.
        HealthCheckError: It does not answer in time.
    """
    path = agent.params.text("readiness_file")
    try:
        user, password = read_account(agent.host, path, "readiness_file", ACCOUNT)
    except OcfError as error:
        raise Unverified(f"Writes are not verified: {error.reason}; {SET_UP}") from None
    if not agent.may_change("commit a test write"):
        raise Unverified("Writes are not verified while the resource is unmanaged")
    write = WRITE.format(node=agent.node().encode().hex())
    before = (LIMIT_WAITS.format(seconds=max(1, int(deadline.remaining()) - 1)), write)
    socket = agent.params.text("socket")
    try:
        rows = mysql.query(agent.host, socket, user, evidence, deadline, password=password, before=before)
    except mysql.SqlError as error:
        if isinstance(error, mysql.LoginRefused) or error.code in NOT_SET_UP:
            raise Unverified(f"Writes are not verified: {error.detail}; {SET_UP}") from None
        if error.code == USER_LIMIT_REACHED:
            raise mysql.SqlError(error.code, "earlier test writes have not finished", timed_out=True) from None
        if error.code == LOCK_WAIT_TIMEOUT:
            cause = "A lock blocks writes, such as a backup's FLUSH TABLES WITH READ LOCK: see SHOW PROCESSLIST"
            raise OcfError(DEGRADED, cause) from None
        raise OcfError(DEGRADED, f"The server refuses writes: {error.detail}") from None
    return rows[0][-1] if rows else ""
