"""``quorate-status``: show the state of a running cluster. ``quorate status`` uses the same functions."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache

from quorate.admin import access
from quorate.admin.status.observe import Observation, observe
from quorate.admin.status.report import Report, Verdict, build_report, cluster_view
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import LocalRemote, Remote, Unreachable
from quorate.lib.cluster.ssh import LoginFailed, SshRemote
from quorate.lib.errors import Problem, Unavailable

DEFAULT_TIMEOUT = 120
"""Seconds for one node."""
OBSERVE = ("/usr/sbin/quorate-status", "--observe")
"""Prints a node's Observation."""
LOCAL_HELP = "Log in to no other node than this one, or than those named with --host."
_MAX_NODES = 32
"""The most nodes that Corosync supports. A node that lists more must not make us log in to all of them."""
_CLEAR_SCREEN = "\x1b[H\x1b[2J"


def collect(remote: Remote, ssh: str | None = None, timeout: int = DEFAULT_TIMEOUT) -> Report:
    """Check the nodes of *remote*, each for at most *timeout* seconds. This takes a few seconds and changes nothing.

    With an *ssh* command, also try to log in to the other online members from this machine. A member that does not
    allow that is judged by what the checked nodes know about it. A node of *remote* that does not answer is UNKNOWN.

    Raises:
        Problem: An argument is invalid, or this machine is to be checked without root's permissions (Unavailable).
    """
    access.require_valid_timeout(timeout)
    if isinstance(remote, LocalRemote) and os.geteuid():
        raise Unavailable("checking this node needs root; or name a cluster node with --host")
    no_login: dict[str, str] = {}

    def visit(through: Remote, nodes: list[str]) -> list[Observation]:
        def ask(node: str) -> Observation | None:
            try:
                result = through.run(node, OBSERVE, timeout=timeout)
            except Unreachable as error:
                if isinstance(error, LoginFailed) and node not in remote.nodes:
                    no_login[node] = str(error)
                    return None
                return Observation(node, error=str(error))
            if result.rc == 127:
                return Observation(node, error="quorate-status is not installed there; name a cluster node with --host")
            return Observation.decode(node, result.out, result.err)

        return [each for each in call_each(ask, nodes).values() if each]

    observations = visit(remote, list(remote.nodes))
    view = cluster_view(observations)
    seen = {each.node for each in observations}
    others = [each.name for each in (view.nodes if view else ()) if each.online and not each.remote]
    others = [name for name in others if name not in seen][:_MAX_NODES]
    if others and ssh is not None:
        # A node need not have an ssh client.
        with suppress(Unavailable):
            observations += visit(remote if isinstance(remote, SshRemote) else SshRemote((), ssh), others)
    return build_report(observations, no_login)


def show(get_report: Callable[[], Report], *, as_json: bool, watch: float | None) -> int:
    """Print a report and return its exit code. With *watch*, repeat after that many seconds until interrupted.

    A Problem gives exit code UNKNOWN, because a monitoring system would take its usual code for CRITICAL.
    """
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
        else:
            heading = f"{_CLEAR_SCREEN * sys.stdout.isatty()}{time.strftime('%X')} " if watch else ""
            print(heading + report.as_text(), flush=True)
        if watch is None:
            return int(report.verdict)
        time.sleep(watch)


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the manual page is also generated."""
    parser = argparse.ArgumentParser(
        prog="quorate-status",
        description="Show every resource by node: Pacemaker's state, whether the service answers, its replication "
        "state, and the cause and next step for each problem. The other nodes are checked over ssh if "
        "that needs no prompt, and are otherwise judged by what this node knows about them.",
        epilog="Exit code, as for a monitoring plugin: 0 OK, 1 WARNING (an instance or node is not usable), "
        "2 CRITICAL (a resource has no usable instance, a node's data has diverged, or there is no quorum), "
        "3 UNKNOWN (something was not checked).",
    )
    access.add_options(parser)
    parser.add_argument("--local", action="store_true", help=LOCAL_HELP)
    parser.add_argument("--json", action="store_true", help="print JSON, one line per report")
    parser.add_argument("--watch", type=int, nargs="?", const=5, metavar="SECONDS", help="repeat (default: every 5 s)")
    parser.add_argument(
        "--timeout", type=int, default=DEFAULT_TIMEOUT, metavar="SECONDS", help="limit per host (default: %(default)s)"
    )
    parser.add_argument("--observe", action="store_true", help="print this node's raw results, for another machine")
    return parser


def main() -> int:
    """Run the command and return its exit code."""
    try:
        options = argument_parser().parse_args()
    except SystemExit as error:
        return int(Verdict.UNKNOWN) if error.code else 0
    if options.observe:
        print(observe().encode())
        return 0
    # One Remote for all reports, so that --watch keeps its connections.
    remote = cache(lambda: access.connect(options.hosts, options.ssh))
    try:
        return show(
            lambda: collect(remote(), None if options.local else options.ssh, options.timeout),
            as_json=options.json,
            watch=options.watch,
        )
    except KeyboardInterrupt:
        return 130
