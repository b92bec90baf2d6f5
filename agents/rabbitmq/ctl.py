"""Questions and orders to the broker of this node, through RabbitMQ's own command line tools.

Each call starts an Erlang machine (half a second of a processor): never on the path of a shallow monitor.
"""

from __future__ import annotations

from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host, Result

TIMEOUT = 30.0
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
# What the tools exit with (sysexits.h): no such command or column in this release; no such thing in the broker.
USAGE, NO_DATA = 64, 65
# The tool gave up waiting for the broker, which is then late; and we for the tool, which says nothing of the broker: on
# a machine with too much to do it has not even asked.
LATE, UNASKED = 75, 124
# What of a command's time the broker has for its answer; the rest is for the tool to begin and end.
_ANSWER = 0.75


class ControlError(OcfError):
    """A tool said no; *status* is its exit status."""

    def __init__(self, what: str, result: Result) -> None:
        super().__init__(ERR_GENERIC, f"{what}: {result.last_line()}")
        self.status = result.rc


class Control:
    """The tools of one broker. *program* is its rabbitmqctl; every call is bounded by *deadline* and by 30 s.

    Every method raises ControlError.
    """

    __slots__ = ("_deadline", "_environment", "_host", "_program", "_user")

    def __init__(self, host: Host, deadline: Deadline, program: str, environment: Mapping[str, str], user: str) -> None:
        self._host = host
        # Never root: the tools run code from files that the broker's user can write, such as ~/.erlang.
        self._user = user
        self._deadline = deadline
        self._program = program
        self._environment = {"PATH": PATH, "LANG": "C.UTF-8", **environment}

    def text(self, *words: str, tool: str = "rabbitmqctl") -> str:
        """The standard output of ``TOOL WORDS``."""
        result = self.run(tool, *words)
        if result.rc != 0:
            raise ControlError(f"{tool} {words[0]}", result)
        return result.out

    def rows(self, *words: str, tool: str = "rabbitmqctl") -> list[dict[str, object]]:
        """What a listing says, one object for each row."""
        said = self._json(tool, *words)
        return [row for row in said if isinstance(row, dict)] if isinstance(said, list) else []

    def facts(self, *words: str) -> dict[str, object]:
        """What a command that prints one object says: ``cluster_status``, ``environment``."""
        said = self._json("rabbitmqctl", *words)
        return said if isinstance(said, dict) else {}

    def _json(self, tool: str, *words: str) -> object:
        import json

        result = self.run(tool, *words, "--formatter", "json")
        if result.rc != 0:
            raise ControlError(f"{tool} {words[0]}", result)
        try:
            return json.loads(result.out.strip() or "[]")
        except ValueError:
            raise ControlError(f"{tool} {words[0]} printed no JSON", result) from None

    def run(self, tool: str, *words: str) -> Result:
        """How ``TOOL WORDS`` ended; *tool* is rabbitmqctl or one that is installed beside it."""
        timeout = self._deadline.at_most(TIMEOUT)
        program = self._program if tool == "rabbitmqctl" else f"{self._program.rpartition('/')[0]}/{tool}"
        return self._host.run(
            [program, "--quiet", "--timeout", str(max(1, int(_ANSWER * timeout))), *words],
            timeout=timeout,
            user=self._user,
            env=self._environment,
        )
