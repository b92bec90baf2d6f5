"""``quorate status`` and ``quorate-status`` when some nodes allow no login, hang, or cannot be fenced."""

from __future__ import annotations

import json
import random
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from quorate.admin.node.status.collection import OBSERVE
from quorate.admin.node.status.command import collect
from quorate.admin.node.status.model import CLUSTER, Report, Verdict
from quorate.admin.node.status.observation import Observation
from quorate.admin.workstation import bundle
from quorate.lab.cluster.config import FENCING_SECRET
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import LabRestorer
from quorate.lab.faults.composed.aliases import service_fault, sickness
from quorate.lab.faults.composed.names import parse
from quorate.lab.power_devices import power_devices
from quorate.lib.cluster.status_codes import Code
from tests.support.lab.environment import NAME
from tests.support.lab.ssh import ssh_workstation

pytestmark = pytest.mark.stage("tools")


@pytest.fixture(scope="module")
def shared_lab() -> Lab:
    """The running lab, whatever its topology."""
    return open_lab(NAME, engine.connect())


def outcome(rc: int, output: str) -> tuple[int, list[str], list[str]]:
    print(output)
    report = json.loads(output)
    return rc, sorted(report["checked"]), sorted(report["indirect"])


def from_node(lab: Lab, *options: str) -> tuple[int, list[str], list[str]]:
    done = lab.exec("n1", ["quorate-status", "--json", "--timeout=60", *options], timeout=180, check=False)
    return outcome(done.rc, done.out)


def test_every_node_is_checked_first_hand_or_indirectly(lab: Lab, tmp_path: Path) -> None:
    with ssh_workstation(lab, tmp_path) as workstation:

        def from_workstation(*options: str) -> tuple[int, list[str], list[str]]:
            done = workstation.quorate("status", "--host", "n2", "--json", "--timeout=60", *options)
            return outcome(done.returncode, done.stdout)

        assert from_workstation() == (Verdict.OK, ["n2"], ["n1", "n3"])
        assert from_workstation("--host=n1", "--host=n3") == from_node(lab) == (Verdict.OK, ["n1", "n2", "n3"], [])
        assert from_node(lab, "--local") == (Verdict.OK, ["n1"], ["n2", "n3"])
        lab.exec("n3", ["systemctl", "stop", "ssh"])
        assert from_workstation("--host=n1") == from_node(lab) == (Verdict.OK, ["n1", "n2"], ["n3"])
        assert from_workstation("--host=n1", "--host=n3") == (Verdict.UNKNOWN, ["n1", "n2"], [])


def test_a_problem_that_a_peer_has_published_is_seen_without_ssh(maintenance: Lab) -> None:
    def publish(state: str) -> None:
        maintenance.exec("n3", ["attrd_updater", "-n", "quorate-rabbitmq", "-U", state, "--private", "-d", "0"])

    try:
        publish("failed")
        rows = json.loads(maintenance.exec("n1", ["quorate-status", "--json"], timeout=180, check=False).out)["rows"]
    finally:
        publish("run")
    assert [row["node"] for row in rows if row["resource"] == "rabbitmq" and "'failed'" in row["cause"]] == ["n3"]


def test_a_node_that_cannot_be_fenced_gets_a_command_that_unblocks_the_cluster(lab: Lab) -> None:
    if power_devices(lab.topology, lab.layout):
        pytest.skip("this breaks only the lab's own fence agent")

    def next_step() -> str:
        done = lab.exec("n1", ["quorate-status", "--json", "--local"], timeout=180, check=False)
        rows = json.loads(done.out)["rows"]
        return next((row["next_step"] for row in rows if (row["resource"], row["node"]) == (CLUSTER, "n3")), "")

    def await_step(text: str) -> None:
        lab.wait_for(lambda: [] if text in (step := next_step()) else [f"the next step for n3 is {step!r}"], 120)

    with ExitStack() as repairs:
        repairs.callback(lab.cleanup)
        repairs.callback(lab.wait_online, 180)
        repairs.callback(lab.power.on, "n3")
        for node in ("n1", "n2"):
            lab.exec(node, ["mv", FENCING_SECRET, f"{FENCING_SECRET}.away"])
            repairs.callback(lab.exec, node, ["mv", f"{FENCING_SECRET}.away", FENCING_SECRET])
        lab.power.off("n3")
        await_step("its fencing has failed")
        lab.exec("n1", next_step().rpartition("run: ")[2].split())
        await_step("power it on")
    lab.wait_healthy(300)
    assert from_node(lab)[0] == Verdict.OK


def test_each_healthy_node_names_a_hung_node_and_never_itself(lab: Lab) -> None:
    try:
        with sickness("hung-node", "3").inject(lab, random.Random(0)) as injected:
            began = time.monotonic()
            for seconds in (5, 15, 30):
                time.sleep(max(0.0, began + seconds - time.monotonic()))
                for node in sorted(set(lab.nodes) - set(injected.nodes)):
                    asked = time.monotonic()
                    report = json.loads(lab.exec(node, ["quorate-status", "--json"], check=False).out)
                    print(f"{node} at {seconds} s, in {time.monotonic() - asked:.1f} s: {report['summary']}")
                    assert report["causes"][0]["nodes"] == list(injected.nodes)
    finally:
        LabRestorer(lab).restore(audited=True)


def status_that_blames(lab: Lab, node: str, code: Code | None = None) -> Report:
    """Return the first report in which the first cause names only *node*, and has *code* if that is given."""
    reports = []

    def problems() -> list[str]:
        reports.append(report := collect(lab.remote))
        is_blamed = report.causes and report.causes[0].nodes == [node] and code in (None, report.causes[0].code)
        return [] if is_blamed else [report.summary]

    lab.wait_for(problems, 60)
    print(reports[-1].as_text())
    return reports[-1]


def test_the_default_status_leaves_the_apis_to_the_sentinels(lab: Lab) -> None:
    output = lab.exec("n1", [*OBSERVE, "60", "--evidence=recent"]).out
    assert {"keystone", "nova-api"} <= set(Observation.decode("n1", output, "").delegated)
    report = collect(lab.remote, timeout=60)
    assert (report.verdict, report.checked) == (Verdict.OK, lab.nodes)


def test_a_full_disk_is_the_first_cause(lab: Lab) -> None:
    try:
        with service_fault("disk-full-rabbitmq", "3").inject(lab, random.Random(0)) as injected:
            (node,) = injected.nodes
            assert Code.DISK_FULL in status_that_blames(lab, node, Code.DISK_FULL).headline
    finally:
        LabRestorer(lab).restore(audited=True)


def test_a_node_without_free_ports_gets_at_most_three_next_steps(lab: Lab) -> None:
    try:
        with parse("limit-ports-on-3").inject(lab, random.Random(0)) as injected:
            (node,) = injected.nodes
            assert 1 <= status_that_blames(lab, node).as_text().count("Next step:") <= 3
    finally:
        LabRestorer(lab).restore(audited=True)


def test_the_bundle_has_the_report_of_a_crashed_server(lab: Lab, tmp_path: Path) -> None:
    if lab.on_ndb:
        crash, name = ["pkill", "--newest", "-SEGV", "-x", "ndbmtd|ndbd"], "ndb_*_error.log"
    else:
        crash, name = ["pkill", "-USR1", "-x", "beam.smp"], "erl_crash.dump"
    search = ["find", "/var/lib", "/var/log", "-name", name, "-size", "+0", "-mmin", "-2"]
    try:
        lab.exec("n3", crash)
        lab.wait_for(lambda: [] if lab.exec("n3", search, check=False).out else [f"no {name}"], 60)
        bundle.collect(lab.remote, tmp_path / "bundle")
    finally:
        LabRestorer(lab).restore(audited=True)
    assert [path for path in (tmp_path / "bundle").rglob(name) if "n3" in path.parts and path.stat().st_size]
