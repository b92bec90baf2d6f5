"""Direct supervision, for hosts without systemd: the agent starts the service in its own process session."""

from __future__ import annotations

from quorate.lib.ocf.supervisors.base import Supervisor
from quorate.lib.rc import ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system.process import BASE_PATH, TAG

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.declare import Command
    from quorate.lib.system.deadline import Deadline


class DirectSupervisor(Supervisor):
    """Spawns the service with raised resource limits, and appends its output to the file *output_path*."""

    def __init__(self, context: ActionContext, output_path: str) -> None:
        self._host = context.host
        self._instance = context.instance
        self._output_path = output_path
        self._output_offset = 0

    def spawn(self, command: Command, deadline: Deadline) -> int:
        self._host.files.make_dir(self._output_path.rpartition("/")[0], 0o750)
        self.skip_output()
        env = {"PATH": BASE_PATH, "LANG": "C.UTF-8", TAG: self._instance, **command.env}
        try:
            return self._host.spawn(command.argv, user=command.user, env=env, log=self._output_path, cwd=command.cwd)
        except KeyError:
            raise OcfError(ERR_INSTALLED, f"there is no user {command.user} on this host") from None
        except OSError as error:
            raise OcfError(ERR_GENERIC, f"cannot start {command.argv[0]}: {error}") from None

    def exit_status(self, pid: int, deadline: Deadline) -> int | None:
        return self._host.exit_status(pid)

    def skip_output(self) -> None:
        self._output_offset = self._host.files.size(self._output_path)

    def output(self, lines: int) -> list[str]:
        return self._host.files.tail(self._output_path, lines, self._output_offset)
