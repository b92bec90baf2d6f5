"""``quorate-rabbitmq-forget``: remove a RabbitMQ member. ``quorate rabbitmq forget`` uses the same function."""

from __future__ import annotations

import argparse
import sys

from quorate.admin.node import access
from quorate.admin.node.rabbitmq.ctl import PROBE
from quorate.admin.node.rabbitmq.forget import check_removal, remove_member
from quorate.lib.cluster.gateway import first_answering
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Failed, Problem
from quorate.lib.untrusted import printable


def forget_member(remote: Remote, node: str, *, dry_run: bool) -> str:
    """Remove *node* from the cluster unless *dry_run*, and return the report for the operator.

    All commands run on the first node of *remote* whose broker is running.

    Raises:
        Problem: *node* is not a member, removal is not safe (Failed), or a program is missing (Unavailable).
    """
    gateway = first_answering(remote, PROBE)
    decision = check_removal(gateway, node)
    if decision.refusal:
        raise Failed(f"cannot remove {decision.member}: {decision.refusal}")
    queues = len(decision.affected_queues)
    if dry_run:
        return f"would run: {printable(decision.command)}\n{queues} queue(s) would lose a replica; use --yes to proceed"
    remove_member(gateway, decision)
    if decision.rejoins:
        advice = "if the node returns, the agent moves its data directory aside and joins it as a new member"
    else:
        advice = f"move the data directory on {node} aside before starting it again: it still lists the old cluster"
    return f"removed {printable(decision.member)}; {queues} queue(s) had a replica there\n{advice}"


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the manual page is also generated."""
    parser = argparse.ArgumentParser(
        prog="quorate-rabbitmq-forget",
        description="Permanently remove a node from the RabbitMQ cluster. Both RabbitMQ and Pacemaker must report its "
        "broker as down, a majority of the other members must be running, and no queue may lose its only replica or "
        "its majority. Run it as root on a node whose broker is running, or name one with --host.",
        epilog="Exit code: 0 removed or safe to remove, 1 refused, 2 invalid input, 3 a program is missing.",
    )
    parser.add_argument("node", help="host name or Erlang node name of the member")
    parser.add_argument("--yes", action="store_true", help="remove the member (default: only check)")
    access.add_options(parser)
    return parser


def main() -> int:
    """Run the command and return its exit code."""
    parser = argument_parser()
    options = parser.parse_args()
    try:
        print(forget_member(access.connect(options.hosts, options.ssh), options.node, dry_run=not options.yes))
    except Problem as problem:
        print(f"{parser.prog}: {problem}", file=sys.stderr)
        return problem.exit_code
    return 0
