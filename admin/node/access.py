"""The options with which a command reaches a cluster. :mod:`quorate.cli.access` adds ``--lab`` to them."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from quorate.lib.cluster.remote import LocalRemote, Remote
from quorate.lib.errors import Problem

HOST_HELP = "Reach this node over ssh, as root or with sudo. Can be repeated. The default is this machine."
SSH_HELP = "The ssh command, with any options."


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add ``--host`` and ``--ssh`` to a node command. They are stored as ``hosts`` and ``ssh``."""
    parser.add_argument("--host", dest="hosts", action="append", default=[], metavar="[USER@]HOST", help=HOST_HELP)
    parser.add_argument("--ssh", default="ssh", metavar="COMMAND", help=SSH_HELP)


def connect(hosts: Sequence[str], ssh: str) -> Remote:
    """Return the Remote for *hosts*, or for this machine if there are none.

    Raises as SshRemote does, and Problem for an *ssh* command without hosts: an operator who means another cluster
    must not change this machine's.
    """
    # Each node runs quorate-status --observe for every status, and that process needs no ssh.
    from quorate.lib.cluster.ssh import SshRemote  # noqa: PLC0415

    if not hosts and ssh != "ssh":
        raise Problem("--ssh needs --host; without both, the command runs on this machine")
    return SshRemote(hosts, ssh) if hosts else LocalRemote()


def require_valid_timeout(seconds: int) -> None:
    """Raise Problem if *seconds* is not a valid value for ``--timeout``."""
    if not 0 < seconds <= 86400:
        raise Problem("--timeout must be between 1 and 86400 seconds")
