"""The readiness check of Galera and of NDB's SQL nodes: an unprivileged account commits a write to its node's row.

Status variables would miss a read lock, ``read_only`` for clients, and a hung disk.
The design follows ``pt-heartbeat``.
"""

from __future__ import annotations

from quorate.agents.common.sql_monitor import REPAIR, read_account
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes import mysql, mysql_client
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline

ACCOUNT = "quorate_readiness"
TABLE = "quorate_readiness.writes"
# Each node has its own row, so that the checks never conflict in Galera's certification.
WRITE = f"INSERT INTO {TABLE} (node, checks) VALUES (X'{{node}}', 1) ON DUPLICATE KEY UPDATE checks = checks + 1"
# Limit the test write's wait for locks. Otherwise the writes of checks that have timed out would pile up.
LIMIT_WAITS = "SET SESSION autocommit = 1, lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds}"
LOCK_WAIT_TIMEOUT = 1205
# MAX_USER_CONNECTIONS of the readiness check's database account. Only unfinished test writes can reach this limit.
# Quorate sets no other limit on the account.
CONNECTIONS = 8
PILED_UP = f"'max_user_connections' resource (current value: {CONNECTIONS})"
# The MySQL errors that mean that the test table is not set up: the database, the table or a column is missing, the
# account lacks a privilege, or an additional column needs a value.
NOT_SET_UP = (1044, 1049, 1054, 1142, 1143, 1146, 1364)
SET_UP = "run 'quorate config render', install.sh and accounts.sql again"
# Seconds for the queries that find out why the test write waits. These queries delay the check's result.
DIAGNOSIS_TIMEOUT = 0.5


class WriteWaits(HealthCheckError):
    """The test write has not committed. *timed_out* is false if the server ended its wait for a lock."""


def commit_write(agent: Daemon, evidence: str, deadline: Deadline) -> str:
    """Commit a write on the local server, and return the last value of the query *evidence* in the same session.

    Raises:
        Unverified: The resource is unmanaged, or the account or its table is unusable.
        OcfError: DEGRADED, if the server refuses the write.
        HealthCheckError: The server does not answer. :class:`WriteWaits` if the write does not finish in time.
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
        rows = mysql_client.query(agent.host, socket, user, evidence, deadline, password=password, before=before)
    except mysql.SqlError as error:
        if error.code in mysql.ACCOUNT_LIMITS and PILED_UP in error.detail:
            raise WriteWaits("Earlier test writes have not finished", timed_out=True) from None
        if isinstance(error, mysql.LoginRefused) or error.code in (*NOT_SET_UP, *mysql.ACCOUNT_LIMITS):
            reason = f"Writes are not verified: to repair the account {user}@localhost, {REPAIR}; {error.detail}"
            raise Unverified(reason) from None
        if error.code == LOCK_WAIT_TIMEOUT:
            raise WriteWaits("A test write timed out waiting for a lock") from None
        raise OcfError(DEGRADED, with_disk_state(agent, f"The server refuses writes: {error.detail}")) from None
    except HealthCheckError as error:
        if error.timed_out:
            raise WriteWaits(f"A test write did not commit within {deadline.length:.0f} s", timed_out=True) from None
        raise
    return rows[0][-1] if rows else ""


def explain_wait(agent: Daemon, error: WriteWaits, cause: str | HealthCheckError) -> OcfError:
    """Return the DEGRADED result for *error*.

    *cause* is what blocks the write, "" if the server shows nothing, or the error of the query for the cause.
    """
    if isinstance(cause, HealthCheckError):
        cause = f"{error.detail}, and the server did not say why: {cause.detail}"
    return OcfError(DEGRADED, with_disk_state(agent, cause or f"{error.detail}, and no blocking session was found"))


def disk_problem(agent: Daemon) -> str:
    """Say that the file system of the parameter ``datadir`` lacks space or inodes or is read-only, or return ""."""
    datadir = agent.params.text("datadir")
    try:
        obstacle = agent.host.files.write_obstacle(datadir)
    except OSError:
        return ""
    return f"The disk of {datadir} {obstacle}" if obstacle else ""


def with_disk_state(agent: Daemon, problem: str) -> str:
    """Return *problem*, which may be "", after the :func:`disk_problem` if there is one."""
    return ". ".join(filter(None, (disk_problem(agent), problem)))
