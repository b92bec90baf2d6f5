"""``quorate-rabbitmq-forget``: remove a RabbitMQ member on a node that has only the node package."""

from __future__ import annotations

import argparse
import sys

from quorate.admin.rabbitmq.ctl import Run, local
from quorate.admin.rabbitmq.forget import check_removal, remove_member
from quorate.lib.errors import Failed, Problem


def forget_member(run: Run, node: str, *, dry_run: bool) -> str:
    """Remove *node* from the cluster unless *dry_run*, and return the report for the operator.

    Raises:
        Problem: *node* is not a member, removal is not safe (Failed), or a program is missing (Unavailable).
    """
    decision = check_removal(run, node)
    if decision.refusal:
        raise Failed(f"cannot remove {decision.member}: {decision.refusal}")
    queues = len(decision.affected_queues)
    if dry_run:
        return f"would run: {decision.command}\n{queues} queue(s) would lose a replica; use --yes to proceed"
    remove_member(run, decision)
    if decision.rejoins:
        advice = "if the node returns, the agent moves its data directory aside and joins it as a new member"
    else:
        advice = f"move the data directory on {node} aside before starting it again: it still lists the old cluster"
    return f"removed {decision.member}; {queues} queue(s) had a replica there\n{advice}"


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the manual page is also generated."""
    parser = argparse.ArgumentParser(
        prog="quorate-rabbitmq-forget",
        description="Permanently remove a node from the RabbitMQ cluster. Both RabbitMQ and Pacemaker must report its "
        "broker as down, a majority of the other members must be running, and no queue may lose its only replica or "
        "its majority. Run it as root on a node whose broker is running.",
        epilog="Exit code: 0 removed or safe to remove, 1 refused, 2 invalid input, 3 a program is missing.",
    )
    parser.add_argument("node", help="host name or Erlang node name of the member")
    parser.add_argument("--yes", action="store_true", help="remove the member (default: only check)")
    return parser


def main() -> int:
    """Run the command on this machine and return its exit code."""
    parser = argument_parser()
    options = parser.parse_args()
    try:
        print(forget_member(local([]), options.node, dry_run=not options.yes))
    except Problem as problem:
        print(f"{parser.prog}: {problem}", file=sys.stderr)
        return problem.exit_code
    return 0
