"""Give a sandbox the files that ``quorate config render`` writes for a new site."""

from __future__ import annotations

import tempfile
from pathlib import Path

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.output import render_to
from quorate.cib.topology.reader import parse_topology
from quorate.lab.docker import archive
from tests.support.lab.sandbox import NODE, Sandbox


def install_rendered(sandbox: Sandbox, topology: str) -> None:
    """Run the ``install.sh`` of the node n1 in the *topology*."""
    with tempfile.TemporaryDirectory() as directory:
        rendered, _ = render_to(parse_topology(topology), Path(directory) / "site", offline=True)
    script = File("/root/install.sh", install_script(NODE, rendered.files[NODE]), mode=0o600)
    archive.put_files(sandbox.container, [script], archive.ImageAccounts({"root": 0}, {"root": 0}))
    sandbox.sh("sh /root/install.sh --replace-keys --replace-passwords")
