"""The guides' own commands lead from stock machines to a server, on NDB with mirrored queues and DNS aliases.

The tests share their machines, and run in order. With QUORATE_KEEP=1, each can be repeated on the machines of an
earlier run, as in ``-k 'step_3 or step_4'``. QUORATE_NDB_ARCHIVE names an existing archive of MySQL Cluster.
"""

from __future__ import annotations

import os
import re
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import requests

from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.faults.helpers import wait_until
from quorate.lab.images import mysql_cluster
from quorate.lib.cluster.parallel import call_each
from tests.support.browser import check_horizon
from tests.support.data_centre import CONTROLLERS, HYPERVISOR, NAME_SERVER, DataCentre, data_centre, guide_commands
from tests.support.machines import FENCING, NETWORK

pytestmark = [pytest.mark.stage("first-server"), pytest.mark.timeout(5400)]

GUIDE = "first-server.md"
LOGIN = "export OS_CLIENT_CONFIG_FILE=$PWD/site/clouds.yaml OS_CLOUD=admin\n"
ADDRESSES = tuple(f"{NETWORK}{host}" for host in (249, 250, 251))
# All nodes see the processors and the load average of the one host.
SHARED_HOST = "workers: {default: 1, keystone: 2}\ncluster: {options: {load-threshold: 9000%}}\n"


class Collection(NamedTuple):
    """Where an API creates an object of a *kind*, and the *fields* that it needs besides a name."""

    kind: str
    url: str
    fields: dict[str, Any]


# One for each node's address, and each in another database.
COLLECTIONS = (
    Collection("project", f"https://{ADDRESSES[0]}:5000/v3/projects", {}),
    Collection("flavor", f"https://{ADDRESSES[1]}:8774/v2.1/flavors", {"ram": 1, "vcpus": 1, "disk": 1}),
    Collection("address_scope", f"https://{ADDRESSES[2]}:9696/v2.0/address-scopes", {"ip_version": 4}),
)


@pytest.fixture(scope="module")
def centre() -> Iterator[DataCentre]:
    with data_centre() as opened:
        yield opened


def openstack(centre: DataCentre, arguments: str) -> str:
    print(f"openstack {arguments}", flush=True)
    return centre.shell(f"{LOGIN}openstack {arguments}", quiet=True).strip()


def password(centre: DataCentre) -> str:
    return (centre.site / "secrets/admin-password").read_text().strip()


def boot(centre: DataCentre, name: str) -> None:
    options = "--image cirros --flavor m1.tiny --network private --wait -f value -c status"
    assert openstack(centre, f"server create {options} {name}").endswith("ACTIVE")


def wait_ok(centre: DataCentre) -> None:
    """Wait until all controllers serve. Nothing is repaired or cleaned up."""
    started = time.monotonic()
    while (status := centre.lab.exec("n2", ["quorate-status"], timeout=300, check=False)).rc:
        assert time.monotonic() - started < 1200, status.out + status.err
        print((status.out or status.err).partition("\n")[0], flush=True)
        time.sleep(20)
    print(f"After {time.monotonic() - started:.0f} s:\n{status.out}")


def wait_for_the_hypervisor(centre: DataCentre) -> None:
    def reports() -> bool:
        compute = openstack(centre, "hypervisor list -f value -c State")
        return compute.endswith("up") and openstack(centre, "network agent list -f value -c Alive").endswith("True")

    wait_until("the hypervisor's services to report", reports, 300)


def session(centre: DataCentre) -> requests.Session:
    """Log in as admin. Unlike OpenStack's clients, the session never repeats a request."""
    opened = requests.Session()
    opened.trust_env = False
    opened.verify = str(centre.directory / "site/secrets/service-tls/ca.pem")
    admin = {"name": "admin", "domain": {"id": "default"}}
    identity = {"methods": ["password"], "password": {"user": {**admin, "password": password(centre)}}}
    body = {"auth": {"identity": identity, "scope": {"project": admin}}}
    response = opened.post(f"https://{ADDRESSES[0]}:5000/v3/auth/tokens", json=body, timeout=60)
    response.raise_for_status()
    opened.headers.update({"X-Auth-Token": response.headers["X-Subject-Token"], "Connection": "close"})
    return opened


def test_step_1_write_the_topology(centre: DataCentre) -> None:
    centre.shell(
        guide_commands(GUIDE, "Write the topology").replace("--cloud", "--cloud --database ndb --frontend dns")
    )
    text = (centre.directory / "topology.yaml").read_text().replace("192.0.2.", NETWORK)
    text = re.sub(r"^fencing:\n(  .*\n)+", FENCING, text, flags=re.MULTILINE)
    text = text.replace("# ndb-commits: replicated", "ndb-commits: replicated")
    archive = Path(os.environ.get("QUORATE_NDB_ARCHIVE") or mysql_cluster.archive(centre.lab.client, Progress()))
    centre.describe(re.sub(r"ndb-archive: .*", f"ndb-archive: {archive.absolute()}", text) + SHARED_HOST)
    centre.shell("quorate cib lint topology.yaml")


def test_step_2_configure_the_dns_server(centre: DataCentre) -> None:
    centre.install_name_server()
    centre.shell(guide_commands("dns.md", "Configure the DNS server"))
    assert NAME_SERVER in centre.lab.exec("n1", ["getent", "hosts", "ns1.cloud.example.org"]).out


def test_step_3_deploy(centre: DataCentre) -> None:
    output = centre.shell(guide_commands(GUIDE, "Deploy the controllers").replace(".yaml", ".yaml --yes"))
    assert "https://compute.cloud.example.org:8774/v2.1" in output
    queues = centre.lab.exec("n1", ["rabbitmqctl", "-q", "list_queues", "name", "slave_pids"], timeout=180).out
    assert re.search(r"^conductor\s+\[<.*>, *<.*>\]", queues, re.MULTILINE), queues


def test_step_4_attach_the_hypervisor(centre: DataCentre) -> None:
    centre.install_hypervisor()
    centre.shell(f"ssh {HYPERVISOR} bash -e <<'GUIDE'\n{guide_commands(GUIDE, 'Prepare the hypervisor')}GUIDE\n")
    (inventory,) = re.findall(r"^```ini\n(.*?)^```", (paths.PROJECT / "docs/guides" / GUIDE).read_text(), re.M | re.S)
    (centre.directory / "inventory").write_text(inventory)
    centre.shell(guide_commands(GUIDE, "Attach the hypervisor"))
    assert openstack(centre, "hypervisor list -f value -c State").endswith("up")
    assert "changed=0" in centre.shell(guide_commands(GUIDE, "Attach the hypervisor"))
    wait_for_the_hypervisor(centre)


def test_step_5_boot_a_server(centre: DataCentre) -> None:
    image = centre.directory / "cirros.img"
    if image.exists():
        # An earlier run has used the guide's names.
        for kind, options in (("server", "--wait"), ("network", ""), ("flavor", ""), ("image", "")):
            listed = f"openstack {kind} list -f value -c ID"
            centre.shell(f"{LOGIN}{listed} | xargs -r openstack {kind} delete {options}")
    # Glance inspects the image, but the fake driver never runs it.
    centre.shell(f"ssh {HYPERVISOR} 'qemu-img create -q -f qcow2 empty 16M && cat empty' > {image.name}")
    centre.shell(guide_commands(GUIDE, "Boot a server") + guide_commands(GUIDE, "Add a network"))
    servers = openstack(centre, "server list -f value -c Name -c Status").splitlines()
    assert {"first ACTIVE", "second ACTIVE"} <= set(servers)


def test_step_6_every_panel_of_horizon_loads(centre: DataCentre) -> None:
    lab = centre.lab
    url = "https://dashboard.cloud.example.org/horizon/"
    panels = check_horizon(
        lab.client, lab.layout.network, url, user="admin", password=password(centre), dns=NAME_SERVER
    )
    print(panels)
    assert {"project/instances", "project/networks", "admin/hypervisors"} <= set(panels)


def test_step_7_a_server_boots_while_a_plug_is_pulled(centre: DataCentre) -> None:
    lab = centre.lab
    machines = centre.lab.require_machines()
    wait_ok(centre)
    # HAProxy sends all SQL to n1.
    machines.keep_off("n1", unplugged=True)
    try:
        lab.power.off("n1")
        # The time in which Quorate promises to serve again.
        time.sleep(10)
        boot(centre, "without-n1")
        assert re.search(r"n1: UNCLEAN", lab.exec("n2", ["crm_mon", "-1"]).out), "n1 was fenced"
    finally:
        machines.release("n1")
        lab.power.on("n1")
    wait_ok(centre)


def test_step_8_a_total_power_loss_loses_no_acknowledged_write(centre: DataCentre) -> None:
    lab = centre.lab
    machines = centre.lab.require_machines()
    wait_ok(centre)
    acknowledged: dict[str, list[str]] = {collection.kind: [] for collection in COLLECTIONS}
    is_off = threading.Event()

    def write(collection: Collection) -> None:
        with session(centre) as client:
            while not is_off.is_set():
                body = {collection.kind: {"name": uuid.uuid4().hex, **collection.fields}}
                with suppress(requests.RequestException):
                    response = client.post(collection.url, json=body, timeout=30)
                    if response.ok:
                        acknowledged[collection.kind].append(response.json()[collection.kind]["id"])
                    else:
                        print(collection.url, response.status_code, response.text[:200])

    with ThreadPoolExecutor(len(COLLECTIONS)) as pool:
        writers = [pool.submit(write, collection) for collection in COLLECTIONS]
        try:
            wait_until("20 writes to each API", lambda: min(map(len, acknowledged.values())) >= 20, 300)
            # Frozen first, so that no node has the time to react to the loss of another.
            call_each(machines.pause, CONTROLLERS)
        finally:
            is_off.set()
        call_each(machines.cut_power, CONTROLLERS)
    call_each(lab.power.on, CONTROLLERS)
    for writer in writers:
        writer.result()
    print("Acknowledged:", {kind: len(ids) for kind, ids in acknowledged.items()})
    wait_ok(centre)

    with session(centre) as client:
        urls = [f"{collection.url}/{key}" for collection in COLLECTIONS for key in acknowledged[collection.kind]]
        codes = {url: client.get(url, timeout=60).status_code for url in urls}
    assert {url: code for url, code in codes.items() if code != 200} == {}
    assert "first ACTIVE" in openstack(centre, "server list -f value -c Name -c Status")
    wait_for_the_hypervisor(centre)
    boot(centre, "after-the-power-loss")
