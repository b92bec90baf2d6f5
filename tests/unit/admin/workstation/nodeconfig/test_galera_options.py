"""The rendered option file, with a real Galera member in a network namespace."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing

import pytest

from quorate.admin.workstation.nodeconfig.database import ACCOUNTS, GALERA_OPTIONS
from tests.support.bridged_hosts import BridgedHosts
from tests.support.mariadb import private_options
from tests.support.rendered_files import files
from tests.support.waiting import until

pytestmark = pytest.mark.root
Sql = Callable[[str], str]
REFUSED = "ERROR 4165"


@pytest.fixture(scope="module")
def sql(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sql]:
    """Runs statements as root in the database nova, and returns the errors."""
    if not os.path.exists("/usr/lib/galera/libgalera_smm.so"):
        pytest.skip("needs galera-4")
    home = tmp_path_factory.mktemp("galera")
    small = "{galera: {innodb_log_file_size: 8M, wsrep_provider_options: gcache.size=8M}}"
    rendered = files("a", tls="none", config=small)
    (home / "my.cnf").write_text(rendered[GALERA_OPTIONS])
    options = [f"--defaults-file={home}/my.cnf", *private_options(home), f"--log-error={home}/log"]
    socket = f"--socket={home}/socket"

    def run(statements: str, database: str = "nova") -> str:
        argv = ["mariadb", "--no-defaults", socket, f"--database={database}"]
        return subprocess.run(argv, input=statements, capture_output=True, text=True, timeout=60, check=False).stderr

    with closing(BridgedHosts()) as hosts:
        hosts.add_own_addresses()
        with hosts.on("n1"):
            subprocess.run(["mariadb-install-db", *options, "--skip-test-db"], capture_output=True, check=True)
            server = subprocess.Popen(["/usr/sbin/mariadbd", *options, "--wsrep-cluster-address=gcomm://"])
        try:
            until(lambda: not run("SELECT * FROM db", "mysql"), 60)
            assert run(rendered[ACCOUNTS], "mysql") == ""
            yield run
        finally:
            server.kill()
            server.wait()


@pytest.mark.parametrize("engine", ["MyISAM", "Aria", "MEMORY"])
def test_write_to_an_unreplicated_table_is_refused(sql: Sql, engine: str) -> None:
    assert sql(f"CREATE OR REPLACE TABLE t (i INT) ENGINE={engine}") == ""
    assert REFUSED in sql("INSERT INTO t VALUES (1)")
    assert sql("SELECT * FROM t; DROP TABLE t") == ""


def test_write_of_a_session_without_replication_is_refused(sql: Sql) -> None:
    assert sql("CREATE OR REPLACE TABLE t (i INT)") == ""
    assert REFUSED in sql("SET wsrep_on = OFF; INSERT INTO t VALUES (1)")


@pytest.mark.parametrize(
    "statements",
    [
        "CREATE OR REPLACE TABLE t (i INT); INSERT INTO t SELECT COUNT(*) FROM information_schema.tables",
        "CREATE TEMPORARY TABLE t (i INT) ENGINE=MEMORY; INSERT INTO t VALUES (1)",
        "CREATE USER other; GRANT SELECT ON nova.* TO other; DROP USER other",
        # This is how mariadb-upgrade writes.
        "SET sql_log_bin = 0, wsrep_on = OFF; UPDATE mysql.db SET Select_priv = Select_priv",
    ],
)
def test_other_writes_succeed(sql: Sql, statements: str) -> None:
    assert sql(statements) == ""
