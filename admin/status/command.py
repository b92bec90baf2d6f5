"""``quorate-status``: show the state of a running cluster. ``quorate status`` uses the same functions."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence

from quorate.admin.doctor import ssh
from quorate.admin.doctor.command import host_of, parse_targets, ssh_command
from quorate.admin.status.observe import Observation, observe
from quorate.admin.status.report import Report, Verdict, build_report, cluster_view
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Problem, Unavailable

DEFAULT_TIMEOUT = 120
"""Seconds for one node over ssh."""
OBSERVE = ("/usr/sbin/quorate-status", "--observe")
"""Prints a node's Observation."""
_CLEAR_SCREEN = "\x1b[H\x1b[2J"


def collect(hosts: Sequence[str], *, local: bool, command: str, timeout: int) -> Report:
    """Check the cluster of this node, or else that of the first of *hosts* (``[USER@]HOST``) that responds.

    Its other online members are checked with the ssh *command*, unless *local* is set.

    Raises:
        Problem: An argument is invalid, or ssh or root's permissions are missing (Unavailable).
    """
    parse_targets(hosts)
    if local and hosts:
        raise Problem("--local cannot be combined with hosts")
    if not hosts and os.geteuid():
        raise Unavailable("checking this node needs root; or name a cluster node to use ssh")
    if local:
        return build_report([observe()], complete=False)

    def visit(target: str) -> Observation:
        return _observe_remote(ssh_command(command, timeout), target, timeout)

    observations = list(call_each(visit, hosts).values()) if hosts else [observe()]
    view = cluster_view(observations)
    seen = {each.node for each in observations}
    user = "".join(hosts[0].rpartition("@")[:2]) if hosts else ""
    others = [
        user + node.name
        for node in (view.nodes if view else ())
        if node.online and not node.remote and node.name not in seen
    ]
    return build_report([*observations, *call_each(visit, others).values()])


def _observe_remote(argv: Sequence[str], target: str, timeout: int) -> Observation:
    try:
        result = subprocess.run(
            ssh.remote_argv(argv, target, OBSERVE),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return Observation(host_of(target), error=f"no result after {timeout} s")
    return Observation.decode(host_of(target), result.stdout, result.stderr)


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
        "state, and the cause and next step for each problem. The other nodes are checked over ssh.",
        epilog="Exit code, as for a monitoring plugin: 0 OK, 1 WARNING (an instance or node is not usable), "
        "2 CRITICAL (a resource has no usable instance, a node's data has diverged, or there is no quorum), "
        "3 UNKNOWN (something was not checked).",
    )
    parser.add_argument("hosts", nargs="*", metavar="HOST", help="ask these nodes, as root or as USER@HOST with sudo")
    parser.add_argument("--local", action="store_true", help="check only this node, and trust Pacemaker for the others")
    parser.add_argument("--json", action="store_true", help="print JSON, one line per report")
    parser.add_argument("--watch", type=int, nargs="?", const=5, metavar="SECONDS", help="repeat (default: every 5 s)")
    parser.add_argument("--ssh", default="ssh", metavar="COMMAND", help="the ssh command, with any options")
    parser.add_argument(
        "--timeout", type=int, default=DEFAULT_TIMEOUT, metavar="SECONDS", help="limit per host (default: %(default)s)"
    )
    parser.add_argument("--observe", action="store_true", help="print this node's raw results, for another node")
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
    try:
        return show(
            lambda: collect(options.hosts, local=options.local, command=options.ssh, timeout=options.timeout),
            as_json=options.json,
            watch=options.watch,
        )
    except KeyboardInterrupt:
        return 130
