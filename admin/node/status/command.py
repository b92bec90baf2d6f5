"""``quorate-status``: show the state of a running cluster. ``quorate status`` uses the same functions."""

from __future__ import annotations

import argparse
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import cache, partial

from quorate.admin.node import access
from quorate.admin.node.status.model import Report, Verdict
from quorate.admin.node.status.observation import Evidence, Observation
from quorate.admin.node.status.observe import observe
from quorate.admin.node.status.report import build_report
from quorate.admin.node.status.sick_nodes import agreed
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import LocalRemote, Remote, TimedOut, Unreachable
from quorate.lib.cluster.ssh import LoginFailed, SshRemote, is_host_name
from quorate.lib.errors import Problem, Unavailable
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost, Result
from quorate.lib.system.process import age, read_process

DEFAULT_TIMEOUT = 15
"""The limit for the whole report, in seconds."""
_LOGIN_SHARE = 0.4
"""The share of it for a login, once another node has answered. A silent node is probably only busy."""
_SHORT_LOGIN_SHARE = 0.08
"""The share for a login if Pacemaker is missing a node, and for the members that the operator has not named."""
_SICK_SHARE = 0.01
"""The share of it for which a node is still waited for, once the other nodes' answers say that it is sick."""
_NICENESS = -10
_OWN_TIME = 1.0
"""Seconds that are kept for this program's start and output."""
_TRANSPORT_TIME = 1.0
"""Seconds that are kept for the login to a node and its reply."""
OBSERVE = ("/usr/sbin/quorate-status", "--observe")
"""Prints a node's Observation within the seconds that follow as an argument."""
MEMBERS = ("sh", "-c", "crm_node --name && crm_node --partition")
"""Prints a node's name in the cluster, and then those of all members."""
LOCAL_HELP = "On a cluster node, do not log in to the other members."
FULL_HELP = "Run every check now, instead of using the sentinels' recent results, and wait for every node."
DETAILS_HELP = "Also show every cause, each resource by node, and where HAProxy and DNS send clients."
_MAX_NODES = 32
"""The most nodes that Corosync supports. A node that lists more must not make us log in to all of them."""
_CLEAR_SCREEN = "\x1b[H\x1b[2J"


def collect(
    remote: Remote, ssh: str | None = None, timeout: int = DEFAULT_TIMEOUT, evidence: Evidence = Evidence.RECENT
) -> Report:
    """Ask the nodes of *remote* in parallel, and return within *timeout* seconds.

    With recent *evidence*, a silent node is waited for only briefly once another one has answered.

    The checks write only to their own test objects, and not at all while a resource is unmanaged. A node of *remote*
    that does not answer is UNKNOWN. If *remote* is this machine, also try to log in to the other members of its own
    cluster with the *ssh* command. Another machine's list of members is never followed, because it could name any
    host. A member that is not checked is judged by what the checked nodes know about it.

    Raises:
        Problem: An argument is invalid, or this machine is to be checked without root's permissions (Unavailable).
    """
    access.require_valid_timeout(timeout)
    if isinstance(remote, LocalRemote) and os.geteuid():
        raise Unavailable("checking this node needs root; or name a cluster node with --host")
    collector = _Collector(timeout, evidence)
    answers: dict[str, Observation] = {}
    no_login: dict[str, str] = {}

    def ask(through: Remote, node: str) -> None:
        try:
            observation = collector.ask(through, node, is_named=node in remote.nodes)
            if observation:
                answers[node] = observation
        except TimedOut:
            answers[node] = collector.no_answer(node)
        except Unreachable as error:
            if isinstance(error, LoginFailed) and node not in remote.nodes:
                no_login[node] = str(error)
            else:
                answers[node] = Observation(node, error=str(error))

    def ask_others(command: str) -> None:
        others = _other_members(remote, collector.remaining() / 4)
        # A firewall may drop the connection, which is as good as a refusal.
        no_login.update({node: f"{node}: no answer in time" for node in others})
        try:
            through = SshRemote(others, command)
        except Unavailable as error:
            # A node need not have an ssh client.
            no_login.update(dict.fromkeys(others, str(error)))
            return
        call_each(partial(ask, through), others)

    steps: list[Callable[[], None]] = [partial(ask, remote, node) for node in remote.nodes]
    if ssh is not None and isinstance(remote, LocalRemote):
        steps.append(partial(ask_others, ssh))
    call_each(lambda step: step(), steps, collector.remaining())
    # The threads that are late may still add to both dictionaries.
    observations = {node: collector.no_answer(node) for node in remote.nodes}
    observations.update(sorted(answers.copy().items()))
    by_name = {observation.node: observation for observation in observations.values()}
    # A host that claims the name of another one must not replace that one's own answer.
    by_name.update({host: observation for host, observation in observations.items() if observation.node == host})
    return build_report(list(by_name.values()), no_login.copy())


class _Collector:
    """The requests for one report, which must be ready in *timeout* seconds. Each node is asked in its own thread."""

    def __init__(self, timeout: int, evidence: Evidence) -> None:
        self._timeout = timeout
        self._evidence = evidence
        self._began = time.monotonic()
        self._limit = timeout - min(_OWN_TIME, timeout / 10)
        self._has_answer = False
        self._misses_node = False
        self._answers: list[Observation] = []
        self._sick_since: dict[str, float] = {}

    def _elapsed(self) -> float:
        return time.monotonic() - self._began

    def remaining(self) -> float:
        return max(0.1, self._limit - self._elapsed())

    def no_answer(self, node: str) -> Observation:
        return Observation(node, error=f"no answer within {self._elapsed():.0f} s", late=True)

    def ask(self, remote: Remote, node: str, *, is_named: bool) -> Observation | None:
        """Return the observation of *node*, or None if it is silent. Raises Unreachable."""
        if self._evidence is Evidence.RECENT and not self._responds(remote, node, is_named=is_named):
            return None
        # A node that was slow to run one command will also be slow to start the next.
        transport = _TRANSPORT_TIME + self._elapsed()
        limit = self.remaining() - min(transport, self.remaining() / 4)
        argv = [*OBSERVE, f"{limit:.1f}", f"--evidence={self._evidence}"]
        result = self._run(remote, node, argv, lambda: self._answer_limit(node))
        if result is None:
            raise TimedOut(f"{node}: no answer in time")
        if result.rc == 127:
            return Observation(node, error="quorate-status is not installed there; name a cluster node with --host")
        observation = Observation.decode(node, result.out, result.err)
        if observation.crm_mon:
            self._has_answer = True
        if observation.missing_nodes():
            self._misses_node = True
        self._answers.append(observation)
        sick = agreed(self._answers).unusable_nodes()
        self._sick_since = {name: self._sick_since.get(name, self._elapsed()) for name in sick}
        return observation

    def _answer_limit(self, node: str) -> float:
        since = self._sick_since.get(node)
        if since is None or self._evidence is not Evidence.RECENT:
            return self._limit
        return since + self._timeout * _SICK_SHARE

    def _login_limit(self, *, is_named: bool) -> float:
        if not self._has_answer:
            return self._limit
        return self._timeout * (_LOGIN_SHARE if is_named and not self._misses_node else _SHORT_LOGIN_SHARE)

    def _responds(self, remote: Remote, node: str, *, is_named: bool) -> bool:
        """Tell a node that is off or frozen from one whose checks take time. Raises Unreachable."""

        def limit() -> float:
            return min(self._login_limit(is_named=is_named), self._answer_limit(node))

        return self._run(remote, node, ["true"], limit) is not None

    def _run(self, remote: Remote, node: str, command: list[str], limit: Callable[[], float]) -> Result | None:
        """Return the result of *command*, or None once the collector is *limit* seconds old. Raises Unreachable."""
        future: Future[Result] = Future()

        def run() -> None:
            try:
                future.set_result(remote.run(node, command, timeout=self.remaining()))
            except Exception as error:
                future.set_exception(error)

        # The thread of an executor would delay the exit until a hung node has answered.
        threading.Thread(target=run, daemon=True).start()
        while not future.done() and self._elapsed() < limit():
            wait([future], timeout=0.05)
        return future.result() if future.done() else None


def _other_members(local: Remote, timeout: float) -> list[str]:
    """Return the other members of this machine's partition, or none if Pacemaker does not say within *timeout* s."""
    try:
        result = local.run(local.nodes[0], MEMBERS, timeout=timeout)
    except Unreachable:
        return []
    names = [] if result.rc else result.out.split()
    return sorted(set(filter(is_host_name, names)) - {*local.nodes, *names[:1]})[:_MAX_NODES]


def _observe_here(seconds: float, evidence: Evidence) -> Observation:
    """Return this node's observation by the time this process is *seconds* old. A busy node starts Python slowly."""
    if evidence is Evidence.RECENT:
        # This needs little CPU time, but it needs it most when the node has none to spare.
        with suppress(OSError):
            os.nice(_NICENESS)
    host = RealHost()
    own = read_process(host, os.getpid())
    # The bounds are for containers whose /proc/uptime is not the kernel's.
    used = min(max(0.0, age(host, own)), seconds / 2) if own else 0.0
    return observe(host, Deadline(host.clock, seconds - used), evidence)


def show(get_report: Callable[[], Report], *, as_json: bool, watch: float | None, details: bool = False) -> int:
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
