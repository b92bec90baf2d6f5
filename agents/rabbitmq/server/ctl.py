"""Run RabbitMQ's CLI tools against the local broker.

Each call starts an Erlang VM and costs half a second of CPU, so a routine depth-0 monitor must not make any.
"""

# A probe or a failing depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host, Result

TIMEOUT = 30.0
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
# Exit statuses (sysexits.h).
EX_USAGE = 64  # This version does not have the command or column.
EX_DATAERR = 65  # The object does not exist.
EX_UNAVAILABLE = 69  # A health check has failed, or the broker is unreachable.
EX_TEMPFAIL = 75  # The broker did not respond in time.
# The agent killed the tool. On an overloaded host, it may never have contacted the broker.
TOOL_TIMED_OUT = 124
# The fraction of a CLI call's timeout that is passed as --timeout. The rest is for the tool to start and exit.
_BROKER_SHARE = 0.75


class ControlError(OcfError):
    """A CLI tool failed with exit status *status*. *cookie_refused* means that the Erlang handshake failed."""

    def __init__(self, command: str, result: Result) -> None:
        import re

        self.status = result.rc
        # Search the tool's page of advice for a refused Erlang handshake. The last line of that page is a hash of the
        # cookie.
        refusal = re.search(
            r"(\S+@\S+):\n(?:  \* .*\n)*?  \* TCP connection succeeded but Erlang distribution failed",
            result.err + result.out,
        )
        self.cookie_refused = refusal is not None
        if refusal:
            reason = f"{refusal[1]} rejects this node's Erlang cookie or TLS settings: compare them with quorate doctor"
        else:
            before_advice = re.search(r"(Error\b.+)\n[\s\S]*(?:DIAGNOSTICS|Usage)", result.err + result.out)
            before_dump = re.search(r"(?m)^ *(\S.*\S)\s+Crash dump is being written", result.out + result.err)
            cause = before_advice or before_dump
            reason = f"{command}: {cause[1][:200] if cause else result.last_line()}"
        super().__init__(ERR_GENERIC, reason)


class Control:
    """The CLI tools installed beside *program* (rabbitmqctl). Each call is limited by *deadline* and TIMEOUT.

    All methods except :meth:`run` raise ControlError if the tool fails.
    """

    __slots__ = ("_deadline", "_environment", "_host", "_program", "_user")

    def __init__(self, host: Host, deadline: Deadline, program: str, environment: Mapping[str, str], user: str) -> None:
        self._host = host
        # Never run the CLI tools as root, because they run code from files that the broker's user can write, such as
        # ~/.erlang.
        self._user = user
        self._deadline = deadline
        self._program = program
        self._environment = {"PATH": PATH, "LANG": "C.UTF-8", **environment}

    def text(self, *args: str, tool: str = "rabbitmqctl") -> str:
        """Run a command and return its standard output."""
        result = self.run(tool, *args)
        if result.rc != 0:
            raise ControlError(f"{tool} {args[0]}", result)
        return result.out

    def rows(self, *args: str, tool: str = "rabbitmqctl") -> list[dict[str, object]]:
        """Run a listing command and return its rows."""
        data = self._json(tool, *args)
        return [row for row in data if isinstance(row, dict)] if isinstance(data, list) else []

    def mapping(self, *args: str) -> dict[str, object]:
        """Run a command that prints one JSON object, such as ``cluster_status``, and return that object."""
        data = self._json("rabbitmqctl", *args)
        return data if isinstance(data, dict) else {}

    def _json(self, tool: str, *args: str) -> object:
        import json

        result = self.run(tool, *args, "--formatter", "json")
        if result.rc != 0:
            raise ControlError(f"{tool} {args[0]}", result)
        try:
            return json.loads(result.out.strip() or "[]")
        except ValueError:
            raise ControlError(f"{tool} {args[0]} printed no JSON", result) from None

    def run(self, tool: str, *args: str) -> Result:
        """Run *tool*, which is a name or an absolute path, and return its result, whatever the exit status."""
        timeout = self._deadline.at_most(TIMEOUT)
        program = self._program if tool == "rabbitmqctl" else f"{self._program.rpartition('/')[0]}/{tool}"
        return self._host.run(
            [
                tool if tool.startswith("/") else program,
                "--quiet",
                "--timeout",
                str(max(1, int(_BROKER_SHARE * timeout))),
                *args,
            ],
            timeout=timeout,
            user=self._user,
            env=self._environment,
        )
