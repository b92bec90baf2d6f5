"""Run documented commands unchanged on this host, with Pacemaker's tools redirected to a container."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.support.lab.sandbox import NODE, Sandbox

_TOOLS = ("crm", "cibadmin", "crm_resource", "crm_attribute", "crm_mon", "corosync-cmapctl")
_COROSYNC_CONF = f"""\
totem {{
  version: 2
  cluster_name: existing
}}
quorum {{
  provider: corosync_votequorum
}}
nodelist {{
  node {{
    name: {NODE}
    nodeid: 3
    ring0_addr: 127.0.0.1
  }}
}}
"""


class PacemakerShell:
    """A shell in *directory* that behaves like one on the cluster node *container* with ``quorate`` installed."""

    def __init__(self, container: str, directory: Path) -> None:
        self.directory = directory
        tools = directory / "bin"
        tools.mkdir()
        for name in _TOOLS:
            (tools / name).write_text(f'#!/bin/sh\nexec docker exec -i {container} {name} "$@"\n')
            (tools / name).chmod(0o755)
        path = f"{tools}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        self._environment = {**os.environ, "PATH": path, "XDG_STATE_HOME": str(directory)}

    def run(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run *script* with bash, up to its first error."""
        return subprocess.run(
            ["bash", "-eo", "pipefail", "-c", script],
            cwd=self.directory,
            env=self._environment,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )

    def __call__(self, script: str, stdin: str = "") -> str:
        """Run a script that must succeed, and return its stripped standard output."""
        done = self.run(script, stdin)
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout.strip()


def start_pacemaker(sandbox: Sandbox) -> None:
    """Start the one-node cluster ``existing``, whose node has the id 3, and wait until it has a DC."""
    sandbox.sh(f"""
        echo '{_COROSYNC_CONF}' > /etc/corosync/corosync.conf
        if [ -d /run/systemd/system ]; then
            systemctl start corosync pacemaker
        else
            setsid -w corosync
            setsid -f pacemakerd > /dev/null 2>&1
        fi
        timeout 120 sh -c '
            until crm_attribute --name dc-deadtime --update 1s; do sleep 0.2; done
            until crm_attribute --name dc-version --query; do sleep 0.5; done'
    """)
