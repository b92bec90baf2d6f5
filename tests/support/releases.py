"""The previous release, and a later one of the node package, for upgrade tests."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

from quorate import __version__
from quorate.admin.installer import deb
from quorate.admin.installer.tree import Files
from quorate.lab import paths

PREVIOUS_VERSION = "0.4.0"
PREVIOUS_COMMIT = "8e8500d7"
NEXT_VERSION = f"{__version__}.1"


def next_release() -> Files:
    """Return the package sources with a higher version and renamed internals, so that any mixture fails to import."""
    files = {}
    for path, (content, mode) in deb.sources().items():
        if path in ("debian/changelog", ".src/quorate/__init__.py"):
            content = content.replace(__version__.encode(), NEXT_VERSION.encode(), 1)
        content = content.replace(b"OcfError", b"NextOcfError").replace(b"quorate.lib.system", b"quorate.lib.next")
        files[path.replace("/lib/system/", "/lib/next/")] = (content, mode)
    return files


def unpack_previous_release(directory: Path) -> Path:
    """Write it from Git's history to the new *directory*, and return the entry for PYTHONPATH that runs it."""
    git = ["git", "-C", str(paths.PROJECT)]
    is_known = subprocess.run([*git, "cat-file", "-e", PREVIOUS_COMMIT], check=False).returncode == 0
    assert is_known, f"this clone lacks the release {PREVIOUS_VERSION}: run `git fetch --unshallow`"
    directory.mkdir()
    subprocess.run(
        ["tar", "-xC", directory], input=subprocess.check_output([*git, "archive", PREVIOUS_COMMIT]), check=True
    )
    return directory / ".src"


def upgrade_instructions() -> str:
    """Return the changelog's section for a cluster from the previous release."""
    changelog = (paths.PROJECT / "CHANGELOG.md").read_text()
    return changelog.partition(f"### If you have a cluster from {PREVIOUS_VERSION}\n")[2].partition("\n### ")[0]


def upgrade_commands() -> list[list[str]]:
    """Return the words of each command in that section's code block, without ``quorate`` and the topology."""
    found = re.findall(r"^quorate (\w+) topology\.yaml([^#\n]*)", upgrade_instructions(), re.MULTILINE)
    assert found, "the changelog has no commands for the upgrade"
    return [[command, *arguments.split()] for command, arguments in found]
