"""mariabackup during a failure, and Keystone's downtime during a database failover."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab import downtime, sentinels
from tests.support.lab.tables import (
    DATABASE,
    assert_one_primary_component,
    kill_service,
    prepare_database,
    write,
)

pytestmark = pytest.mark.stage("incidents")

ROWS = 50
BACKUP = "/var/tmp/quorate-backup"

COUNT_BACKUP_ROWS = f"""\
set -eu
chown -R mysql: {BACKUP}
setsid mariadbd --no-defaults --user=mysql --datadir={BACKUP} --socket={BACKUP}/sock --pid-file={BACKUP}/pid \\
  --skip-networking </dev/null >{BACKUP}/log 2>&1 &
for turn in $(seq 100); do mariadb --socket={BACKUP}/sock -e 'SELECT 1' >/dev/null 2>&1 && break; sleep 0.2; done
mariadb --socket={BACKUP}/sock -NBe 'SELECT COUNT(*) FROM {DATABASE}.rows_written'
kill $(cat {BACKUP}/pid)
"""


def run(lab: Lab, node: str, script: str, timeout: float = 60) -> str:
    return lab.exec(node, ["sh", "-c", script], timeout=timeout).out


@pytest.fixture
def password(lab: Lab) -> str:
    """The test user's password. The test table holds ROWS rows from each node."""
    user_password = prepare_database(lab)
    for node in lab.nodes:
        write(lab, node, user_password, ROWS)
    return user_password


@pytest.mark.timeout(600)
def test_backup_survives_the_failure_of_another_member(lab: Lab, password: str) -> None:
    first, victim, backup_node = lab.nodes
    backup = f"rm -rf {BACKUP}; mariabackup --backup --galera-info --throttle=40 --user=root --target-dir={BACKUP} 2>&1"
    try:
        with ThreadPoolExecutor(1) as pool:
            done = pool.submit(run, lab, backup_node, backup, 300)
            time.sleep(2)
            kill_service(lab, "galera", victim)
            assert not done.done(), "the backup finished before the failure"
            write(lab, first, password, ROWS)
            assert "completed OK!" in done.result()
        assert "completed OK!" in run(lab, backup_node, f"mariabackup --prepare --target-dir={BACKUP} 2>&1", 120)
        assert int(run(lab, backup_node, COUNT_BACKUP_ROWS)) >= ROWS * len(lab.nodes)
        health.wait_serving(lab, 120)
        assert_one_primary_component(lab)
    finally:
        run(lab, backup_node, f"rm -rf {BACKUP}")


def test_keystone_responds_within_a_second_of_a_database_crash(lab: Lab) -> None:
    with sentinels.measuring(lab, True, Progress()):
        assert downtime.measure_keystone(lab, "galera") <= 1
