"""The cloud serves after each step of a move of the front end, from where any topology can be deployed."""

from __future__ import annotations

import json
import re
from itertools import pairwise
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from lxml import etree

from quorate.admin.workstation.deploy.cib.objects import HOLD
from quorate.admin.workstation.deploy.services.keystone import MOVE
from quorate.admin.workstation.nodeconfig.certificates import Identity
from quorate.lib.system.host import Result
from tests.support.deploy.interruptions import (
    Kind,
    interruptions,
    require_finished,
    require_service,
)
from tests.support.deploy.machines import Machines, active_addresses, transition
from tests.support.deploy.workstation import SERVICES, Snapshot, Workstation, described

WITH_CLIENT = SERVICES.replace("keystone: {}", "keystone: {}, placement: {}")
DEPLOY = "deploy --yes --allow-outage"
DNS = "dns: {server: 192.0.2.53, zone: example.org, aliases: {identity: keystone}}"
ROUND_ROBIN = "kind: round-robin, prefix: 24, addresses: {n1: 192.0.2.21, n2: 192.0.2.10, n3: 192.0.2.23}"


def at(number: int, ports: str = "") -> str:
    return f"kind: virtual-ip, addresses: {{public: 192.0.2.{number}/24}}, ports: {{{ports}}}"


def behind(frontend: str, numbers: tuple[int, ...] = (1, 2, 3), **sections: str) -> str:
    return described(numbers, **{"services": WITH_CLIENT, "frontend": f"{{{frontend}}}"} | sections)


OLD = behind(at(10))
NEW = behind(at(20, "keystone: 5050"))
THIRD = behind(at(30, "keystone: 5060"))


class Cloud(Machines):
    """Keystone has a catalog. Like keystonemiddleware, Placement keeps its auth_url and the URL that it finds there."""

    def schedule(self) -> None:
        super().schedule()
        for machine in self.state.machines.values():
            if (client := machine.processes.get("placement")) and not client.settings:
                (auth_url,) = re.findall(rb"auth_url = (\S+)", machine.read("/etc/placement/"))
                client.settings = b"%s %s" % (auth_url, self.state.catalog["identity internal"].encode())

    def problem(self, node: str, service: str) -> str:
        if (problem := super().problem(node, service)) or service != "placement":
            return problem
        urls = self[node].processes[service].settings.decode().split()
        return "" if all(self.reaches(node, url, "keystone") for url in urls) else "No Keystone"

    def reaches(self, node: str, url: str, service: str) -> bool:
        """Return whether *url* leads from *node* to *service*, whichever node has the floating address."""
        location = urlsplit(url)
        hosts = [str(location.hostname)]
        if hosts[0].endswith(".example.org"):
            path = "string(//instance_attributes[*/@value=$name]/*[@name='addresses']/@value)"
            hosts = re.findall(r"=(\S+)", etree.fromstring(self.state.cib).xpath(path, name=hosts[0]))
        return bool(hosts) and all(self._accepts(node, location.scheme, host, location.port, service) for host in hosts)

    def _accepts(self, node: str, scheme: str, host: str, port: int | None, service: str) -> bool:
        if re.fullmatch(r"192\.0\.2\.\d", host):
            return port == 5000 and bool(self.serving(service))
        if host != "127.0.0.1" and list(active_addresses(self.state.cib).values()).count(host) != 1:
            return False
        proxies = [self[name].processes.get("haproxy") for name in ([node] if host == "127.0.0.1" else self.members)]
        for proxy in filter(None, proxies):
            bind = re.search(rf"listen {service}\n(?: .*\n)*? +bind {host}:{port} (.*)", proxy.settings.decode())
            if not bind or ("ssl" in bind[1]) != (scheme == "https"):
                return False
            if "quorate-tls" in bind[1] and not Identity(proxy.settings, b"").is_valid_for([host]):
                return False
        return any(proxies) and bool(self.serving(service))

    def _python3(self, node: str, arguments: list[str], stdin: str) -> str | Result:  # type: ignore[override]
        if '"region"' not in stdin:
            return "[]"
        request = json.loads(stdin)
        changes = []
        if not self.reaches(node, request["url"], "keystone"):
            return Result(1, "", "Connection refused")
        for service in request.get("services", ()):
            for interface, url in service["urls"].items():
                key = f"{service['kind']} {interface}"
                if self.state.catalog.get(key, url) != url:
                    changes.append(MOVE.format(interface, self.state.catalog[key], url))
                if request["applies"]:
                    self.state.catalog[key] = url
        return json.dumps(changes)


def cloud(directory: Path, snapshot: Snapshot) -> Workstation:
    workstation = Workstation(directory, snapshot)
    workstation.machines = Cloud(workstation.machines.state)
    return workstation


def require_cloud(machines: Machines) -> None:
    assert isinstance(machines, Cloud)
    require_service(machines)
    for node in machines.serving("haproxy"):
        assert machines.problem(node, "placement") != "No Keystone", node
        for key, url in machines.state.catalog.items():
            assert machines.reaches(node, url, "keystone" if "identity" in key else "placement"), (node, url)


def move(workstation: Workstation, topology: str, options: str = "") -> None:
    """Deploy *topology*. The cloud must serve after every command, and nothing else may remain in the end."""
    machines = workstation.machines
    machines.after_command = lambda: require_cloud(machines)
    workstation.run(f"{DEPLOY} {options}", topology)
    require_finished(workstation, Kind(topology=topology))
    assert machines.serving("placement") == machines.members
    assert "quorate-deploy" not in machines.state.cib
    assert all(address in topology for address in active_addresses(machines.state.cib).values())


@pytest.fixture(scope="module")
def old(three: Snapshot, tmp_path_factory: pytest.TempPathFactory) -> Snapshot:
    workstation = cloud(tmp_path_factory.mktemp("old"), three)
    workstation.run("deploy --yes", OLD)
    return workstation.snapshot()


@pytest.fixture(scope="module")
def steps(old: Snapshot, tmp_path_factory: pytest.TempPathFactory) -> list[Snapshot]:
    return interruptions(cloud(tmp_path_factory.mktemp("move"), old), Kind("deploy --allow-outage", NEW))


@pytest.fixture
def published(steps: list[Snapshot]) -> Snapshot:
    return next(step for step in steps if step.state.catalog != steps[0].state.catalog)


def test_the_cloud_serves_after_every_step(steps: list[Snapshot]) -> None:
    for step in steps:
        require_cloud(Cloud(step.state))
        (auth_url,) = re.findall(r"auth_url: (\S+)", step.site["clouds.yaml"].decode())
        assert Cloud(step.state).reaches("n1", auth_url, "keystone")
    assert steps[-1].state.catalog["identity internal"] == "http://192.0.2.20:5050/v3"
    assert active_addresses(steps[-1].state.cib) == {"vip-public": "192.0.2.20"}


def test_one_transition_stops_the_temporary_address_and_then_starts_the_final_one(steps: list[Snapshot]) -> None:
    cibs = next(pair for pair in pairwise(step.state.cib for step in steps) if "handover" in pair[1])
    *stops, start = (action[:2] for action in transition(*cibs))
    assert sorted(stops) == [("quorate-deploy-address-192.0.2.20", "stop"), ("vip-public", "stop")]
    assert start == ("vip-public", "start")


def test_a_third_topology_ends_the_move_after_the_catalog_has_changed(published: Snapshot, tmp_path: Path) -> None:
    move(cloud(tmp_path, published), THIRD)


def test_the_move_is_taken_back_from_the_handover(steps: list[Snapshot], tmp_path: Path) -> None:
    move(cloud(tmp_path, next(step for step in steps if "handover" in step.state.cib)), OLD)


def test_a_setting_that_came_with_a_killed_move_is_taken_back(old: Snapshot, tmp_path: Path) -> None:
    kind = Kind("deploy --allow-outage", behind(at(20), cluster="{options: {batch-limit: 77}}"))
    steps = interruptions(cloud(tmp_path, old), kind)
    workstation = cloud(tmp_path, next(step for step in steps if "batch-limit" in step.state.cib))
    move(workstation, OLD)
    assert "batch-limit" not in workstation.machines.state.cib


def stage(step: Snapshot) -> object:
    """Return what distinguishes *step* for the next run, but not how many nodes have come how far."""
    machines = [step.state.machines[node] for node in ("n1", "n2", "n3")]
    return (
        step.state.catalog["identity internal"],
        frozenset(re.findall(r"quorate-deploy-\w+", step.state.cib)),
        frozenset(machine.read("/etc/haproxy/").count(b" bind ") for machine in machines),
        frozenset(machine.processes["placement"].settings for machine in machines if "placement" in machine.processes),
    )


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_move_is_resumed_after_every_step(steps: list[Snapshot], tmp_path: Path) -> None:
    for step in steps:
        move(cloud(tmp_path, step), NEW)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("topology", [OLD, NEW, THIRD], ids=["back", "forward", "third"])
def test_any_topology_ends_the_move_at_any_stage(topology: str, steps: list[Snapshot], tmp_path: Path) -> None:
    for step in {stage(step): step for step in reversed(steps)}.values():
        print(f"resuming after step {steps.index(step)} of {len(steps)}")
        move(cloud(tmp_path, step), topology)


def with_unreadable_catalog(directory: Path, snapshot: Snapshot) -> Workstation:
    """Return a cloud whose Keystone refuses the plan's request, and answers once the run has changed something."""
    workstation = cloud(directory, snapshot)
    machines = workstation.machines
    machines.intercept = lambda node, words: (
        Result(1, "", "") if words[0] == "python3" and not machines.events else None
    )
    return workstation


@pytest.mark.slow
def test_the_move_is_taken_back_although_the_plan_cannot_read_the_catalog(published: Snapshot, tmp_path: Path) -> None:
    move(with_unreadable_catalog(tmp_path, published), OLD)


@pytest.mark.slow
@pytest.mark.parametrize(
    "frontend",
    [at(20), at(10, "keystone: 5050"), f"{at(10)}, certificate: /etc/ssl/api.pem"],
    ids=["address", "port", "protocol"],
)
def test_new_urls_need_an_outage_if_the_catalog_is_unreadable(frontend: str, old: Snapshot, tmp_path: Path) -> None:
    workstation = with_unreadable_catalog(tmp_path, old)
    topology = behind(frontend)
    assert "repair Keystone first" in workstation.run("deploy --yes", topology, code=2)
    assert workstation.snapshot() == old
    workstation.run(DEPLOY, topology)
    require_finished(workstation, Kind(topology=topology))
    require_cloud(workstation.machines)


def test_a_short_failure_of_keystone_does_not_turn_a_move_into_an_outage(old: Snapshot, tmp_path: Path) -> None:
    workstation = cloud(tmp_path, old)
    failures = iter([Result(1, "", "")] * 14)
    workstation.machines.intercept = lambda node, words: next(failures, None) if words[0] == "python3" else None
    assert "repair Keystone first" not in workstation.run("deploy --dry-run", NEW)
    assert not list(failures)


def test_other_changes_of_haproxy_need_no_outage_if_the_catalog_is_unreadable(old: Snapshot, tmp_path: Path) -> None:
    topology = behind(at(10), config="{haproxy: {maxconn: 9000}}")
    plan = with_unreadable_catalog(tmp_path, old).run("deploy --dry-run", topology)
    assert "haproxy" in plan
    assert "outage" not in plan


@pytest.mark.slow
def test_the_kind_of_front_end_changes(old: Snapshot, tmp_path: Path) -> None:
    workstation = cloud(tmp_path, old)
    local = behind(f"kind: local, {DNS}")
    for topology in (local, OLD, behind(f"{ROUND_ROBIN}, {DNS}, ports: {{keystone: 5050}}")):
        move(workstation, topology)
    assert "another name for that alias" in workstation.refusal("deploy", local)


@pytest.mark.slow
def test_nodes_join_and_leave_during_a_move(old: Snapshot, tmp_path: Path) -> None:
    workstation = cloud(tmp_path, old)
    move(workstation, behind(at(20), (1, 2, 3, 4)))
    move(workstation, behind(at(10), (2, 3, 4)), "--remove-node n1")


@pytest.mark.slow
def test_certificates_and_horizon_accept_the_old_address_while_it_exists(unused: Snapshot, tmp_path: Path) -> None:
    workstation = cloud(tmp_path, unused)
    services = WITH_CLIENT.replace("placement", "dashboard: {}, placement")
    workstation.run(DEPLOY, behind(at(10), tls="", services=services))
    for step in interruptions(workstation, Kind("deploy --allow-outage", behind(at(20), tls="", services=services))):
        require_cloud(Cloud(step.state))
        if "192.0.2.10" in active_addresses(step.state.cib).values():
            assert b'"192.0.2.10"' in step.state.machines["n3"].read("/etc/openstack-dashboard/")


@pytest.mark.slow
def test_a_change_to_https_is_an_outage_that_either_topology_ends(old: Snapshot, tmp_path: Path) -> None:
    https = behind(f"{at(10)}, certificate: /etc/ssl/api.pem")
    steps = interruptions(cloud(tmp_path, old), Kind("deploy --allow-outage", https))
    in_outage = [step for step in steps if "placement" not in step.state.machines["n1"].processes]
    for step, topology in ((in_outage[-2], https), (in_outage[-1], OLD)):
        resumed = cloud(tmp_path, step)
        resumed.run(DEPLOY, topology)
        require_finished(resumed, Kind(topology=topology))
        require_cloud(resumed.machines)


def test_services_stay_stopped_after_a_run_is_killed_while_endpoints_change(old: Snapshot, tmp_path: Path) -> None:
    https = Kind("deploy --allow-outage", behind(f"{at(10)}, certificate: /etc/ssl/api.pem"))
    held = [step for step in interruptions(cloud(tmp_path, old), https) if HOLD in step.state.cib]
    assert held
    assert not any("date_expression" in step.state.cib for step in held)
    # The run that resumes the change can be killed too.
    resumed = interruptions(cloud(tmp_path, held[len(held) // 2]), https)
    assert not any("date_expression" in step.state.cib for step in resumed)
    assert HOLD not in resumed[-1].state.cib


def test_the_hold_of_an_outage_that_keeps_the_endpoints_expires(old: Snapshot, tmp_path: Path) -> None:
    kind = Kind("deploy --allow-outage", OLD.replace("galera: {}", "galera: {parameters: {port: 3310}}"))
    held = [step for step in interruptions(cloud(tmp_path, old), kind) if HOLD in step.state.cib]
    assert held
    assert all("date_expression" in step.state.cib for step in held)


def test_the_old_urls_end_only_with_consent(old: Snapshot, published: Snapshot, tmp_path: Path) -> None:
    for snapshot in (old, published):
        workstation = cloud(tmp_path, snapshot)
        output = workstation.run("deploy --yes", NEW, code=2)
        assert "stop serving 192.0.2.10, " in output
        assert "add --allow-outage" in output
        assert workstation.snapshot() == snapshot


@pytest.mark.parametrize(
    ("topology", "advice"),
    [
        (behind(at(10, "keystone: 18778, placement: 5001")), "First deploy placement with an unused port"),
        (NEW.replace("galera: {}", "galera: {parameters: {port: 3310}}"), "First deploy only the new addresses"),
    ],
    ids=["swapped ports", "another outage"],
)
def test_what_needs_two_runs_is_refused(topology: str, advice: str, old: Snapshot, tmp_path: Path) -> None:
    assert advice in cloud(tmp_path, old).refusal("deploy", topology)


@pytest.mark.slow
def test_a_service_restarts_before_an_address_from_an_earlier_catalog_ends(old: Snapshot, tmp_path: Path) -> None:
    workstation = cloud(tmp_path, old)
    named = behind("kind: virtual-ip, names: [api.test], addresses: {public: 192.0.2.10/24, internal: 192.0.2.30/24}")
    workstation.run("deploy --yes", named)
    assert b"192.0.2.10" in workstation.machines["n1"].processes["placement"].settings
    plan = workstation.run("deploy --dry-run", named.replace("192.0.2.10/", "192.0.2.20/"))
    assert "In Keystone" not in plan
    assert re.search("[Rr]estart placement", plan), plan
