"""Write the fixtures of 0.4.0 to the directory in the first argument. Run this with the code of that release.

It imports that release's test helpers, so it does not work with today's. See ../README.md.
"""

import json
import subprocess
import sys
import tarfile
import tempfile
import time
from importlib import import_module
from pathlib import Path

import pytest

import quorate
from quorate.cli.main import main
from tests.support.deploy import workstation as workstations
from tests.support.deploy.machines import Machine, State, _with_history

# That release has these simulations only in its test modules.
test_backup = import_module("tests.unit.admin.workstation.deploy.test_backup")
test_ndb_restore = import_module("tests.unit.admin.workstation.deploy.test_ndb_restore")
test_divergence = import_module("tests.unit.agents.galera.test_divergence")

MARK = "These secrets were generated for a test, and are public. Never use them for a cluster.\n"
DUMP = "SHOW CREATE TABLE keystone.project; SELECT * FROM keystone.project"
ROWS = (
    "CREATE DATABASE keystone; CREATE TABLE keystone.project (id INT PRIMARY KEY, name TEXT) CHARSET utf8mb4;"
    "INSERT INTO keystone.project VALUES (1, 'admin'), (2, 'Z\u00fcrich'), (3, 'stored by 0.4.0')"
)


def sql_dump(work: Path) -> bytes:
    """Return the definition and the rows of a table in a real MariaDB server."""
    socket = f"--socket={work}/socket"
    (work / "data").mkdir()
    options = ["--no-defaults", f"--datadir={work}/data", socket, "--skip-networking", "--skip-grant-tables"]
    with subprocess.Popen(["mariadbd", *options, "--user=root"], stderr=subprocess.DEVNULL) as server:
        try:
            client = ["mariadb", "--no-defaults", socket, "--default-character-set=utf8mb4", "--execute"]
            while subprocess.run([*client, "SELECT 1"], capture_output=True, check=False).returncode:
                assert server.poll() is None
                time.sleep(2)
            subprocess.run([*client, ROWS], check=True)
            return subprocess.check_output([*client, DUMP])
        finally:
            server.terminate()


def write_cluster(target: Path, work: Path, topology: str, servers: type) -> None:
    """Deploy *topology* to simulated machines, back it up, and pack the site, the backup and the machines."""
    work.mkdir()
    machines = State({f"n{number}": Machine() for number in (1, 2, 3)})
    workstation = workstations.Workstation(work, workstations.Snapshot(machines, {}))
    workstation.run("deploy --yes", topology)
    servers(workstation)
    workstation.run("backup backup.tar", topology)
    (work / "machines.json").write_text(json.dumps(workstation.machines.state, default=plain, indent=1))
    (work / "site/THROW-AWAY-SECRETS").write_text(MARK)
    with tarfile.open(target, "w:xz") as archive:
        for name in ("topology.yaml", "site", "backup.tar", "machines.json"):
            archive.add(work / name, name)


def plain(value: object) -> object:
    if isinstance(value, bytes):
        return value.decode("latin-1")
    return sorted(value) if isinstance(value, set) else vars(value)


def write_forked_nodes(target: Path) -> None:
    """n1 and n2 are forced to start without n3, which has newer data. Then n1 runs, and the others are stopped."""
    machine = test_divergence.Histories()
    test_divergence.forced_start(machine)
    record = machine.servers["n1"].host.files.read("/run/quorate/sentinel/galera")
    (target / "watch-record-1.json").write_bytes(record)
    machine.stop(["n2", "n1"])
    nodes = {}
    for name, server in machine.servers.items():
        files = {path: text.decode() for path, text in server.host.files.content.items() if path.startswith("/var/lib")}
        nodes[name] = {"files": files, "transactions": server.history}
    (target / "forked-galera-nodes.json").write_text(json.dumps(nodes, indent=1) + "\n")


def write_plan(target: Path, work: Path) -> None:
    """Plan a new parameter against the simulated cluster in *work*, with Pacemaker's real scheduler."""
    (work / "cib.xml").write_text(_with_history(json.loads((work / "machines.json").read_text())["cib"]))
    (work / "new.yaml").write_text(workstations.with_parameter("keystone", "port: 5001"))
    with pytest.raises(SystemExit, match="0"):
        main(["cib", "plan", f"{work}/new.yaml", "--against", f"{work}/cib.xml", "--save", f"{target}/plan-2.json"])


assert quorate.__version__ == "0.4.0"
assert not hasattr(quorate.cli.deploy, "plan_standby"), "this is later code"
output = Path(sys.argv[1])
# The test helpers would otherwise write only one of the nodes' files.
workstations._SHORTCUTS = [shortcut for shortcut in workstations._SHORTCUTS if shortcut[1] != "_write_nodes"]
with tempfile.TemporaryDirectory() as temporary:
    scratch = Path(temporary)
    write_forked_nodes(output)
    test_backup.STREAM = sql_dump(scratch)
    test_ndb_restore.PART = test_backup.STREAM
    galera, ndb = (output / f"{name}-with-throw-away-secrets.tar.xz" for name in ("galera", "ndb"))
    write_cluster(galera, scratch / "galera", workstations.described(), test_backup.Servers)
    write_cluster(ndb, scratch / "ndb", test_ndb_restore.TOPOLOGY, test_ndb_restore.DataNodes)
    write_plan(output, scratch / "galera")
