"""MySQL Cluster for a lab's nodes: built once, by a container, into an image that holds nothing else.

It takes some 12 minutes of processor time, so that only a lab with NDB pays for it, and a lab without leaves it alone.
"""

from __future__ import annotations

import hashlib
import io
import re
import tarfile

import docker
import docker.errors
import requests.exceptions

from quorate.lab import paths
from quorate.lab.docker import engine
from quorate.lab.images.buildlog import BuildLog
from quorate.lab.progress import Progress
from quorate.lib.errors import Failed

PREFIX_LABEL = "quorate.prefix"
"""Label of the images that are made here; it is not that of the chain, whose outdated images every lab removes."""
PROGRAM = paths.IMAGE / "mysql-cluster" / "build"
PREFIX = "/opt/mysql-cluster"
PATIENCE = 3600
"""Seconds in which a compiler may say nothing, on a machine that has better to do."""
_TARGET = re.compile(r"\[(\d+)/(\d+)\] ")


def tag_of(release: int, root: str) -> str:
    """The tag of the image for Debian *release*, built with the packages of the image *root*."""
    digest = hashlib.sha256(root.encode() + b"\0" + PROGRAM.read_bytes()).hexdigest()[:12]
    return f"quorate/mysql-cluster-{release}:{digest}"


def ensure(client: docker.DockerClient, tag: str, base: str, progress: Progress) -> None:
    """Build the image *tag* in a container of the image *base*, unless it is there.

    Raises :class:`Failed` with the last lines of the build when it cannot be built.
    """
    try:
        client.images.get(tag)
        return
    except docker.errors.ImageNotFound:
        pass
    with progress.step("image: MySQL Cluster, built from source (10 to 25 minutes, once)"):
        patient = engine.connect(PATIENCE)
        try:
            _build(patient, tag, base, progress)
        finally:
            patient.close()


def _build(client: docker.DockerClient, tag: str, base: str, progress: Progress) -> None:
    log = BuildLog(paths.logs() / "image-mysql-cluster.log")
    container = client.containers.create(
        base, ["/bin/bash", "/build"], labels={PREFIX_LABEL: "building"}, network_mode="host", init=True, cpu_shares=64
    )
    with log:
        try:
            container.put_archive("/", _program())
            container.start()
            for chunk in container.logs(stream=True, follow=True):
                log.write(chunk.decode("utf-8", "replace"))
                progress.detail(said(log))
            code = container.wait()["StatusCode"]
            if code:
                raise Failed(f"building MySQL Cluster failed (exit status {code}):\n{log.tail()}")
            stream, _ = container.get_archive(PREFIX)
            repository, version = tag.rsplit(":", 1)
            answer = client.api.import_image_from_stream(
                stream, repository=repository, tag=version, changes=[f"LABEL {PREFIX_LABEL}=mysql-cluster"]
            )
            if '"error"' in str(answer):
                raise Failed(f"the engine did not take the image of MySQL Cluster: {str(answer).strip()}")
        except (docker.errors.DockerException, requests.exceptions.RequestException) as error:
            raise Failed(f"building MySQL Cluster failed: {error}\n{log.tail()}") from error
        finally:
            container.remove(force=True)


def said(log: BuildLog) -> str:
    """What *log* shows while it grows: how far the compiler is, else the last line worth it."""
    found = _TARGET.match(log.last)
    return f"compiling {found[1]} of {found[2]}" if found else log.interesting()


def prune(client: docker.DockerClient) -> None:
    """Remove every image that was made here and that no other needs."""
    for image in client.images.list(filters={"label": PREFIX_LABEL}):
        try:
            client.images.remove(image.id or "")
        except docker.errors.APIError:
            continue  # in use by a container


def _program() -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        entry = tarfile.TarInfo("build")
        content = PROGRAM.read_bytes()
        entry.size, entry.mode = len(content), 0o755
        archive.addfile(entry, io.BytesIO(content))
    return packed.getvalue()
