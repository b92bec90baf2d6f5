"""Atomic writing of output files."""

from __future__ import annotations

import os
import stat
import tempfile
from pathlib import Path

from quorate.lib.errors import Problem


def write_atomically(path: str | Path, text: str, *, private: bool = False, parents: bool = False) -> None:
    """Write *text* to a temporary file and rename it to *path*.

    An existing file keeps its mode. If writing fails, the file also keeps its content, and :class:`Problem` is raised.
    A pipe or device (``/dev/stdout``) is written directly. With *private*, the file gets mode 0600. With *parents*,
    missing directories are created.
    """
    target = Path(path).resolve()
    try:
        if parents:
            target.parent.mkdir(parents=True, exist_ok=True)
        if target.exists() and not target.is_file():
            _write_special(target, text)
        else:
            _replace(target, text, private)
    except OSError as error:
        raise Problem(f"{path}: cannot be written: {error.strerror or error}") from None


def _write_special(target: Path, text: str) -> None:
    with target.open("w", encoding="utf-8", errors="surrogateescape") as stream:
        stream.write(text)


def _replace(target: Path, text: str, private: bool) -> None:
    mode = stat.S_IMODE(target.stat().st_mode) if target.exists() else 0o666 & ~_umask()
    descriptor, temporary = tempfile.mkstemp(prefix=f".{target.name}.", dir=target.parent)
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8", errors="surrogateescape") as stream:
            stream.write(text)
            os.fchmod(stream.fileno(), 0o600 if private else mode)
            stream.flush()
            os.fsync(stream.fileno())
        os.replace(temporary, target)
    except BaseException:
        os.unlink(temporary)
        raise


def _umask() -> int:
    # The umask can only be read by setting it.
    current = os.umask(0o022)
    os.umask(current)
    return current


def refuse_overwriting(output: str | Path | None, *inputs: str | Path) -> None:
    """Raise :class:`Problem` if *output* is the same file as one of *inputs*."""
    for source in inputs:
        if output and os.path.isfile(output) and os.path.isfile(source) and os.path.samefile(output, source):
            raise Problem(f"{output}: the output would overwrite the input file; choose another name")
