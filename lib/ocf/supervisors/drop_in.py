"""The text of a unit's runtime drop-in, and of the file that passes the command line of one start.

The drop-in is the same for every start, so systemd reloads its configuration only once per unit and boot. Options such
as ``--wsrep-new-cluster`` are in the *command file*, which is valid only while the agent that wrote it is alive.
Without that file, the unit runs its own command. See systemd.service(5) and systemd.exec(5) for the syntax.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable

from quorate.lib.ocf.declare import Command, UnitOverride
from quorate.lib.system.process import TAG, Process

# Drop-ins are applied in the order of their names. This one must follow the override.conf of 'systemctl edit'.
NAME = "zz-quorate.conf"

COMMON = """\
# Written by a Quorate resource agent, because Pacemaker manages this service.
# To undo: reboot, or delete this file and run 'systemctl daemon-reload'.
[Unit]
Before=pacemaker.service pacemaker_remote.service
StartLimitIntervalSec=0

[Service]
Restart=no
RestartForceExitStatus=
TimeoutStartSec=infinity
# The units of an OpenStack project share their runtime and lock directories.
RuntimeDirectoryPreserve=yes
"""

_EXPIRE = 'grep -qsw -e "$${QUORATE_AGENT#*:}" "/proc/$${QUORATE_AGENT%%:*}/stat" || rm -f "$$0"'
_RUN = 'if [ -n "$$QUORATE_COMMAND" ]; then eval "$$QUORATE_COMMAND"; else exec "$$@"; fi'


def service_settings(files: Iterable[str]) -> dict[str, str]:
    """Return the last value of each ``[Service]`` key, given the contents of a unit file and its drop-ins in order."""
    settings = {}
    for text in files:
        lines = [line.strip() for line in text.splitlines() if not line.lstrip().startswith(("#", ";"))]
        section = ""
        for line in "\n".join(lines).replace("\\\n", " ").splitlines():
            key, equals, value = line.partition("=")
            if line.startswith("["):
                section = line
            elif equals and section == "[Service]":
                settings[key.strip()] = value.strip()
    return settings


def render(override: UnitOverride | None, settings: dict[str, str], user: str, command_path: str, nice: int) -> str:
    """Return the drop-in for a unit with its own *settings*. With *override*, it runs the command file as *user*.

    The unit gets the value *nice*, unless it has one of its own.
    """
    common = COMMON + (f"Nice={nice}\n" if nice and "Nice" not in settings else "")
    if override is None:
        return common
    lines = [
        f"EnvironmentFile=-{command_path}",
        # The prefix '+' runs this command as root. Its change to the command file takes effect, because systemd reads
        # environment files again for each command.
        f"ExecStartPre=+/bin/sh -c '{_EXPIRE}' {command_path}",
        "ExecStart=",
        f"ExecStart=/bin/sh -c '{_RUN}' sh {settings.get('ExecStart', '').lstrip('-:+!')}",
        # Clear the unit's own stop command. A command such as 'rabbitmqctl stop' blocks on a hung server, and does not
        # know the agent's options.
        "ExecStop=",
        # Send SIGTERM only to the main process, because the server needs its child processes while it shuts down.
        "KillMode=mixed",
    ]
    if user != (settings.get("User") or "root"):
        lines += [f"User={user}", "Group="]
    if override.after:
        lines += ["", "[Unit]", f"After={override.after}"]
    return common + "\n".join(lines) + "\n"


def command_file(command: Command, override: UnitOverride, instance: str, agent: Process) -> str:
    """Return the environment file that makes the unit run *command*, for as long as the process *agent* exists."""
    variables = shlex.join(f"{name}={value}" for name, value in {TAG: instance, **command.env}.items())
    script = (
        f"set -f; unset QUORATE_AGENT QUORATE_COMMAND; export {variables}; cd {shlex.quote(command.cwd)} && "
        f"exec {shlex.quote(command.argv[0])} {override.arguments} {shlex.join(command.argv[1:])}"
    )
    escaped = "".join(f"\\{character}" if character in '"\\`$' else character for character in script)
    return f'QUORATE_AGENT={agent.pid}:{agent.start}\nQUORATE_COMMAND="{escaped}"\n'
