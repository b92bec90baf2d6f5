"""Execute the command blocks of a guide, with this host as the operator's workstation."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from quorate.admin.workstation.cluster import File
from quorate.lab import paths
from quorate.lab.docker.lab import Lab

_KEY = "/root/guide-key"


def commands(guide: str, *headings: str) -> str:
    """Return the ``sh`` blocks of *guide* under *headings* (default: all) as a script that logs each heading."""
    parts = re.split(r"^## (.*)\n", (paths.PROJECT / "docs/guides" / guide).read_text(), flags=re.MULTILINE)
    sections = dict(zip(parts[1::2], parts[2::2], strict=True))
    script = ""
    for heading in headings or sections:
        blocks = re.findall(r"^```sh\n(.*?)^```$", sections[heading], flags=re.MULTILINE | re.DOTALL)
        assert blocks or not headings, f"{guide} has no commands under {heading!r}"
        script += f'echo "## {heading} ($SECONDS s)"\n' + "".join(blocks)
    return script


class Workstation:
    """A shell in *directory* whose ssh and scp reach the nodes of *lab*, also after a reboot.

    Each connection starts its own sshd through Docker, so the nodes need no listener.
    """

    def __init__(self, lab: Lab, directory: Path) -> None:
        self.directory = directory
        self._tools = directory / ".tools"
        self._tools.mkdir()
        key = self._tools / "key"
        config = self._tools / "config"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        public = key.with_suffix(".pub").read_text()
        (self._tools / "known_hosts").write_text(f"* {public}")
        sshd = f"mkdir -p /run/sshd; exec /usr/sbin/sshd -i -h {_KEY} -o AuthorizedKeysFile={_KEY}.pub"
        text = f"IdentityFile {key}\nUserKnownHostsFile {self._tools}/known_hosts\nBatchMode yes\n"
        text += "KexAlgorithms curve25519-sha256\n"  # the default takes much more CPU time
        for node in lab.nodes:
            lab.put(node, [File(_KEY, key.read_bytes(), mode=0o600), File(f"{_KEY}.pub", public.encode())])
            text += f"Host {node} {lab.address(node)}\n"
            text += f"ProxyCommand docker exec -i {lab.layout.container(node)} sh -c '{sshd}'\n"
        config.write_text(text)
        for program in ("ssh", "scp"):
            (self._tools / program).write_text(f'#!/bin/sh\nexec {shutil.which(program)} -F {config} "$@"\n')
            (self._tools / program).chmod(0o755)

    def run(self, script: str, timeout: int) -> str:
        """Run *script*, which must succeed within *timeout* seconds, and return its output."""
        path = f"{self._tools}:{Path(sys.executable).parent}:{os.environ['PATH']}:/usr/sbin"
        log = self.directory / "output.log"
        with log.open("w") as output:
            done = subprocess.run(
                ["timeout", str(timeout), "bash", "-euo", "pipefail", "-c", script],
                cwd=self.directory,
                env={**os.environ, "PATH": path, "no_proxy": "*"},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                check=False,
            )
        assert done.returncode == 0, f"exit code {done.returncode}, see {log}:\n{log.read_text()[-4000:]}"
        return log.read_text()
