"""``quorate-recover``: show why a service does not start, start it without absent nodes, or rebuild one node.

To start a cluster without some nodes, the command publishes an approval that the agents act on at their next start
attempt, and withdraws it when it exits. ``--rebuild`` moves the data of the local node aside. ``--cleanup`` is the safe
form of ``crm_resource --cleanup``.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING
from xml.etree.ElementTree import Element

from quorate.admin.node.cleanup import clean_up
from quorate.admin.node.doctor.node import Node, Request, Source
from quorate.agents import registry
from quorate.agents.common import rebuild
from quorate.agents.common import timeline as timelines
from quorate.agents.common.clustered import Clustered
from quorate.agents.common.recovery import (
    APPROVAL_ATTRIBUTE,
    COMMAND,
    Approval,
    Condition,
    DataState,
    RecoveryReport,
    read_reports,
)
from quorate.agents.common.state import STATE_ATTRIBUTE
from quorate.agents.rabbitmq.state import NEEDS_APPROVAL
from quorate.lib.errors import Problem
from quorate.lib.rc import OcfError
from quorate.lib.system.attributes import COMMAND_TIMEOUT, ENVIRONMENT
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from quorate.lib.table import aligned

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

POLL_INTERVAL = 0.5
# Seconds without a start attempt after which Pacemaker is assumed to have reached the migration threshold.
RETRY_TIMEOUT = 20.0
# Seconds for moving the data, which copies it if the target is on another file system.
MOVE_TIMEOUT = 86400.0
# Seconds for one question to the agent.
QUERY_TIMEOUT = 60.0
DESCRIPTIONS = {
    Condition.NOT_READ: "online, but no start has read its data (standby, banned or failed)",
    Condition.EMPTY: "no data, or an incomplete copy",
    Condition.ERASED: "was a member, but its datadir is empty (is the volume mounted?)",
    Condition.USABLE: "waiting to start",
    Condition.STANDALONE: "has databases but no cluster history",
    Condition.DIVERGED: "diverged: it may have accepted writes that the others lack",
    Condition.UNREADABLE: "has data whose position cannot be read",
}


class Refused(Exception):
    """The command cannot proceed. The message says why."""


@dataclass(frozen=True)
class StartPlan:
    """A start from *data* without the *excluded* nodes. The *warning* says what may be lost."""

    excluded: tuple[str, ...]
    data: DataState
    warning: str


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
                f"No node has published a position for '{resource}'. Give the id of a galera, ndb-data or rabbitmq "
                "primitive, not its clone. If the id is right, wait until Pacemaker has probed the resource. "
                "For RabbitMQ, run this command on a node that may run a broker"
            )
        self.peers = tuple(dict.fromkeys(peer for report in self.reports.values() for peer in report.peers))
        self._ignored = ignored
        self.usable = [node for node in self._stopped_nodes(Condition.USABLE) if node not in ignored]
        known = {node: report.timeline for node, report in self.reports.items()}
        self._survey = timelines.Survey(len(self.peers), known, {n: self.data(n).position for n in self.usable})
        running_timeline = timelines.newest(known.get(node, ()) for node in self.running)
        self._timeline = running_timeline if self.running else self._survey.timeline

    def data(self, node: str) -> DataState:
        return self.reports.get(node, RecoveryReport(())).data

    def _stopped_nodes(self, *conditions: Condition) -> list[str]:
        return [node for node in self.peers if node not in self.running and self.data(node).condition in conditions]

    def with_data(self) -> list[str]:
        """Return the stopped nodes whose last start attempt found data."""
        return self._stopped_nodes(Condition.USABLE, Condition.STANDALONE, Condition.UNREADABLE, Condition.DIVERGED)

    def describe(self, node: str) -> str:
        if node in self.running:
            return "running"
        if node not in self.reports:
            return "absent"
        timeline = self.reports[node].timeline
        data = self.data(node)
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
            known = node in self._stopped_nodes(Condition.USABLE, Condition.DIVERGED)
            position = f"{data.cluster}:{data.position}".lstrip(":") if known else "-"
            rows.append((node, position, self.describe(node)))
        return "\n".join(aligned(rows))

    def plan_start(self) -> StartPlan:
        """Return the start that keeps the newest available data. Raises Refused."""
        standalone = self._stopped_nodes(Condition.STANDALONE)
        if len({self.data(node).cluster for node in self.usable}) > 1 or (len(standalone) > 1 and not self.usable):
            raise Refused(
                f"The nodes have unrelated databases. Choose one, and for each other node {self.rebuild_hint()}"
            )
        sources = [node for node in self.usable if node not in self._survey.diverged] or standalone
        if not sources and self._stopped_nodes(Condition.DIVERGED):
            raise Refused(
                "Every available node has diverged. On the one whose data you keep, delete DATADIR.diverged, and run "
                "this command again"
            )
        if not sources:
            raise Refused("No available node has usable data. Bring back the other nodes, or restore a backup")
        source = max(sources, key=lambda node: self.data(node).position)
        empty = self._stopped_nodes(Condition.EMPTY)
        if not self.usable:
            empty += self._stopped_nodes(Condition.ERASED)
        taking_part = {*sources, *empty}.difference(self._ignored)
        excluded = tuple(node for node in self.peers if node not in taking_part)
        if not excluded:
            raise Refused(
                "Every node has reported its data. If Pacemaker no longer starts one, add --without NODE. "
                "If crm_mon reports a split brain and you have only edited safe_to_bootstrap, set it to 0 again. "
                f"Otherwise choose the side to give up, and for each of its nodes {self.rebuild_hint()}"
            )
        names = ", ".join(excluded)
        data = self.data(source)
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
        return StartPlan(excluded, data, warning)

    def rebuild_hint(self, node: str = "NODE") -> str:
        return f"run on {node}: {rebuild.rebuild_command(self.resource, node)}"

    def advise_running_cluster(self) -> str:
        """Return what to do about the stopped nodes. Only a running majority is presumed to have the right data."""
        stopped = self.with_data()
        running = ", ".join(self.running)
        if rebuild.is_majority(len(self.running), len(self.peers)) or not stopped:
            hints = (f"If {node} cannot join, {self.rebuild_hint(node)}" for node in stopped)
            return "\n".join(["The cluster is running.", *hints])
        return (
            f"The cluster is running only on {running}, which may lack transactions that {', '.join(stopped)} have.\n"
            f"If they cannot join, decide whose data to keep. For each node of the other side, {self.rebuild_hint()}"
        )


def running_nodes(host: Host, resource: str) -> dict[str, str]:
    """Return the published state of each node on which *resource* is running."""
    states = host.attributes.all(STATE_ATTRIBUTE.name(resource))
    return {node: state for node, state in states.items() if state.partition(":")[0] == "run"}


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the command reference is also generated."""
    parser = argparse.ArgumentParser(
        prog=COMMAND,
        description="Show each node's position for a Galera or NDB cluster that does not start and, after "
        "confirmation, start it without the absent nodes. Run it as root on any online cluster node. "
        "RabbitMQ has no positions, but is started in the same way, from one of its nodes. With --rebuild, "
        "replace one node's Galera, NDB or RabbitMQ data with a copy from its peers. Run that on the node itself. "
        "With --cleanup, clear the failures of any resource. Unlike crm_resource --cleanup, this first waits for "
        "monitors whose cancellation would stall Pacemaker.",
        epilog="Exit code: 0 done or nothing to do, 1 not confirmed or not possible, 2 wrong usage.",
    )
    parser.add_argument(
        "resource",
        nargs="?",
        default="",
        help="id of the galera, ndb-data or rabbitmq primitive; with --cleanup, any id (default: all)",
    )
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--without", metavar="NODE", action="append", default=[], help="treat NODE as absent too")
    choice.add_argument("--rebuild", metavar="NODE", help="move this node's data aside, and copy it from the peers")
    choice.add_argument("--cleanup", action="store_true", help="clear the failures, so that Pacemaker tries again")
    parser.add_argument("--node", default="", help="with --cleanup: only on this node (default: all)")
    copy = parser.add_mutually_exclusive_group()
    copy.add_argument("--copy-to", metavar="DIRECTORY", default="", help="with --rebuild: keep the old data there")
    copy.add_argument("--no-copy", action="store_true", help="with --rebuild: delete the old data")
    parser.add_argument(
        "--without-majority", action="store_true", help="with --rebuild: proceed although no majority is running"
    )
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


def _await_agents(
    host: Host, resource: str, *, nodes: Sequence[str], timeout: int, is_done: Callable[[], bool]
) -> bool:
    """Poll *is_done* for at most *timeout* seconds, and return its last result.

    Meanwhile, clear the fail counts of those *nodes* on which Pacemaker no longer retries.
    """
    deadline = Deadline(host.clock, timeout)
    retry_deadline = Deadline(host.clock, RETRY_TIMEOUT)
    idle = set(nodes)
    for _ in deadline.polls(POLL_INTERVAL):
        if is_done():
            return True
        if deadline.passed():
            break
        idle -= host.attributes.all(STATE_ATTRIBUTE.name(resource)).keys()
        if retry_deadline.passed():
            for node in sorted(idle):
                _allow_retry(host, resource, node)
            idle = set(nodes)
            retry_deadline = Deadline(host.clock, RETRY_TIMEOUT)
    return False


def _allow_retry(host: Host, resource: str, node: str) -> None:
    """Clean up a stopped instance. The caller waits for the start, and reports if it does not happen."""
    with suppress(OcfError):
        clean_up(host, resource, node, QUERY_TIMEOUT, start_wait=0)


def _clean_up(host: Host, options: argparse.Namespace) -> None:
    def announce(operation: object) -> None:
        print(f"Waiting for {operation} to finish ...", flush=True)

    clean_up(host, options.resource, options.node, options.timeout, on_wait=announce)
    print(f"Cleaned up {options.resource or 'all resources'} on {options.node or 'all nodes'}.")


def _start_cluster(host: Host, options: argparse.Namespace) -> None:
    resource = options.resource
    if not read_reports(host, resource):
        local = Node(host, Request(), registry.BY_NAME)
        if peers := _broker_nodes(local, resource):
            start_brokers(host, options, peers, _failed_starts(local.cib, resource))
            return
    situation = Situation(host, resource, options.without)
    for node in options.without:
        if node not in situation.peers:
            raise Refused(f"'{node}' is not a node of {resource} ({', '.join(situation.peers)})")
    print(situation.table(), end="\n\n", flush=True)
    if situation.running:
        print(situation.advise_running_cluster())
        return
    _approve_start(host, options, situation.peers, situation.plan_start())


def _broker_nodes(local: Node, resource: str) -> list[str]:
    """Return the peers of *resource*, or [] unless it uses our RabbitMQ agent and may run on the *local* node."""
    brokers = (service for service in local.services("rabbitmq") if service.is_ours and service.resource.id == resource)
    return [node for broker in brokers for node in broker.peers]


def _failed_starts(cib: Element, resource: str) -> dict[str, str]:
    """Return the exit reason of the last failed start of *resource* on each node."""
    return {
        state.get("uname", ""): reason
        for state in cib.iterfind("status/node_state")
        for history in state.iter("lrm_resource")
        if history.get("id", "").partition(":")[0] == resource
        for operation in history.iterfind("lrm_rsc_op[@operation='start']")
        if (reason := operation.get("exit-reason"))
    }


def start_brokers(host: Host, options: argparse.Namespace, peers: Sequence[str], reasons: Mapping[str, str]) -> None:
    """Show the brokers' *peers* with the *reasons* of their failed starts, and start without the offline ones.

    Raises Refused, also if no broker has asked for approval. The brokers may then still start without losing data.
    """
    if options.without:
        raise Refused("RabbitMQ can give up only offline nodes. Stop Pacemaker and Corosync there, and omit --without")
    running = running_nodes(host, options.resource)
    online = host.attributes.members()
    absent = tuple(node for node in peers if node not in online)
    states = {**reasons, **dict.fromkeys(absent, "absent"), **dict.fromkeys(running, "running")}
    rows = [(node, states.get(node, "no start has failed")) for node in peers]
    print(*aligned([("NODE", "STATE"), *rows]), sep="\n")
    print(flush=True)
    if running or (options.dry_run and not absent):
        print("The cluster is running." if running else "Every node is online, so none has to be given up.")
        return
    if not absent:
        raise Refused("No broker runs, but every node is online. Act on the exit reasons above")
    names = ", ".join(absent)
    if not any(states.get(node, "").startswith(NEEDS_APPROVAL) for node in peers):
        raise Refused(
            f"No broker has failed to start for want of {names}. Wait for the next attempt, and try again. "
            "With Khepri, only the return of a majority of the brokers helps"
        )
    warning = (
        f"The brokers can remove {names} from their cluster, and start from the newest data among them.\n"
        "First make sure that each of the others has its data volume mounted, and is not in standby.\n"
        f"MAY BE LOST: the messages, queues, users and policies that {names} has and the first broker lacks,\n"
        "and any quorum queue that is left without a majority of its members.\n"
        "A node that returns moves its data aside, and joins as a new member."
    )
    _approve_start(host, options, peers, StartPlan(absent, DataState(), warning))


def _approve_start(host: Host, options: argparse.Namespace, peers: Sequence[str], plan: StartPlan) -> None:
    """Print the warning, ask for confirmation, and publish the approval until one of *peers* runs. Raises Refused."""
    print(plan.warning, flush=True)
    resource = options.resource
    if options.dry_run:
        return
    if not host.attributes.quorate():
        raise Refused("This partition has no quorum")
    if not options.yes:
        _confirm()
    approval = Approval(plan.excluded, plan.data, int(host.clock.time()) + options.timeout)
    starting = [node for node in peers if node not in plan.excluded]
    try:
        host.attributes.set(APPROVAL_ATTRIBUTE.name(resource), approval.encode())
        print(f"Waiting for Pacemaker to start {resource} on {', '.join(starting)} ...", flush=True)
        has_started = _await_agents(
            host, resource, nodes=starting, timeout=options.timeout, is_done=lambda: bool(running_nodes(host, resource))
        )
        if not has_started:
            raise Refused(f"Not done after {options.timeout} s. The approval is withdrawn; crm_mon -1 shows the cause")
    finally:
        host.attributes.clear(APPROVAL_ATTRIBUTE.name(resource))
    print("The cluster is running.")


def local_agent(host: Host, resource: str, node: str) -> Clustered:
    """Return the agent of *resource*, with its parameters from the CIB. Raises Refused unless this is *node*."""
    local = Node(host, Request(), registry.BY_NAME)
    if node not in local.addresses:
        raise Refused(f"'{node}' is not a cluster node ({', '.join(local.addresses)})")
    if node != local.name:
        raise Refused(f"This is {local.name}. Run the command on {node}, which has the data")
    agents = {
        service.resource.id: service.agent
        for service in local.services()
        if service.is_ours and local.source is Source.CIB
    }
    agent = agents.get(resource)
    if not isinstance(agent, Clustered) or node not in agent.peers():
        raise Refused(f"'{resource}' is not a galera, ndb-data or rabbitmq primitive of {node}. Do not name its clone")
    return agent


def _sources(agent: Clustered, *, without_majority: bool) -> list[str]:
    """Return the peers that would supply the new copy. Raises Refused if they are too few to have every write."""
    _renew_deadline(agent)
    serving = agent.serving_peers()
    total = len(agent.peers())
    if total < 2:
        raise Refused("The service has no other node to copy the data from")
    if not agent.host.attributes.quorate():
        raise Refused("This partition has no quorum")
    if not rebuild.is_majority(len(serving), total) and not without_majority:
        missing = ", ".join(node for node in agent.peers() if node not in (agent.node(), *serving))
        advice = f"Check {missing} with quorate-status: start what is stopped, and wait for what is joining. "
        raise Refused(
            f"Only {len(serving)} of {total} nodes could supply the data, so this node may have the newest. "
            f"{advice if missing else ''}If you are sure that another node has the data to keep, add --without-majority"
        )
    return serving


def _replica(agent: Clustered) -> rebuild.Replica:
    _renew_deadline(agent)
    if (replica := agent.replica()) is None:
        raise Refused(f"The agent {agent.name} has no data that its peers could replace")
    return replica


def _stop_server(agent: Clustered, timeout: int) -> None:
    """Have Pacemaker stop the local server, and wait until it is gone. The caller's lock prevents the next start."""
    host = agent.host
    resource = agent.context.instance
    node = agent.node()
    _renew_deadline(agent)
    if agent.processes.main() or agent.data_users():
        if unmanaged := host.attributes.unmanaged_reason(resource, node):
            raise Refused(f"The server is running, and Pacemaker cannot stop it ({unmanaged}). Stop it first")
        print(f"Waiting for Pacemaker to stop {resource} on {node} ...", flush=True)
        argv = ["crm_resource", "--fail", "--resource", resource, "--node", node]
        host.run(argv, timeout=COMMAND_TIMEOUT, env=ENVIRONMENT)
    for _ in Deadline(host.clock, timeout).polls(POLL_INTERVAL):
        if not agent.processes.main() and not agent.data_users():
            return
    raise Refused(f"A server still uses the data after {timeout} s. Stop it first. The data was not changed")


def _remove_data(agent: Clustered, target: str) -> None:
    """Move the data to *target*, or delete the data if *target* is "".

    Starts of the resource are blocked before the first file changes.
    """
    host = agent.host
    resource = agent.context.instance
    replica = _replica(agent)
    if target:
        rebuild.set_aside(host, resource, replica, target, MOVE_TIMEOUT)
    else:
        rebuild.block_starts(host, resource, target)
        rebuild.delete(host, replica, MOVE_TIMEOUT)
    _renew_deadline(agent)
    agent.forget_data()
    rebuild.allow_starts(host, resource)


def _renew_deadline(agent: Clustered) -> None:
    """Give the agent a new deadline, because a prompt or a copy can last longer than one action."""
    agent.deadline = Deadline(agent.host.clock, QUERY_TIMEOUT)


def _describe_rebuild(agent: Clustered, serving: list[str], target: str, caveat: str) -> str:
    resource = agent.context.instance
    node = agent.node()
    lines = [
        f"The data of {resource} on {node} will be replaced by a copy from {', '.join(serving) or 'another node'}.",
        f"The old data is kept in {target}." if target else f"WILL BE LOST: everything that only {node} has.",
        *(
            f"An interrupted run has left old data in {interrupted}."
            for interrupted in rebuild.interrupted_targets(agent.host, resource)
        ),
        caveat,
    ]
    if not rebuild.is_majority(len(serving), len(agent.peers())):
        lines.append(f"NO MAJORITY IS RUNNING: {node} may have acknowledged writes that the cluster will then lack.")
    if not serving and agent.processes.main():
        lines.append(f"{node} runs the only server, which will be stopped.")
    return "\n".join(filter(None, lines))


def rebuild_node(agent: Clustered, options: argparse.Namespace) -> None:
    """Move the local data aside, and wait until the node has rejoined. Raises Refused, OcfError or OSError."""
    host = agent.host
    resource = agent.context.instance
    node = agent.node()
    agent.require_known_state()
    agent.require_mounted()
    replica = _replica(agent)
    serving = _sources(agent, without_majority=options.without_majority)
    target = "" if options.no_copy else rebuild.destination(host, replica, options.copy_to)
    try:
        if target:
            rebuild.require_free_space(host, replica, target)
    except OcfError as error:
        raise Refused(f"{error.reason}. Free some space, or add --copy-to DIRECTORY or --no-copy") from None
    rebuild.require_access(host, replica, target)
    print(_describe_rebuild(agent, serving, target, replica.caveat), flush=True)
    if options.dry_run:
        return
    if not options.yes:
        _confirm()
    with rebuild.data_lock(host, resource, options.timeout, "A start or another rebuild is still running. Try again"):
        _stop_server(agent, options.timeout)
        # Check the peers again, because the confirmation and the stop may have taken a long time.
        serving = _sources(agent, without_majority=options.without_majority)
        _remove_data(agent, target)
        # No start is running now, so the cleanup cancels no operation. The cleanup ends a retry delay, and a ban that
        # the fail count has caused.
        _allow_retry(host, resource, node)
    if not serving or host.attributes.unmanaged_reason(resource, node):
        print(f"{node} is empty now, and joins when Pacemaker starts it beside a running peer.")
        return
    print(f"Waiting for {node} to join. You can interrupt this without harm ...", flush=True)
    has_started = _await_agents(
        host, resource, nodes=(), timeout=options.timeout, is_done=lambda: node in running_nodes(host, resource)
    )
    if not has_started:
        raise Refused(f"{node} has not joined after {options.timeout} s. Do not rebuild it again; see quorate-status")
    print(f"{node} has joined." + (f" Delete {target} when you no longer need it." if target else ""))


def run(argv: Sequence[str], host: Host) -> int:
    """Run the command with the arguments *argv* and return its exit code."""
    parser = argument_parser()
    options = parser.parse_args(argv)
    if not 0 < options.timeout <= 86400:
        parser.error("--timeout must be between 1 and 86400")
    if options.rebuild is None and (options.copy_to or options.no_copy or options.without_majority):
        parser.error("--copy-to, --no-copy and --without-majority need --rebuild")
    if options.copy_to and not options.copy_to.startswith("/"):
        parser.error("--copy-to needs an absolute path")
    if not options.cleanup and (options.node or not options.resource):
        parser.error("--node needs --cleanup" if options.node else "name a resource, or use --cleanup")
    if options.cleanup and options.dry_run:
        parser.error("--cleanup has no --dry-run")
    try:
        if options.cleanup:
            _clean_up(host, options)
        elif options.rebuild is None:
            _start_cluster(host, options)
        else:
            rebuild_node(local_agent(host, options.resource, options.rebuild), options)
    except (Refused, Problem, OcfError, OSError) as error:
        print(f"{COMMAND}: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print(f"\n{COMMAND}: Interrupted. A start that has begun continues; see quorate-status", file=sys.stderr)
        return 1
    return 0


def main() -> int:
    """Run the command on this machine."""
    # A closed terminal must withdraw the approval too.
    for number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    return run(sys.argv[1:], RealHost())
