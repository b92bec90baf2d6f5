"""`quorate cib diff|drift|plan|apply|rollback` from the command line."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.xml import render_cib
from quorate.cib.plan.errors import StalePlan
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.cli.access import Access
from quorate.cli.cib import plan
from quorate.cli.cib.group import cib
from tests.support.cib.fakecluster import SMALL, FakeCluster, changed, fake_timeout, settled
from tests.support.cib.topologies import LAB

PARAMETER = ('id="d-fake" name="fake" value="one"', 'id="d-fake" name="fake" value="two"')
BAN = (
    "<constraints/>",
    '<constraints><rsc_location id="cli-ban-d-on-n1" rsc="d" node="n1" score="-INFINITY"/></constraints>',
)


def run(*arguments: str) -> Result:
    return CliRunner().invoke(cib, list(arguments))


@pytest.fixture(scope="module")
def settled_cib() -> str:
    return settled(SMALL)


@pytest.fixture
def files(tmp_path: Path, settled_cib: str) -> dict[str, str]:
    """Paths of old.xml (a settled cluster), new.xml (two changes) and a plan file that does not exist yet."""
    texts = {"old": settled_cib, "new": changed(BAN, PARAMETER)}
    for name, text in texts.items():
        (tmp_path / f"{name}.xml").write_text(text)
    return {**{name: str(tmp_path / f"{name}.xml") for name in texts}, "plan": str(tmp_path / "change.plan")}


@pytest.fixture
def live(monkeypatch: pytest.MonkeyPatch, settled_cib: str, tmp_path: Path) -> FakeCluster:
    """A fake live cluster, with a fake clock and backups under tmp_path."""
    cluster = FakeCluster(settled_cib, tmp_path)
    monkeypatch.setattr(Access, "remote", lambda _: cluster.remote)
    monkeypatch.setattr(plan, "SettleTimeout", fake_timeout)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return cluster


def test_diff_of_two_files(files: dict[str, str]) -> None:
    result = run("diff", files["old"], files["new"])
    assert result.exit_code == 1
    assert result.output.splitlines() == [
        "+ constraint cli-ban-d-on-n1: location d on n1 (score=-INFINITY)",
        "~ d: parameter fake: one → two",
    ]
    assert run("diff", files["old"], files["old"]).output == "no difference\n"
    data = json.loads(run("diff", files["old"], files["new"], "--json").output)
    assert [(each["kind"], each["action"]) for each in data] == [("constraint", "added"), ("parameter", "changed")]


def test_topology_xml_and_crmsh_text_are_equivalent(tmp_path: Path) -> None:
    model = build(parse_topology(LAB))
    texts = {"t.yaml": LAB, "t.xml": render_cib(model), "t.crm": render_crm(model)}
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    for one, other in (("t.yaml", "t.xml"), ("t.xml", "t.crm")):
        result = run("diff", str(tmp_path / one), str(tmp_path / other))
        assert result.exit_code == 0
        assert result.output == "no difference\n"


def test_drift_names_leftovers(files: dict[str, str], live: FakeCluster) -> None:
    live.file.write_text(Path(files["new"]).read_text())
    result = run("drift", files["old"])
    assert result.exit_code == 1
    assert "left over from `crm resource ban`" in result.output
    assert result.output.endswith("drift: 2 differences, 1 probably left by a manual command\n")
    live.file.write_text(Path(files["old"]).read_text())
    result = run("drift", files["old"], "live")
    assert result.exit_code == 0
    assert result.output == "no drift\n"


def test_plan_apply_and_rollback(files: dict[str, str], live: FakeCluster) -> None:
    planned = run("plan", files["new"], "--save", files["plan"])
    assert planned.exit_code == 0, planned.output
    for line in (
        "Cluster small: n1, n2, n3; epoch 0.7",
        "2 changes:",
        "  move d from n1 to n2",
        "  d: n1 → n2",
        "  ! the only instance of d moves from n1 to n2, causing an outage",
        f"saved: {files['plan']}",
    ):
        assert line in planned.output.splitlines()
    applied = run("apply", files["plan"])
    assert applied.exit_code == 0, applied.output
    assert applied.output.startswith("applied and verified (0 s)\nCIB backup: ")
    backup = applied.output.rpartition("CIB backup: ")[2].strip()
    assert isinstance(run("apply", files["plan"]).exception, StalePlan)
    rolled_back = run("rollback", backup, "--json")
    assert rolled_back.exit_code == 0, rolled_back.output
    assert json.loads(rolled_back.output)["differences"] == []
    assert run("diff", files["old"]).exit_code == 0


def test_a_plan_against_a_saved_cib(files: dict[str, str]) -> None:
    data = json.loads(run("plan", files["new"], "--against", files["old"], "--json").stdout)
    assert [each["kind"] for each in data["prediction"]["effects"]] == ["move"]
    assert "configuration" not in data


@pytest.mark.parametrize("mode", ["standby", "maintenance"])
def test_ending_the_standby_or_maintenance_of_a_node_is_a_risk(mode: str, files: dict[str, str]) -> None:
    attribute = f'<instance_attributes id="set"><nvpair id="mode" name="{mode}" value="on"/></instance_attributes>'
    Path(files["old"]).write_text(settled(changed(('uname="n3"/>', f'uname="n3">{attribute}</node>'))))

    def risks(*options: str) -> dict[str, str]:
        data = json.loads(run("plan", files["new"], "--against", files["old"], "--json", *options).stdout)
        return {risk["code"]: risk["message"] for risk in data["risks"]}

    assert f"node n3 leaves {mode}" in risks("--prune")["node-returns"]
    assert "node-returns" not in risks()


def test_failed_verification_exits_with_1(files: dict[str, str], live: FakeCluster) -> None:
    run("plan", files["new"], "--save", files["plan"])
    live.never_settles = True
    result = run("apply", files["plan"], "--timeout", "9")
    assert result.exit_code == 1
    assert result.output.startswith("verification failed: the cluster did not settle within 9 s")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("diff", "{old}", "{new}", "--lab", "x"), "apply only to the configuration 'live'"),
        (("plan", "{new}", "--against", "{old}", "--host", "x"), "apply only to the configuration 'live'"),
        (("apply", "{old}"), "is not a plan"),
    ],
)
def test_invalid_arguments_are_rejected(arguments: tuple[str, ...], message: str, files: dict[str, str]) -> None:
    result = run(*(argument.format(**files) for argument in arguments))
    assert message in str(result.exception)


@pytest.mark.parametrize("command", ["diff {new}", "plan {new}", "lint live --no-agents", "import"])
def test_a_cib_cannot_control_the_terminal(command: str, files: dict[str, str], live: FakeCluster) -> None:
    live.file.write_text(live.file.read_text().replace('"n1"', '"n1\x9b\u202e"').replace('"one"', '"\x9b\u202e"'))
    result = run(*command.format(**files).split())
    shown = result.stderr if command == "import" else result.output
    assert live.commands
    assert not {"\x9b", "\u202e"} & set(shown + str(result.exception))
