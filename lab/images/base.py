"""Create the minimal Debian root image, from a registry if one is reachable and otherwise with debootstrap."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import docker
import docker.errors
import requests.exceptions

from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.images import apt
from quorate.lab.images.buildlog import BuildLog
from quorate.lib.errors import Failed, Unavailable

REGISTRY_TIMEOUT = 10
"""Seconds without a response after which the registry counts as unreachable."""


def make_base(
    client: docker.DockerClient, sources: apt.Sources, tag: str, labels: dict[str, str], progress: Progress
) -> None:
    """Create the image *tag* with a minimal Debian ``sources.suite`` and the given *labels*."""
    with progress.step(f"image: Debian {sources.suite}"):
        progress.detail("pulling from the registry")
        pulled = _try_pull(client, sources.suite, tag, labels)
        if not pulled:
            _debootstrap(client, sources, tag, labels, progress)


def _try_pull(client: docker.DockerClient, suite: str, tag: str, labels: dict[str, str]) -> bool:
    """Pull Debian's slim image, save it as *tag*, and return whether that succeeded."""
    name = f"debian:{suite}-slim"
    pull_client = docker.DockerClient.from_env(timeout=REGISTRY_TIMEOUT, version="auto")
    try:
        for event in pull_client.api.pull("debian", tag=f"{suite}-slim", stream=True, decode=True):
            if "error" in event:
                return False
        # Tagging cannot add labels, which pruning relies on, so commit a container instead.
        container = pull_client.containers.create(name)
        try:
            repository, version = tag.rsplit(":", 1)
            changes = "\n".join(f"LABEL {key}={value}" for key, value in labels.items())
            container.commit(repository=repository, tag=version, changes=changes)
        finally:
            container.remove(force=True)
    except (docker.errors.DockerException, requests.exceptions.RequestException):
        return False
    finally:
        pull_client.close()
    return True


def _debootstrap(
    client: docker.DockerClient, sources: apt.Sources, tag: str, labels: dict[str, str], progress: Progress
) -> None:
    if not Path(apt.KEYRING).is_file():
        raise Unavailable(
            f"cannot pull the base image, and Debian's packages cannot be verified without {apt.KEYRING}: "
            "install your distribution's package of debian-archive-keyring"
        )
    if shutil.which("debootstrap") is None:
        raise Unavailable("cannot pull the base image and debootstrap is missing: run `quorate lab setup`")
    if os.geteuid() != 0:
        raise Unavailable("cannot pull the base image, and building it with debootstrap requires root")
    work = paths.state() / "build"
    work.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="base-", dir=work) as folder:
        root = Path(folder) / "root"
        argv = [
            "debootstrap",
            # If its default keyring is missing, debootstrap only warns, and runs the unverified packages as root.
            f"--keyring={apt.KEYRING}",
            "--variant=minbase",
            "--include=ca-certificates",
            sources.suite,
            str(root),
            sources.archive,
        ]
        with BuildLog(paths.logs() / f"image-root-{sources.suite}.log") as log:
            _run_logged(argv, _environment(sources), log, progress)
        _import(client, root, tag, labels)


def _environment(sources: apt.Sources) -> dict[str, str]:
    """Return the environment with APT's proxy settings added, because debootstrap does not read them."""
    options = dict(sources.options)
    proxies = {f"{scheme}_proxy": options.get(f"Acquire::{scheme}::Proxy", "") for scheme in ("http", "https")}
    return {**os.environ, **{name: value for name, value in proxies.items() if value}}


def _run_logged(argv: list[str], environment: dict[str, str], log: BuildLog, progress: Progress) -> None:
    with subprocess.Popen(
        argv, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        assert process.stdout is not None
        for line in process.stdout:
            log.write(line)
            progress.detail(log.progress_line())
    if process.returncode:
        raise Failed(f"building the base image failed: {argv[0]} exited with code {process.returncode}:\n{log.tail()}")


def _import(client: docker.DockerClient, root: Path, tag: str, labels: dict[str, str]) -> None:
    repository, version = tag.rsplit(":", 1)
    changes = [f"LABEL {key}={value}" for key, value in labels.items()] + ['CMD ["/bin/bash"]']
    argv = ["tar", "-C", str(root), "--numeric-owner", "--exclude=./var/cache/apt/archives/*.deb", "-c", "."]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as packing:
        output = client.api.import_image_from_stream(
            packing.stdout, repository=repository, tag=version, changes=changes
        )
    if packing.returncode or '"error"' in str(output):
        with contextlib.suppress(docker.errors.APIError):  # do not let the next run use a partial image
            client.images.remove(tag, force=True)
        raise Failed(f"Docker could not import the base image: {str(output).strip() or 'tar failed'}")
