"""Stock OpenStack clients use the aliases while a controller is off. Run with ``-s`` to see the figures."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import File
from quorate.cib.topology.tls import CA_FILE
from quorate.lab import layout
from quorate.lab.chaos import runner, scenarios
from quorate.lab.cluster import cloud
from quorate.lab.docker import archive
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.operations import active_nodes, await_state
from tests.support.browser import check_horizon
from tests.support.lab.outcomes import assert_valid
from tests.support.lab.sandbox import Sandbox

# The first test also creates the lab.
pytestmark = [pytest.mark.stage("cloud"), pytest.mark.timeout(2700)]

CREATE = f"openstack server create --wait --image {cloud.IMAGE} --flavor {cloud.FLAVOR} --network {cloud.NETWORK}"
BROWSER = Path(__file__).with_name("browser.py")
# Debian 12's Keystone answers 400 when this test changes a credential's project_id, with all controllers up too.
TEMPEST_EXCLUDED = "test_credentials_create_get_update_delete"
TEMPEST = """
[DEFAULT]
log_file = /tmp/tempest.log
[auth]
admin_username = admin
admin_password = {password}
admin_project_name = admin
admin_domain_name = Default
[identity]
uri_v3 = {url}
ca_certificates_file = {ca_file}
region = regionOne
v3_endpoint_type = public
[identity-feature-enabled]
api_v2 = false
[compute]
image_ref = {image}
image_ref_alt = {image}
flavor_ref = {flavor}
flavor_ref_alt = {flavor}
[validation]
run_validation = false
[service_available]
neutron = true
cinder = false
swift = false
[oslo_concurrency]
lock_path = /tmp
"""


def has_moved(lab: Lab, resource: str, node: str) -> bool:
    """Return whether *resource* has completed its start on another node than *node*."""
    return any(each.resource == resource and each.healthy and each.node != node for each in lab.health().instances)


@contextmanager
def powered_off(lab: Lab, node: str) -> Iterator[None]:
    """Keep *node* off, and wait until the survivors have its address. Fencing would normally reboot it."""
    survivor = next(each for each in lab.nodes if each != node)
    lab.exec(survivor, ["crm_attribute", "--name", "stonith-action", "--update", "off"])
    try:
        lab.settle()
        lab.power.off(node)
        await_state(f"address of {node} moved", lambda: has_moved(lab, f"alias-{node}", node))
        yield
        assert node not in lab.running()
    finally:
        try:
            lab.exec(survivor, ["crm_attribute", "--name", "stonith-action", "--update", "reboot"])
        finally:
            lab.power.on(node)


def put(workstation: Sandbox, path: str, content: str) -> None:
    accounts = archive.read_accounts(workstation.container)
    archive.put_files(workstation.container, [File(path, content.encode(), mode=0o600)], accounts)


@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_server_create_with_a_controller_off(lab: Lab, workstation: Sandbox, node: str) -> None:
    began = time.monotonic()
    with powered_off(lab, node):
        output = workstation.sh(f"{CREATE} -f json without-{node}")
        print(f"{node}: a server was active {time.monotonic() - began:.0f} s after the power-off")
        server = json.loads(output[output.index("{") :])
        assert server["status"] == "ACTIVE"
        assert "10.0." in str(server["addresses"])
        lost = dict(lab.topology.frontend.addresses)[node]
        await_state("record withdrawn", lambda: lost not in workstation.sh("getent ahostsv4 compute.cloud.test"))
        workstation.sh(f"openstack server delete --wait without-{node}")


def test_heat_creates_a_volume_without_the_node_of_cinder_volume(lab: Lab, workstation: Sandbox) -> None:
    """Cinder's fake driver stores nothing, but the request passes through every daemon of both projects."""
    if "heat-engine-clone" not in lab.clones():
        pytest.skip("the profile has neither Heat nor Cinder")
    name = f"stack-{int(time.time())}"
    volume = {"type": "OS::Cinder::Volume", "properties": {"name": name, "size": 1}}
    put(workstation, "/tmp/stack", json.dumps({"heat_template_version": "2021-04-16", "resources": {"disk": volume}}))
    (node,) = active_nodes(lab, "cinder-volume-clone")
    with powered_off(lab, node):
        # The scheduler fails a new volume if its back end is still down. The start alone may take 180 s.
        await_state("cinder-volume moved", lambda: has_moved(lab, "cinder-volume", node), 300)
        workstation.sh(f"openstack stack create --wait --timeout 10 --template /tmp/stack {name}")
        assert workstation.sh(f"openstack volume show -f value -c status {name} 2>/dev/null") == "available"
        workstation.sh(f"openstack stack delete --wait --yes {name}")
        assert name not in workstation.sh("openstack volume list")


@pytest.mark.parametrize("admin", [True, False], ids=["admin", "member"])
def test_every_panel_of_horizon_loads(lab: Lab, workstation: Sandbox, admin: bool) -> None:
    auth = cloud.cloud_settings(lab, admin=admin, aliases=True)["auth"]
    url = "https://dashboard.cloud.test/horizon/"
    dns = lab.layout.servers[layout.DNS]
    image = workstation.container.attrs["Image"]
    panels = check_horizon(
        lab.client, lab.layout.network, url, user=auth["username"], password=auth["password"], dns=dns, image=image
    )
    assert {"project/instances", "project/images", "project/routers"} <= set(panels)
    assert ("admin/hypervisors" in panels) == admin


def test_horizon_session_survives_its_node(lab: Lab, workstation: Sandbox) -> None:
    # A failed run leaves its server behind.
    server = f"in-horizon-{int(time.time())}"
    workstation.sh(f"rm -f /tmp/address /tmp/continue; {CREATE} {server}")
    put(workstation, "/tmp/browser.py", BROWSER.read_text(encoding="utf-8"))
    with ThreadPoolExecutor(1) as pool:
        browser = pool.submit(workstation.sh, "timeout 400 python3 /tmp/browser.py")
        while not (browser.done() or (address := workstation.run("cat", "/tmp/address")).rc == 0):
            time.sleep(1)
        assert not browser.done(), browser.result()
        (node,) = (name for name, each in lab.topology.frontend.addresses if each == address.output)
        with powered_off(lab, node):
            workstation.sh("touch /tmp/continue")
            assert server in browser.result()
            workstation.sh(f"openstack server delete --wait {server}")


@pytest.mark.timeout(3600)
def test_tempest_has_the_same_results_with_a_controller_off(lab: Lab, workstation: Sandbox) -> None:
    with cloud.connection(lab) as connection:
        image = connection.get_image(cloud.IMAGE)
        flavor = connection.get_flavor(cloud.FLAVOR)
    auth = cloud.cloud_settings(lab, admin=True, aliases=True)["auth"]
    workstation.sh("[ -d /tmp/tempest ] || tempest init /tmp/tempest")
    settings = TEMPEST.format(
        password=auth["password"], url=auth["auth_url"], ca_file=CA_FILE, image=image.id, flavor=flavor.id
    )
    put(workstation, "/tmp/tempest/etc/tempest.conf", settings)

    def run() -> dict[str, str]:
        selection = r"^tempest\.api\.(identity|image|compute)\..*\bsmoke\b"
        command = f"tempest run --concurrency 2 --regex '{selection}' --exclude-regex {TEMPEST_EXCLUDED}"
        output = workstation.run("sh", "-c", f"cd /tmp/tempest; {command}").output
        results = dict(re.findall(r"(?m)^\{\d+\} (.+?)(?: \[[\d.]+s\])? \.\.\. (ok|FAILED|SKIPPED.*)", output))
        print(*(f"{name}: {result}" for name, result in results.items() if result != "ok"), sep="\n")
        assert "FAILED" not in results.values(), output[-20000:]
        return results

    with_all = run()
    passed = [name.split(".")[2] for name, result in with_all.items() if result == "ok"]
    print({api: passed.count(api) for api in passed})
    assert set(passed) == {"identity", "image", "compute"}
    with powered_off(lab, "n1"):
        assert run() == with_all


# On NDB, the rolling restart takes over 20 minutes. The first test also creates the lab.
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("scenario", scenarios.CLOUD, ids=lambda each: each.name)
def test_servers_boot_during_a_fault(lab: Lab, tmp_path: Path, scenario: runner.Scenario) -> None:
    if reason := scenario.unavailable_reason(lab):
        pytest.skip(reason)
    lab.cleanup()
    outcome = runner.run(scenario, lab, tmp_path / "run", seed=1)
    print(*(f"{each.checker}: {each.message} {each.metrics}" for each in outcome.verdicts), sep="\n")
    assert_valid(outcome)
