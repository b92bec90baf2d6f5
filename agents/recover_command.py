"""``quorate-recover``: show why a database does not start, and let the operator accept a possible loss of data.

The command changes no file. It publishes an approval that the agents act on at their next start attempt, and withdraws
it when it exits. It is installed with the agents, so it uses only the standard library.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from quorate.agents.common import timeline as timelines
from quorate.agents.common.recovery import (
    COMMAND,
    Approval,
    Condition,
    DataState,
    Operation,
    Report,
    approval_attribute,
    read_reports,
)
from quorate.lib.rc import OcfError
from quorate.lib.system.attributes import COMMAND_TIMEOUT, ENVIRONMENT
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

POLL_INTERVAL = 0.5
# Seconds without a start attempt after which Pacemaker is assumed to have reached the migration threshold.
RETRY_TIMEOUT = 20.0
DESCRIPTIONS = {
    Condition.NOT_READ: "online, but no start has read its data (standby, banned or failed)",
    Condition.EMPTY: "no data, or an incomplete copy",
    Condition.ERASED: "was a member, but its datadir is empty (is the volume mounted?)",
    Condition.USABLE: "waiting to start",
    Condition.STANDALONE: "has databases but no cluster history",
    Condition.UNREADABLE: "has data whose position cannot be read",
}


class Refused(Exception):
    """The command cannot proceed. The message says why."""


class Situation:
    """What the nodes have published about *resource*. Nodes in *ignored* are treated as absent.

    Raises:
        Refused: No node has published anything.
        OcfError: Pacemaker does not answer.
    """

    def __init__(self, host: Host, resource: str, ignored: Sequence[str] = ()) -> None:
        self.resource = resource
        self.running = running_nodes(host, resource)
        self.reports = read_reports(host, resource)
        if not self.reports:
            raise Refused(
                f"No node has published a position for '{resource}'. Give the id of a galera or ndb-data primitive, "
                "not its clone. If the id is right, wait until Pacemaker has probed the resource"
            )
        self.peers = tuple(dict.fromkeys(peer for report in self.reports.values() for peer in report.peers))
        self._ignored = ignored
        self.usable = [node for node in self._in(Condition.USABLE) if node not in ignored]
        known = {node: report.timeline for node, report in self.reports.items()}
        self._survey = timelines.Survey(len(self.peers), known, {n: self.data(n).position for n in self.usable})
        running_timeline = timelines.newest(known.get(node, ()) for node in self.running)
        self._timeline = running_timeline if self.running else self._survey.timeline

    def data(self, node: str) -> DataState:
        return self.reports.get(node, Report(())).data

    def _in(self, *conditions: Condition) -> list[str]:
        return [node for node in self.peers if node not in self.running and self.data(node).condition in conditions]

    def with_data(self) -> list[str]:
        """Return the stopped nodes whose last start attempt found data."""
        return self._in(Condition.USABLE, Condition.STANDALONE, Condition.UNREADABLE)

    def describe(self, node: str) -> str:
        if node in self.running:
            return "running"
        if node not in self.reports:
            return "absent"
        _, timeline, data, _ = self.reports[node]
        if node in self._ignored:
            return "left out by --without"
        if data.condition is Condition.USABLE and not data.can_follow(timeline, self._timeline):
            shared = timelines.branch_point(timeline, self._timeline)
            return f"diverged: its transactions after position {shared} are not in the cluster"
        cluster = next((state.split(":")[1] for state in self.running.values() if ":" in state), "")
        if data.cluster and cluster and data.cluster != cluster:
            return f"belongs to another cluster than the running one ({cluster})"
        return DESCRIPTIONS[data.condition]

    def table(self) -> str:
        """Render one line per node."""
        rows = [("NODE", "POSITION", "STATE")]
        for node in self.peers:
            data = self.data(node)
            position = f"{data.cluster}:{data.position}".lstrip(":") if node in self._in(Condition.USABLE) else "-"
            rows.append((node, position, self.describe(node)))
        node_width, position_width = (max(len(row[column]) for row in rows) for column in (0, 1))
        return "\n".join(f"{node:<{node_width}}  {at:<{position_width}}  {state}" for node, at, state in rows)

    def plan_start(self) -> tuple[tuple[str, ...], DataState, str]:
        """Return the nodes to start without, the data to start from, and the warning. Raises Refused."""
        standalone = self._in(Condition.STANDALONE)
        if len({self.data(node).cluster for node in self.usable}) > 1 or (len(standalone) > 1 and not self.usable):
            raise Refused(
                f"The nodes have unrelated databases. Choose one, and for each other node {self.discard_hint()}"
            )
        sources = [node for node in self.usable if node not in self._survey.diverged] or standalone
        if not sources:
            raise Refused("No available node has usable data. Bring back the other nodes, or restore a backup")
        source = max(sources, key=lambda node: self.data(node).position)
        empty = self._in(Condition.EMPTY) if self.usable else self._in(Condition.EMPTY, Condition.ERASED)
        taking_part = {*sources, *empty}.difference(self._ignored)
        excluded = tuple(node for node in self.peers if node not in taking_part)
        if not excluded:
            raise Refused(
                "Every node has reported its data. If Pacemaker no longer starts one, add --without NODE. "
                f"After a split brain, choose the side to give up and {self.discard_hint()}"
            )
        names, data = ", ".join(excluded), self.data(source)
        shared = [timelines.branch_point(self.reports[node].timeline, self._timeline) for node in self._survey.diverged]
        kept = min([data.position, *(position for position in shared if position is not None)])
        after = f" after position {kept}" if data.condition is Condition.USABLE else ""
        warning = (
            f"The cluster can start from the data of {source}, without {names}.\n"
            f"MAY BE LOST: every transaction committed on {names}{after}.\n"
            "A node that returns with such transactions keeps its files and stays out of the cluster."
        )
        if 2 * len(taking_part) <= len(self.peers):
            warning += f"\nNo majority of the nodes takes part. Until {names} can rejoin, do not start there while"
            warning += f" {source} is offline: that would cause a split brain."
        return excluded, data, warning

    def plan_discard(self, node: str) -> tuple[tuple[str, ...], DataState, str]:
        """Return *node*, its data, and the warning. Raises Refused."""
        if node not in self.with_data():
            raise Refused(f"Nothing to discard on {node}: {self.describe(node)}")
        if not self.running and not set(self._in(Condition.USABLE, Condition.STANDALONE)) - {node}:
            raise Refused(f"No other available node has usable data to replace that of {node}")
        warning = (
            f"The database on {node} will be replaced by a full copy from another node.\n"
            f"WILL BE LOST: everything that only {node} has. Back up its datadir first if you need any of it."
        )
        return (node,), self.data(node), warning

    def discard_hint(self, node: str = "NODE") -> str:
        return f"run: {COMMAND} {self.resource} --discard {node}"


def running_nodes(host: Host, resource: str) -> dict[str, str]:
    """Return the published state of each node on which *resource* is running."""
    states = host.attributes.all(f"quorate-{resource}")
    return {node: state for node, state in states.items() if state.partition(":")[0] == "run"}


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the command reference is also generated."""
    parser = argparse.ArgumentParser(
        prog=COMMAND,
        description="Show each node's position for a Galera or NDB cluster that does not start and, after "
        "confirmation, start it without the absent nodes. Run it as root on any online cluster node.",
        epilog="Exit code: 0 done or nothing to do, 1 not confirmed or not possible, 2 wrong usage.",
    )
    parser.add_argument("resource", help="id of the galera or ndb-data primitive")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--discard", metavar="NODE", help="replace the data on NODE with a copy from another node")
    choice.add_argument("--without", metavar="NODE", action="append", default=[], help="treat NODE as absent too")
    answer = parser.add_mutually_exclusive_group()
    answer.add_argument("--dry-run", action="store_true", help="only show the positions and what may be lost")
    answer.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--timeout", metavar="SECONDS", type=int, default=600, help="how long to wait (default: 600)")
    return parser


def _confirm() -> None:
    try:
        answer = input("Type 'yes' to continue: ")
    except EOFError:
        answer = ""
    if answer.strip() != "yes":
        raise Refused("Not confirmed. Nothing was changed")


def _await_agents(host: Host, resource: str, nodes: Sequence[str], timeout: int, is_done: Callable[[], bool]) -> None:
    """Wait until *is_done*. Clear the fail counts of those *nodes* on which Pacemaker has stopped retrying."""
    deadline, retry_deadline = Deadline(host.clock, timeout), Deadline(host.clock, RETRY_TIMEOUT)
    idle = set(nodes)
    while not is_done():
        if deadline.passed():
            raise Refused(f"Not done after {timeout} s. The approval is withdrawn; crm_mon -1 shows why starts fail")
        idle -= host.attributes.all(f"quorate-{resource}").keys()
        if retry_deadline.passed():
            for node in sorted(idle):
                cleanup = ["crm_resource", "--cleanup", "--resource", resource, "--node", node]
                host.run(cleanup, timeout=COMMAND_TIMEOUT, env=ENVIRONMENT)
            idle, retry_deadline = set(nodes), Deadline(host.clock, RETRY_TIMEOUT)
        host.clock.sleep(POLL_INTERVAL)


def _recover(host: Host, options: argparse.Namespace) -> None:
    resource, discard = options.resource, options.discard
    situation = Situation(host, resource, options.without)
    for node in [*options.without, *([] if discard is None else [discard])]:
        if node not in situation.peers:
            raise Refused(f"'{node}' is not a node of {resource} ({', '.join(situation.peers)})")
    print(situation.table(), end="\n\n", flush=True)
    if situation.running and not discard:
        print("The cluster is running.")
        for node in situation.with_data():
            print(f"If {node} cannot join, save what you need from it and {situation.discard_hint(node)}")
        return
    nodes, data, warning = situation.plan_discard(discard) if discard else situation.plan_start()
    print(warning, flush=True)
    if options.dry_run:
        return
    if not host.attributes.quorate():
        raise Refused("This partition has no quorum")
    if not options.yes:
        _confirm()

    def is_done() -> bool:
        if not discard:
            return bool(running_nodes(host, resource))
        now = Situation(host, resource)
        return discard in now.running or (
            not now.running and now.data(discard).condition in (Condition.EMPTY, Condition.ERASED)
        )

    operation = Operation.DISCARD if discard else Operation.START_WITHOUT
    approval = Approval(operation, nodes, data, int(host.clock.time()) + options.timeout)
    starting = nodes if discard else [node for node in situation.peers if node not in nodes]
    try:
        host.attributes.set(approval_attribute(resource), approval.encode())
        print(f"Waiting for Pacemaker to start {resource} on {', '.join(starting)} ...", flush=True)
        _await_agents(host, resource, starting, options.timeout, is_done)
    finally:
        host.attributes.clear(approval_attribute(resource))
    print(f"The data of {discard} was discarded." if discard else "The cluster is running.")


def run(argv: Sequence[str], host: Host) -> int:
    """Run the command with the arguments *argv* and return its exit code."""
    parser = argument_parser()
    options = parser.parse_args(argv)
    if not 0 < options.timeout <= 86400:
        parser.error("--timeout must be between 1 and 86400")
    try:
        _recover(host, options)
    except (Refused, OcfError) as error:
        print(f"{COMMAND}: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print(f"\n{COMMAND}: Interrupted. No approval remains, but a start that has begun continues", file=sys.stderr)
        return 1
    return 0


def main() -> int:
    """Run the command on this machine."""
    # A closed terminal must withdraw the approval too.
    for number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    return run(sys.argv[1:], RealHost())
