"""``quorate cib lint``: choosing rules, its forms of output, and what it mends."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.cib.agent_metadata import InstalledCatalogue
from quorate.cib.canonical.exact import difference
from quorate.cib.document import parse_document
from quorate.cib.duration import milliseconds
from quorate.cib.lint.autofix import mend
from quorate.cib.lint.graph import cycles, longest
from quorate.cib.lint.rule import Severity
from quorate.cib.lint.rules import BY_ID, RULES
from quorate.cib.lint.run import choose, lint
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.query.values import score
from quorate.cib.topology.starter import starter
from quorate.cli.cib.lint import lint_command
from quorate.lib.errors import Problem, Unavailable
from tests.support.cib.corpus import corpus
from tests.support.cib.lint_cases import PAIRS

Write = Callable[..., Path]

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
MENDED_XML = """<?xml version='1.0'?>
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
      <clone id="b">
        <meta_attributes id="b-m">
          <nvpair id="b-m-1" name="promoted-max" value="1"/>
          <nvpair id="b-m-interleave" name="interleave" value="true"/>
          <nvpair id="b-m-promotable" name="promotable" value="true"/>
        </meta_attributes>
        <primitive id="y" class="ocf" provider="pacemaker" type="Stateful">
          <operations><op id="y-m" name="monitor" interval="10s" role="Promoted"/></operations>
        </primitive>
      </clone>
      <clone id="c">
        <meta_attributes id="c-meta_attributes">
          <nvpair id="c-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="z" class="ocf" provider="pacemaker" type="Dummy"/>
      </clone>
    </resources>
    <constraints>
      <rsc_order id="o" first="a" then="b"/>
      <rsc_order id="q" first="a" then="c" kind="Mandatory"/>
    </constraints>
  </configuration>
  <status/>
</cib>
<!-- the end -->
"""
CRM = """\
node 1: n1
primitive x ocf:pacemaker:Dummy
primitive y ocf:pacemaker:Stateful op monitor interval=10s role=Master \\
	op start interval=5s
primitive z Dummy
clone a x
# kept
ms b y \\
	meta $id=mine master-max=1 target-role=Slave
clone c z meta interleave="false"
order o a b
order p a c
order gone a nowhere \\
	symmetrical=true
colocation q inf: b:Master a
"""
MENDED_CRM = """\
node 1: n1
primitive x ocf:pacemaker:Dummy
primitive y ocf:pacemaker:Stateful op monitor interval=10s role=Promoted \\
	op start interval=0
primitive z Dummy
clone a x
# kept
clone b y \\
	meta $id=mine promotable=true interleave=true promoted-max=1 target-role=Unpromoted
clone c z meta interleave=true
order o a b
order p a c
colocation q inf: b:Promoted a
"""


def run(*arguments: str, text: str | None = None) -> Result:
    return CliRunner().invoke(lint_command, [*arguments, "--no-agents"], input=text)


def test_a_line_names_file_line_severity_rule_and_fix(write: Write) -> None:
    path = write("node n1\nnode n2\nproperty \\\n stonith-enabled=false\n", "c.crm")
    done = run(str(path), "--ignore", "quorum-even-nodes")
    assert done.exit_code == 1
    assert done.stdout == (
        f"{path}:4: error: fencing-off: stonith-enabled=false: no node can be fenced; "
        "configure a fencing device for every node and set stonith-enabled=true\n"
    )
    assert done.stderr == f"{path}: 1 error, 0 warnings, 0 notes\n"


def test_notes_do_not_fail_and_are_left_out_by_severity(write: Write) -> None:
    path = str(write("node n1\nnode n2\nproperty stonith-enabled=true\n", "c.crm"))
    done = run(path)
    assert (done.exit_code, "note: quorum-even-nodes" in done.stdout) == (0, True)
    assert run(path, "--severity", "warning").stdout == ""


def test_rules_are_chosen() -> None:
    assert choose() == list(RULES)
    assert [rule.id for rule in choose(only=["fencing-off"])] == ["fencing-off"]
    assert BY_ID["fencing-off"] not in choose(ignore=["fencing-off"])
    assert {rule.severity for rule in choose(least=Severity.WARNING)} == {Severity.WARNING, Severity.ERROR}
    with pytest.raises(Problem, match="there is no rule 'fencing-of'; did you mean 'fencing-off'"):
        choose(only=["fencing-of"])


def test_json_and_sarif_say_the_same(write: Write) -> None:
    path = write(XML, "cib.xml")
    findings = json.loads(run(str(path), "--format", "json").stdout)["findings"]
    log = json.loads(run(str(path), "--format", "sarif").stdout)
    assert log["version"] == "2.1.0"
    (sarif,) = log["runs"]
    rules = sarif["tool"]["driver"]["rules"]
    assert [rule["id"] for rule in rules] == [rule.id for rule in RULES]
    results = sarif["results"]
    assert [result["ruleId"] for result in results] == [finding["rule"] for finding in findings]
    assert all(rules[result["ruleIndex"]]["id"] == result["ruleId"] for result in results)
    place = results[0]["locations"][0]["physicalLocation"]
    assert place == {"artifactLocation": {"uri": path.as_uri()}, "region": {"startLine": findings[0]["line"]}}
    assert {result["level"] for result in results} == {"error", "warning", "note"}
    interleave = next(finding for finding in findings if finding["rule"] == "clone-order-without-interleave")
    assert (interleave["id"], interleave["line"], interleave["fixable"]) == ("b", 12, True)


def test_a_topology_and_standard_input_are_read(write: Write) -> None:
    done = run(str(write(starter())), "--severity", "warning")
    assert (done.exit_code, done.stdout) == (0, "")
    done = run("-", "--only", "monitor-missing", text="primitive a Dummy\n")
    assert done.stdout.startswith("standard input:1: warning: monitor-missing: a has no recurring monitor")


def test_the_rules_are_listed() -> None:
    done = CliRunner().invoke(lint_command, ["--rules"])
    assert (done.exit_code, len(done.stdout.splitlines())) == (0, len(RULES))


@pytest.mark.parametrize(("before", "after", "name"), [(XML, MENDED_XML, "c.xml"), (CRM, MENDED_CRM, "c.crm")])
def test_what_is_safe_is_mended_in_place_and_all_else_stays(write: Write, before: str, after: str, name: str) -> None:
    path = write(before, name)
    run(str(path), "--fix")
    assert path.read_text() == after
    again = run(str(path), "--fix")
    assert "mended: 0" in again.stderr
    assert path.read_text() == after


def test_the_mended_cib_goes_to_another_file_or_to_standard_output(write: Write, tmp_path: Path) -> None:
    path = write(CRM, "c.crm")
    run(str(path), "--fix", "-o", str(tmp_path / "new.crm"))
    assert (path.read_text(), (tmp_path / "new.crm").read_text()) == (CRM, MENDED_CRM)
    done = run("-", "--fix", "-o", "-", text=CRM)
    assert done.stdout == MENDED_CRM
    assert "monitor-missing" in done.stderr


def test_only_the_chosen_rules_are_mended(write: Write) -> None:
    path = write(CRM, "c.crm")
    run(str(path), "--fix", "--only", "operation-interval")
    assert path.read_text() == CRM.replace("interval=5s", "interval=0")


MENDABLE = (
    "clone-order-without-interleave",
    "clone-colocation-without-interleave",
    "master-element",
    "meta-old-name",
    "operation-interval",
    "order-score-old",
    "role-old-name",
    "stonith-action-poweroff",
)


@pytest.mark.parametrize("name", MENDABLE)
def test_a_repair_repairs(name: str) -> None:
    broken, _ = PAIRS[name]
    document = parse_document(broken, "cib")
    findings = lint(document, [BY_ID[name]])
    mended, done = mend(document, broken, findings)
    assert done == findings != []
    after = parse_document(mended, "cib")
    assert lint(after, [BY_ID[name]]) == []
    # The same CIB in XML, mended, is the same again.
    twin = parse_document(document.xml(), "cib")
    other, _ = mend(twin, document.xml(), lint(twin, [BY_ID[name]]))
    assert difference(without_ids(other), without_ids(after.xml())) == ""


def without_ids(text: str) -> str:
    """Ids of operations and pairs follow from what they had in the text, and stay as they are in XML."""
    return re.sub(r'(<(?:op|nvpair|meta_attributes)) id="[^"]*"', r"\1", text)


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ('xml <rsc_order id="o" first="a" then="b" score="0"/>\n', "c.crm:1: cannot be mended in crmsh text"),
        ("primitive a Dummy meta $id=m target-role=Master x=y target-role=Master\n", "c.crm:1: cannot be mended"),
    ],
)
def test_crm_text_that_is_not_simple_is_refused_whole(write: Write, text: str, sentence: str) -> None:
    path = write(text, "c.crm")
    done = run(str(path), "--fix")
    assert isinstance(done.exception, Problem)
    assert sentence in str(done.exception)
    assert path.read_text() == text


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["live", "--fix"], "live: --fix mends a file"),
        (["-", "--fix"], "standard input: --fix mends a file"),
    ],
)
def test_fix_needs_a_file(arguments: list[str], sentence: str) -> None:
    assert sentence in str(run(*arguments).exception)


def test_a_topology_is_not_mended(write: Write) -> None:
    assert "a topology is changed by hand" in str(run(str(write(starter())), "--fix").exception)


def test_no_cluster_no_lint(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nonexistent")
    assert isinstance(run("live").exception, Unavailable)


def test_usage() -> None:
    assert run().exit_code == 2
    assert run("x", "-o", "y").exit_code == 2


def test_installed_agents_are_asked_once(tmp_path: Path) -> None:
    folder = tmp_path / "resource.d" / "test"
    folder.mkdir(parents=True)
    agent = folder / "one"
    agent.write_text(
        f"#!/bin/sh\necho called >> {tmp_path}/calls\n"
        """echo '<resource-agent><parameters><parameter name="p" required="1"><content type="string"/></parameter>'
echo '</parameters><actions><action name="start" timeout="90"/></actions></resource-agent>'
"""
    )
    agent.chmod(0o755)
    (folder / "broken").write_text("#!/bin/sh\necho nonsense\n")
    (folder / "broken").chmod(0o755)
    agents = InstalledCatalogue(tmp_path)
    text = "primitive a ocf:test:one\nprimitive b ocf:test:one\nprimitive c ocf:test:broken\nprimitive d ocf:gone:x\n"
    rules = choose(only=["parameter-missing", "timeout-below-advice", "agent-not-installed"])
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


def test_the_higher_score_wins_and_rules_stand_aside() -> None:
    document = parse_document(
        "primitive a Dummy params 1: x=low params 5: x=high params rule #uname eq n1 x=there y=there", "c"
    )
    (primitive,) = read_cib(document.root).primitives
    assert value(primitive.parameters, "x") == "high"
    assert (value(primitive.parameters, "y"), "y" in primitive.parameters) == (None, True)


def test_cycles_and_chains() -> None:
    assert cycles({"a": ["b"], "b": ["c"], "c": ["b"]}) == [["b", "c"]]
    assert longest({"a": ["b", "c"], "b": ["c"], "c": ["d"]}, "a", {}) == ["a", "b", "c", "d"]
    line = {number: [number + 1] for number in range(5000)}
    assert cycles({**line, 5000: [0]})[0] == list(range(5001))
    assert len(longest(line, 0, {})) == 31


@pytest.mark.slow
def test_lint_of_pacemaker_s_own_scheduler_tests() -> None:
    files = corpus()
    assert len(files) > 500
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
    assert len(found) > 60
