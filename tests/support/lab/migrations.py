"""Create OpenStack schemas by running the services' own migrations against InnoDB."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from docker.models.containers import Container

from quorate.lab.docker import engine
from quorate.lab.images.layers import IMAGE_LABEL

SOCKET = "/run/mysqld/mysqld.sock"

DATABASES = {
    "keystone": ("database", "keystone-manage --config-file {file} db_sync"),
    "nova_api": ("api_database", "nova-manage --config-file {file} api_db sync"),
    "nova": ("database", "nova-manage --config-file {file} db sync --local_cell"),
    "nova_cell0": ("database", "nova-manage --config-file {file} db sync --local_cell"),
    "glance": ("database", "glance-manage --config-file {file} db_sync"),
    "placement": ("placement_database", "placement-manage --config-file {file} db sync"),
    "neutron": ("database", "neutron-db-manage --config-file {file} upgrade heads"),
    "cinder": ("database", "cinder-manage --config-file {file} db sync"),
}
"""Maps each database to the configuration section that holds its URL, and to its migration command."""

_PACKAGES = "glance-common placement-common neutron-common cinder-common"
_INSTALL = f"""\
set -eu
export DEBIAN_FRONTEND=noninteractive
echo 'dbconfig-common dbconfig-common/dbconfig-install boolean false' | debconf-set-selections
apt-get -q update
apt-get -q -y install {_PACKAGES}
install -d -o mysql /run/mysqld
mariadb-install-db --no-defaults --user=mysql --datadir=/srv/plain --skip-test-db
setsid mariadbd --no-defaults --user=mysql --datadir=/srv/plain --socket={SOCKET} --skip-networking \\
  --innodb-flush-log-at-trx-commit=0 </dev/null >/srv/log 2>&1 &
for turn in $(seq 150); do if mariadb --execute='SELECT 1' >/dev/null 2>&1; then exit 0; fi; sleep 0.2; done
tail -n 5 /srv/log; exit 1
"""


@dataclass(frozen=True)
class InnodbServer:
    """A container with the OpenStack management commands and a private MariaDB server."""

    container: Container

    def run(self, script: str) -> str:
        """Run a shell script that must succeed, and return its standard output."""
        done = self.container.exec_run(["sh", "-c", script], demux=True)
        out, err = ((part or b"").decode(errors="replace") for part in done.output)
        assert done.exit_code == 0, f"{err[-1500:]}{out[-1500:]}"
        return out

    def dump(self, database: str) -> str:
        """Run the migrations of *database*, and return a dump of its tables."""
        section, migrate = DATABASES[database]
        file = f"/srv/{database}.conf"
        url = f"mysql+pymysql://root@localhost/{database}?unix_socket={SOCKET}"
        self.run(f"mariadb --execute='CREATE DATABASE IF NOT EXISTS {database} CHARACTER SET utf8'")
        self.run(f"printf '[{section}]\\nconnection = {url}\\n' >{file}; {migrate.format(file=file)}")
        return self.run(f"mariadb-dump --skip-comments --no-data {database}")


@contextmanager
def innodb_server(image: str) -> Iterator[InnodbServer]:
    """Start a temporary container of *image*. It uses the host network to install packages."""
    container = engine.connect().containers.run(
        image,
        ["sleep", "infinity"],
        entrypoint=[],
        detach=True,
        network_mode="host",
        labels={IMAGE_LABEL: "tables"},
    )
    try:
        server = InnodbServer(container)
        server.run(_INSTALL)
        yield server
    finally:
        container.remove(force=True)
