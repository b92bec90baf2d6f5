"""Distinguish a data disk that is not mounted from a new, empty disk.

Below an unmounted mount point there is an empty directory, or the database that a package has created. A server that
started there would join as a new member, or begin an empty cluster. So the mount point is recorded outside the disk.
A replacement disk that is mounted at the same point passes this check.
"""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

import os

from quorate.lib.ocf.declare import StateFile
from quorate.lib.rc import ERR_ARGS, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from quorate.lib.system.host import Files

DATA_MOUNT = StateFile(
    "/var/lib/quorate/{id}.mount",
    purpose="The mount point below which the service last had its data. It must be mounted for a start.",
    lifetime="Each start replaces it.",
    if_lost="Until it is written again, only the mount points in /etc/fstab and in mount units are required.",
)
MOUNTED = "/proc/self/mounts"
FSTAB = "/etc/fstab"
UNIT_DIRECTORY = "/etc/systemd/system"


def record_mount(files: Files, instance: str, path: str) -> None:
    """Record the mount point of the data in *path*. Raises OSError."""
    real_path = os.path.realpath(path)
    points = [point for point in _mount_points(files, MOUNTED) if _is_below(real_path, point)]
    if points:
        files.make_dir(DATA_MOUNT.directory(), 0o755)
        files.write(DATA_MOUNT.path(instance), os.fsencode(max(points, key=len)) + b"\n")


def require_recorded_mount(files: Files, instance: str) -> None:
    """Raise OcfError(ERR_ARGS) if the disk that held the data at the last start is not mounted. Raises OSError."""
    record = DATA_MOUNT.path(instance)
    recorded = os.fsdecode(_read(files, record)).removesuffix("\n")
    if recorded and recorded not in ("/", *_mount_points(files, MOUNTED)):
        raise OcfError(ERR_ARGS, f"{recorded} is not mounted: mount it. If it is no longer used, delete {record}")


def missing_mounts(files: Files, *, above: str = "") -> list[tuple[str, str]]:
    """Return each configured mount point that is not mounted, with the file that configures it. Raises OSError.

    With *above*, only the mount points at or above that path count. Links in *above* are not followed.
    """
    mounted = ["/", *_mount_points(files, MOUNTED)]
    missing = []
    for point, source in _configured_mounts(files):
        if above and not _is_below(above, point):
            continue
        # Do not resolve a point that is listed as mounted, because realpath() blocks if its NFS server hangs.
        if point not in mounted and os.path.realpath(point) not in mounted:
            missing.append((point, source))
    return missing


def require_outside(data_path: str, missing: list[tuple[str, str]]) -> None:
    """Raise OcfError(ERR_ARGS) if *data_path* is below one of the :func:`missing_mounts`."""
    for point, source in missing:
        if _is_below(data_path, point) or _is_below(os.path.realpath(data_path), os.path.realpath(point)):
            raise OcfError(ERR_ARGS, f"{point} is not mounted: mount it. If it is no longer used, correct {source}")


def _configured_mounts(files: Files) -> Iterator[tuple[str, str]]:
    """Yield each mount point that the administrator has configured, and the file that configures it."""
    for point in _mount_points(files, FSTAB):
        yield point, FSTAB
    for name in files.listdir(UNIT_DIRECTORY) if files.exists(UNIT_DIRECTORY) else ():
        unit = f"{UNIT_DIRECTORY}/{name}"
        # A masked unit is a link to /dev/null.
        if name.endswith(".mount") and files.link(unit) != os.devnull:
            for line in os.fsdecode(_read(files, unit)).splitlines():
                key, _, value = line.partition("=")
                if key.strip() == "Where":
                    yield value.strip(), unit


def _mount_points(files: Files, table: str) -> list[str]:
    """Return the second column of a *table* in the format of fstab(5), which has octal escapes."""
    import re

    points = []
    for fields in map(bytes.split, _read(files, table).splitlines()):
        if len(fields) > 1 and not fields[0].startswith(b"#") and fields[1].startswith(b"/"):
            point = re.sub(rb"\\([0-3][0-7]{2})", lambda escape: bytes([int(escape[1], 8)]), fields[1])
            points.append(os.path.normpath(os.fsdecode(point)))
    return points


def _is_below(path: str, directory: str) -> bool:
    return f"{path}/".startswith(f"{directory.rstrip('/')}/")


def _read(files: Files, path: str) -> bytes:
    try:
        return files.read(path)
    except FileNotFoundError:
        return b""
