"""Certificates for a database's nodes, from an authority of the lab's own."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pymysql

from quorate.lab.cluster.lab import Lab
from quorate.lab.docker.archive import File
from tests.support.lab.tables import DATABASE

FOLDER = "/etc/mysql/tls"
AUTHORITY = "/root/tls"

# Whoever checks a certificate compares the name in it with the address that it connects to.
ISSUE = f"""\
set -eu
mkdir -p {AUTHORITY} && cd {AUTHORITY}
openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=quorate-lab -keyout ca.key -out ca.pem 2>/dev/null
for address in "$@"; do
  openssl req -newkey rsa:2048 -nodes -subj "/CN=$address" -keyout "$address.key" -out "$address.csr" 2>/dev/null
  echo "subjectAltName=IP:$address" > names
  openssl x509 -req -in "$address.csr" -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile names \\
    -out "$address.pem" 2>/dev/null
done
"""


def issue(lab: Lab) -> None:
    """Each node gets ca.pem, node.pem and node.key in FOLDER, for the database's user alone."""
    first = lab.nodes[0]
    lab.exec(first, ["sh", "-c", ISSUE, "issue", *map(lab.address, lab.nodes)], timeout=60)
    own = partial(File, owner="mysql", group="mysql", mode=0o400)
    for node in lab.nodes:
        address = lab.address(node)
        files = {"ca.pem": "ca.pem", "node.pem": f"{address}.pem", "node.key": f"{address}.key"}
        lab.exec(node, ["mkdir", "-p", FOLDER])
        lab.put(node, [own(f"{FOLDER}/{name}", _read(lab, f"{AUTHORITY}/{made}")) for name, made in files.items()])


def withdraw(lab: Lab) -> None:
    for node in lab.nodes:
        lab.exec(node, ["rm", "-rf", FOLDER, AUTHORITY])


def trusted_by_a_client(lab: Lab, password: str, folder: Path) -> None:
    """A client that wants to know whom it talks to is content with every node; *password* is the probe's."""
    authority = folder / "ca.pem"
    authority.write_bytes(_read(lab, f"{FOLDER}/ca.pem"))
    for node in lab.nodes:
        checked = {"ca": str(authority)}
        with pymysql.connect(host=lab.address(node), user=DATABASE, password=password, ssl=checked) as link:
            cursor = link.cursor()
            cursor.execute("SHOW STATUS LIKE 'Ssl_cipher'")
            assert cursor.fetchone()[1] != ""  # type: ignore[index]


def _read(lab: Lab, path: str) -> bytes:
    return lab.exec(lab.nodes[0], ["cat", path]).out.encode()
