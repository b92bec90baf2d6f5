"""Output and exit codes of ``quorate cib``."""

from __future__ import annotations

import io
import json
import subprocess
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

import pytest

from quorate.cli.main import main
from tests.support.cib.fixture_types import Write
from tests.support.cib.topologies import LAB, changed


def quorate(*arguments: object) -> subprocess.CompletedProcess[str]:
    """Run the command in this process, which saves the imports."""
    argv = ["cib", *map(str, arguments)]
    stdout = io.StringIO()
    stderr = io.StringIO()
    code = 0
    with redirect_stdout(stdout), redirect_stderr(stderr):
        try:
            main(argv)
        except SystemExit as error:
            code = int(error.code or 0)
    return subprocess.CompletedProcess(argv, code, stdout.getvalue(), stderr.getvalue())


def test_init_generate_verify(write: Write, tmp_path: Path) -> None:
    printed = quorate("init")
    assert printed.returncode == 0
    topology = write(printed.stdout)
    generated = quorate("generate", topology)
    assert generated.returncode == 0
    assert generated.stderr == ""
    assert generated.stdout.startswith("<cib ")
    to_file = quorate("generate", topology, "-o", tmp_path / "cib.xml")
    assert to_file.returncode == 0
    assert to_file.stdout == ""
    assert to_file.stderr == ""
    assert (tmp_path / "cib.xml").read_text() == generated.stdout
    for file in (topology, tmp_path / "cib.xml"):
        verified = quorate("verify", file)
        assert verified.returncode == 0
        assert verified.stdout == f"{file}: valid\n"
        assert all("were not checked" in line for line in verified.stderr.splitlines())


def test_crm_text_and_services(write: Write) -> None:
    result = quorate("generate", write(LAB), "--format", "crm", "--services", "galera, rabbitmq")
    assert result.returncode == 0
    assert "clone galera-clone galera" in result.stdout
    text = write(result.stdout, "cib.crm")
    assert quorate("verify", text).stdout == f"{text}: valid\n"
    assert "keystone" not in result.stdout
    unknown = quorate("generate", write(LAB), "--services", "galera,keyston")
    assert unknown.returncode == 2
    assert unknown.stdout == ""
    assert unknown.stderr == "quorate: services: the topology has no service 'keyston'; did you mean 'keystone'?\n"


def test_pcs_format_scope_and_overlay_options(write: Write) -> None:
    topology = write(LAB)
    overlay = write("services: {keystone: {id: identity}}\n", "prod.yaml")
    script = quorate("generate", topology, "--format", "pcs", "--overlay", overlay)
    assert script.returncode == 0
    assert "pcs cluster cib-push" in script.stdout
    assert "resource create identity ocf:quorate:keystone" in script.stdout
    section = quorate("generate", topology, "--scope", "constraints")
    assert section.returncode == 0
    assert section.stdout.splitlines()[0] == "<constraints>"
    both = quorate("generate", topology, "--scope", "constraints", "--format", "crm")
    assert both.returncode == 2
    assert both.stdout == ""


def test_schema_is_printed() -> None:
    result = quorate("schema")
    assert result.returncode == 0
    assert json.loads(result.stdout)["title"] == "Quorate topology"


def test_warnings_go_to_standard_error(write: Write) -> None:
    result = quorate("generate", write(changed(fencing="none")))
    assert result.returncode == 0
    assert result.stdout.startswith("<cib ")
    assert result.stderr.startswith("warning: ")
    assert "fencing is disabled" in result.stderr


def test_bad_input_prints_one_line_and_writes_nothing(write: Write, tmp_path: Path) -> None:
    kept = write("kept", "cib.xml")
    result = quorate("generate", write(LAB.replace("cluster:", "clutser:")), "-o", kept)
    assert result.returncode == 2
    assert result.stdout == ""
    assert result.stderr.count("\n") == 1
    assert ":1: clutser: unknown key 'clutser'; did you mean 'cluster'?" in result.stderr
    assert kept.read_text() == "kept"
    missing = quorate("generate", tmp_path / "none.yaml")
    assert missing.returncode == 2
    assert missing.stderr.count("\n") == 1


def test_unwritable_output(write: Write, tmp_path: Path) -> None:
    result = quorate("generate", write(LAB), "-o", tmp_path / "no" / "cib.xml")
    assert result.returncode == 2
    assert result.stdout == ""
    assert result.stderr == f"quorate: {tmp_path}/no/cib.xml: cannot be written: No such file or directory\n"


@pytest.mark.parametrize(
    ("old", "new", "code", "valid", "expected"),
    [
        ("cluster:", "clutser:", 2, False, "did you mean"),
        ("  name: quorate", "  name: quorate", 0, True, ""),
    ],
)
def test_verify_as_json(*, write: Write, old: str, new: str, code: int, valid: bool, expected: str) -> None:
    file = write(LAB.replace(old, new))
    result = quorate("verify", file, "--json")
    verdict = json.loads(result.stdout)
    assert result.returncode == code
    assert verdict["file"] == str(file)
    assert verdict["valid"] == valid
    assert all("were not checked" in warning for warning in verdict["warnings"])
    assert expected in (verdict["problem"] or "")


def test_verify_a_bad_cib(write: Write) -> None:
    generated = quorate("generate", write(LAB)).stdout
    result = quorate("verify", write(generated.replace('first="galera-clone"', 'first="no-clone"'), "bad.xml"))
    assert result.returncode == 1
    assert result.stdout == ""
    assert "bad.xml: not valid under pacemaker-3.7: " in result.stderr


def test_without_crm_verify(write: Write, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("quorate.cli.main.SBIN", str(tmp_path))
    assert quorate("lint", write(LAB)).returncode == 3
    assert quorate("lint", write(LAB), "--no-agents", "--ignore", "crm-verify-error,crm-verify-warning").returncode == 0
    result = quorate("verify", write(LAB), "--json")
    assert result.returncode == 3
    assert json.loads(result.stdout)["valid"] is None
    assert "apt-get install pacemaker-cli-utils" in result.stderr


@pytest.mark.parametrize("command", [(), ("init",), ("generate",), ("verify",), ("schema",)])
def test_help_shows_examples(command: tuple[str, ...]) -> None:
    result = quorate(*command, "--help")
    assert result.returncode == 0
    if command:
        assert f"quorate cib {command[0]}" in result.stdout
        assert "Example" in result.stdout


@pytest.mark.parametrize(("command", "option"), [("generate", "-o"), ("prove", "--html")])
def test_the_output_never_overwrites_the_input(write: Write, command: str, option: str) -> None:
    text = quorate("init").stdout
    topology = write(text)
    assert quorate(command, topology, option, topology).returncode == 2
    assert topology.read_text() == text
