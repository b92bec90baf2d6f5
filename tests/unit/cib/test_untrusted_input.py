"""The CIB tools do not print secrets, read files for entities, or run what a CIB names."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from quorate.cib.lint.run import lint, select_rules
from quorate.cib.plan.reloading import read_reloadable_parameters
from quorate.cib.scheduler.verify import verify
from quorate.cib.sources.document import parse_document
from quorate.cib.topology.reader import parse_topology
from quorate.cli.cib.group import cib
from quorate.lib.errors import Problem

NODES = "node 1: n1 attributes token=XYZ-node\nnode 2: n2\nnode 3: n3\nproperty stonith-enabled=false\n"
WITH_SECRETS = f"""{NODES}
primitive d ocf:pacemaker:Dummy params erlang_cookie=XYZ hexadecimal_kg=XYZ a="--password XYZ" b="-pXYZ"
primitive k ocf:quorate:keystone params port="mysql://u:a@b/ XYZ-{"long" * 20}@h"
location l d rule -inf: token ne XYZ-node
alert a /bin/true to "https://u:XYZ@h/"
xml <bundle id="b"><podman image="i" options="--wsrep_sst_auth=u:(XYZ)XYZ"/></bundle>
"""
TOPOLOGY = "nodes: [{name: n1, address: 10.0.0.1}]\nfencing: none\n"


@pytest.mark.parametrize(
    "command",
    [
        "diff empty old",
        "diff old new --json",
        "plan new --against old --json",
        "lint old --format sarif",
        "prove old --only 'loss of n1' --samples 0 -j1 --json --html page",
    ],
)
def test_reports_contain_no_secret(command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    files = {"empty": NODES, "old": WITH_SECRETS, "new": WITH_SECRETS.replace("XYZ", "XYZ2"), "page": ""}
    for name, text in files.items():
        Path(name).write_text(text)
    result = CliRunner().invoke(cib, command, catch_exceptions=False)
    assert result.stdout
    assert "XYZ" not in result.output + Path("page").read_text()


@pytest.mark.parametrize(
    "text",
    [
        "services: {galera: {parameters: {options: '--wsrep_sst_auth=u:XYZ'}}}",
        "services: {galera: {}}\nconfig: {other-services: ['https://u:a/XYZ@h']}",
        """services: {galera: {}}\nextra: {resources: '<bundle id="b"><podman options="-e PASS=XYZ"/></bundle>'}""",
    ],
)
def test_topology_with_embedded_secret_is_refused(text: str) -> None:
    with pytest.raises(Problem, match="contains a password") as refusal:
        parse_topology(TOPOLOGY + text)
    assert "XYZ" not in str(refusal.value)


@pytest.mark.parametrize("dtd", ['[<!ENTITY x SYSTEM "file:///etc/passwd">]', '[<!ENTITY x "y">]', 'SYSTEM "/x.dtd"'])
def test_entities_are_refused(dtd: str) -> None:
    xml = f"<!DOCTYPE cib {dtd}><cib><configuration>&x;</configuration></cib>"
    for read, text in (
        (parse_document, xml),
        (parse_document, f'xml <!DOCTYPE tag {dtd}><tag id="t">&x;</tag>'),
        (verify, xml),
    ):
        with pytest.raises(Problem, match="entities"):
            read(text, "input")


@pytest.mark.parametrize("agent", ["ocf:heartbeat:../../../../../tmp/x", "ocf:..:x"])
def test_plan_runs_no_program_outside_the_ocf_directory(agent: str) -> None:
    cluster = Mock()
    assert read_reloadable_parameters(cluster)(agent) is None
    cluster.run.assert_not_called()


@pytest.mark.parametrize(("setting", "findings"), [("check_timeout=48h", 1), ("port=70000", 1), ("port=3307", 0)])
def test_lint_checks_the_ranges_of_our_parameters(setting: str, findings: int) -> None:
    document = parse_document(f"primitive g ocf:quorate:galera params {setting}", "input")
    assert len(lint(document, select_rules(["parameter-bad-value"]))) == findings
