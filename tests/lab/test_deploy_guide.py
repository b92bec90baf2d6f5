"""The commands of docs/guides/deploy.md turn three stock Debian machines into a working cluster."""

from __future__ import annotations

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorate.admin.cluster import File
from quorate.lab import paths
from quorate.lab.cluster import health
from quorate.lab.docker import archive, bringup, containers, engine, fence_gateway, systemd
from quorate.lab.docker.bringup import gateway_files
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.images import apt, layers
from tests.support.lab.guides import Workstation, commands
from tests.support.lab.release import RELEASE

pytestmark = pytest.mark.deploy

NAME = "quorate-deploy"
NETWORK = "172.30.93."
FENCE_AGENT = "/usr/sbin/fence_quorate_lab"
LAB_TOPOLOGY = """cluster: {options: {load-threshold: 9000%}}
fencing: [{name: power, agent: fence_quorate_lab, parameters: {secret_file: /root/fencing.secret}}]
"""
# The image was built without starting services, and without Debian's one-node corosync.conf. Catch up on what apt
# does on a real machine. The OpenStack services are left out: they keep no state, and take minutes of CPU time.
AFTER_INSTALLATION = """
rm /usr/sbin/policy-rc.d
printf '%s\n' 'totem {' 'version: 2' 'cluster_name: debian' '}' 'quorum {' 'provider: corosync_votequorum' '}' \
  'nodelist {' 'node {' 'name: node1' 'nodeid: 1' 'ring0_addr: 127.0.0.1' '}' '}' >/etc/corosync/corosync.conf
systemctl start systemd-user-sessions pacemaker mariadb rabbitmq-server haproxy
"""
FIT_INTO_CONTAINER = """
sed -i '/^apparmor-profile/d; s/,apparmor$//; s/^processes = .*/processes = 2/; s/^lazy-apps = .*/lazy-apps = false/' \
  /etc/keystone/*uwsgi.ini /etc/nova/*uwsgi.ini
"""


def boot_machine(lab: Lab, node: str, image: str) -> None:
    network = lab.layout.network
    container = lab.client.containers.create(
        image,
        list(systemd.BASIC_BOOT),
        name=lab.layout.container(node),
        hostname=node,
        network=network,
        networking_config={network: lab.client.api.create_endpoint_config(ipv4_address=lab.address(node))},
        extra_hosts=lab.layout.hosts,
        labels={engine.LAB_LABEL: lab.name, engine.ROLE_LABEL: "node", engine.NODE_LABEL: node},
        **systemd.container_options(),
    )
    agent = File(FENCE_AGENT, (paths.IMAGE / f"config/files{FENCE_AGENT}").read_bytes(), mode=0o755)
    lab.put(node, [agent, File("/root/fencing.secret", lab.secrets.fencing_secret.encode(), mode=0o400)])
    container.start()
    systemd.wait_booted(lab.client, container)
    lab.exec(node, ["sh", "-ec", FIT_INTO_CONTAINER + AFTER_INSTALLATION], timeout=300)


def boot_machines(lab: Lab) -> None:
    image = next(layer.tag for layer in layers.plan(RELEASE, apt.machine_sources(RELEASE)) if layer.name == "system")
    containers.check_range(lab.client, lab.layout)
    containers.create_network(lab.client, lab.layout)
    gateway = containers.create_gateway(lab.client, lab.layout, image, image)
    files = gateway_files(lab.secrets, Path(fence_gateway.__file__).read_bytes())
    archive.put_files(gateway, files, archive.read_accounts(gateway))
    gateway.start()
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: boot_machine(lab, node, image), lab.nodes))


@pytest.fixture
def machines(node_image: str) -> Iterator[Lab]:
    """Three machines with Debian's packages and a fencing device, and without Quorate."""
    lab = open_lab(NAME, engine.connect(), paths.DEFAULT_TOPOLOGY, f"{NETWORK}0/24")
    bringup.down(NAME, lab.client)
    try:
        boot_machines(lab)
        yield lab
        print(lab.diagnostics())
    finally:
        bringup.down(NAME, lab.client)


def guide_script(*headings: str) -> str:
    script = commands("deploy.md", *headings).replace("192.0.2.", NETWORK)
    return re.sub(r"^fencing:\n(  .*\n)+", LAB_TOPOLOGY, script, flags=re.MULTILINE)


@pytest.mark.timeout(1800)
def test_the_guide_deploys_a_working_cluster(machines: Lab, tmp_path: Path) -> None:
    output = Workstation(machines, tmp_path).run(guide_script(), timeout=1200)

    services = ("galera", "rabbitmq", "keystone", "nova-api", "dashboard", "haproxy", "sentinel")
    assert set(machines.clones()) == {f"{service}-clone" for service in services}
    health.wait_serving(machines, 30)
    assert not machines.health().failures
    for node in machines.nodes:
        assert machines.exec(node, ["mariadb", "-Ne", "SELECT name FROM nova_api.flavors"]).out == "m1.tiny\n"
        for unit in ("mariadb", "rabbitmq-server", "keystone", "nova-api", "apache2", "quorate-sentinel"):
            machines.exec(node, ["systemctl", "is-active", unit])
    machines.exec("n1", ["rabbitmqctl", "await_online_nodes", "3", "--timeout", "10"])
    visible = output + machines.cib()
    passwords = list((tmp_path / "site/secrets").glob("*password"))
    assert len(passwords) > 3
    assert not [file.name for file in passwords if file.read_text().strip() in visible]
