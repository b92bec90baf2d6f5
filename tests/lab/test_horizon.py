"""Horizon with only Keystone and nova-api, in one container with the rendered files. The tests run in order."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator

import pytest

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.deploy import projects, shell
from quorate.admin.workstation.deploy.services import keystone
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology
from quorate.lab.docker import archive, engine
from quorate.lab.images import layers
from tests.support.browser import check_horizon
from tests.support.lab.release import RELEASE
from tests.support.lab.sandbox import Outcome, Sandbox, open_sandbox

pytestmark = pytest.mark.stage("tools")

PASSWORD = "p@ss+word&1"
SERVER = "http://127.0.0.1"
TOPOLOGY = """
nodes: [{name: n1, address: 127.0.0.1}]
fencing: none
tls: sst
workers: {default: 1}
services: {keystone: {}, nova-api: {}, dashboard: {}}
config:
  openstack:
    keystone:
      identity: {password_hash_rounds: 4}
      database: {connection: "mysql+pymysql://test@127.0.0.1/keystone"}
    nova:
      api_database: {connection: "mysql+pymysql://test@127.0.0.1/api"}
      database: {connection: "mysql+pymysql://test@127.0.0.1/cell"}
"""
# The public endpoints do not resolve, like DNS aliases on a node that does not use their name server.
SETUP = f"""
sh /root/install.sh --replace-keys
systemctl start mariadb
mariadb -e 'CREATE USER test@localhost'
for name in keystone api cell; do
  mariadb -e "CREATE DATABASE $name CHARSET utf8; GRANT ALL ON $name.* TO test@localhost"
done
runuser -u keystone -- keystone-manage db_sync
runuser -u keystone -- keystone-manage bootstrap --bootstrap-password '{PASSWORD}' --bootstrap-region-id regionOne \\
  --bootstrap-internal-url {SERVER}:5000/v3 --bootstrap-public-url http://identity.invalid/v3
runuser -u nova -- nova-manage api_db sync
runuser -u nova -- nova-manage db sync --local_cell
runuser -u nova -- nova-manage cell_v2 map_cell0 --database_connection mysql+pymysql://test@127.0.0.1/cell
systemctl start keystone nova-api apache2
curl -sSf --retry 60 --retry-delay 2 --retry-all-errors {SERVER}:5000/v3 {SERVER}:8774/
"""


def run_program(node: Sandbox, program: str, **request: object) -> Outcome:
    text = json.dumps({"ca_file": "", "password": PASSWORD, **request})
    return node.run("sh", "-c", f"echo {shlex.quote(text)} | {shlex.join(shell.python_command(program))}")


def log_in_like_deploy(node: Sandbox, password: str = PASSWORD) -> Outcome:
    return run_program(node, "horizon_login", url=SERVER, password=password)


def register(node: Sandbox, **request: object) -> None:
    outcome = run_program(
        node, "keystone_admin", url=f"{SERVER}:5000/v3", region=projects.REGION, applies=True, **request
    )
    assert outcome.rc == 0, outcome.output


def panels(node: Sandbox, user: str) -> set[str]:
    return set(
        check_horizon(
            engine.connect(), f"container:{node.container.id}", f"{SERVER}/horizon/", user=user, password=PASSWORD
        )
    )


def set_up(node: Sandbox) -> None:
    files = render(parse_topology(TOPOLOGY), Secrets({"nova-service-password": PASSWORD.encode()})).files
    script = File("/root/install.sh", install_script(*next(iter(files.items()))), mode=0o600)
    archive.put_files(node.container, [script], archive.read_accounts(node.container))
    node.sh(shlex.join(shell.command("adapt", "true")) + SETUP)
    users = keystone.User("nova", PASSWORD, "service", ["admin"]), keystone.User("demo", PASSWORD, "demo", ["member"])
    register(node, users=[user._asdict() for user in users])


@pytest.fixture(scope="module")
def node() -> Iterator[Sandbox]:
    client = engine.connect()
    with open_sandbox(client, layers.ensure_stock(client, RELEASE), systemd=True) as sandbox:
        set_up(sandbox)
        yield sandbox


def test_the_first_page_loads_before_and_after_nova_is_added(node: Sandbox) -> None:
    assert log_in_like_deploy(node) == (0, "")
    urls = {"internal": f"{SERVER}:8774/v2.1", "public": "http://compute.invalid/v2.1"}
    register(node, services=[{"name": "nova", "kind": "compute", "urls": urls}])
    assert log_in_like_deploy(node) == (0, "")


@pytest.mark.parametrize("user", ["admin", "demo"])
def test_every_panel_loads(node: Sandbox, user: str) -> None:
    offered = panels(node, user)
    assert {"project", "project/key_pairs", "identity", "settings/password"} <= offered
    assert ("admin/flavors" in offered) == (user == "admin")
    assert "project/instances" not in offered


def test_the_checks_notice_error_messages(node: Sandbox) -> None:
    assert "Invalid credentials" in log_in_like_deploy(node, "wrong").output
    node.sh("systemctl stop nova-api")
    assert "Unable to retrieve" in log_in_like_deploy(node).output
    with pytest.raises(AssertionError, match=r"project/key_pairs: .*Unable to retrieve"):
        panels(node, "demo")


def test_deploy_notices_that_stock_horizon_needs_neutron(node: Sandbox) -> None:
    node.sh("sed -i /^neutron.list_extensions/d /usr/lib/python3/dist-packages/openstack_dashboard/local/quorate_*.py")
    node.sh("systemctl restart apache2")
    assert log_in_like_deploy(node) == (1, f"{SERVER}/horizon/project/ returned 500\n")
