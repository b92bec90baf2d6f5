"""Compile MySQL NDB Cluster in a container and keep its archive in an image, which all checkouts share.

The build takes about 12 minutes of CPU time, so the build runs only for NDB labs, and other labs do not prune the
image.
"""

from __future__ import annotations

import hashlib
import io
import re
import shutil
import tarfile
import tempfile
from pathlib import Path

import docker
import docker.errors
import requests.exceptions

from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.images import layers
from quorate.lab.images.buildlog import BuildLog
from quorate.lib.errors import Failed

PREFIX_LABEL = "quorate.prefix"
"""Label of these images. It differs from the layers' label, so that pruning outdated layers keeps these images."""
PROGRAM = paths.IMAGE / "mysql-cluster" / "build"
_ARCHIVE = "mysql-cluster.tar.gz"
_BUILD_RELEASE = 12
"""The Debian release on which the archive is built.

The archive has its own libraries, so one build serves all releases.
"""
_BUILD_OUTPUT_TIMEOUT = 3600
"""Seconds that the build may run without output on a busy host."""
_TARGET = re.compile(r"\[(\d+)/(\d+)\] ")


def image_tag() -> str:
    """Return the tag of the image that stores the archive: a hash of the build script."""
    return f"quorate/mysql-cluster:{hashlib.sha256(PROGRAM.read_bytes()).hexdigest()[:12]}"


def archive(client: docker.DockerClient, progress: Progress, *, rebuild: bool = False) -> Path:
    """Return the path of the archive in the state directory. It is compiled if no image has it, or with *rebuild*.

    Raises Failed with the end of the build log on error.
    """
    tag = image_tag()
    _ensure(client, tag, progress, rebuild)
    path = paths.state() / f"mysql-cluster-{str(client.images.get(tag).id)[-12:]}.tar.gz"
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        _export(client, tag, path)
    return path


def _export(client: docker.DockerClient, tag: str, path: Path) -> None:
    container = client.containers.create(tag, ["never-started"])
    try:
        with tempfile.TemporaryDirectory(dir=path.parent) as folder, Path(folder, "outer.tar").open("w+b") as outer:
            outer.writelines(container.get_archive(f"/{_ARCHIVE}")[0])
            outer.seek(0)
            with tarfile.open(fileobj=outer) as packed, Path(folder, _ARCHIVE).open("wb") as file:
                content = packed.extractfile(_ARCHIVE)
                assert content is not None
                shutil.copyfileobj(content, file)
            Path(folder, _ARCHIVE).replace(path)
    finally:
        container.remove(force=True)


def _ensure(client: docker.DockerClient, tag: str, progress: Progress, rebuild: bool) -> None:
    if client.images.list(tag) and not rebuild:
        return
    base = layers.ensure_base(client, _BUILD_RELEASE)
    with progress.step("image: MySQL Cluster, built from source (10 to 25 minutes, once)"):
        build_client = docker.DockerClient.from_env(timeout=int(_BUILD_OUTPUT_TIMEOUT), version="auto")
        try:
            _build(build_client, tag, base, progress)
        finally:
            build_client.close()


def _build(client: docker.DockerClient, tag: str, base: str, progress: Progress) -> None:
    log = BuildLog(paths.logs() / "image-mysql-cluster.log")
    container = client.containers.create(
        base, ["/bin/bash", "/build"], labels={PREFIX_LABEL: "building"}, network_mode="host", init=True, cpu_shares=64
    )
    with log:
        try:
            container.put_archive("/", _build_script_archive())
            container.start()
            for chunk in container.logs(stream=True, follow=True):
                log.write(chunk.decode("utf-8", "replace"))
                progress.detail(_progress_text(log))
            code = container.wait()["StatusCode"]
            if code:
                raise Failed(f"building MySQL Cluster failed (exit status {code}):\n{log.tail()}")
            stream, _ = container.get_archive(f"/{_ARCHIVE}")
            repository, version = tag.rsplit(":", 1)
            response = client.api.import_image_from_stream(
                stream, repository=repository, tag=version, changes=[f"LABEL {PREFIX_LABEL}=mysql-cluster"]
            )
            if '"error"' in str(response):
                raise Failed(f"Docker could not import the MySQL Cluster image: {str(response).strip()}")
        except (docker.errors.DockerException, requests.exceptions.RequestException) as error:
            raise Failed(f"building MySQL Cluster failed: {error}\n{log.tail()}") from error
        finally:
            container.remove(force=True)


def _progress_text(log: BuildLog) -> str:
    """Return the compiler's progress, or else the last progress line of *log*."""
    match = _TARGET.match(log.last)
    return f"compiling {match[1]} of {match[2]}" if match else log.progress_line()


def prune(client: docker.DockerClient) -> None:
    """Remove all unused NDB Cluster build images, and the archives that were copied from them."""
    for path in paths.state().glob("mysql-cluster-*.tar.gz"):
        path.unlink()
    for image in client.images.list(filters={"label": PREFIX_LABEL}):
        try:
            client.images.remove(image.id or "")
        except docker.errors.APIError:
            continue  # in use by a container


def _build_script_archive() -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        entry = tarfile.TarInfo("build")
        content = PROGRAM.read_bytes()
        entry.size = len(content)
        entry.mode = 0o755
        archive.addfile(entry, io.BytesIO(content))
    return packed.getvalue()
