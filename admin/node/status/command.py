"""``quorate-status``: show the state of a running cluster. ``quorate status`` uses the same functions."""

# A process either observes its node or builds the report, and imports only the modules for the task that it has.
# ruff: noqa: PLC0415

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING

from quorate.admin.node import access
from quorate.admin.node.status.observation import Evidence, Observation
from quorate.admin.node.status.rows import Verdict
from quorate.lib.cluster.remote import LocalRemote, Remote
from quorate.lib.errors import Problem, Unavailable
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from quorate.lib.system.process import own_age

if TYPE_CHECKING:
    from quorate.admin.node.status.model import Report

DEFAULT_TIMEOUT = 15
"""The limit for the whole report, in seconds."""
_NICENESS = -10
LOCAL_HELP = "On a cluster node, do not log in to the other members."
FULL_HELP = "Run every check now, instead of using the sentinels' recent results, and wait for every node."
DETAILS_HELP = "Also show every cause, each resource by node, and where HAProxy and DNS send clients."
_CLEAR_SCREEN = "\x1b[H\x1b[2J"


def collect(
    remote: Remote, ssh: str | None = None, timeout: int = DEFAULT_TIMEOUT, evidence: Evidence = Evidence.RECENT
) -> Report:
    """Ask the nodes of *remote* in parallel, and return within *timeout* seconds.

    With recent *evidence*, a silent node is waited for only briefly once another one has answered. If the other
    nodes' sentinels still hear the silent node, it is judged by their results.

    The checks write only to their own test objects, and not at all while a resource is unmanaged. Any other node
    of *remote* that does not answer is UNKNOWN.

    If *remote* is this machine, also try to log in to the other members of its own
    cluster with the *ssh* command. Another machine's list of members is never followed, because it could name any
    host. A member that is not checked is judged by what the checked nodes know about it.

    Raises:
        Problem: An argument is invalid, or this machine is to be checked without root's permissions (Unavailable).
    """
    access.require_valid_timeout(timeout)
    if isinstance(remote, LocalRemote) and os.geteuid():
        raise Unavailable("checking this node needs root; or name a cluster node with --host")
    from quorate.admin.node.status.collection import ask_nodes
    from quorate.admin.node.status.report import build_report

    return build_report(*ask_nodes(remote, ssh, timeout, evidence))


def _observe_here(seconds: float, evidence: Evidence) -> Observation:
    """Return this node's observation by the time this process is *seconds* old. A busy node starts Python slowly."""
    from quorate.admin.node.status.observe import observe

    if evidence is Evidence.RECENT:
        # Raise the CPU priority, so that the queries of Pacemaker and the sentinel also work on a busy node. The
        # service checks run at normal priority.
        with suppress(OSError):
            os.nice(_NICENESS)
    host = RealHost()
    used = min(own_age(host), seconds / 2)
    return observe(host, Deadline(host.clock, seconds - used), evidence)


def show(get_report: Callable[[], Report], *, as_json: bool, watch: float | None, details: bool = False) -> int:
    """Print a report and return its exit code. With *watch*, repeat after that many seconds until interrupted.

    A Problem gives the exit code UNKNOWN, because a monitoring system would read a Problem's usual exit code as
    CRITICAL.
    """
    from quorate.admin.node.status.model import Report

    while True:
        try:
            if watch is not None and not 0 < watch <= 86400:
                raise Problem("--watch must be between 1 and 86400 seconds")
            report = get_report()
        except Problem as problem:
            print(Report.of_error(str(problem)).as_json() if as_json else f"{Verdict.UNKNOWN.name}: {problem}")
            return int(Verdict.UNKNOWN)
        if as_json:
            print(report.as_json(), flush=True)
        elif watch:
            clear = _CLEAR_SCREEN if sys.stdout.isatty() else ""
            print(f"{clear}{time.strftime('%X')} {report.as_text(details=details)}", flush=True)
        else:
            print(report.as_text(details=details), flush=True)
        if watch is None:
            return int(report.verdict)
        time.sleep(watch)


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the manual page is also generated."""
    parser = argparse.ArgumentParser(
        prog="quorate-status",
        description="Show whether APIs, SQL and RPC work, whether a further failure would be survived, one cause with "
        "its code and next step for each sick node, and one row for each node. "
        "Without --host, the other nodes are checked over ssh if that needs no prompt. A node that is not checked is "
        "judged by what the others know about it.",
        epilog="Exit code, as for a monitoring plugin: 0 OK, "
        "1 WARNING (an instance or node is not usable, or something will run out), "
        "2 CRITICAL (a resource has no usable instance, clients wait for a sick node or cannot reach an address, "
        "a node's data has diverged, or there is no quorum), "
        "3 UNKNOWN (something was not verified).",
    )
    access.add_options(parser)
    parser.add_argument("--local", action="store_true", help=LOCAL_HELP)
    parser.add_argument("--full", action="store_true", help=FULL_HELP)
    parser.add_argument("--details", action="store_true", help=DETAILS_HELP)
    parser.add_argument("--json", action="store_true", help="print JSON, one line per report")
    parser.add_argument("--watch", type=int, nargs="?", const=5, metavar="SECONDS", help="repeat (default: every 5 s)")
    parser.add_argument(
        "--timeout",
        type=int,
        default=DEFAULT_TIMEOUT,
        metavar="SECONDS",
        help="limit for the report (default: %(default)s)",
    )
    parser.add_argument(
        "--observe",
        type=float,
        nargs="?",
        const=DEFAULT_TIMEOUT,
        metavar="SECONDS",
        help="print this node's raw results within this time, for another machine",
    )
    parser.add_argument(
        "--evidence",
        type=Evidence,
        choices=list(Evidence),
        default=Evidence.FULL,
        help="for the report of one node: use the sentinel's latest results, only newer ones, or none (default)",
    )
    return parser


def main() -> int:
    """Run the command and return its exit code."""
    try:
        options = argument_parser().parse_args()
    except SystemExit as error:
        return int(Verdict.UNKNOWN) if error.code else 0
    if options.observe is not None:
        print(_observe_here(options.observe, options.evidence).encode())
        return 0
    # One Remote for all reports, so that --watch keeps its connections. Without --host, --ssh reaches the peers.
    remote = cache(lambda: access.connect(options.hosts, options.ssh) if options.hosts else LocalRemote())
    evidence = Evidence.FULL if options.full else Evidence.RECENT
    try:
        return show(
            lambda: collect(remote(), None if options.local else options.ssh, options.timeout, evidence),
            as_json=options.json,
            watch=options.watch,
            details=options.details,
        )
    except KeyboardInterrupt:
        return 130
