"""The installed agents, sentinel and commands under Python 3.9, as on RHEL 9, with real services and Pacemaker.

The interpreter comes from conda-forge through micromamba, unless QUORATE_PYTHON39 names the prefix of an installation.
"""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from quorate.agents.registry import CLASSES
from tests.support.lab.pair import COOKIE, SMALL_VM
from tests.support.lab.recovery import wait_until
from tests.support.lab.sandbox import PEERS, Sandbox

PYTHON = "/opt/python39/bin/python3.9"
# The NDB schema tools are not installed on nodes.
IMPORT_ALL = """
import importlib, pkgutil, socket, sys, time
sys.path.insert(0, "/usr/lib/ocf/lib")
import quorate
for module in pkgutil.walk_packages(quorate.__path__, "quorate."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
from quorate.lib.probes import tcp
from quorate.lib.system import deadline, host
silent = socket.create_server(("127.0.0.1", 0))
try:
    tcp.amqp_start(host.RealHost(), silent.getsockname(), deadline.Deadline(time, 1))
except tcp.HealthCheckError as error:
    print("timed out" if error.timed_out else error)
"""
CLUSTER = f"""
{COOKIE}
echo '{SMALL_VM}' >/etc/rabbitmq/rabbitmq-env.conf
(umask 077; printf 'username = guest\\npassword = guest\\n' >/root/amqp; printf '[client]\\nuser=root\\n' >/root/sql)
cat >/etc/corosync/corosync.conf <<END
totem {{\nversion: 2\ncluster_name: test\n}}
system {{\nsched_rr: no\nmove_to_root_cgroup: no\n}}
quorum {{\nprovider: corosync_votequorum\n}}
nodelist {{\nnode {{\nname: n1\nnodeid: 1\nring0_addr: 127.0.0.1\n}}\n}}
END
systemctl start pacemaker
timeout 120 sh -c 'until cibadmin --query | grep -q crmd=; do sleep 2; done'
crm --force configure load update - <<END
property stonith-enabled=false node-action-limit=4 load-threshold=10000%
op_defaults timeout=300
primitive sentinel ocf:quorate:sentinel params peers="{PEERS}"
primitive galera ocf:quorate:galera params peers="{PEERS}" credentials_file=/root/sql check_timeout=30
primitive rabbitmq ocf:quorate:rabbitmq params peers="{PEERS}" check_timeout=30
END
"""


@pytest.fixture(scope="module")
def interpreter(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    """A tar archive of the Python installation."""
    prefix = os.environ.get("QUORATE_PYTHON39")
    if not prefix:
        if not shutil.which("micromamba"):
            pytest.skip("needs micromamba, or QUORATE_PYTHON39")
        prefix = str(tmp_path_factory.mktemp("conda") / "python39")
        subprocess.run(["micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge", "python=3.9"], check=True)
    return subprocess.check_output(["tar", "-cC", prefix, "--exclude=site-packages/*", "bin", "lib"])


@pytest.fixture
def node(systemd_sandbox: Sandbox, interpreter: bytes) -> Sandbox:
    """A host on which Quorate uses Python 3.9. Debian's own programs keep their interpreter."""
    systemd_sandbox.sh("mkdir /opt/python39")
    systemd_sandbox.container.put_archive("/opt/python39", interpreter)
    systemd_sandbox.sh(f"""chown -R root: /opt/python39
        sed -i --follow-symlinks 's|/usr/bin/python3|{PYTHON}|' /usr/lib/ocf/resource.d/quorate/* /usr/sbin/quorate-*
        grep -q {PYTHON} /usr/lib/ocf/resource.d/quorate/galera
        mv /usr/lib/python3/dist-packages/pika /opt/python39/lib/python3.9/site-packages/""")
    return systemd_sandbox


def test_every_module_agent_and_command_loads(node: Sandbox) -> None:
    # The only site package is pika, which the program for RPC pings imports.
    assert node.run(PYTHON, "-Ic", IMPORT_ALL) == (0, "timed out\n")
    for name in CLASSES:
        assert node.agent(name, "meta-data").rc == 0
    node.sh("for command in /usr/sbin/quorate-*; do $command --help; done")


def test_services_run_and_recover_under_pacemaker(node: Sandbox) -> None:
    def settle() -> None:
        node.sh("""until [ $(crm_mon -1 | grep -c 'Started n1') = 3 ]; do
            [ $SECONDS -lt 400 ] || { crm_mon -1; exit 1; }; sleep 5; done""")

    def server() -> str:
        return node.run("pgrep", "-x", "mariadbd").output

    node.sh(CLUSTER)
    settle()
    assert PYTHON in node.sh("pgrep -af '[q]uorate-sentinel daemon'")
    outcome = node.agent("rabbitmq", "monitor", depth=20, credentials_file="/root/amqp", check_timeout=30)
    assert outcome.rc == 0, outcome.output

    original = server()
    node.sh("""mariadb -e "ALTER USER root@localhost IDENTIFIED BY 'sesame'"; sleep 15; crm_resource --refresh""")
    wait_until("the refused login is reported", lambda: "credentials_file" in node.sh("cibadmin -Q --scope status"))
    settle()
    assert server() == original
    node.sh("echo password=sesame >>/root/sql")

    # There is no recurring monitor, so only the sentinel can report this.
    node.sh(f"kill -KILL {original}")
    wait_until("the server has been restarted", lambda: server() not in ("", original))
    settle()
    assert "galera" in node.sh("quorate-sentinel status")
    assert "Traceback" not in node.run("quorate-recover", "galera").output
    node.sh("systemctl stop pacemaker")
    assert node.run("pgrep", "-x", "mariadbd|beam.smp").rc == 1
