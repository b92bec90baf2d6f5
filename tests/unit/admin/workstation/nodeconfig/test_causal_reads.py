"""The rendered option files, with two real Galera members in network namespaces."""

from __future__ import annotations

import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pymysql
import pytest

from quorate.admin.workstation.nodeconfig.database import ACCOUNTS, GALERA_OPTIONS
from tests.support.bridged_hosts import BridgedHosts
from tests.support.mariadb import private_options
from tests.support.rendered_files import files
from tests.support.waiting import until

pytestmark = pytest.mark.root

# The namespace that has the address of each node in the topology.
HOSTS = {"a": "n1", "b": "n2"}
SMALL = "{galera: {innodb_log_file_size: 8M, wsrep_provider_options: gcache.size=8M}}"
CLIENT = "CREATE USER client; GRANT ALL ON nova.* TO client; CREATE TABLE nova.servers (id INT PRIMARY KEY)"
LAG_SECONDS = 2
MEMBER_IDS = ("11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222")
LAST_VIEW = f"""#vwbeg
view_id: 3 {MEMBER_IDS[0]} 2
bootstrap: 0
member: {MEMBER_IDS[0]} 0
member: {MEMBER_IDS[1]} 0
#vwend
"""


class Member:
    """The server of *node*, with its files in *home*."""

    def __init__(self, hosts: BridgedHosts, node: str, home: Path) -> None:
        self.data = home / "data"
        self.socket = home / "socket"
        self._log = home / "log.err"
        self.rendered = files(node, tls="none", config=SMALL)
        self.options = [f"--defaults-file={home}/my.cnf", *private_options(home), f"--log-error={self._log}"]
        self._hosts = hosts
        self._host = HOSTS[node]
        (home / "my.cnf").write_text(self.rendered[GALERA_OPTIONS])

    def start(self, stack: ExitStack, *options: str) -> None:
        with self._hosts.on(self._host):
            self.server = stack.enter_context(subprocess.Popen(["/usr/sbin/mariadbd", *self.options, *options]))
        stack.callback(self.server.kill)

    def wait_until_synced(self) -> None:
        until(lambda: self.server.poll() is not None or self._is_synced(), 40)
        assert self.server.poll() is None, self._log.read_text()[-5000:]

    def _is_synced(self) -> bool:
        return "Synced" in self.as_root("SHOW STATUS LIKE 'wsrep_local_state_comment'", check=False)

    def as_root(self, statements: str, *, check: bool = True) -> str:
        argv = ["mariadb", "--no-defaults", f"--socket={self.socket}"]
        return subprocess.run(argv, input=statements, capture_output=True, text=True, timeout=60, check=check).stdout

    def connect(self, user: str) -> pymysql.connections.Connection[pymysql.cursors.Cursor]:
        return pymysql.connect(unix_socket=str(self.socket), user=user, autocommit=True, read_timeout=60)


@pytest.fixture
def members(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Member, Member]]:
    """Both members recover a primary component from the same files, because a join would need MariaDB's SST scripts."""
    if not os.path.exists("/usr/lib/galera/libgalera_smm.so"):
        pytest.skip("needs galera-4")
    with closing(BridgedHosts()) as hosts, ExitStack() as stack:
        hosts.add_own_addresses()
        first, second = (Member(hosts, node, tmp_path_factory.mktemp(node)) for node in HOSTS)
        subprocess.run(["mariadb-install-db", *first.options, "--skip-test-db"], capture_output=True, check=True)
        first.start(stack, "--wsrep-new-cluster")
        first.wait_until_synced()
        first.as_root(f"{first.rendered[ACCOUNTS]}\n{CLIENT}; SHUTDOWN")
        first.server.wait(60)
        shutil.copytree(first.data, second.data)
        for member, member_id in zip((first, second), MEMBER_IDS, strict=True):
            (member.data / "gvwstate.dat").write_text(f"my_uuid: {member_id}\n{LAST_VIEW}")
            member.start(stack)
        first.wait_until_synced()
        second.wait_until_synced()
        yield first, second


def test_a_client_sees_its_commit_after_it_has_moved_to_a_server_that_lags(members: tuple[Member, Member]) -> None:
    old_writer, new_writer = members
    with (
        new_writer.connect("root") as blocker,
        old_writer.connect("client") as before,
        new_writer.connect("client") as after,
    ):
        blocker.query("FLUSH TABLES WITH READ LOCK")
        before.query("INSERT INTO nova.servers VALUES (1)")
        end_of_lag = threading.Timer(LAG_SECONDS, blocker.query, ["UNLOCK TABLES"])
        end_of_lag.start()
        try:
            rows = after.cursor().execute("SELECT id FROM nova.servers")
        finally:
            end_of_lag.join()
    assert rows == 1
