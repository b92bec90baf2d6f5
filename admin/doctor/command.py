"""``quorate-doctor``: check this node, or several nodes over ssh. ``quorate doctor`` uses the same functions."""

from __future__ import annotations

import argparse
import os
import re
import secrets
import shlex
import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorate.admin.doctor import ssh
from quorate.admin.doctor.checks import CHECKS
from quorate.admin.doctor.model import EXIT_CODES, UNKNOWN, Check, Finding, Inspection, Report, inspect
from quorate.admin.doctor.node import Node, Request
from quorate.agents import registry
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Problem, Unavailable
from quorate.lib.system.host import RealHost

DEFAULT_TIMEOUT = 300
"""Seconds for one node over ssh."""
CHECK_NAMES = tuple(check.name for check in CHECKS)


def inspect_here(request: Request) -> Inspection:
    """Run the checks on this machine."""
    try:
        node = Node(RealHost(), request, registry.BY_NAME)
    except (Problem, OSError) as error:
        fix = "repair that, or name the resources with 'quorate doctor --topology'"
        return Inspection("", [Finding("cib", f"the node was not checked: {error}", fix, UNKNOWN, check="cib")])
    return inspect(node, _selected(request.checks))


def serve() -> None:
    """Answer the doctor on another machine. :func:`ssh.pack` calls this."""
    ssh.answer(inspect_here)


def _selected(names: Sequence[str]) -> list[Check]:
    return [check for check in CHECKS if not names or check.name in names]


def examine(
    targets: Mapping[str, Request], checks: Sequence[str] = (), command: str = "ssh", timeout: int = DEFAULT_TIMEOUT
) -> Report:
    """Check *targets* (``[USER@]HOST``) in parallel with the ssh *command*, or this machine if there are none.

    *checks* are names, by default all. Nothing is changed.

    Raises:
        Problem: An argument is invalid, or ssh or root's permissions are missing (Unavailable).
    """
    # Without the salt, which is never shown or stored, a digest cannot be used to test guesses of a key.
    salt = secrets.token_hex(32)
    if not targets:
        if os.geteuid():
            raise Unavailable("checking this node needs root, to read keys and processes; or name hosts to use ssh")
        return Report({os.uname().nodename: inspect_here(Request(checks=checks, salt=salt))}, _selected(checks))
    from quorate.admin.installer.contents import code

    argv = ssh_command(command, timeout)
    sources = {f"quorate/{path}": content.decode() for path, (content, _) in code().items() if path.endswith(".py")}
    program = ssh.pack(sources, __name__)

    def visit(target: str) -> Inspection:
        return ssh.inspect_remote(argv, target, program, replace(targets[target], checks=checks, salt=salt), timeout)

    inspections = {host_of(target): each for target, each in call_each(visit, targets).items()}
    return Report(inspections, _selected(checks))


def host_of(target: str) -> str:
    """Return the host in ``[USER@]HOST``."""
    return target.rpartition("@")[2]


def parse_targets(hosts: Sequence[str]) -> dict[str, Request]:
    """Return a request to read the CIB for each ``[USER@]HOST``. Raises Problem for an invalid or repeated one."""
    for index, target in enumerate(hosts):
        if not re.fullmatch(r"(\w[\w.-]*@)?[\w:][\w.:-]*", target):
            raise Problem(f"{target!r} is not a host; use HOST or USER@HOST, separated by spaces")
        if host_of(target) in map(host_of, hosts[:index]):
            raise Problem(f"{host_of(target)} is listed twice")
    return dict.fromkeys(hosts, Request())


def ssh_command(command: str, timeout: int) -> list[str]:
    """Validate the options ``--ssh`` and ``--timeout``, and split the former. Raises Problem or Unavailable."""
    if not 0 < timeout <= 86400:
        raise Problem("--timeout must be between 1 and 86400 seconds")
    try:
        program, *options = shlex.split(command)
    except ValueError:
        raise Problem(f"--ssh: {command!r} is not a command") from None
    if not shutil.which(program):
        raise Unavailable(f"{program} is not installed; install openssh-client, or correct --ssh")
    return [program, *options]


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the manual page is also generated."""
    parser = argparse.ArgumentParser(
        prog="quorate-doctor",
        description="Check this node for configuration faults, and print the fix for each. With hosts, check them over "
        "ssh instead, and compare their keys, clocks and settings. They need only Python 3.9. Nothing is changed.",
        epilog="Exit code: 0 healthy or only warnings, 1 errors found, 2 invalid input, 3 not root or no ssh, "
        "4 no errors found, but a node or a check is unknown.",
    )
    parser.add_argument("hosts", nargs="*", metavar="HOST", help="log in as root, or as USER@HOST with sudo")
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.add_argument(
        "--check",
        action="append",
        choices=CHECK_NAMES,
        metavar="NAME",
        help="run only this check; can be repeated: " + ", ".join(CHECK_NAMES),
    )
    parser.add_argument("--ssh", default="ssh", metavar="COMMAND", help="the ssh command, with any options")
    parser.add_argument(
        "--timeout", type=int, default=DEFAULT_TIMEOUT, metavar="SECONDS", help="limit per host (default: %(default)s)"
    )
    return parser


def main() -> int:
    """Run the command and return its exit code."""
    parser = argument_parser()
    options = parser.parse_args()
    try:
        report = examine(parse_targets(options.hosts), options.check or (), options.ssh, options.timeout)
    except Problem as problem:
        print(f"{parser.prog}: {problem}", file=sys.stderr)
        return problem.exit_code
    except KeyboardInterrupt:
        return 130
    print(report.as_json() if options.json else report.as_text())
    return EXIT_CODES[report.verdict]
