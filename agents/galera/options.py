"""Recognise options that MariaDB rejects.

MariaDB parses its plugins' options, and notices unknown ones, only after a state transfer. A joiner with such an option
would receive an SST in every start, and then crash as a member.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorate.lib.ocf.declare import Command

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


_REJECTED = re.compile(r"\[ERROR\] .*?(?:unknown (?:variable|option)|Error while setting value '.*' to) '-*([\w.-]+)")


def rejected_in(log: Iterable[str]) -> set[str]:
    """Return the names of the options that *log* reports as unknown or invalid since the server last started up."""
    names: set[str] = set()
    for line in log:
        if "ready for connections" in line:
            names.clear()
        elif match := _REJECTED.search(line):
            names.add(match[1])
    return names


def rejected_by_dry_run(host: Host, command: Command, timeout: float) -> set[str]:
    """Parse the configuration with ``--help``, without opening the data, and return the rejected options.

    This also rejects the options of plugins that were installed with ``INSTALL SONAME``, so the result alone must not
    prevent a start. It returns nothing if the server cannot be run within *timeout* seconds.
    """
    argv = [*command.argv, "--help", "--verbose", "--skip-log-error", "--datadir=/nonexistent"]
    return rejected_in(host.run(argv, timeout=timeout, user=command.user, env={}).err.splitlines())
