"""Read the crash reports that services write outside their logs. Omit the parts that contain clients' data."""

from __future__ import annotations

import re

from quorate.admin.workstation import node_files
from quorate.agents.ndb.config import DATA_DIR, MANAGEMENT_DIR
from quorate.lib.cluster.remote import Remote

DIRECTORIES = (DATA_DIR, MANAGEMENT_DIR, "/var/lib/mysql", "/var/lib/rabbitmq", "/var/log/rabbitmq")
"""Where the services run by default."""
LOGS = ("ndb_*_error.log", "ndb_*_out.log", "*.err", "mariabackup.*.log")
"""The name patterns of the log files, which are read from their end."""
DUMPS = ("ndb_*_trace.log.[0-9]*", "erl_crash.dump")
"""The names of the files that begin with the cause, and continue with the server's memory."""

_MEMORY = re.compile(r"^(?:=proc:|=scheduler:|-+ Signal -+$)", re.MULTILINE)
"""Matches the start of the memory dump in a crash file.

The dump is encoded, so the passwords and tokens in it could not be redacted.
"""
_DIRECTORY_PARAMETER = re.compile(r'<nvpair(?=[^<>]* name="(?:datadir|home)")[^<>]* value="((?:/[\w.-]+){2,}/?)"')
_MAX_LOG = 2 << 20
_MAX_DUMP = 256 << 10
_MAX_TOTAL = 8 << 20


def read(remote: Remote, node: str, cib: str) -> dict[str, str]:
    """Return the crash files of *node* by path. The text of its *cib* names further directories. Raises Failed."""
    directories = sorted({*DIRECTORIES, *_DIRECTORY_PARAMETER.findall(cib)})
    logs = node_files.read(remote, node, directories, names=LOGS, each=_MAX_LOG, total=_MAX_TOTAL)
    dumps = node_files.read_beginnings(remote, node, directories, names=DUMPS, each=_MAX_DUMP, total=_MAX_TOTAL)
    texts = logs | {path: _MEMORY.split(text, maxsplit=1)[0] for path, text in dumps.items()}
    return {path: text for path, text in texts.items() if path.startswith(tuple(directories))}
