"""Maintain the output directory: ``secrets/``, which a render extends, and ``nodes/``, which it replaces."""

from __future__ import annotations

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from quorate.admin.workstation.nodeconfig import rabbitmq
from quorate.admin.workstation.nodeconfig.corosync import KEY_SECRET
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, Rendered, render
from quorate.admin.workstation.nodeconfig.secrets import ANY_BROKER, GENERATION, NODE_IDS, Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.model import Topology
from quorate.lib.errors import Problem
from quorate.lib.scripts import read_script

PLAY = "hypervisors.yaml"
"""The Ansible play in ``nodes`` that installs the hypervisors' files."""

FORMAT = 1
"""The version of the site directory. Increase it if an earlier release would misread a file."""

FORMAT_FILE = ".format"
"""The file that records FORMAT. It is stored among the secrets, so that every copy and backup of them includes it.

A site directory of version 0.4.0 lacks this file.
"""
_IGNORE = ".gitignore"
_IGNORE_ALL = b"# Written by `quorate config render`. This directory contains secrets.\n*\n"
"""The content of ``.gitignore``. It also marks a ``nodes`` directory as rendered by Quorate, and so safe to replace."""
_WRITTEN_LAST = ("/0", ".crt", KEY_SECRET)
"""The suffixes of the secrets that are written last.

Corosync's key must follow the CA: a site that has this key but no CA counts as one that was set up without TLS.
"""


def render_to(topology: Topology, directory: Path, *, offline: bool = False) -> tuple[Rendered, list[str]]:
    """Render *topology* into *directory*, and return the result and the names of the newly generated secrets.

    Everything is readable only by the current user. Concurrent calls wait for each other. *offline* says that the
    machines have not been examined, so a new broker gets the queues that every version of RabbitMQ replicates.

    Raises:
        Problem: Rendering or writing failed. *directory* is then as it was before.
    """
    try:
        with ExitStack() as lock, ExitStack() as undo:
            _make_directory(directory, undo)
            fcntl.flock(lock.enter_context(_opened(directory)), fcntl.LOCK_EX)
            nodes = directory / "nodes"
            store = directory / "secrets"
            _require_ours(nodes)
            existing = read_secrets(store)
            secrets = Secrets(existing, str(store))
            has_used_broker = existing.keys() >= {KEY_SECRET, rabbitmq.PASSWORD_SECRET}
            if offline and not has_used_broker and "rabbitmq" in Site(topology).services:
                secrets.file(ANY_BROKER, bytes)
            rendered = render(topology, secrets)
            with tempfile.TemporaryDirectory(prefix=".render-", dir=directory) as temporary:
                staging = Path(temporary)
                _write_nodes(staging / "new", rendered)
                if HYPERVISORS in rendered.files or topology.compute.settings:
                    _write_play(staging / "new", topology)
                for name, value in ({_IGNORE: _IGNORE_ALL, FORMAT_FILE: b"%d\n" % FORMAT} | secrets.generated).items():
                    if name not in existing:
                        _add_secret(store / name, value, undo)
                    elif name in secrets.generated:
                        _replace_certificate(store / name, value, staging / "certificates" / name, undo)
                _restrict(store, existing)
                _swap(nodes, staging / "new", staging / "old")
                undo.pop_all()
    except OSError as error:
        path = error.filename2 or error.filename or directory
        raise Problem(f"cannot use {path} ({error.strerror or error})") from None
    return rendered, sorted(name for name in secrets.generated if not name.startswith((NODE_IDS, ANY_BROKER)))


def replace_secrets(directory: Path, values: Mapping[str, bytes]) -> None:
    """Make *values* the content of the secrets directory in *directory*, and flush it to disk. Raises OSError.

    Each file is replaced atomically, in an order that leaves a usable directory after an interruption: new accounts
    are named before their passwords change, a staged Fernet key becomes the primary before it is replaced, and no
    certificate remains without its key. A new subdirectory, such as a CA or a key repository, appears as a whole.
    """
    store = directory / "secrets"
    staging = directory / ".new-secrets"
    existing = read_secrets(store)
    changed = [name for name, value in values.items() if existing.get(name) != value]
    removed = existing.keys() - values.keys() - {FORMAT_FILE}
    if staging.exists():
        shutil.rmtree(staging)
    with ExitStack() as undo:
        _make_directory(store, undo)
        for name, value in ({_IGNORE: _IGNORE_ALL} | {name: values[name] for name in changed}).items():
            _add_secret(staging / name, value, undo)
        undo.pop_all()
    for name in (*changed, *removed):
        if name.endswith(".crt"):
            (store / name).unlink(missing_ok=True)
    ordered = sorted(changed, key=lambda name: (name != GENERATION, name.endswith(_WRITTEN_LAST), name))
    for name in dict.fromkeys(name if (store / name).parent.is_dir() else name.partition("/")[0] for name in ordered):
        (staging / name).rename(store / name)
        with _opened((store / name).parent) as descriptor:
            os.fsync(descriptor)
    for name in removed:
        (store / name).unlink(missing_ok=True)
    shutil.rmtree(staging)


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _make_directory(path: Path, undo: ExitStack) -> None:
    if not path.is_dir():
        _make_directory(path.parent, undo)
        path.mkdir(mode=0o700, exist_ok=True)
        undo.callback(path.rmdir)


def _require_ours(nodes: Path) -> None:
    marker = nodes / _IGNORE
    if os.path.lexists(nodes) and not (marker.is_file() and marker.read_bytes() == _IGNORE_ALL):
        raise Problem(f"{nodes} was not written by this command; move it away or choose another output directory")


def read_secrets(store: Path) -> dict[str, bytes]:
    """Return the files in the secrets directory *store*, which need not exist, by relative name.

    Raises OSError, or Problem if a later release has written the site. Every use of a site begins with this function.
    """
    _require_known_format(store / FORMAT_FILE)
    entries = list(store.iterdir()) if store.exists() else []
    paths = [path for entry in entries for path in (entry.iterdir() if entry.is_dir() else [entry])]
    return {str(path.relative_to(store)): path.read_bytes() for path in paths if path.is_file()}


def _require_known_format(path: Path) -> None:
    if not path.exists():
        return
    text = path.read_bytes().strip()
    if not (text.isdigit() and len(text) < 10):
        raise Problem(f"{path} must contain the version of the site directory, such as {FORMAT}. Restore that file")
    if int(text) > FORMAT:
        raise Problem(
            f"the site directory {path.parent.parent} has format {int(text)}, but this Quorate reads only up to "
            f"{FORMAT}, so nothing was changed. Update Quorate on this workstation"
        )


def _restrict(store: Path, existing: dict[str, bytes]) -> None:
    """Remove the access of group and others from the secrets, including supplied ones. Symbolic links are skipped."""
    for path in (store, *(store / name for name in existing)):
        if not path.is_symlink() and (mode := path.stat().st_mode) & 0o077:
            path.chmod(mode & 0o700)


def _write_nodes(root: Path, rendered: Rendered) -> None:
    root.mkdir(mode=0o700)
    _write(root / _IGNORE, _IGNORE_ALL)
    for host, files in rendered.files.items():
        _write(root / host / "install.sh", install_script(host, files))
        for file in files:
            _write(root / host / "files" / file.path.lstrip("/"), file.content)


def _write_play(root: Path, topology: Topology) -> None:
    names = [PLAY]
    services = {service.name for service in topology.services}
    if services >= {"keystone", "placement", "nova-api", "nova-conductor", "nova-scheduler"}:
        names.append("await_discovery.py")
    for name in names:
        _write(root / name, read_script(__name__, name).encode())


def _write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as stream:
        stream.write(content)


def _add_secret(path: Path, value: bytes, undo: ExitStack) -> None:
    """Create the secret file *path*, and flush it to disk because it cannot be generated again. Fails if it exists."""
    _make_directory(path.parent, undo)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as stream:
        undo.callback(path.unlink)
        stream.write(value)
        stream.flush()
        os.fsync(stream.fileno())
    with _opened(path.parent) as descriptor:
        os.fsync(descriptor)


def _replace_certificate(path: Path, value: bytes, temporary: Path, undo: ExitStack) -> None:
    undo.callback(path.write_bytes, path.read_bytes())
    _write(temporary, value)
    temporary.rename(path)


def _swap(target: Path, new: Path, old: Path) -> None:
    with ExitStack() as undo:
        if target.exists():
            target.rename(old)
            undo.callback(old.rename, target)
        new.rename(target)
        undo.pop_all()
