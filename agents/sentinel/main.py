"""``quorate-sentinel``: run the failure detection daemon, or show its status."""

from __future__ import annotations

import argparse
import sys

from quorate import __version__
from quorate.agents.registry import load
from quorate.agents.sentinel import daemon


def argument_parser() -> argparse.ArgumentParser:
    """Describe the command for ``--help`` and the manual."""
    parser = argparse.ArgumentParser(
        prog="quorate-sentinel",
        usage=daemon.USAGE.removeprefix("usage: "),
        description="The sentinel reports failed services to Pacemaker between monitors. Run it as root.",
        epilog="Exit code: 0 success, 1 the daemon cannot be reached or started, 2 wrong usage.",
    )
    parser.add_argument("status", help="show the resources that the local sentinel watches, and its recent reports")
    parser.add_argument("clear-history", help="forget the evictions of nodes that are back; run it on every node")
    parser.add_argument("daemon", help="run in the foreground; the ocf:quorate:sentinel agent sets the options")
    parser.add_argument("--json", action="store_true", help="print the status as JSON")
    return parser


def main() -> int:
    """Run the command on this machine and return its exit code."""
    if sys.argv[-1] in ("-h", "--help"):
        argument_parser().print_help()
        return 0
    return daemon.main(sys.argv[1:], load, __version__)
