"""Decide whether damaged local data may be replaced with a copy from the peers.

Invariants:

* Only an error in the service's own files counts as damage. A new copy would not fix a mistake in the configuration or
  a lack of disk space, memory or permissions, so any sign of these prevents the repair.
* The agents repair only from a running majority, and never delete a damaged copy. The number of copies is limited,
  which bounds both the attempts and the disk use, also across reboots. Galera's SST overwrites data that is too large
  to keep, and an empty directory counts that attempt.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from quorate.lib.ocf.log_excerpt import first_error
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.redact import redact

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds for measuring a directory.
MEASURE_TIMEOUT = 20.0
TOOL_ENVIRONMENT = {"PATH": "/usr/bin:/bin", "LANG": "C.UTF-8"}
# errno names as Erlang prints them, strerror(3) texts, and the servers' errors about locks, memory and options.
_HOST_PROBLEM = re.compile(
    r"\b(?:eacces|eperm|enospc|edquot|erofs|emfile|enfile|enomem|eaddrinuse|eaddrnotavail)\b"
    r"|permission denied|access rights|operation not permitted|no space left|disk (?:is )?full|quota exceeded"
    r"|read-only file system|too many open files|cannot allocate|out of memory|memory allocation fail"
    r"|(?:unable to|can't) lock|address already in use|unknown (?:variable|option)"
    r"|unable to parse|invalid value|innodb_page_size|encryption (?:plugin|key)|can't open shared library",
    re.IGNORECASE,
)


def find_damage(log: list[str], signature: re.Pattern[str]) -> str:
    """Return the first error of a *log* that matches *signature*. Return "" if it does not, or blames the host too."""
    text = "\n".join(log)
    match = signature.search(text)
    return redact(first_error(log) or match[0]).strip()[:120] if match and not _HOST_PROBLEM.search(text) else ""


def is_majority(running: int, peers: int) -> bool:
    """Return whether *running* of all *peers* are more than half."""
    return 2 * running > peers


def next_copy(host: Host, prefix: str, limit: int, damage: str) -> str:
    """Return the path for another damaged copy, which is *prefix* followed by the time.

    Raises:
        OcfError: ERR_GENERIC, quoting *damage*, if *limit* copies already exist.
    """
    directory, _, name = prefix.rpartition("/")
    if not limit:
        raise OcfError(ERR_GENERIC, f"Damaged data, and repair_limit is 0: {damage}")
    if sum(each.startswith(name) for each in host.files.listdir(directory or "/")) >= limit:
        raise OcfError(ERR_GENERIC, f"Damaged data, and repair_limit is reached: delete one of {prefix}*; {damage}")
    return f"{prefix}{int(host.clock.time())}"


def disk_usage(host: Host, path: str, user: str) -> int | None:
    """Return the bytes that the directory *path* occupies, or None if *user* cannot measure that in time."""
    result = host.run(["du", "-sxB1", "--", f"{path}/"], timeout=MEASURE_TIMEOUT, user=user, env=TOOL_ENVIRONMENT)
    # du also prints a total if it could not read some directory, such as lost+found.
    total = result.out.partition("\t")[0]
    return int(total) if total.isdecimal() else None


def require_room(host: Host, path: str, user: str, damage: str) -> None:
    """Raise OcfError(ERR_GENERIC) if a new copy of the directory *path* will not fit beside the damaged one."""
    needed = disk_usage(host, path, user) or 0
    if host.files.free(path) < needed:
        raise OcfError(ERR_GENERIC, f"Damaged data, and a repair needs {needed >> 20} MiB free at {path}; {damage}")
