"""With the rendered URL and the installed plugin, a service sends no login to a database that does not offer TLS."""

from __future__ import annotations

import re
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from quorate.admin.installer import contents
from quorate.admin.installer.snapshots import PYTHON
from quorate.admin.installer.tree import write_tree
from tests.support.fake_tls import issue
from tests.support.galera_node import packet
from tests.support.rendered_files import NOVA, files

# It offers all capabilities except TLS.
GREETING = packet(
    0,
    b"\x0a10.11\0\1\0\0\0saltsalt\0\xff\xf7\x21\2\0\xff\xff\x15" + bytes(10) + b"saltsaltsalt\0mysql_native_password\0",
)
CONNECT = "import sqlalchemy, sys; sqlalchemy.create_engine(sys.argv[1]).connect()"
DATABASES = {
    "galera": {"services": "{galera: {}, nova-api: {}}"},
    "ndb": {"services": "{ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}, nova-api: {}}", "config": "{ndb-commits: durable}"},
}


@pytest.fixture(scope="module")
def site_packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("node")
    write_tree(root, contents.system_files())
    return root / contents.site_directory()


@pytest.mark.parametrize("python", [PYTHON, sys.executable], ids=["debian", "pypi"])
@pytest.mark.parametrize("database", DATABASES)
def test_no_login_is_sent_without_tls(site_packages: Path, tmp_path: Path, python: str, database: str) -> None:
    if subprocess.run([python, "-c", "import pymysql, sqlalchemy"], capture_output=True, check=False).returncode:
        pytest.skip("needs python3-pymysql and python3-sqlalchemy")
    query = re.findall(r"pymysql://\S+\?(\S+)", files("a", **DATABASES[database])[NOVA])[0]
    query = query.replace("/etc/nova/quorate-tls/ca.pem", f"{issue(tmp_path, 'ca')}-cert")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        url = f"mysql+pymysql://nova:secret@127.0.0.1:{listener.getsockname()[1]}/nova?{query}"
        with subprocess.Popen([python, "-Bc", CONNECT, url], cwd=site_packages, stderr=subprocess.PIPE) as client:
            connection, _ = listener.accept()
            with connection:
                connection.sendall(GREETING)
                received = connection.recv(4096)
            _, error = client.communicate()
    assert received == b""
    assert b"The database server does not offer TLS" in error


def test_a_site_without_tls_does_not_load_the_plugin() -> None:
    assert "quorate_tls" not in files("a", tls="sst", **DATABASES["galera"])[NOVA]
