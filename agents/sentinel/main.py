"""``quorate-sentinel``: run the failure detection daemon, or show its status."""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import closing

from quorate import __version__
from quorate.agents import registry
from quorate.agents.sentinel import status
from quorate.agents.sentinel.background import BackgroundLog
from quorate.agents.sentinel.daemon import Sentinel
from quorate.agents.sentinel.options import Options
from quorate.agents.sentinel.server import SocketInUseError
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.rc import OcfError
from quorate.lib.system.attributes import ENVIRONMENT
from quorate.lib.system.host import RealHost

NAME = "quorate-sentinel"
REPLY_TIMEOUT = 5.0
"""Seconds for the connection to the daemon, and for each part of its reply."""


def argument_parser() -> argparse.ArgumentParser:
    """Return the command-line parser, from which the manual page is also generated."""
    parser = argparse.ArgumentParser(
        prog=NAME,
        usage="%(prog)s {daemon RESOURCE [NAME=VALUE]... | status [--json] | clear-history}",
        allow_abbrev=False,
        description="The sentinel reports failed services to Pacemaker between monitors. Run it as root.",
        epilog="Exit code: 0 success, 1 the daemon cannot be reached or started, 2 wrong usage.",
    )
    parser.add_argument(
        "command",
        choices=("status", "clear-history", "daemon"),
        metavar="COMMAND",
        help="'status' shows the resources that the local sentinel watches, and its recent reports. "
        "'clear-history' ends the bans, and forgets the earlier cut-offs and evictions; run it on every node. "
        "'daemon' runs in the foreground; the ocf:quorate:sentinel agent passes its id and its parameters",
    )
    parser.add_argument("--json", action="store_true", help="print the status as JSON")
    return parser


def main() -> int:
    """Run the command on this machine and return its exit code."""
    return run(sys.argv[1:], registry.load)


def run(
    argv: Sequence[str], load: Callable[[str], type[Agent]], *, run_dir: str = RUN_DIR, path: str = ENVIRONMENT["PATH"]
) -> int:
    """Run the command with the arguments *argv*, and return its exit code. Raises SystemExit(2) for wrong usage.

    For *load* and *path*, see :class:`Sentinel`.
    """
    parser = argument_parser()
    given, remaining = parser.parse_known_args(argv)
    if given.json and given.command != "status":
        parser.error("--json applies only to status")
    if given.command == "daemon":
        try:
            options = Options(remaining, run_dir)
        except OcfError as error:
            parser.error(error.reason)
        return _run_daemon(options, load, path)
    if remaining:
        parser.error(f"unrecognized arguments: {' '.join(remaining)}")
    try:
        reply = _ask(given.command, f"{run_dir}/sentinel.sock")
        if given.command == "status":
            document = json.loads(reply)
            sys.stdout.write(json.dumps(document, indent=2) + "\n" if given.json else status.table(document))
        elif reply != b"ok\n":
            raise ValueError(reply)
    except OSError as error:
        advice = ": run this command as root" if isinstance(error, PermissionError) else ""
        reason = (error.strerror or str(error)).lower()
        sys.stderr.write(f"{NAME}: cannot reach the local sentinel ({run_dir}/sentinel.sock: {reason}){advice}\n")
        return 1
    except ValueError:
        sys.stderr.write(f"{NAME}: the local sentinel has returned an invalid reply\n")
        return 1
    return 0


def _ask(request: str, socket: str) -> bytes:
    with closing(RealHost().connect(socket, REPLY_TIMEOUT)) as connection:
        connection.settimeout(REPLY_TIMEOUT)
        connection.sendall(f"{request}\n".encode())
        return b"".join(iter(lambda: connection.recv(65536), b""))


def _run_daemon(options: Options, load: Callable[[str], type[Agent]], path: str) -> int:
    log = BackgroundLog(NAME, dict(os.environ))
    sentinel = Sentinel(RealHost(), log, load, options=options, path=path)
    # Install the handlers before the socket exists: a stop may follow immediately.
    signal.signal(signal.SIGTERM, sentinel.request_stop)
    signal.signal(signal.SIGINT, sentinel.request_stop)
    try:
        sentinel.open()
    except SocketInUseError as error:
        sys.stderr.write(f"{NAME}: another sentinel is already listening on {error}\n")
        return 1
    except OSError as error:
        sys.stderr.write(f"{NAME}: cannot start: {error.filename or ''}: {error.strerror}\n")
        return 1
    log.info(f"Sentinel {__version__} started")
    try:
        return sentinel.serve()
    finally:
        sentinel.close()
        log.info("Sentinel stopped")
        log.close()
