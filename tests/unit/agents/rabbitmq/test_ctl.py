"""The exit reason for a CLI tool that has failed."""

from __future__ import annotations

from quorate.agents.rabbitmq.server.ctl import ControlError
from quorate.lib.system.host import Result


def test_a_crashed_tool_is_reported_with_its_cause() -> None:
    output = "Could not start kernel pid (bad_environment_value)\r\n"
    result = Result(1, output, "\r\nCrash dump is being written to: erl_crash.dump...done\n")
    assert "bad_environment_value" in ControlError("rabbitmqctl force_boot", result).reason
