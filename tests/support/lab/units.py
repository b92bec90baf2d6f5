"""Helpers for tests of agents under systemd, in a sandbox."""

from __future__ import annotations

from quorate.lib.rc import SUCCESS
from tests.support.lab.sandbox import AGENT_LOG, PEERS, Sandbox

COOKIE = "/var/lib/rabbitmq/.erlang.cookie"
GALERA = """\
[mariadbd]
wsrep_on=ON
wsrep_provider=/usr/lib/galera/libgalera_smm.so
wsrep_cluster_address=gcomm://127.0.0.1
wsrep_node_address=127.0.0.1
binlog_format=ROW
"""


def write(sandbox: Sandbox, path: str, content: str) -> None:
    sandbox.sh(f"install -D -m 644 /dev/stdin {path} <<'END'\n{content}\nEND")


def configure_services(sandbox: Sandbox) -> None:
    """Prepare MariaDB and RabbitMQ to run as one-node clusters."""
    write(sandbox, "/etc/mysql/mariadb.conf.d/99-sandbox.cnf", GALERA)
    sandbox.sh(f"echo sandbox >{COOKIE}; chown rabbitmq: {COOKIE}; chmod 0400 {COOKIE}")


def edit_unit(sandbox: Sandbox, unit: str, content: str) -> None:
    """Add a drop-in as ``systemctl edit`` does."""
    write(sandbox, f"/etc/systemd/system/{unit}.service.d/override.conf", content)
    sandbox.sh("systemctl daemon-reload")


def show(sandbox: Sandbox, unit: str, name: str) -> str:
    return sandbox.sh(f"systemctl show --value -p {name} {unit}")


def logs(sandbox: Sandbox) -> str:
    return sandbox.run("sh", "-c", f"journalctl -n 30 --no-pager; tail -n 20 {AGENT_LOG}").output


def wait_for(sandbox: Sandbox, condition: str) -> None:
    outcome = sandbox.run("timeout", "150", "bash", "-c", f"until {condition}; do sleep 0.5; done")
    assert outcome.rc == 0, f"{condition}\n{logs(sandbox)}"


def expect(sandbox: Sandbox, name: str, action: str, rc: int = SUCCESS, timeout: int = 180, **parameters: str) -> str:
    """Run an action, which may be "probe", assert its exit code and return its output."""
    if action == "probe":
        action = "monitor"
        parameters = {"CRM_meta_interval": "0", **parameters}
    outcome = sandbox.agent(name, action, timeout=timeout, depth=0, **parameters)
    assert outcome.rc == rc, f"{outcome.output}\n{logs(sandbox)}"
    return outcome.output


def add_resource(sandbox: Sandbox, name: str) -> None:
    """Add a primitive that is named after its agent, and disable fencing so that it can start."""
    sandbox.sh("crm_attribute -n stonith-enabled -v false")
    operations = "".join(
        f'<op id="{name}-{action}" name="{action}" interval="{interval}s" timeout="180s"/>'
        for action, interval in (("start", 0), ("stop", 0), ("monitor", 3))
    )
    primitive = (
        f'<primitive id="{name}" class="ocf" provider="quorate" type="{name}"><instance_attributes id="{name}-params">'
        f'<nvpair id="{name}-peers" name="peers" value="{PEERS}"/></instance_attributes>'
        f"<operations>{operations}</operations></primitive>"
    )
    sandbox.sh(f"cibadmin --create --scope resources --xml-text '{primitive}'")
