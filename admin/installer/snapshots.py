"""Replace the code on a node atomically, while monitors and the sentinel are running.

Agents import modules when they first need them, and dpkg replaces files one by one, so code that ran from the packaged
files could mix two versions. It runs from a *snapshot* instead: a complete, byte-compiled copy that never changes.

Invariants:
    ``LINK`` always points to a complete snapshot. Each process resolves it once, when it starts.
    A snapshot is kept for as long as a process may use it, which is until the node has rebooted.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from quorate import __version__
from quorate.admin.installer.tree import Files, flush, read_tree, write_tree
from quorate.lib.errors import Failed

PYTHON = "/usr/bin/python3"
"""The interpreter that the launcher and the node commands use."""

LINK = "usr/lib/ocf/lib/quorate"
SNAPSHOTS = "usr/lib/quorate/snapshots"
_LAST_BOOT = "last-boot-id"
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def activate(root: Path, code: Files) -> None:
    """Make new processes on the system at *root* run *code*, and delete the snapshots of earlier boots.

    Raises:
        Failed, OSError: The snapshot could not be compiled or written. The previous one stays active.
    """
    link = root / LINK
    if not link.is_symlink() or read_tree(link) != code:
        _switch(link, _create(root, code))
    active = link.resolve().parent.name
    for snapshot in (root / SNAPSHOTS).iterdir():
        marker = snapshot / _LAST_BOOT
        if snapshot.name != active and not (marker.exists() and marker.read_bytes() == _BOOT_ID.read_bytes()):
            shutil.rmtree(snapshot)


def remove_all(root: Path) -> None:
    """Delete the link and every snapshot on the system at *root*."""
    for path in (root / LINK, root / SNAPSHOTS):
        if path.is_symlink():
            path.unlink()
        elif path.exists():
            shutil.rmtree(path)


def _create(root: Path, code: Files) -> Path:
    (root / SNAPSHOTS).mkdir(parents=True, exist_ok=True)
    snapshot = Path(tempfile.mkdtemp(prefix=f"{__version__}-", dir=root / SNAPSHOTS))
    try:
        snapshot.chmod(0o755)
        write_tree(snapshot / "quorate", code)
        argv = [PYTHON, "-ISm", "compileall", "-q", "--invalidation-mode=timestamp"]
        argv += ["-d", f"/{SNAPSHOTS}/{snapshot.name}", str(snapshot)]
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failed(f"{PYTHON} cannot compile the agents: {(done.stdout + done.stderr).strip()[-600:]}")
        # The node may be fenced at any moment, and must then boot with working agents.
        if root == Path("/"):
            for path in (*snapshot.rglob("*"), snapshot, snapshot.parent):
                flush(path)
    except BaseException:
        shutil.rmtree(snapshot)
        raise
    return snapshot


def _switch(link: Path, snapshot: Path) -> None:
    link.parent.mkdir(parents=True, exist_ok=True)
    if link.is_symlink() and link.exists():
        (link.resolve().parent / _LAST_BOOT).write_bytes(_BOOT_ID.read_bytes())
    elif link.is_dir():
        shutil.rmtree(link)  # a copy that followed the link, such as a restored backup
    temporary = link.with_name(".quorate.new")
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(os.path.relpath(snapshot.resolve() / "quorate", link.parent.resolve()))
    temporary.replace(link)
    flush(link.parent)
