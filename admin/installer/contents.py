"""The files that a node needs."""

from __future__ import annotations

import gzip
import subprocess
from pathlib import Path

import quorate
from quorate.admin.commands import COMMANDS
from quorate.admin.installer import manpages
from quorate.admin.installer.snapshots import PYTHON
from quorate.admin.installer.tree import Files, below, read_tree
from quorate.agents.registry import CLASSES
from quorate.lib.errors import Unavailable

SOURCE = Path(quorate.__file__).parent
"""The ``quorate`` package in a checkout, a Python environment or the Debian package."""

PROVIDER = "usr/lib/ocf/resource.d/quorate"
LOGROTATE = "etc/logrotate.d/quorate-agents"
_NDB_ENTRY_POINTS = b"""[sqlalchemy.plugins]
quorate_ndb = quorate_ndb:NdbPlugin
quorate_ndb_durable = quorate_ndb:DurableNdbPlugin
quorate_ndb_replicated = quorate_ndb:ReplicatedNdbPlugin
"""
_AUTH_ENTRY_POINTS = b"""[keystoneauth1.plugin]
quorate_password = quorate_auth:PasswordLoader
"""
_TLS_ENTRY_POINTS = b"""[sqlalchemy.plugins]
quorate_tls = quorate_tls:TlsPlugin
"""
PLUGINS = {
    "quorate_ndb": ("admin/workstation/ndb_schema/plugin.py", _NDB_ENTRY_POINTS),
    "quorate_auth": ("admin/installer/auth_plugin.py", _AUTH_ENTRY_POINTS),
    "quorate_tls": ("admin/installer/tls_plugin.py", _TLS_ENTRY_POINTS),
}
"""The source and the entry points of each module that the OpenStack services load, by its installed name."""


def sources() -> Files:
    """Return every file from which :func:`code` and :func:`system_files` derive, relative to ``SOURCE``."""
    files = {"__init__.py": ((SOURCE / "__init__.py").read_bytes(), 0o644)}
    for package in ("admin", "agents", "lib"):
        files |= below(package, read_tree(SOURCE / package))
    return files


def code() -> Files:
    """Return the part of the ``quorate`` package that runs on nodes."""
    excluded = ("admin/workstation/", "agents/launcher", "admin/node-command", "admin/installer/logrotate.conf")
    return {
        path: (content, 0o644)
        for path, (content, _) in sources().items()
        if not path.startswith(excluded) and not path.endswith((".service", ".md"))
    }


def system_files() -> Files:
    """Return the agents, commands, units, manual pages, logrotate rule and plugins, relative to ``/``."""
    source = {path: content for path, (content, _) in sources().items()}
    site = site_directory()
    programs = {f"{PROVIDER}/{name}": source["agents/launcher"] for name in CLASSES}
    programs |= {f"usr/sbin/{name}": source["admin/node-command"] for name in COMMANDS}
    data = {LOGROTATE: source["admin/installer/logrotate.conf"]}
    for module, (path, entry_points) in PLUGINS.items():
        metadata = f"Metadata-Version: 2.1\nName: {module.replace('_', '-')}\nVersion: 1\n"
        data[f"{site}/{module}.py"] = source[path]
        data[f"{site}/{module}-1.dist-info/METADATA"] = metadata.encode()
        data[f"{site}/{module}-1.dist-info/entry_points.txt"] = entry_points
    for path, content in source.items():
        if path.endswith(".service"):
            data[f"usr/lib/systemd/system/{Path(path).name}"] = content
    for path, page in manpages.pages().items():
        data[f"usr/share/man/{path}.gz"] = gzip.compress(page.encode(), mtime=0)
    return {path: (content, 0o755 if path in programs else 0o644) for path, content in (programs | data).items()}


def site_directory() -> str:
    """Return the directory of the distribution's Python modules, relative to ``/``.

    Raises:
        Unavailable: The system's Python is missing or too old for the agents.
    """
    script = "import site, sys; assert sys.version_info >= (3, 11); print(*site.getsitepackages())"
    try:
        directories = subprocess.run(
            [PYTHON, "-ISc", script], capture_output=True, text=True, check=True
        ).stdout.split()
    except (OSError, subprocess.CalledProcessError):
        raise Unavailable(f"the agents need Python 3.11 or later at {PYTHON}") from None
    return next((path for path in directories if path.startswith("/usr/lib/")), directories[0]).lstrip("/")
