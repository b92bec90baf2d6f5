"""``quorate cib lint``: rule selection and output formats."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.admin.workstation.nodeconfig import lint_rules
from quorate.cib.formats.duration import milliseconds
from quorate.cib.lint.graph import cycles
from quorate.cib.lint.rule import LintSeverity
from quorate.cib.lint.rules import BY_ID, RULES
from quorate.cib.lint.run import lint, select_rules
from quorate.cib.pacemaker.agent_metadata import InstalledCatalogue
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.query.values import score
from quorate.cib.sources.document import parse_document
from quorate.cib.topology.starter import starter
from quorate.cli.cib.lint import lint_command
from quorate.lib.errors import Problem, Unavailable
from tests.support.cib.corpus import corpus
from tests.support.cib.fixture_types import Write

XML = """<?xml version='1.0'?>
<!-- </cib> is not the end -->
<cib validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config/>
    <nodes><node id="1" uname="n1"/></nodes>
    <resources>
      <!-- kept -->
      <clone id="a">
        <primitive id="x" class="ocf" provider="pacemaker" type="Dummy"/>
      </clone>
      <master id="b">
        <meta_attributes id="b-m">
          <nvpair id="b-m-1" name="master-max" value="1"/>
        </meta_attributes>
        <primitive id="y" class="ocf" provider="pacemaker" type="Stateful">
          <operations><op id="y-m" name="monitor" interval="10s" role="Master"/></operations>
        </primitive>
      </master>
      <clone id="c">
        <primitive id="z" class="ocf" provider="pacemaker" type="Dummy"/>
      </clone>
    </resources>
    <constraints>
      <rsc_order id="o" first="a" then="b"/>
      <rsc_order id="p" first="a" then="gone" score="0"/>
      <rsc_order id="q" first="a" then="c" score="1"/>
    </constraints>
  </configuration>
  <status/>
</cib>
<!-- the end -->
"""


def run(*arguments: str, text: str | None = None) -> Result:
    return CliRunner().invoke(lint_command, [*arguments, "--no-agents"], input=text)


def test_text_output_has_file_line_severity_rule_and_fix(write: Write) -> None:
    path = write("node n1\nnode n2\nproperty \\\n stonith-enabled=false\n", "c.crm")
    result = run(str(path), "--ignore", "quorum-even-nodes")
    assert result.exit_code == 1
    assert result.stdout == (
        f"{path}:3: error: fencing-off: stonith-enabled=false: no node can be fenced; "
        "configure a fencing device for every node and set the property to true\n"
    )
    assert result.stderr == f"{path}: 1 error, 0 warnings, 0 notes\n"


def test_notes_exit_with_0_and_can_be_filtered(write: Write) -> None:
    path = str(write("node n1\nnode n2\nprimitive f stonith:fence_x\n", "c.crm"))
    result = run(path)
    assert result.exit_code == 0
    assert "note: quorum-even-nodes" in result.stdout
    assert run(path, "--severity", "warning").stdout == ""


def test_rule_selection() -> None:
    assert select_rules() == list(RULES)
    assert [rule.id for rule in select_rules(only=["fencing-off"])] == ["fencing-off"]
    assert BY_ID["fencing-off"] not in select_rules(ignore=["fencing-off"])
    assert {rule.severity for rule in select_rules(min_severity=LintSeverity.WARNING)} == {
        LintSeverity.WARNING,
        LintSeverity.ERROR,
    }
    with pytest.raises(Problem, match="unknown rule 'fencing-of'; did you mean 'fencing-off'"):
        select_rules(only=["fencing-of"])


def test_json_and_sarif_report_the_same_findings(write: Write) -> None:
    path = write(XML, "cib.xml")
    findings = json.loads(run(str(path), "--format", "json").stdout)["findings"]
    log = json.loads(run(str(path), "--format", "sarif").stdout)
    assert log["version"] == "2.1.0"
    (sarif,) = log["runs"]
    rules = sarif["tool"]["driver"]["rules"]
    assert [rule["id"] for rule in rules] == [rule.id for rule in (*RULES, *lint_rules.RULES)]
    results = sarif["results"]
    assert [result["ruleId"] for result in results] == [finding["rule"] for finding in findings]
    assert all(rules[result["ruleIndex"]]["id"] == result["ruleId"] for result in results)
    location = results[0]["locations"][0]["physicalLocation"]
    assert location == {"artifactLocation": {"uri": path.as_uri()}, "region": {"startLine": findings[0]["line"]}}
    assert {result["level"] for result in results} == {"error", "warning"}
    interleave = next(finding for finding in findings if finding["rule"] == "clone-order-without-interleave")
    assert interleave["id"] == "b"
    assert interleave["line"] == 12


def test_a_topology_and_standard_input_are_read(write: Write) -> None:
    result = run(str(write(starter())), "--severity", "warning")
    assert result.exit_code == 0
    assert result.stdout == ""
    result = run("-", "--only", "monitor-missing", text="primitive a Dummy\n")
    assert result.stdout.startswith("standard input:1: warning: monitor-missing: a has no recurring monitor")


def test_the_rules_are_listed() -> None:
    result = CliRunner().invoke(lint_command, ["--rules"])
    assert result.exit_code == 0
    assert len(result.stdout.splitlines()) == len(RULES) + len(lint_rules.RULES)


def test_live_requires_a_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nonexistent")
    assert isinstance(run("live").exception, Unavailable)


def test_usage() -> None:
    assert run().exit_code == 2


def test_metadata_of_installed_agents_is_cached(tmp_path: Path) -> None:
    directory = tmp_path / "resource.d" / "test"
    directory.mkdir(parents=True)
    agent = directory / "one"
    agent.write_text(
        f"#!/bin/sh\necho called >> {tmp_path}/calls\n"
        """echo '<resource-agent><parameters><parameter name="p" required="1"><content type="string"/></parameter>'
echo '</parameters><actions><action name="start" timeout="90"/></actions></resource-agent>'
"""
    )
    agent.chmod(0o755)
    (directory / "broken").write_text("#!/bin/sh\necho nonsense\n")
    (directory / "broken").chmod(0o755)
    agents = InstalledCatalogue(tmp_path)
    text = "primitive a ocf:test:one\nprimitive b ocf:test:one\nprimitive c ocf:test:broken\nprimitive d ocf:gone:x\n"
    rules = select_rules(only=["parameter-missing", "timeout-below-advice", "agent-not-installed"])
    findings = lint(parse_document(text, "c"), rules, agents)
    assert [(finding.rule.id, finding.id) for finding in findings] == [
        ("timeout-below-advice", "a"),
        ("parameter-missing", "a"),
        ("timeout-below-advice", "b"),
        ("parameter-missing", "b"),
        ("agent-not-installed", "c"),
    ]
    assert (tmp_path / "calls").read_text() == "called\n"
    assert agents.find("ocf", "..", "one") is None
    assert agents.find("ocf", "test", "../test/one") is None


def test_values_are_read_as_pacemaker_does() -> None:
    times = {
        "20": 20_000,
        "20s": 20_000,
        "2min": 120_000,
        "500ms": 500,
        "1hr": 3_600_000,
        "PT1M": 60_000,
        "P10S": 10_000,
    }
    assert {text: milliseconds(text) for text in times} == times
    assert [milliseconds(text) for text in ("", "P", "often", "-1", "20 parsecs")] == [None] * 5
    scores = {"INFINITY": 1_000_000, "-INFINITY": -1_000_000, "-infinity": None, "+5": 5, "9999999": 1_000_000}
    assert {text: score(text) for text in scores} == scores
    assert score("much") is None


def test_highest_scoring_unconditional_set_wins() -> None:
    document = parse_document(
        "primitive a Dummy params 1: x=low params 5: x=high params rule #uname eq n1 x=there y=there", "c"
    )
    (primitive,) = read_cib(document.root).primitives
    assert value(primitive.parameters, "x") == "high"
    assert value(primitive.parameters, "y") is None
    assert "y" in primitive.parameters


def test_cycles() -> None:
    assert cycles({"a": ["b"], "b": ["c"], "c": ["b"]}) == [["b", "c"]]
    line = {number: [number + 1] for number in range(5000)}
    assert cycles({**line, 5000: [0]})[0] == list(range(5001))


@pytest.mark.slow
def test_lint_handles_the_pacemaker_scheduler_corpus() -> None:
    files = corpus()[::4]
    assert len(files) > 100
    broken = []
    found: set[str] = set()
    for path in files:
        try:
            document = parse_document(path.read_text(encoding="utf-8"), path.name)
            findings = lint(document)
        except Exception as error:
            broken.append(f"{path.name}: {type(error).__name__}: {error}")
            continue
        found.update(finding.rule.id for finding in findings)
        assert all(finding.line for finding in findings), path.name
    assert broken == []
    assert "crm-verify-error" in found
