"""Compile MySQL NDB Cluster in a container and store the result as a separate image.

The build takes about 12 minutes of CPU time, so it runs only for NDB labs, and other labs do not prune the image.
"""

from __future__ import annotations

import hashlib
import io
import re
import tarfile

import docker
import docker.errors
import requests.exceptions

from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.images.buildlog import BuildLog
from quorate.lib.errors import Failed

PREFIX_LABEL = "quorate.prefix"
"""Label of these images. It differs from the layers' label, so that pruning outdated layers keeps them."""
PROGRAM = paths.IMAGE / "mysql-cluster" / "build"
PREFIX = "/opt/mysql-cluster"
_BUILD_OUTPUT_TIMEOUT = 3600
"""Seconds that the build may run without output on a busy host."""
_TARGET = re.compile(r"\[(\d+)/(\d+)\] ")


def tag_of(release: int, root: str) -> str:
    """Return the image tag for Debian *release*: a hash of the *root* image's tag and the build script."""
    digest = hashlib.sha256(root.encode() + b"\0" + PROGRAM.read_bytes()).hexdigest()[:12]
    return f"quorate/mysql-cluster-{release}:{digest}"


def ensure(client: docker.DockerClient, tag: str, base: str, progress: Progress) -> None:
    """Build the image *tag* in a container of the image *base*, unless it exists.

    Raises Failed with the end of the build log on error.
    """
    try:
        client.images.get(tag)
        return
    except docker.errors.ImageNotFound:
        pass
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
            stream, _ = container.get_archive(PREFIX)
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
    """Remove all unused NDB Cluster build images."""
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
        entry.size, entry.mode = len(content), 0o755
        archive.addfile(entry, io.BytesIO(content))
    return packed.getvalue()
