"""Reading crmsh text with the real crmsh, which must not act on what a file says."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from quorate.cib.crmsh import reader
from quorate.cib.crmsh.reader import CONVERTER, crmsh_python, read_crm, run_converter
from quorate.cib.formats.schemas import schema_error
from quorate.lib.errors import Problem, Unavailable
from tests.support.cib.commands import run_cib
from tests.support.cib.fixture_types import Write


@pytest.fixture
def own_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Start the converter as the commands do, instead of using the one that the tests share."""
    monkeypatch.setattr(reader, "run_converter", run_converter)


def test_commands_may_come_in_any_order_and_keep_their_lines() -> None:
    text = "# comment\nclone c g\n\ngroup g \\\n a\nprimitive a Dummy\nprimitive b Dummy\nmonitor a 10s"
    root = read_crm(text, "c.crm")
    lines = [(element.get("id"), element.sourceline) for element in root.iterfind(".//*[@id]")]
    assert lines == [("c", 2), ("g", 4), ("a", 6), ("a-monitor-10s", 6), ("b", 7)]


def test_repeated_properties_are_merged() -> None:
    assert read_crm("property a=1 b=2\nproperty b=3", "c.crm").xpath("//nvpair/@value") == ["1", "3"]


def test_sets_of_properties_stay_separate() -> None:
    root = read_crm("property other: a=1\nproperty b=2", "c.crm")
    assert root.xpath("//cluster_property_set/@id") == ["other", "cib-bootstrap-options"]


def test_fencing_levels_without_a_target_apply_to_every_node() -> None:
    assert read_crm("node n1\nnode n2\nfencing_topology f", "c.crm").xpath("//@target") == ["n1", "n2"]


def test_a_podman_bundle_stays_valid() -> None:
    assert schema_error(read_crm('xml <bundle id="b"><podman image="i"/></bundle>', "c.crm")) is None


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        ("primitv b Dummy", "Unknown command"),
        ('primitive b Dummy params x="y', "No closing quotation"),
        ("primitive a Dummy", "same ID"),
        ("group g a b", "missing object b"),
        ("xml <a", "syntax in xml"),
        ("commit", "Unknown command"),
        ("cib use live", "Unknown command"),
        ("load update /etc/passwd", "Unknown command"),
        ("!id", "Unknown command"),
    ],
)
def test_an_error_names_the_line_and_the_cause(command: str, cause: str) -> None:
    with pytest.raises(Problem, match=rf"^c\.crm:4: crmsh reports: .*{cause}.*$"):
        read_crm(f"primitive a \\\n Dummy\n\n{command}", "c.crm")


@pytest.mark.parametrize(
    "text",
    [
        "primitive a Dummy params passwd=XYZ op",
        "primitive a Dummy params x=1 : passwd=XYZ",
        "primitive a Dummy params x=1 : passwd='two XYZ'",
        "location l a rule passwd='two XYZ'",
        'xml <nvpair name="passwd" value="XYZ"',
        'xml <primitive><instance_attributes><nvpair name="passwd" value="XYZ"/></instance_attributes></primitive>',
    ],
)
def test_an_error_quotes_no_password(text: str, write: Write) -> None:
    code, output = run_cib("lint", write(text))
    assert code == 2, output
    assert "XYZ" not in output, output


@pytest.mark.usefixtures("own_process")
def test_names_of_agents_reach_no_shell_and_no_agent_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``crm configure load`` would create the marker."""
    marker = tmp_path / "marker"
    agent = tmp_path / "agent"
    agent.write_text(f"#!/bin/sh\ntouch {marker}\n")
    agent.chmod(0o755)
    monkeypatch.setenv("CIB_file", str(marker))
    agents = [f"x;{agent}", f"ocf:heartbeat:$({agent})", f"stonith:`{agent}`", f"ocf:heartbeat:../../../../..{agent}"]
    root = read_crm("".join(f"primitive p{number} {name} params a-b=1\n" for number, name in enumerate(agents)), "c")
    assert len(root.findall(".//primitive")) == len(agents)
    assert not marker.exists()


def test_the_converter_stops_crmsh_from_running_any_program(tmp_path: Path) -> None:
    """Another version of crmsh may run programs in other places."""
    program = "import runpy, sys, os; runpy.run_path(sys.argv[1])['isolate'](); os.popen('touch marker').read()"
    command = [*crmsh_python(), "-c", program, str(CONVERTER)]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "is not allowed during a conversion" in result.stderr
    assert not (tmp_path / "marker").exists()


@pytest.mark.usefixtures("own_process")
def test_an_entity_opens_no_file(tmp_path: Path) -> None:
    """Opening the pipe would block until the timeout. The quotes hide the declaration from a search for it."""
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    with pytest.raises(Problem, match="entities are not allowed"):
        read_crm(f"""XML '<!DOC''TYPE tag [<!ENT''ITY x SYSTEM "{pipe}">]><tag id="t">&x;</tag>'""", "c.crm")


@pytest.mark.usefixtures("own_process")
def test_a_missing_or_slow_crmsh_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reader, "TIMEOUT", 0.01)
    with pytest.raises(Unavailable, match=r"c\.crm: crmsh did not finish"):
        read_crm("node n1", "c.crm")
    monkeypatch.setattr(reader.shutil, "which", lambda *_, **__: None)
    with pytest.raises(Unavailable, match="apt-get install crmsh"):
        read_crm("node n1", "c.crm")
