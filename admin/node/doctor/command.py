"""``quorate-doctor``: check this node, or several nodes over ssh. ``quorate doctor`` uses the same functions."""

from __future__ import annotations

import argparse
import os
import secrets
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorate.admin.installer.contents import code
from quorate.admin.node import access
from quorate.admin.node.doctor import remote_inspection
from quorate.admin.node.doctor.checks import CHECKS
from quorate.admin.node.doctor.model import EXIT_CODES, Check, Finding, Inspection, Report, Severity, inspect
from quorate.admin.node.doctor.node import Node, Request
from quorate.agents import registry
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import LocalRemote, Remote
from quorate.lib.errors import Problem, Unavailable
from quorate.lib.system.host import RealHost

DEFAULT_TIMEOUT = 300
"""The time limit for checking one node, in seconds."""
CHECK_NAMES = tuple(check.name for check in CHECKS)


def inspect_here(request: Request) -> Inspection:
    """Run the checks on this machine."""
    try:
        node = Node(RealHost(), request, registry.BY_NAME)
    except (Problem, OSError) as error:
        fix = "repair that, or name the resources with 'quorate doctor --topology'"
        return Inspection(
            "", [Finding("cib", f"the node was not checked: {error}", fix, Severity.UNKNOWN, check="cib")]
        )
    return inspect(node, _selected(request.checks))


def serve() -> None:
    """Answer the doctor on another machine. :func:`remote_inspection.pack` calls this."""
    remote_inspection.answer(inspect_here)


def _selected(names: Sequence[str]) -> list[Check]:
    return [check for check in CHECKS if not names or check.name in names]


def examine(
    remote: Remote, requests: Mapping[str, Request], checks: Sequence[str] = (), timeout: int = DEFAULT_TIMEOUT
) -> Report:
    """Check the nodes of *remote* in parallel, each for at most *timeout* seconds. Nothing is changed.

    A node that has no entry in *requests* reads its CIB. *checks* are names, by default all.

    Raises:
        Problem: *timeout* is invalid, or this machine is to be checked without root's permissions (Unavailable).
    """
    access.require_valid_timeout(timeout)
    # Without the salt, which is never shown or stored, a digest cannot be used to test guesses of a key.
    salt = secrets.token_hex(32)

    def request(node: str) -> Request:
        return replace(requests.get(node, Request()), checks=checks, salt=salt)

    if isinstance(remote, LocalRemote):
        if os.geteuid():
            raise Unavailable("checking this node needs root, to read keys and processes; or name nodes with --host")
        # This machine has the code installed, so the code need not be sent.
        return Report({node: inspect_here(request(node)) for node in remote.nodes}, _selected(checks))
    sources = {f"quorate/{path}": content.decode() for path, (content, _) in code().items()}
    program = remote_inspection.pack(sources, __name__)
    inspections = call_each(
        lambda node: remote_inspection.inspect_remote(remote, node, program, request(node), timeout=timeout),
        remote.nodes,
    )
    return Report(inspections, _selected(checks))


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the manual page is also generated."""
    parser = argparse.ArgumentParser(
        prog="quorate-doctor",
        description="Check this node for configuration faults, and print the fix for each. With --host, check "
        "those nodes instead, and compare their keys, clocks and settings. They need only Python 3.11. "
        "Nothing is changed.",
        epilog="Exit code: 0 healthy or only warnings, 1 errors found, 2 invalid input, 3 not root or no ssh, "
        "4 no errors found, but a node or a check is unknown.",
    )
    access.add_options(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.add_argument(
        "--check",
        action="append",
        choices=CHECK_NAMES,
        metavar="NAME",
        help="run only this check; can be repeated: " + ", ".join(CHECK_NAMES),
    )
    parser.add_argument(
        "--timeout", type=int, default=DEFAULT_TIMEOUT, metavar="SECONDS", help="limit per host (default: %(default)s)"
    )
    return parser


def main() -> int:
    """Run the command and return its exit code."""
    parser = argument_parser()
    options = parser.parse_args()
    try:
        report = examine(access.connect(options.hosts, options.ssh), {}, options.check or (), options.timeout)
    except Problem as problem:
        print(f"{parser.prog}: {problem}", file=sys.stderr)
        return problem.exit_code
    except KeyboardInterrupt:
        return 130
    print(report.as_json() if options.json else report.as_text())
    return EXIT_CODES[report.verdict]
