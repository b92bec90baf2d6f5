"""The nodes' disks, which faults can fill or freeze, and which lose their unsynced writes in a power loss.

Each disk is an ext4 image in the lab's state directory, loop-mounted on the host. One of its directories is the node's
data volume, so the data survives restarts of the container and of Docker. This requires root and a local Docker engine.
A lab also works without disks, but then those faults are unavailable.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import docker
import docker.errors
from docker.models.containers import Container

from quorate.lab.docker import engine
from quorate.lab.guard.container import Container as HostContainer
from quorate.lab.guard.disks import FreezeDisk, thaw
from quorate.lab.guard.requester import guarded
from quorate.lab.layout import Layout, state_dir
from quorate.lab.services import SERVICES, Service
from quorate.lib.errors import Failed

_COMMAND_TIMEOUT = 60.0
"""Seconds allowed for mkfs, mount and umount."""
_DATA = "data"
_FILL = "fill"
_IMAGE = ".img"
_LOOP_MAJOR = 7
# ioctl_xfs_goingdown(2), which ext4 implements too.
_SHUTDOWN = 0x8004587D
_NO_LOG_FLUSH = struct.pack("I", 2)
STATE = Service("state", (), "", data="/var/lib", disk=8 << 30)
"""Everything else that persists: the CIB, NDB's data, and the agents' markers beside the data directories."""


@dataclass(frozen=True)
class Disk:
    """The data disk of one service on one node."""

    lab: str
    node: str
    service: Service

    @property
    def image(self) -> Path:
        """The file system image."""
        return _folder(self.lab) / f"{self.node}-{self.service.name}{_IMAGE}"

    @property
    def mount_point(self) -> Path:
        """The mount point on the host."""
        return _mount_point(self.image)

    @property
    def data(self) -> Path:
        """The directory that the service sees. Files outside it use disk space but are invisible to the service."""
        return self.mount_point / _DATA

    @property
    def volume(self) -> str:
        """The name of the Docker volume."""
        return f"{self.lab}-{self.node}-{self.service.name}"

    @property
    def mounted(self) -> bool:
        return self.mount_point.is_mount()

    def make(self) -> None:
        """Create and mount an empty file system. Raises Failed if the host cannot."""
        self.mount_point.mkdir(mode=0o700, parents=True, exist_ok=True)
        with self.image.open("wb") as file:
            file.truncate(self.service.disk)
        _command("mkfs.ext4", "-q", "-F", "-m", "0", "-i", "32768", str(self.image))
        self.mount()
        self.data.mkdir(mode=0o755)

    def mount(self) -> None:
        """Mount the disk if it is not mounted.

        Like a disk with a protected cache, it gets no flush requests. Each one would make the host sync the image.
        """
        if not self.mounted:
            _command("mount", "-o", "loop,nobarrier", str(self.image), str(self.mount_point))

    def unmount(self) -> None:
        """Unmount the disk if it is mounted."""
        if self.mounted:
            _command("umount", str(self.mount_point))

    def drop_unsynced_writes(self) -> None:
        """Discard what has not reached the disk, as a power loss does. All I/O then fails until :meth:`remount`.

        Raises Failed if the disk is not mounted.
        """
        with self.opened() as descriptor:
            fcntl.ioctl(descriptor, _SHUTDOWN, _NO_LOG_FLUSH)

    def thaw(self) -> None:
        """Let writes continue, if the disk is mounted and frozen. Raises Failed."""
        if self.mounted:
            with self.opened() as descriptor:
                thaw(descriptor)

    @contextlib.contextmanager
    def frozen(self, container: HostContainer, seconds: float) -> Iterator[None]:
        """Freeze the disk during the block, but for at most *seconds*, and only until *container* is killed.

        Raises Failed if it is not the lab's own mounted disk, or is frozen already.
        """
        with contextlib.ExitStack() as freeze:
            with self.opened() as descriptor:
                freeze.enter_context(guarded(container, FreezeDisk(descriptor), seconds, pass_fds=(descriptor,)))
            try:
                yield
            finally:
                # The guard may have been killed.
                self.thaw()

    def device(self) -> str:
        """Return the number of the disk's device, as ``MAJOR:MINOR``. Raises Failed if it is not mounted."""
        with self.opened() as descriptor:
            number = os.fstat(descriptor).st_dev
        return f"{os.major(number)}:{os.minor(number)}"

    @contextlib.contextmanager
    def opened(self) -> Iterator[int]:
        """Yield a descriptor that is certain to be on this disk. Raises Failed, also for an OSError in the block."""
        try:
            descriptor = os.open(self.mount_point, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
            try:
                self.require_own_file_system(descriptor)
                yield descriptor
            finally:
                os.close(descriptor)
        except OSError as error:
            raise Failed(f"cannot control the disk {self.mount_point}: {error}") from error

    def remount(self) -> None:
        """Mount the disk again. The node must be off. Raises Failed if the disk cannot be written afterwards."""
        try:
            self.unmount()
            self.mount()
            # If another mount namespace still holds the disk, mount returns the file system that was shut down.
            (self.mount_point / _FILL).touch()
            self.unfill()
        except OSError as error:
            raise Failed(f"cannot mount {self.mount_point} again: {error}") from error

    def require_own_file_system(self, descriptor: int) -> None:
        """Raise Failed unless the open *descriptor* is on this disk's image.

        A shutdown or a freeze stops whichever file system it is given. If the disk is not mounted, the mount point
        belongs to the host's own file system.
        """
        device = os.fstat(descriptor).st_dev
        backing_file = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
        if not (
            os.major(device) == _LOOP_MAJOR
            and device not in (Path("/").stat().st_dev, self.mount_point.parent.stat().st_dev)
            and backing_file.exists()
            # The kernel adds this suffix if the lab's state directory has been deleted, as by `git clean -x`.
            and backing_file.read_text().rstrip("\n").removesuffix(" (deleted)") == str(self.image.resolve())
        ):
            raise Failed(f"{self.mount_point} is not the mounted disk {self.image}")

    def free(self) -> int:
        """Return the free space in bytes."""
        state = os.statvfs(self.mount_point)
        return state.f_bavail * state.f_frsize

    def fill(self) -> None:
        """Use up all free space with a filler file."""
        with (self.mount_point / _FILL).open("ab", buffering=0) as file:
            size = self.free()
            # fallocate uses up blocks without writing them, so the sparse image on the host does not grow.
            while size >= 4096:
                try:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)
                except OSError:
                    size //= 2
                else:
                    size = min(size, self.free())

    def unfill(self) -> None:
        """Delete the filler file, if there is one."""
        (self.mount_point / _FILL).unlink(missing_ok=True)


def disks_of(lab: str, nodes: tuple[str, ...]) -> tuple[Disk, ...]:
    """Return a :class:`Disk` for each node and each service with a data directory, whether or not it exists."""
    return tuple(Disk(lab, node, service) for node in nodes for service in (STATE, *SERVICES) if service.data)


def missing_reason(container: Container, disk: Disk) -> str:
    """Return why *container* does not use *disk*, or an empty string if it does."""
    if disk.mounted and disk.volume in {mount.get("Name") for mount in container.attrs.get("Mounts", ())}:
        return ""
    return unavailable_reason() or "recreate the lab with `quorate lab down` and `quorate lab up`"


def unavailable_reason() -> str:
    """Return why this host cannot provide data disks, or an empty string if the prerequisites are met."""
    if os.geteuid() != 0:
        return "mounting data disks requires root"
    if not (os.environ.get("DOCKER_HOST") or engine.DEFAULT_HOST).startswith("unix://"):
        return "data disks require a local Docker engine"
    missing = [name for name in ("mkfs.ext4", "mount", "umount") if shutil.which(name) is None]
    return f"data disks require {missing[0]}, which is not installed" if missing else ""


def make(client: docker.DockerClient, layout: Layout, image: str) -> str:
    """Create all disks and volumes and return an empty string. On failure, create none and return the reason."""
    reason = unavailable_reason()
    disks = disks_of(layout.name, tuple(node.name for node in layout.nodes))
    remove(client, layout.name)
    if not reason:
        try:
            for disk in disks:
                disk.make()
                client.volumes.create(
                    disk.volume,
                    driver="local",
                    driver_opts={"type": "none", "o": "bind", "device": str(disk.data)},
                    labels={engine.LAB_LABEL: layout.name},
                )
            # Docker may be in another mount namespace. Creating a throwaway container tests that it sees the mounts.
            client.containers.create(image, volumes=volumes(layout, layout.nodes[0].name)).remove()
        except (Failed, OSError, docker.errors.APIError) as error:
            reason = str(error)
            remove(client, layout.name)
    return reason


def volumes(layout: Layout, node: str) -> dict[str, dict[str, str]]:
    """Return the ``volumes`` argument for the container of *node*. It is empty if the lab has no disks."""
    return {
        disk.volume: {"bind": disk.service.data, "mode": "rw"}
        for disk in disks_of(layout.name, (node,))
        if disk.mounted
    }


def attach(layout: Layout) -> None:
    """Mount the existing disks, as needed after a host reboot, thaw them, and delete leftover filler files."""
    for disk in disks_of(layout.name, tuple(node.name for node in layout.nodes)):
        if disk.image.exists():
            disk.mount()
            disk.thaw()
            disk.unfill()


def thaw_all(lab: str, nodes: tuple[str, ...]) -> None:
    """Thaw the disks of *nodes*, in case the guard of a freeze was killed.

    Docker cannot kill a node whose disk is frozen.
    """
    for disk in disks_of(lab, nodes):
        disk.thaw()


def remove(client: docker.DockerClient, name: str) -> int:
    """Remove the volumes and disks of lab *name* and return the number of disks. Remove its containers first.

    The disks are located through the volumes, because another checkout may have created the lab.
    """
    removed = 0
    folders = {_folder(name)}
    for volume in client.volumes.list(filters={"label": f"{engine.LAB_LABEL}={name}"}):
        device = ((volume.attrs or {}).get("Options") or {}).get("device", "")
        if device.endswith(f"/disks/{volume.name.removeprefix(f'{name}-')}/{_DATA}"):
            folders.add(Path(device).parent.parent)
        with contextlib.suppress(docker.errors.NotFound):
            volume.remove(force=True)
    for folder in folders:
        removed += _remove_disks_in(folder)
    return removed


def _remove_disks_in(folder: Path) -> int:
    removed = 0
    points = {_mount_point(entry) for entry in folder.iterdir()} if folder.is_dir() else set()
    for point in sorted(points):
        if point.is_mount():
            _command("umount", str(point))
        if point.is_dir():
            point.rmdir()
        point.with_name(f"{point.name}{_IMAGE}").unlink(missing_ok=True)
        removed += 1
    if folder.is_dir():
        folder.rmdir()
    return removed


def _mount_point(path: Path) -> Path:
    """Return the mount point for an image or mount point *path*. Node names may contain dots."""
    return path.with_name(path.name.removesuffix(_IMAGE))


def _folder(lab: str) -> Path:
    return state_dir(lab) / "disks"


def _command(*argv: str) -> None:
    try:
        result = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=_COMMAND_TIMEOUT)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failed(f"`{' '.join(argv)}` failed: {error}") from error
    if result.returncode:
        output = (result.stderr or result.stdout).strip()
        raise Failed(f"`{' '.join(argv)}` exited with code {result.returncode}: {output[-300:]}")
