"""Load an untrusted SQL file into a temporary MariaDB or MySQL server.

The server and its client never run as root. The only way in is a socket in a private directory, and the only account
cannot use files, plugins or global variables (``scripts/mariadb.sql``). The client's own commands are turned off.
"""

from __future__ import annotations

import os
import pwd
import re
import secrets
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from importlib.resources import files
from itertools import islice
from pathlib import Path
from typing import IO, Any

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.clauses import with_hidden_clauses
from quorate.admin.workstation.ndb_schema.connection import Connection, quoted
from quorate.admin.workstation.ndb_schema.engines import is_ndb
from quorate.admin.workstation.ndb_schema.inspection import inspect
from quorate.admin.workstation.ndb_schema.rules import Finding
from quorate.admin.workstation.ndb_schema.schema import Schema
from quorate.lib.errors import Failed, Inconclusive, Unavailable
from quorate.lib.system.deadline import Deadline

TIMEOUT = 600
"""The default limit in seconds for loading a file, and for each query."""
MAX_SIZE = 4096
"""The default limit in MiB for the server's memory and files together. It is checked twice a second."""
_TEXT_SHARE = 8
"""This process holds several copies of a file or of a server's answer, so each may use only an eighth of MAX_SIZE."""
_MAX_REJECTIONS = 10_000
_START_TIMEOUT = 120
_DATABASE = "quorate_input"
_SYSTEM_DATABASES = ("information_schema", "mysql", "performance_schema", "sys", "ndbinfo")
_TRANSIENT_IDS = range(60578, 61184)
"""User IDs that no distribution assigns. See https://systemd.io/UIDS-GIDS/."""
_SCRIPTS = files(__package__) / "scripts"
_SERVER_OPTIONS = (
    *("--skip-networking", "--local-infile=0", "--event-scheduler=OFF", "--skip-log-bin", "--performance-schema=OFF"),
    *("--max-allowed-packet=1G", "--innodb-flush-log-at-trx-commit=0", "--skip-innodb-doublewrite"),
    # InnoDB stands in for NDB, so allow the substitution of engines, and rows that are too wide for InnoDB.
    *("--sql-mode=STRICT_ALL_TABLES", "--innodb-strict-mode=0"),
    # With this option and --skip-symbolic-links, the server ignores the clause DATA DIRECTORY, for which MariaDB
    # requires no privilege.
    "--innodb-file-per-table=0",
)
_FLAVOUR_OPTIONS = {
    "mariadb": (
        *("--skip-symbolic-links", "--skip-ssl", "--debug-no-sync", "--innodb-log-file-size=16M"),
        # Since 11.5, a table without a collation would get one that MySQL does not have.
        "--loose-character-set-collations=utf8mb4=utf8mb4_general_ci",
    ),
    "mysql": ("--loose-mysqlx=OFF", "--loose-restrict-fk-on-non-standard-key=OFF"),
}
_CLIENT_OPTIONS = (
    # In batch mode, --binary-mode turns off all client commands except DELIMITER and the choice of a character set.
    *("--no-defaults", "--batch", "--binary-mode", "--local-infile=0", "--skip-reconnect", "--user=root"),
    *("--skip-column-names", "--quick", "--default-character-set=utf8mb4", "--max-allowed-packet=1G"),
)
_ERROR = re.compile(r"ERROR(?: (\d+) \(\w+\))?(?: at line (\d+))?: (.*)")
_UNKNOWN_ENGINE = re.compile(r"Warning \(Code 1286\): .*'(.*)'")
_SHARED_LIMITS = (
    *(rules.NAME_LENGTH, rules.KEY_SIZE, rules.KEY_PARTS, rules.KEYS, rules.BLOB_DEFAULT, rules.CHECK_NAME),
    *(rules.AUTO_INCREMENT_KEY, rules.FK_INDEX_DROPPED),
)
"""The rules that the temporary server may enforce itself, with the same error code as NDB."""
_COUNTED = {
    "Com_savepoint": Finding(rules.SAVEPOINT, "", "", "NDB does not support savepoints"),
    "Com_create_temporary_table": Finding(
        rules.TEMPORARY, "", "", "NDB does not support temporary tables", fix="they are left out"
    ),
}
"""Statements that leave no trace in information_schema, by the status variable that counts them."""


@dataclass(frozen=True)
class Server:
    """A running temporary server. *process* has the arguments of ``subprocess.run`` that confine its *client*."""

    directory: Path
    client: str
    process: dict[str, Any]
    timeout: float
    max_size: int

    @property
    def connection(self) -> Connection:
        """A connection to the default database, which gets the tables for which the SQL file names no database."""
        return Connection(self.execute, _DATABASE)

    def execute(self, statements: str) -> str:
        """Run *statements*, and return the client's batch output. Raises Failed, or Inconclusive beyond a limit."""
        with tempfile.TemporaryFile() as output:
            done = self._run_client(statements.encode(errors="surrogateescape"), stdout=output, stderr=subprocess.PIPE)
            if done.returncode:
                message = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
                raise Failed(f"the temporary database server answered: {message}")
            output.seek(0)
            return output.read().decode(errors="surrogateescape")

    def load(self, sql: bytes, charset: str = "utf8mb4") -> Schema:
        """Replace the server's databases with the result of *sql*. Each rejected statement becomes a finding.

        *charset* is that of the default database. Raises like :meth:`execute`.
        """
        databases, before = self._state()
        drops = "".join(f"DROP DATABASE {quoted(name)};" for name in databases)
        self.execute(f"SET foreign_key_checks = 0; {drops} CREATE DATABASE {_DATABASE} CHARACTER SET {charset}")
        with tempfile.TemporaryFile("w+", encoding="utf-8", errors="replace") as output:
            options = ("--force", "--show-warnings", "--unbuffered", _DATABASE)
            done = self._run_client(sql, *options, stdout=output, stderr=output)
            output.seek(0)
            findings = list(dict.fromkeys(islice(_rejections(output), _MAX_REJECTIONS)))
        if done.returncode and not findings:
            raise Failed(f"{self.client} ended with status {done.returncode} while loading the file")
        databases, after = self._state()
        findings += [_COUNTED[name] for name in after if after[name] != before[name]]
        schema = with_hidden_clauses(inspect(self.connection, databases), sql, self.connection)
        return replace(schema, findings=(*findings, *schema.findings))

    def _state(self) -> tuple[list[str], dict[str, str]]:
        """Return the names of the non-system databases, and the server's counters for the statements in _COUNTED."""
        query = "SELECT 'database', schema_name FROM information_schema.schemata; SHOW GLOBAL STATUS LIKE 'Com%'"
        rows = Connection(self.execute, "information_schema").rows(query)
        databases = [value for name, value in rows if name == "database" and value not in _SYSTEM_DATABASES]
        return databases, {name: value for name, value in rows if name in _COUNTED}

    def _run_client(self, sql: bytes, *options: str, **streams: Any) -> subprocess.CompletedProcess[bytes]:
        no_tls = "--skip-ssl" if _flavour(self.client) == "mariadb" else "--ssl-mode=DISABLED"
        argv = ["prlimit", "--core=0", f"--fsize={max_text_bytes(self.max_size)}", "--"]
        argv += [self.client, *_CLIENT_OPTIONS, no_tls, f"--socket={self.directory}/socket", *options]
        try:
            done = subprocess.run(argv, input=sql, timeout=self.timeout, check=False, **self.process, **streams)
        except subprocess.TimeoutExpired:
            raise Inconclusive(f"the statements did not finish in {self.timeout:g} s; raise --timeout") from None
        except OSError as error:
            raise Unavailable(f"cannot run {argv[0]}: {error.strerror}") from None
        if done.returncode == -signal.SIGXFSZ:
            raise too_large(self.max_size)
        return done


def max_text_bytes(max_size: int) -> int:
    """Return the size of the largest file or answer that is read under a limit of *max_size* MiB."""
    return max_size * 2**20 // _TEXT_SHARE


def too_large(max_size: int) -> Inconclusive:
    """Return the error for a file that exceeds the limit of *max_size* MiB."""
    return Inconclusive(f"the file needs more than --max-size ({max_size} MiB); raise it, or use a dump without rows")


def _rejections(output: Iterable[str]) -> Iterator[Finding]:
    for line in output:
        if error := _ERROR.match(line):
            code, number, message = error.groups()
            rule = next((rule for rule in _SHARED_LIMITS if rule.error == code), rules.NOT_CHECKED)
            if code in ("1102", "1103") and re.search("'.{65,}'", message):
                rule = rules.NAME_LENGTH
            reason = f"the temporary server rejected this statement: {message}"
            if "_0900_" in message:
                reason += "; for a dump from MySQL, name its mysqld with --server"
            yield Finding(rule=rule, table="", column="", reason=reason, line=int(number or 0))
        elif (engine := _UNKNOWN_ENGINE.match(line)) and not is_ndb(engine[1]):
            yield Finding(rules.NOT_CHECKED, "", "", f"the temporary server does not have the engine {engine[1]}")


@contextmanager
def temporary_server(
    program: str | None = None, charset: str = "utf8mb4", timeout: float = TIMEOUT, max_size: int = MAX_SIZE
) -> Iterator[Server]:
    """Run *program*, or else the installed mariadbd or mysqld. Raises Unavailable if it does not start.

    The server and its files are removed when the block or this process ends. *timeout* is in seconds.
    If the server exceeds *max_size* MiB, it is killed, and the block's error becomes Inconclusive.
    """
    path = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/usr/libexec:/opt/mysql-cluster/bin"
    program = _find([program] if program else ["mariadbd", "mysqld"], path)
    flavour = _flavour(program)
    path = f"{Path(program).parent}:{path}"
    client = _find([flavour, "mariadb"], path)
    with tempfile.TemporaryDirectory(prefix="quorate-ndb-") as name, tempfile.TemporaryFile() as log:
        directory = Path(name)
        server = Server(
            directory=directory, client=client, process=_prepare(directory, path), timeout=timeout, max_size=max_size
        )
        argv = [
            *("sh", f"{name}/temporary_server.sh", name, str(max_size * 1024), flavour, program),
            *(f"--datadir={name}/data", f"--socket={name}/socket", f"--tmpdir={name}"),
            *(f"--secure-file-priv={name}/empty", f"--plugin-dir={name}/empty", f"--character-set-server={charset}"),
            *_SERVER_OPTIONS,
            *_FLAVOUR_OPTIONS[flavour],
        ]
        with subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True, **server.process
        ) as supervisor:
            try:
                has_started = _wait_for_start(replace(server, timeout=_START_TIMEOUT), supervisor)
                if not has_started:
                    lines = _last_lines(log) or ["no output"]
                    cause = next((line for line in lines if "[ERROR]" in line), lines[-1])
                    raise Unavailable(f"{program} did not start as an unprivileged user in {directory.parent}: {cause}")
                yield server
            except (Failed, Unavailable):
                if "too large" in _last_lines(log):
                    raise too_large(max_size) from None
                raise


def _last_lines(log: IO[bytes], size: int = 65536) -> list[str]:
    start = max(0, os.fstat(log.fileno()).st_size - size)
    return os.pread(log.fileno(), size, start).decode(errors="replace").strip().splitlines()


def _flavour(program: str) -> str:
    return "mariadb" if "maria" in Path(program).resolve().name else "mysql"


def _find(names: list[str], path: str) -> str:
    for name in names:
        if program := shutil.which(name, path=path):
            return os.path.abspath(program)
    raise Unavailable(
        f"{names[0]} was not found, and is needed to read SQL. "
        "Install mariadb-server-core and mariadb-client-core, which start no service, or name a mysqld with --server"
    )


def _prepare(directory: Path, path: str) -> dict[str, Any]:
    """Fill *directory*, and return the arguments of ``subprocess.run``.

    If this process runs as root, the directory is given to a user ID that no account has.
    """
    (directory / "empty").mkdir()
    for name in ("mariadb.sql", "mysql.sql", "temporary_server.sh"):
        (directory / name).write_bytes((_SCRIPTS / name).read_bytes())
    process = {"cwd": "/", "env": {"PATH": path, "HOME": str(directory), "TMPDIR": str(directory)}}
    if os.geteuid() != 0:
        return process
    user = secrets.choice(sorted(set(_TRANSIENT_IDS) - {account.pw_uid for account in pwd.getpwall()}))
    try:
        for entry in (*directory.iterdir(), directory):
            os.chown(entry, user, user)
    except OSError as error:
        raise Unavailable(f"cannot use the user ID {user}: {error.strerror}; run this as an ordinary user") from None
    return {**process, "user": user, "group": user, "extra_groups": []}


def _wait_for_start(server: Server, supervisor: subprocess.Popen[bytes]) -> bool:
    for _ in Deadline(time, _START_TIMEOUT).polls(0.05):
        if supervisor.poll() is not None:
            return False
        if not (server.directory / "socket").exists():
            continue
        try:
            # Check the account's privileges: after an error in its init file, a server may run with the original root
            # account.
            return "GRANT OPTION" not in server.execute("SHOW GRANTS")
        except Failed as error:
            if "ERROR 2002 " not in str(error):  # The server does not listen yet.
                raise Unavailable(str(error)) from None
    return False
