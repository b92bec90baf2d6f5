"""The agents with OpenStack 2026.2 from PyPI, on three nodes: first under uWSGI, then with all APIs in one Apache."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
import requests

from quorate.admin.workstation.deploy.changes.restart import plan_restart
from quorate.admin.workstation.deploy.executor import execute
from quorate.lab import layout as lab_layout
from quorate.lab.docker import bringup, engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lib.cluster.parallel import call_each
from quorate.lib.rc import SUCCESS
from tests.support.lab import current_openstack
from tests.support.lab.agent_actions import NODE, assert_ocf_tester_passes, maintenance_mode, pid_of, run_action
from tests.support.lab.current_openstack import RELEASE, TOPOLOGY, open_session
from tests.support.lab.environment import NAME, SUBNET

pytestmark = [pytest.mark.stage("current-openstack"), pytest.mark.timeout(1200)]

# The port of each API, and a request that needs a token and the database.
APIS = {
    "keystone": (5000, "/v3/projects"),
    "placement": (8778, "/resource_providers"),
    "nova-api": (8774, "/v2.1/servers"),
}
OWN_UNITS = {
    "keystone": "keystone",
    "placement": "placement-api",
    "nova-api": "nova-api",
    "nova-conductor": "nova-conductor",
}
# The conductor does not depend on the web server, so only the first layout has it.
UNITS = {"uwsgi": OWN_UNITS, "apache": dict.fromkeys(APIS, "apache2")}
ENABLE_SITES = """
rm -f /etc/apache2/sites-enabled/* /etc/apache2/conf-enabled/quorate-horizon.conf
a2ensite keystone placement-api nova-api
"""
RECOVERY_TIMEOUT = 240

Pids = dict[tuple[str, str], set[str]]


@dataclass
class Layout:
    """The unit of each service, and the processes that systemd had started before the agents saw them."""

    units: dict[str, str]
    original: Pids


def processes(lab: Lab, node: str, name: str, unit: str) -> set[str]:
    """Return the pids that run the service's own code, without asking its agent."""
    if unit == "apache2":
        # The title is cut to the length of Apache's path.
        script = f"pgrep -f '^.wsgi:{name}'"
    else:
        script = f"ps -e -o pid=,unit:40= | awk '$2 == \"{unit}.service\" {{ print $1 }}'"
    return set(lab.exec(node, ["sh", "-c", script], check=False).out.split())


def all_processes(lab: Lab, units: dict[str, str]) -> Pids:
    return {(node, name): processes(lab, node, name, unit) for node in lab.nodes for name, unit in units.items()}


def log_in(lab: Lab) -> str:
    admin = {"name": "admin", "domain": {"id": "default"}}
    identity = {"methods": ["password"], "password": {"user": {**admin, "password": lab.secrets.admin_password}}}
    body = {"auth": {"identity": identity, "scope": {"project": admin}}}
    response = requests.post(f"http://{lab.client_address}:5000/v3/auth/tokens", json=body, timeout=60)
    response.raise_for_status()
    return response.headers["X-Subject-Token"]


def failed_requests(address: str, token: str) -> list[str]:
    """Send one request to each API, without a retry, and describe those that fail."""
    failures = []
    for port, path in APIS.values():
        try:
            url = f"http://{address}:{port}{path}"
            requests.get(url, headers={"X-Auth-Token": token}, timeout=30).raise_for_status()
        except requests.RequestException as error:
            failures.append(str(error))
    return failures


def wait_ready(lab: Lab) -> None:
    lab.wait_healthy(RECOVERY_TIMEOUT)
    open_session(lab).pacemaker.wait_ready("the services", lambda row: row.resource in OWN_UNITS, RECOVERY_TIMEOUT)


def assert_recovers(lab: Lab, units: dict[str, str], signal: str, victims: set[str]) -> None:
    """Send *signal* to *victims* on NODE. Every service of *units* must serve with new processes, and only there."""
    before = all_processes(lab, units)
    lab.exec(NODE, ["kill", f"-{signal}", *victims])

    def problems() -> list[str]:
        now = {name: processes(lab, NODE, name, unit) for name, unit in units.items()}
        return [f"{name} was not restarted" for name, pids in now.items() if not pids or pids & before[NODE, name]]

    lab.wait_for(problems, RECOVERY_TIMEOUT)
    lab.settle(RECOVERY_TIMEOUT)
    lab.cleanup()
    wait_ready(lab)
    assert not failed_requests(lab.address(NODE), log_in(lab))
    after = all_processes(lab, units)
    assert {node for node, name in before if before[node, name] != after[node, name]} == {NODE}


@pytest.fixture(scope="module")
def cloud() -> Iterator[Lab]:
    client = engine.connect()
    environment = current_openstack.environment_archive(client)
    bringup.down(NAME, client)
    lab = open_lab(NAME, client, TOPOLOGY, SUBNET)
    try:
        bringup.up(lab, RELEASE, lab_layout.topology_text(TOPOLOGY, SUBNET), bare=True, with_systemd=True)
        current_openstack.install(lab, environment)
        yield lab
    finally:
        bringup.down(NAME, client)


@pytest.fixture(scope="module", params=list(UNITS))
def layout(request: pytest.FixtureRequest, cloud: Lab) -> Layout:
    """Start the services with systemctl, on nodes where the agents have left no trace, and hand them to Pacemaker."""
    units = UNITS[request.param]
    token = log_in(cloud)

    def start_by_hand(node: str) -> None:
        for name in units:
            assert run_action(cloud, name, "stop", node=node).rc == SUCCESS
            cloud.exec(node, ["rm", "-rf", f"/run/systemd/system/{OWN_UNITS[name]}.service.d"])
        if request.param == "apache":
            cloud.exec(node, ["sh", "-ec", ENABLE_SITES])
        cloud.exec(node, ["systemctl", "daemon-reload"])
        cloud.exec(node, ["systemctl", "start", *units.values()])
        cloud.wait_for(lambda: failed_requests(cloud.address(node), token), RECOVERY_TIMEOUT)

    with maintenance_mode(cloud):
        call_each(start_by_hand, cloud.nodes)
        for name, unit in units.items():
            if unit != OWN_UNITS[name]:
                cloud.exec(NODE, ["crm_resource", "-r", name, "--set-parameter", "unit", "--parameter-value", unit])
        original = all_processes(cloud, units)
    return Layout(units, original)


def test_running_services_are_adopted_without_a_restart(cloud: Lab, layout: Layout) -> None:
    wait_ready(cloud)
    assert not cloud.health().failures
    for (node, name), pids in all_processes(cloud, layout.units).items():
        assert layout.original[node, name]
        assert layout.original[node, name] <= pids
        main = cloud.exec(node, ["systemctl", "show", "--value", "-p", "MainPID", layout.units[name]]).out.strip()
        assert pid_of(cloud, name, node) == main
        cloud.exec(node, ["grep", "-q", "/opt/openstack/", *(f"/proc/{pid}/maps" for pid in pids)])


def test_a_rolling_restart_fails_no_request(cloud: Lab, layout: Layout) -> None:
    wait_ready(cloud)
    before = all_processes(cloud, layout.units)
    finished = threading.Event()

    def send_requests() -> list[list[str]]:
        rounds = []
        while not finished.is_set():
            # No cache of the other APIs knows a new token, so they need Keystone too.
            token = log_in(cloud)
            for _ in range(10):
                rounds.append(failed_requests(cloud.client_address, token))
                finished.wait(0.2)
        return rounds

    session = open_session(cloud)
    with ThreadPoolExecutor() as pool, session.locked():
        client = pool.submit(send_requests)
        try:
            execute(session, plan_restart(session, list(layout.units)).steps)
        finally:
            finished.set()
    assert len(client.result()) > 10
    assert [failure for failures in client.result() for failure in failures] == []
    for instance, pids in all_processes(cloud, layout.units).items():
        assert not pids & before[instance], f"{instance} was not restarted"


def test_killed_services_are_restarted(cloud: Lab, layout: Layout) -> None:
    assert_recovers(cloud, layout.units, "KILL", {pid_of(cloud, name) for name in layout.units})


def test_services_with_hung_workers_are_restarted(cloud: Lab, layout: Layout) -> None:
    workers = set()
    for name, unit in layout.units.items():
        workers |= processes(cloud, NODE, name, unit) - {pid_of(cloud, name)}
    assert_recovers(cloud, layout.units, "STOP", workers)


def test_ocf_tester_passes(cloud: Lab, layout: Layout) -> None:
    with maintenance_mode(cloud):
        for name, unit in layout.units.items():
            assert_ocf_tester_passes(cloud, name, params={"unit": unit})
