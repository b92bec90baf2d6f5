"""Install, upgrade and remove the node software. Nothing here enables, starts, stops or restarts a service.

*root* is ``/`` or a staging directory. Every operation can be repeated, and raises
:class:`quorate.lib.errors.Problem` if it is refused or a file cannot be written.
"""

from __future__ import annotations

import fcntl
import os
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from quorate.admin.installer import contents, snapshots
from quorate.admin.installer.active_resources import active_resources
from quorate.admin.installer.tree import below, write_tree
from quorate.lib.errors import Failed, Unavailable
from quorate.lib.system import libraries

PACKAGE = "quorate-agents"
PACKAGED_CODE = "usr/share/quorate/quorate"
MANIFEST = "usr/lib/quorate/installed-files"
"""The files of an installation without the package, one per line, so that another version can remove them."""

_LIVE = Path("/")


def install(root: Path) -> None:
    """Install or upgrade without a package manager. An existing logrotate rule is kept."""
    _refuse_if_packaged(root)
    if root == _LIVE and (missing := libraries.missing()):
        raise Unavailable(libraries.describe_missing(missing))
    files = contents.system_files()
    listed = files.keys() - {contents.LOGROTATE}
    with _changing(root):
        if (root / contents.LOGROTATE).exists():
            del files[contents.LOGROTATE]
        snapshots.activate(root, contents.code())
        _remove(root, _read_manifest(root) - listed)
        manifest = "".join(f"{path}\n" for path in sorted(listed)).encode()
        write_tree(root, {MANIFEST: (manifest, 0o644), **files}, durable=root == _LIVE)


def uninstall(root: Path) -> bool:
    """Undo :func:`install`, and return whether anything was installed.

    Refused while Pacemaker runs a Quorate resource on this node. Data, logs and an edited logrotate rule are kept.
    """
    _refuse_if_packaged(root)
    if not any(os.path.lexists(root / path) for path in (MANIFEST, snapshots.LINK)):
        return False
    files = contents.system_files()
    with _changing(root):
        _refuse_if_active(root)
        rule = root / contents.LOGROTATE
        if rule.exists() and rule.read_bytes() != files[contents.LOGROTATE][0]:
            del files[contents.LOGROTATE]
        _remove(root, files.keys() | _read_manifest(root))
        _remove_generated(root)
    return True


def stage_package(root: Path) -> None:
    """Write the files of the Debian package to the staging directory *root*."""
    with _changing(root):
        write_tree(root, contents.system_files() | below(PACKAGED_CODE, contents.code()))


def configure_package(root: Path) -> None:
    """Activate the unpacked code, for ``postinst``. The package takes over the files of an earlier :func:`install`."""
    with _changing(root):
        snapshots.activate(root, contents.code())
        _remove(root, [MANIFEST])


def deconfigure_package(root: Path) -> None:
    """Undo :func:`configure_package`, for ``prerm``. Refused while Pacemaker runs a Quorate resource on this node."""
    with _changing(root):
        _refuse_if_active(root)
        _remove_generated(root)


@contextmanager
def _changing(root: Path) -> Iterator[None]:
    """Exclude other installers, create world-readable files, and let systemd read the units afterwards."""
    if root == _LIVE and os.geteuid() != 0:
        raise Unavailable("installing or removing the agents needs root")
    umask = os.umask(0o022)
    lock = None
    try:
        root.mkdir(parents=True, exist_ok=True)
        # The lock is a file in /run that only root can open. Any user could lock "/", and so block upgrades.
        lock = os.open("/run/quorate-installer.lock", os.O_CREAT, 0o600) if root == _LIVE else os.open(root, 0)
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    except OSError as error:
        raise Failed(f"{error.filename or root}: {error.strerror}") from error
    finally:
        os.umask(umask)
        if lock is not None:
            os.close(lock)
    if root == _LIVE and os.path.isdir("/run/systemd/system"):
        subprocess.run(["systemctl", "daemon-reload"], check=False)


def _refuse_if_packaged(root: Path) -> None:
    if os.path.exists(root / PACKAGED_CODE / "__init__.py"):
        raise Failed(f"the agents belong to the package {PACKAGE}: use apt-get to upgrade or remove it")


def _refuse_if_active(root: Path) -> None:
    if root == _LIVE and (active := active_resources()):
        raise Failed(
            f"cannot remove the agents while this node runs {', '.join(active)}: a stop would fail, and Pacemaker "
            "would fence the node. Run `crm --wait node standby` first"
        )


def _read_manifest(root: Path) -> set[str]:
    try:
        paths = (root / MANIFEST).read_text(errors="replace").splitlines()
    except FileNotFoundError:
        return set()
    return {path for path in paths if path.startswith("usr/") and ".." not in path and "quorate" in path}


def _remove_generated(root: Path) -> None:
    snapshots.remove_all(root)
    for module in contents.PLUGINS:
        for bytecode in (root / contents.site_directory()).glob(f"__pycache__/{module}.*"):
            bytecode.unlink()
    _remove(root, [MANIFEST])


def _remove(root: Path, paths: Iterable[str]) -> None:
    """Delete *paths*, and those of our own directories that become empty."""
    for name in paths:
        path = root / name
        path.unlink(missing_ok=True)
        if path.parent.name.startswith("quorate"):
            with suppress(OSError):
                path.parent.rmdir()
