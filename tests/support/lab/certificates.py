"""Issue database server certificates from a test CA."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pymysql

from quorate.admin.workstation.cluster import File
from quorate.lab.docker.lab import Lab
from tests.support.lab.tables import DATABASE

TLS_DIR = "/etc/mysql/tls"
CA_DIR = "/root/tls"

# Clients verify the subjectAltName against the address that they connect to.
ISSUE = f"""\
set -eu
mkdir -p {CA_DIR} && cd {CA_DIR}
openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=quorate-lab -keyout ca.key -out ca.pem 2>/dev/null
for address in "$@"; do
  openssl req -newkey rsa:2048 -nodes -subj "/CN=$address" -keyout "$address.key" -out "$address.csr" 2>/dev/null
  echo "subjectAltName=IP:$address" > names
  openssl x509 -req -in "$address.csr" -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile names \\
    -out "$address.pem" 2>/dev/null
done
"""


def issue(lab: Lab) -> None:
    """Install ca.pem, node.pem and node.key in TLS_DIR on each node, readable only by the mysql user."""
    first = lab.nodes[0]
    lab.exec(first, ["sh", "-c", ISSUE, "issue", *map(lab.address, lab.nodes)], timeout=60)
    private_file = partial(File, owner="mysql", group="mysql", mode=0o400)
    for node in lab.nodes:
        address = lab.address(node)
        files = {"ca.pem": "ca.pem", "node.pem": f"{address}.pem", "node.key": f"{address}.key"}
        lab.exec(node, ["mkdir", "-p", TLS_DIR])
        lab.put(
            node,
            [private_file(f"{TLS_DIR}/{name}", _read(lab, f"{CA_DIR}/{source}")) for name, source in files.items()],
        )


def remove(lab: Lab) -> None:
    for node in lab.nodes:
        lab.exec(node, ["rm", "-rf", TLS_DIR, CA_DIR])


def assert_client_verifies_servers(lab: Lab, password: str, directory: Path) -> None:
    """Assert that the test user can connect to every node over TLS with certificate verification."""
    ca_file = directory / "ca.pem"
    ca_file.write_bytes(_read(lab, f"{TLS_DIR}/ca.pem"))
    for node in lab.nodes:
        ssl_options = {"ca": str(ca_file)}
        with pymysql.connect(host=lab.address(node), user=DATABASE, password=password, ssl=ssl_options) as connection:
            cursor = connection.cursor()
            cursor.execute("SHOW STATUS LIKE 'Ssl_cipher'")
            assert cursor.fetchone()[1] != ""  # type: ignore[index]


def _read(lab: Lab, path: str) -> bytes:
    return lab.exec(lab.nodes[0], ["cat", path]).out.encode()
