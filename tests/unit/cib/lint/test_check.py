"""A command that emits a change refuses one whose result has a new lint error, or does not start."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.lint.check import check_change
from quorate.cib.sources.document import parse_document
from quorate.lab import paths
from quorate.lib.errors import Problem
from tests.support.cib.commands import run_cib
from tests.support.cib.fixture_types import Write
from tests.support.cib.lint_cases import FENCE, N3, A, B
from tests.support.cib.topologies import LAB
from tests.support.matrix import slow_except, slow_if_repeated

CLUSTER = f"{N3}{FENCE}{A}{B}"
CLONES = "clone ac a meta interleave=true\nclone bc b meta interleave=true\n"
APART = "location la ac -inf: n1\nlocation lb bc rule -inf: #uname ne n1\n"


def check(before: str, added: str, *allowed: str) -> list[str]:
    current, target = (parse_document(CLUSTER + text, "cib").root for text in (before, f"{before}\n{added}"))
    return check_change(current, target, allowed)


@pytest.mark.parametrize(
    ("before", "added", "message", "name"),
    slow_if_repeated(
        [
            ("order o a b", "order p b a", "ordering cycle", "order-cycle"),
            ("", "property stonith-enabled=false", "no node can be fenced", "fencing-off"),
            ("", "property no-quorum-policy=ignor", "no-quorum-policy", "crm-verify-error"),
            # An old error does not hide a new one.
            (
                "property no-quorum-policy=ignor",
                "primitive c Dummy op start interval=5s",
                "c-start",
                "crm-verify-error",
            ),
            ("group g a b", "order p b a", r"start of . on n. is blocked: .* cycle .*\(order p\)", "cold-start"),
            (CLONES + APART, "order o ac bc", "b would not start", "cold-start"),
            ("", "location l a rule -inf: defined #uname", "a would not start", "cold-start"),
            ("", "primitive c Dummy\nlocation l c rule -inf: defined #uname", "c would not start", "cold-start"),
            # Temporary settings do not hide the fault.
            (f"{CLONES}{APART}property maintenance-mode=true", "order o ac bc", "b would not start", "cold-start"),
            (f"{CLONES}{APART}rsc_ticket t site: bc", "order o ac bc", "b would not start", "cold-start"),
            (
                "primitive s ocf:pacemaker:Stateful\nclone sc s meta promotable=true",
                "location l sc rule role=Promoted -inf: defined #uname",
                "no instance of s would be promoted",
                "cold-start",
            ),
        ],
        column=3,
    ),
)
def test_a_new_fault_is_refused_unless_allowed(before: str, added: str, message: str, name: str) -> None:
    with pytest.raises(Problem, match=f"{message}.*--allow {name}$"):
        check(before, added)
    check(before, added, name, "cold-start")


@pytest.mark.parametrize(
    ("before", "added"),
    [
        ("order o a b\norder p b a", "location l a 10: n1"),
        ("property no-quorum-policy=ignor", "location l a 10: n1"),
        ("", "group g a meta target-role=Stopped"),
        ("", "rsc_ticket t site: a"),
    ],
)
def test_old_faults_and_deliberate_stops_are_accepted(before: str, added: str) -> None:
    assert check(before, added) == []


def test_lost_instances_and_a_skipped_simulation_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    assert check(CLONES, "location l ac -inf: n1") == ["after a cold start, a has 2 instead of 3 instances"]
    monkeypatch.setenv("PATH", "/nonexistent")
    assert [warning.partition(":")[0] for warning in check(CLONES, "location l ac -inf: n1")] == [
        "the configuration was not checked with crm_verify",
        "the cold start was not checked",
    ]


def test_the_first_resource_of_a_cluster_needs_a_fencing_device() -> None:
    with pytest.raises(Problem, match="--allow crm-verify-error"):
        check_change(parse_document(N3, "old").root, parse_document(N3 + A, "new").root)


@pytest.mark.parametrize("command", slow_except(["generate", "plan"], "plan"))
def test_an_order_that_the_topology_states_is_refused_and_not_omitted(command: str, write: Write) -> None:
    cluster = write("", "cib.xml")
    assert run_cib("generate", write(LAB.replace("dashboard: {}", "dashboard: {after: []}")), "-o", cluster).code == 0
    order = '<rsc_order id="theirs" first="dashboard-clone" then="nova-api-clone"/></constraints>'
    cluster.write_text(cluster.read_text().replace("</constraints>", order))
    code, output = run_cib(command, write(LAB), "--against", cluster)
    assert code == 0
    assert "nova-api-then-dashboard is omitted" in output
    stated = write(LAB.replace("dashboard: {}", "dashboard: {after: [nova-api]}"))
    code, output = run_cib(command, stated, "--against", cluster)
    assert code == 2, output
    assert output.count("\n") == 1, output
    assert "--allow order-cycle" in output, output


def test_a_fencing_device_can_be_added_before_its_node_joins() -> None:
    (warning,) = check("", FENCE.replace("primitive f", "primitive g").replace("n1 n2 n3", "n4"))
    assert "fencing-device-for-nobody" in warning


def test_a_new_cluster_that_cannot_start_is_not_generated(write: Write, tmp_path: Path) -> None:
    banned = "resources: {job: {agent: 'systemd:job', with: [galera], prefers: {n1: -INFINITY, n2: -INFINITY}}}"
    topology = write(LAB.replace("galera: {}", "galera: {prefers: {n3: -INFINITY}}") + banned)
    code, output = run_cib("generate", topology, "-o", tmp_path / "cib.xml")
    assert code == 2, output
    assert "job would not start" in output, output
    assert not (tmp_path / "cib.xml").exists(), output


@pytest.mark.slow
@pytest.mark.parametrize("topology", sorted(paths.DEFAULT_TOPOLOGY.parent.glob("*.yaml")), ids=lambda path: path.stem)
def test_the_labs_topologies_pass(topology: Path) -> None:
    code, output = run_cib("generate", topology)
    assert code == 0, output
