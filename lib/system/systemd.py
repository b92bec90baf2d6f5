"""Query and control systemd service units through systemctl(1). Too slow for a routine depth-0 monitor."""

from __future__ import annotations

from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.process import BASE_PATH

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

RUNTIME_UNIT_DIR = "/run/systemd/system"
# Seconds for a query of systemd, which does not respond while it reloads its configuration.
QUERY_TIMEOUT = 15.0
ENVIRONMENT = {"PATH": BASE_PATH, "LANG": "C.UTF-8"}
NAME_CHARACTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789:_.@-"
OTHER_UNIT_TYPES = (".socket", ".target", ".mount", ".automount", ".swap", ".timer", ".path", ".slice", ".scope")


def is_booted(host: Host) -> bool:
    """Return whether systemd is the init system, as sd_booted(3) does."""
    return host.files.exists(RUNTIME_UNIT_DIR)


def is_service_name(name: str) -> bool:
    """Return whether *name* identifies exactly one service unit. The suffix ``.service`` is optional."""
    stem = name.removesuffix(".service")
    if name.endswith(OTHER_UNIT_TYPES) or stem.endswith("@"):
        return False
    return stem[:1].isalnum() and len(stem) < 240 and not stem.strip(NAME_CHARACTERS)


def is_in_cgroup(membership: str, cgroup: str) -> bool:
    """Return whether *membership*, the content of ``/proc/PID/cgroup``, is in or below a unit's ``ControlGroup``.

    systemd tracks processes in the ``name=systemd`` hierarchy of cgroup v1, in the nameless one of v2, or in both.
    """
    rows = (line.split(":", 2) for line in membership.split("\n"))
    paths = [row[2] for row in rows if len(row) == 3 and row[1] in ("", "name=systemd")]
    return bool(cgroup) and any(f"{path}/".startswith(f"{cgroup}/") for path in paths)


def systemctl(host: Host, timeout: float, *arguments: str) -> str:
    """Run systemctl for at most *timeout* seconds and return its output. Raises OcfError(ERR_GENERIC)."""
    result = host.run(["systemctl", "--no-ask-password", *arguments], timeout=timeout, env=ENVIRONMENT)
    if result.rc:
        # Report only the first line of systemctl's error. Any further lines only refer to 'systemctl status'.
        cause = result.err.strip().partition("\n")[0] or result.last_line()
        raise OcfError(ERR_GENERIC, f"systemctl {arguments[0]} failed: {cause}")
    return result.out


class Unit:
    """A service unit. *name* must satisfy :func:`is_service_name`."""

    def __init__(self, host: Host, name: str) -> None:
        self._host = host
        self.name = f"{name.removesuffix('.service')}.service"

    def show(self, deadline: Deadline, *properties: str) -> dict[str, str]:
        """Return ``{property: value}``, with "" for unset ones. See org.freedesktop.systemd1(5). Raises OcfError."""
        selection = f"--property={','.join(properties)}"
        output = systemctl(self._host, deadline.at_most(QUERY_TIMEOUT), "show", selection, self.name)
        values = dict.fromkeys(properties, "")
        for line in output.splitlines():
            key, _, value = line.partition("=")
            values[key] = value
        return values

    def control(self, deadline: Deadline, verb: str, *options: str) -> None:
        """Run a command such as ``stop``. Raises OcfError if it fails or times out. Its job may then still run."""
        systemctl(self._host, deadline.at_most(deadline.length), verb, *options, self.name)

    def journal(self, lines: int, since: float, timeout: float) -> list[str]:
        """Return the last *lines* that the service has logged after the Unix time *since*.

        If there are none, return systemd's own messages about the unit. Errors give an empty list.
        """
        argv = ["journalctl", "--quiet", "--boot", "--output=cat", f"--lines={lines}", "--reverse"]
        for match in (f"_SYSTEMD_UNIT={self.name}", f"--unit={self.name}"):
            result = self._host.run([*argv, f"--since=@{since:.3f}", match], timeout=timeout / 2, env=ENVIRONMENT)
            if entries := [line for line in reversed(result.out.splitlines()) if line.strip()]:
                return entries
        return []
