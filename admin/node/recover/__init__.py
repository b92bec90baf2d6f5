"""``quorate-recover``: show why a service does not start, start it without absent nodes, or rebuild one node.

To start a cluster without some nodes, the command publishes an approval that the agents act on at their next start
attempt, and withdraws it when it exits. ``--rebuild`` moves the data of the local node aside. ``--cleanup`` is the safe
form of ``crm_resource --cleanup``.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

from quorate.admin.node.cleanup import clean_up
from quorate.admin.node.recover.node_rebuild import local_agent, rebuild_node
from quorate.admin.node.recover.shared import Refused
from quorate.admin.node.recover.situation import Situation
from quorate.admin.node.recover.start import start_brokers, start_cluster
from quorate.agents.common.recovery import COMMAND
from quorate.lib.errors import Problem
from quorate.lib.rc import OcfError
from quorate.lib.system.host import RealHost

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

__all__ = ["Refused", "Situation", "argument_parser", "main", "rebuild_node", "run", "start_brokers"]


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


def _clean_up(host: Host, options: argparse.Namespace) -> None:
    def announce(operation: object) -> None:
        print(f"Waiting for {operation} to finish ...", flush=True)

    clean_up(host, options.resource, options.node, options.timeout, on_wait=announce)
    print(f"Cleaned up {options.resource or 'all resources'} on {options.node or 'all nodes'}.")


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
            start_cluster(host, options)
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
