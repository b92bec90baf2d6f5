"""The CIBs of Pacemaker's scheduler regression tests, from Debian's source package.

They are downloaded on first use with the host's apt configuration and cached in ``~/.cache/quorate``.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import tarfile
import tempfile
from functools import cache
from pathlib import Path

import pytest

FOLDER = "cts/scheduler/xml"
PACKAGE = "pacemaker"
TIMEOUT = 180
"""Timeout in seconds for each apt command. The index is about 10 MB, the source 5 MB."""

ALL = os.environ.get("QUORATE_CORPUS") == "all"
PORTIONS = range(8 if ALL else 1)
"""The full corpus is split into portions that can run in parallel."""


class CorpusUnavailable(Exception):
    """The corpus cannot be downloaded on this host."""


def corpus() -> tuple[Path, ...]:
    """Return the files sorted by name. Skips the calling test if they are unavailable."""
    found = _corpus()
    if isinstance(found, str):
        pytest.skip(f"Pacemaker's scheduler tests are unavailable: {found}")
    return found


def sample(count: int, portion: int) -> tuple[Path, ...]:
    """Return about *count* evenly spaced files, or all files of *portion* if QUORATE_CORPUS=all."""
    files = corpus()
    if ALL:
        return files[portion :: len(PORTIONS)]
    step = max(1, len(files) // count)
    return files[step // 2 :: step]


@cache
def _corpus() -> tuple[Path, ...] | str:
    base = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "quorate"
    folder = base / "pacemaker-scheduler"
    try:
        base.mkdir(parents=True, exist_ok=True)
        with (base / "pacemaker-scheduler.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not folder.is_dir():
                _fetch(folder)
    except (CorpusUnavailable, OSError, tarfile.TarError) as error:
        return " ".join(str(error).split())
    return tuple(sorted(folder.glob("*.xml")))


def _fetch(folder: Path) -> None:
    """Download the files and create *folder* atomically."""
    with tempfile.TemporaryDirectory(dir=folder.parent) as name:
        work = Path(name)
        archive = _source(work)
        unpacked = work / "xml"
        unpacked.mkdir()
        with tarfile.open(archive) as tar:
            for member in tar:
                path = Path(member.name)
                if member.isfile() and path.parent.as_posix().endswith(FOLDER) and path.suffix == ".xml":
                    content = tar.extractfile(member)
                    assert content is not None
                    (unpacked / path.name).write_bytes(content.read())
        if not any(unpacked.iterdir()):
            raise CorpusUnavailable(f"{archive.name} has no {FOLDER}")
        unpacked.rename(folder)


def _source(work: Path) -> Path:
    """Download Pacemaker's source archive into *work* and return its path."""
    if shutil.which("apt-get") is None:
        raise CorpusUnavailable("apt-get is not installed")
    lists = work / "lists"
    (lists / "partial").mkdir(parents=True)
    sources = work / "sources.list"
    sources.write_text(_sources())
    options = [
        *("-o", f"Dir::Etc::SourceList={sources}", "-o", "Dir::Etc::SourceParts=-"),
        *("-o", f"Dir::State::Lists={lists}", "-o", f"Dir::Cache::pkgcache={work}/pkgcache.bin"),
        *("-o", f"Dir::Cache::srcpkgcache={work}/srcpkgcache.bin"),
        *("-o", "APT::Sandbox::User=root", "-o", "Acquire::Languages=none", "-o", "Acquire::Retries=1"),
    ]
    _apt([*options, "update"], work)
    _apt([*options, "--download-only", "source", PACKAGE], work)
    archives = sorted(work.glob(f"{PACKAGE}_*.orig.tar.*"))
    if not archives:
        raise CorpusUnavailable("apt fetched no source archive")
    return archives[0]


def _sources() -> str:
    """Return a deb-src line for each configured repository that provides the package."""
    fields = "$(REPO_URI)|$(RELEASE)|$(COMPONENT)|$(SIGNED_BY)"
    targets = _apt(["indextargets", "--format", fields, "Created-By: Packages"], Path("/"))
    policy = subprocess.run(["apt-cache", "policy", PACKAGE], capture_output=True, text=True, check=False).stdout
    lines = []
    for target in dict.fromkeys(targets.splitlines()):
        uri, release, component, key = target.split("|")
        if any(uri.rstrip("/") in line and f" {release}/{component} " in line for line in policy.splitlines()):
            signed = f"[signed-by={key}] " if key.startswith("/") else ""
            lines.append(f"deb-src {signed}{uri} {release} {component}\n")
    if not lines:
        raise CorpusUnavailable(f"no apt repository provides {PACKAGE}")
    return "".join(lines)


def _apt(arguments: list[str], folder: Path) -> str:
    try:
        done = subprocess.run(
            ["apt-get", *arguments], cwd=folder, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired:
        raise CorpusUnavailable("apt-get timed out") from None
    if done.returncode != 0:
        raise CorpusUnavailable(f"apt-get {arguments[-1]}: {done.stderr or done.stdout}")
    return done.stdout
