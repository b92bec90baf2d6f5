"""The output and error messages of ``quorate agent``."""

from __future__ import annotations

import json
import subprocess
import sys
import uuid
from unittest.mock import Mock

import pytest
from lxml import etree

from quorate.agents.registry import AGENTS
from quorate.cli.main import main
from quorate.lib.rc import SUCCESS

Captured = pytest.CaptureFixture[str]


@pytest.fixture(autouse=True)
def without_systemd(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the agents away from the units of the machine that runs the tests."""
    monkeypatch.setattr("quorate.lib.ocf.supervisors.selection.is_booted", lambda host: False)


def quorate(capsys: Captured, *argv: str) -> tuple[int, str, str]:
    with pytest.raises(SystemExit) as ended:
        main(["agent", *argv])
    out, err = capsys.readouterr()
    return int(ended.value.code or 0), out, err


def unused_instance() -> str:
    """Return an --instance option that matches no real service on this host."""
    return f"--instance=test-{uuid.uuid4().hex}"


def test_list(capsys: Captured) -> None:
    rc, out, err = quorate(capsys, "list")
    assert rc == 0
    assert err == ""
    lines = out.splitlines()
    assert [line.split()[0] for line in lines] == [f"ocf:quorate:{a.name}" for a in AGENTS]
    assert all(a.shortdesc in line for a, line in zip(AGENTS, lines, strict=True))


def test_list_as_json(capsys: Captured) -> None:
    _, out, _ = quorate(capsys, "list", "--json")
    assert json.loads(out) == [{"name": a.name, "shortdesc": a.shortdesc} for a in AGENTS]


@pytest.mark.parametrize("name", [a.name for a in AGENTS])
def test_show(capsys: Captured, name: str) -> None:
    found = next(a for a in AGENTS if a.name == name)
    rc, out, _ = quorate(capsys, "show", name)
    assert rc == 0
    assert all(f"{p.name} ({p.type})" in out for p in found.parameters)
    assert all(f" *{p.name} " in out for p in found.parameters if p.required)
    _, out, _ = quorate(capsys, "show", name, "--json")
    data = json.loads(out)
    assert [p["name"] for p in data["parameters"]] == [p.name for p in found.parameters]
    assert {a["name"] for a in data["actions"]} >= {"start", "stop", "monitor"}
    for api in ("1.0", "1.1"):
        _, out, _ = quorate(capsys, "show", name, "--xml", api)
        assert etree.fromstring(out.encode()).findtext("version") == api


@pytest.mark.parametrize(
    ("argv", "expected"),
    [
        (["show", "nginx"], "there is no agent 'nginx': the agents are galera, ndb-mgmd"),
        (["run", "nginx", "monitor"], "there is no agent 'nginx'"),
        (
            ["run", "keystone", "dance"],
            "agent keystone has no action 'dance': choose from monitor, reload-agent, start, stop",
        ),
        (["run", "keystone", "meta-data"], "agent keystone has no action 'meta-data'"),
        (["run", "keystone", "monitor", "--colour", "red"], "agent keystone has no parameter '--colour'"),
        (["run", "keystone", "monitor", "port", "5"], "agent keystone has no parameter 'port'"),
        (["run", "keystone", "monitor", "--port"], "parameter --port needs a value"),
    ],
)
def test_invalid_input_prints_one_error_line(capsys: Captured, argv: list[str], expected: str) -> None:
    rc, out, err = quorate(capsys, *argv)
    assert rc == 2
    assert out == ""
    assert err.startswith(f"quorate: {expected}")
    assert err.count("\n") == 1


@pytest.mark.parametrize(
    "argv",
    [
        ["run", "keystone", "monitor", "--depth", "deep"],
        ["run", "keystone", "monitor", "--timeout", "0"],
        ["run", "keystone"],
        ["show", "keystone", "--xml", "2.0"],
        ["show"],
        ["paint"],
    ],
)
def test_bad_options_are_exit_code_2(capsys: Captured, argv: list[str]) -> None:
    rc, out, err = quorate(capsys, *argv)
    assert rc == 2
    assert out == ""
    assert "Error: " in err
    assert "Traceback" not in err


def test_run_prints_the_code_by_name(capsys: Captured) -> None:
    assert quorate(capsys, "run", "keystone", "monitor", unused_instance()) == (7, "OCF_NOT_RUNNING (7)\n", "")
    assert quorate(capsys, "run", "dashboard", "stop", unused_instance(), "--timeout", "10") == (
        0,
        "OCF_SUCCESS (0)\n",
        "",
    )


@pytest.mark.parametrize("flags", [["--port", "http"], ["--port=http"]])
def test_run_explains_an_invalid_value(capsys: Captured, flags: list[str]) -> None:
    rc, out, err = quorate(capsys, "run", "keystone", "validate-all", unused_instance(), *flags)
    assert rc == 6
    assert err == ""
    assert out == "OCF_ERR_CONFIGURED (6): parameter port must be an integer, not 'http'\n"


def test_run_takes_dashes_and_underscores(capsys: Captured) -> None:
    for flag in ("--check-timeout", "--check_timeout"):
        rc, out, _ = quorate(capsys, "run", "keystone", "monitor", unused_instance(), flag, "soon")
        assert rc == 6
        assert "parameter check_timeout must be a time" in out


def test_probe_does_not_need_required_parameters(capsys: Captured) -> None:
    assert quorate(capsys, "run", "galera", "monitor", unused_instance())[0] == 6
    assert quorate(capsys, "run", "galera", "monitor", unused_instance(), "--probe")[0] == 7


def test_run_as_json(capsys: Captured) -> None:
    rc, out, _ = quorate(capsys, "run", "keystone", "validate-all", unused_instance(), "--json", "--binary", "/none")
    assert rc == 5
    assert json.loads(out) == {
        "agent": "keystone",
        "action": "validate-all",
        "rc": 5,
        "name": "OCF_ERR_INSTALLED",
        "reason": "/none is not installed on this host (parameter binary)",
    }


def test_inherited_ocf_variables_are_ignored(capsys: Captured, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OCF_RESKEY_port", "http")
    monkeypatch.setenv("OCF_CHECK_LEVEL", "deep")
    assert quorate(capsys, "run", "keystone", "monitor", unused_instance())[0] == 7


def test_entry_point_in_a_subprocess() -> None:
    code = "from quorate.cli.main import main; main()"
    done = subprocess.run(
        [sys.executable, "-c", code, "agent", "run", "keystone", "monitor", unused_instance()],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 7
    assert done.stdout == "OCF_NOT_RUNNING (7)\n"
    assert done.stderr == ""


def test_parameters_accept_both_spellings_and_values_with_dashes(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    call = Mock(return_value=(SUCCESS, ""))
    monkeypatch.setattr("quorate.cli.agent.call", call)
    arguments = ("--options", "--skip-log-bin", "--group_port=1", "--check-timeout", "2", "--peers=")
    expected = {"options": "--skip-log-bin", "group_port": "1", "check_timeout": "2", "peers": ""}
    assert quorate(capsys, "run", "galera", "stop", *arguments)[0] == 0
    _, _, environ, _ = call.call_args.args
    assert {name: environ[f"OCF_RESKEY_{name}"] for name in expected} == expected
