"""Dispatch of OCF actions, from arguments and environment to exit code and exit reason."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.agents.registry import AGENTS
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import Action, Parameter
from quorate.lib.ocf.dispatch import api_version, call, context_from, main, usage
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_CONFIGURED, ERR_GENERIC, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system.paths import UnsafePathError
from tests.support.calling import Service
from tests.support.fake_host import FakeHost

PROBE = {"OCF_RESKEY_CRM_meta_interval": "0"}


class RecordingAgent(Agent):
    """Records which handlers were called, and raises *error* if it is set."""

    name = "recording"
    shortdesc = longdesc = "recording"
    parameters = (
        Parameter("must", required=True, shortdesc="m"),
        Parameter("check_timeout", default="5s", type="time", reloadable=True, shortdesc="p"),
        Parameter("port", default="80", type="integer", shortdesc="p"),
    )
    actions = (
        Action("start", 33),
        Action("stop", 20),
        Action("monitor", 20, 10, 0),
        Action("monitor", 44, 10, 10),
        Action("notify", 5),
        Action("reload-agent", 5),
        Action("validate-all", 5),
        Action("meta-data", 5),
    )
    called: list[str] = []
    error: Exception | None = None

    def _record(self, handler: str) -> None:
        self.called.append(handler)
        if self.error is not None and handler == self.context.action:
            raise self.error

    def start(self) -> None:
        self._record("start")

    def stop(self) -> None:
        self._record("stop")

    def monitor(self, depth: int) -> Rc:
        self._record("monitor")
        self.called.append(f"depth {depth}")
        return NOT_RUNNING

    def validate(self) -> None:
        self.called.append("validate")

    def reload(self) -> None:
        self._record("reload")

    def notify(self, event: str, nodes: tuple[str, ...]) -> None:
        self._record(f"notify {event} {' and '.join(nodes)}")


@pytest.fixture(autouse=True)
def _reset_agent() -> None:
    RecordingAgent.called = []
    RecordingAgent.error = None


GOOD = {"OCF_RESKEY_must": "x"}


@pytest.mark.parametrize("argv", [["dance"], [], ["start", "stop"], [""], ["START"], ["promote"]])
def test_invalid_arguments_print_usage(argv: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert main(RecordingAgent, argv, dict(GOOD), FakeHost(), "1") == 3
    out, err = capsys.readouterr()
    assert out == ""
    assert err == "usage: recording {start|stop|monitor|notify|reload-agent|validate-all|meta-data}\n"
    assert RecordingAgent.called == []


def test_help_prints_usage(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(RecordingAgent, ["usage"], {}, FakeHost(), "1") == 0
    assert capsys.readouterr().out == usage(RecordingAgent) + "\n"


@pytest.mark.parametrize(
    ("action", "environ", "called"),
    [
        ("start", GOOD, ["validate", "start"]),
        ("stop", {}, ["stop"]),
        ("monitor", GOOD, ["monitor", "depth 0"]),
        ("monitor", {**GOOD, "OCF_CHECK_LEVEL": "10"}, ["monitor", "depth 10"]),
        ("monitor", PROBE, ["monitor", "depth 0"]),
        ("reload-agent", GOOD, ["reload"]),
        ("validate-all", GOOD, ["validate"]),
        ("validate-all", {**GOOD, "OCF_CHECK_LEVEL": "10"}, ["validate"]),
        # OCF 1.1: level 0 runs only host-independent checks.
        ("validate-all", {**GOOD, "OCF_CHECK_LEVEL": "0"}, []),
        (
            "notify",
            {
                "OCF_RESKEY_CRM_meta_notify_type": "post",
                "OCF_RESKEY_CRM_meta_notify_operation": "stop",
                "OCF_RESKEY_CRM_meta_notify_stop_uname": "n2 n3",
                "OCF_RESKEY_CRM_meta_notify_start_uname": "n1",
            },
            ["notify post-stop n2 and n3"],
        ),
    ],
)
def test_each_action_reaches_its_handler(action: str, environ: dict[str, str], called: list[str]) -> None:
    call(RecordingAgent, action, dict(environ), FakeHost())
    assert RecordingAgent.called == called


@pytest.mark.parametrize("action", ["start", "validate-all", "reload-agent", "monitor"])
def test_a_missing_required_parameter_is_err_configured(action: str) -> None:
    rc, reason = call(RecordingAgent, action, {}, FakeHost())
    assert rc == ERR_CONFIGURED
    assert reason == "parameter must is required and has no value"
    assert RecordingAgent.called == []


@pytest.mark.parametrize("action", ["start", "monitor", "reload-agent"])
def test_invalid_reloadable_parameter_does_not_fail_the_action(action: str) -> None:
    """ERR_CONFIGURED is fatal: Pacemaker stops the resource on every node."""
    host = FakeHost()
    assert call(RecordingAgent, action, {**GOOD, "OCF_RESKEY_check_timeout": "soon"}, host)[0] in (SUCCESS, NOT_RUNNING)
    assert {"reload-agent": "reload"}.get(action, action) in RecordingAgent.called
    assert call(RecordingAgent, action, {**GOOD, "OCF_RESKEY_port": "http"}, host)[0] == ERR_CONFIGURED
    assert call(RecordingAgent, "validate-all", {**GOOD, "OCF_RESKEY_check_timeout": "soon"}, host)[0] == ERR_CONFIGURED


def test_level_0_validation_checks_parameters() -> None:
    assert call(RecordingAgent, "validate-all", {"OCF_CHECK_LEVEL": "0"}, FakeHost())[0] == ERR_CONFIGURED


def test_stop_and_probe_work_without_required_parameters() -> None:
    assert call(RecordingAgent, "stop", {}, FakeHost()) == (SUCCESS, "")
    assert call(RecordingAgent, "monitor", dict(PROBE), FakeHost()) == (NOT_RUNNING, "")


@pytest.mark.parametrize("agent", AGENTS, ids=lambda a: a.name)
def test_real_agents_on_a_bare_machine(agent: type[Agent]) -> None:
    """Nothing installed, nothing configured, no cluster: a probe finds nothing and a stop succeeds."""
    host = FakeHost()
    garbage = {f"OCF_RESKEY_{p.name}": "\x01 garbage=\n" for p in agent.parameters}
    for environ in ({}, garbage):
        assert call(agent, "monitor", {**environ, **PROBE}, host) == (NOT_RUNNING, "")
        assert call(agent, "stop", dict(environ), host) == (SUCCESS, "")
    assert host.spawned == []
    rc, reason = call(agent, "start", {}, host)
    assert rc in (ERR_CONFIGURED, 5), reason
    assert reason


@pytest.mark.parametrize("level", ["deep", "-1", "1.5", "²"])
def test_non_numeric_check_level_is_rejected(level: str) -> None:
    rc, reason = call(RecordingAgent, "monitor", {**GOOD, "OCF_CHECK_LEVEL": level}, FakeHost())
    assert rc == ERR_ARGS
    assert reason == f"OCF_CHECK_LEVEL must be a number, not '{level}'"


def test_stop_ignores_an_invalid_check_level() -> None:
    # A failed stop would get the node fenced.
    assert call(RecordingAgent, "stop", {"OCF_CHECK_LEVEL": "deep"}, FakeHost()) == (SUCCESS, "")


def test_an_unexpected_exception_is_one_line_and_its_traceback_is_in_the_log(
    capfd: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    log = tmp_path / "ha.log"
    log.touch()
    RecordingAgent.error = ZeroDivisionError("a\nb")
    assert main(RecordingAgent, ["start"], {**GOOD, "HA_logfile": str(log)}, FakeHost(), "1") == 1
    out, err = capfd.readouterr()
    assert out == ""
    assert err.startswith("ocf-exit-reason:internal error in start: ZeroDivisionError: a b")
    assert err.count("\n") == 1
    assert "Traceback" not in err
    text = log.read_text()
    assert "Traceback (most recent call last)" in text
    assert "in _record" in text


def test_a_reason_is_one_line_on_stderr_and_nothing_on_stdout(capsys: pytest.CaptureFixture[str]) -> None:
    RecordingAgent.error = OcfError(ERR_GENERIC, "first\nsecond\t third")
    assert main(RecordingAgent, ["stop"], {}, FakeHost(), "1") == 1
    assert capsys.readouterr() == ("", "ocf-exit-reason:first second third\n")


def test_success_prints_nothing(capfd: pytest.CaptureFixture[str]) -> None:
    assert main(RecordingAgent, ["start"], dict(GOOD), FakeHost(), "1") == 0
    assert capfd.readouterr() == ("", "")


def test_degraded_is_a_warning_and_failed_an_error(tmp_path: Path) -> None:
    log = tmp_path / "ha.log"
    log.touch()
    for rc in (DEGRADED, ERR_GENERIC):
        RecordingAgent.error = OcfError(rc, "the reason")
        assert call(RecordingAgent, "monitor", {**GOOD, "HA_logfile": str(log)}, FakeHost()) == (rc, "the reason")
    first, second = log.read_text().splitlines()
    assert "WARNING: monitor: the reason" in first
    assert "ERROR: monitor: the reason" in second


@pytest.mark.parametrize(
    ("environ", "version"),
    [
        ({}, "1.1"),
        ({"OCF_RA_VERSION_MAJOR": "1", "OCF_RA_VERSION_MINOR": "1"}, "1.1"),
        ({"OCF_RA_VERSION_MAJOR": "1", "OCF_RA_VERSION_MINOR": "0"}, "1.0"),
        # ocf-tester.
        ({"OCF_RESKEY_CRM_meta_timeout": "20000"}, "1.0"),
        ({"OCF_RESKEY_CRM_meta_timeout": "20000", "OCF_RA_VERSION_MINOR": "1"}, "1.1"),
    ],
)
def test_api_version_detection(environ: dict[str, str], version: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert api_version(environ) == version
    assert main(Service, ["meta-data"], environ, FakeHost(), "1") == 0
    out, err = capsys.readouterr()
    assert f"<version>{version}</version>" in out
    assert err == ""


def test_the_context() -> None:
    environ = {
        "OCF_RESOURCE_INSTANCE": "x:0",
        "OCF_RESKEY_CRM_meta_timeout": "90000",
        "OCF_RESKEY_CRM_meta_interval": "0",
        "OCF_RESKEY_CRM_meta_on_node": "n2",
    }
    context = context_from(RecordingAgent, "monitor", environ, FakeHost())
    # The clone suffix is dropped, because 'x:0' may become 'x:1' after a restart.
    assert context.instance == "x"
    assert context.timeout == 90
    assert context.probe is True
    assert context.node == "n2"
    assert not context_from(RecordingAgent, "stop", environ, FakeHost()).probe
    bare = context_from(RecordingAgent, "start", {}, FakeHost())
    assert bare.instance == "recording"
    assert bare.timeout == 33
    assert bare.probe is False


def test_pacemakers_probe_has_no_interval() -> None:
    assert context_from(RecordingAgent, "monitor", {"OCF_RESKEY_CRM_meta_on_node": "n2"}, FakeHost()).probe
    assert not context_from(RecordingAgent, "monitor", {}, FakeHost()).probe


@pytest.mark.parametrize(("depth", "timeout"), [("0", 20), ("10", 44), ("7", 20)])
def test_declared_timeout_is_the_fallback(depth: str, timeout: float) -> None:
    for extra in ({}, {"OCF_RESKEY_CRM_meta_timeout": "soon"}, {"OCF_RESKEY_CRM_meta_timeout": "0"}):
        context = context_from(RecordingAgent, "monitor", {"OCF_CHECK_LEVEL": depth, **extra}, FakeHost())
        assert context.timeout == timeout


def test_action_deadline_is_the_timeout_minus_a_margin() -> None:
    context = context_from(RecordingAgent, "start", {"OCF_RESKEY_CRM_meta_timeout": "10000"}, FakeHost())
    assert RecordingAgent(context, Params((), {})).deadline.remaining() == pytest.approx(9.2)


def test_a_refused_path_is_reported_without_a_traceback(tmp_path: Path) -> None:
    log = tmp_path / "ha.log"
    log.touch()
    RecordingAgent.error = UnsafePathError("/srv/state", "not a regular file")
    rc, reason = call(RecordingAgent, "start", {**GOOD, "HA_logfile": str(log)}, FakeHost())
    assert rc == ERR_GENERIC
    assert "/srv/state" in reason
    assert "Traceback" not in log.read_text()
