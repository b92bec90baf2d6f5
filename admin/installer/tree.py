"""Read, hash and write sets of files."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path

Files = dict[str, tuple[bytes, int]]
"""The content and mode of each file, by its relative path."""


def read_tree(directory: Path) -> Files:
    """Read the files below *directory*, except bytecode and editors' backups. Modes become 0755 or 0644."""
    files: Files = {}
    for path in sorted(directory.rglob("*")):
        name = path.relative_to(directory).as_posix()
        if path.is_file() and not name.endswith(("~", ".swp")) and "__pycache__" not in name:
            files[name] = (path.read_bytes(), 0o755 if path.stat().st_mode & 0o100 else 0o644)
    return files


def below(directory: str, files: Files) -> Files:
    """Return *files* with *directory* prefixed to their paths."""
    return {f"{directory}/{path}": entry for path, entry in files.items()}


def digest(files: Files, seed: str = "") -> str:
    """Return 12 hexadecimal digits that identify *seed* and the paths, modes and contents of *files*."""
    hashed = hashlib.sha256(seed.encode())
    for path, (content, mode) in sorted(files.items()):
        hashed.update(f"\0{path}\0{mode:o}\0{len(content)}\0".encode())
        hashed.update(content)
    return hashed.hexdigest()[:12]


def write_tree(directory: Path, files: Files, *, durable: bool = False) -> None:
    """Write *files* below *directory*, replacing each atomically and, if *durable*, only once it is on disk."""
    for name, (content, mode) in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        # The temporary file is hidden, because Pacemaker does not list hidden files as agents.
        temporary = path.with_name(f".{path.name}.new")
        temporary.unlink(missing_ok=True)
        try:
            temporary.write_bytes(content)
            temporary.chmod(mode)
            if durable:
                flush(temporary)
            temporary.replace(path)
        finally:
            temporary.unlink(missing_ok=True)


def flush(path: Path) -> None:
    """Wait until the file or directory *path* is on disk."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
