"""The check that the ``openstack`` client can be imported.

The client reads the entry points of every installed Python package, so any package with damaged metadata can crash it.
See https://github.com/python/cpython/issues/100455.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import TIMEOUT, Node
from quorate.lib.scripts import read_script
from quorate.lib.system.host import TIMED_OUT
from quorate.lib.system.systemd import ENVIRONMENT

# Disable stevedore's cache of entry points: the check must not write it, and an existing cache could hide the fault.
_ENVIRONMENT = {**ENVIRONMENT, "HOME": "/dev/null", "XDG_CACHE_HOME": "/dev/null", "PYTHONDONTWRITEBYTECODE": "1"}
_LIST_DAMAGED = read_script(__name__, "list_damaged_packages.py")


def _inspect(node: Node) -> Iterator[Finding]:
    client = node.which("openstack")
    if not client:
        return
    result = node.host.run([client, "--version"], timeout=3 * TIMEOUT, env=_ENVIRONMENT)
    if result.rc == TIMED_OUT:
        yield Finding(client, result.err, f"run '{client} --version' when the node is less busy", Severity.UNKNOWN)
    elif result.rc:
        first_line = node.host.files.head(client, 256).decode(errors="replace").partition("\n")[0]
        python = first_line[2:].split() if first_line.startswith("#!") and "python" in first_line else ["python3"]
        damaged = node.host.run([*python, "-c", _LIST_DAMAGED], timeout=TIMEOUT, env=_ENVIRONMENT).out.splitlines()
        crash = f"{client} crashes on import ({result.last_line()[:200]})"
        for path in damaged:
            fix = f"reinstall the package that owns it (dpkg -S {shlex.quote(path)}), or remove it if there is none"
            yield Finding(path, f"{crash}; the package metadata in {path} is damaged", fix)
        if not damaged:
            fix = "reinstall python3-openstackclient and the package in that error, and remove copies installed by pip"
            yield Finding(client, crash, fix)


CLIENT = Check("client", _inspect)
