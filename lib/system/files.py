"""File access for code that runs as root: safe in service users' directories, and durable across a power loss.

:mod:`quorate.lib.system.paths` decides what may be accessed. ``quorate.lib.system.host.Files`` documents the methods.
"""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

import errno
import os
import stat

from quorate.lib.system.paths import PIN, UNSET, Resolved, UnsafePathError, is_trusted, resolve, shared_writer

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

CHUNK_SIZE = 64 * 1024
MAX_FILE_SIZE = 4 * 1024 * 1024
# For root's own files, which grow with the installation.
MAX_LARGE_FILE_SIZE = 256 * 1024 * 1024
MAX_ENTRIES = 500_000
MAX_DEPTH = 16
# Free bytes below which a file system counts as full. Some refuse writes before their last block is used.
FULL_BELOW = 256 * 1024
# Free inodes below which a file system counts as full. Temporary files keep taking and freeing a few.
FEWEST_INODES = 5


class RealFiles:
    """The file system of this host."""

    __slots__ = ()

    def read(self, path: str) -> bytes:
        with resolve(path) as file:
            return _read_all(file, MAX_LARGE_FILE_SIZE if path.startswith("/proc/") else MAX_FILE_SIZE)

    def read_secret(self, path: str) -> bytes:
        with resolve(path, trust_root_entries=True) as file:
            return _read_all(file, MAX_FILE_SIZE if file.controllers else MAX_LARGE_FILE_SIZE)

    def head(self, path: str, size: int) -> bytes:
        with resolve(path) as file:
            return _read(file, size)

    def tail(self, path: str, lines: int, since: int = 0, *, written_by_root: bool = False) -> list[str]:
        try:
            with resolve(path, trust_root_entries=written_by_root) as file:
                end = file.status.st_size
                data = _read(file, CHUNK_SIZE, max(end - CHUNK_SIZE, since if since <= end else 0, 0))
        except OSError:
            return []
        return [line for line in data.decode("utf-8", "replace").splitlines() if line.strip()][-lines:]

    def write(self, path: str, data: bytes, mode: int = 0o600, *, user: str = "") -> None:
        with _writable_parent(path) as parent:
            uid, gid, mode = (*_ids(user), mode) if user else _inherited_access(parent.status, mode)
            temporary = f".{int.from_bytes(os.urandom(8), 'big')}.new"
            fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent.fd)
            try:
                while data:
                    data = data[os.write(fd, data) :]
                os.fchmod(fd, mode)
                os.fchown(fd, uid, gid)
                os.fsync(fd)
                os.rename(temporary, _name(path), src_dir_fd=parent.fd, dst_dir_fd=parent.fd)
            except OSError:
                try:
                    os.unlink(temporary, dir_fd=parent.fd)
                except OSError:
                    pass
                raise
            finally:
                os.close(fd)
            _sync(parent)

    def remove(self, path: str) -> None:
        try:
            with _writable_parent(path) as parent:
                os.unlink(_name(path), dir_fd=parent.fd)
                _sync(parent)
        except FileNotFoundError:
            pass

    def try_lock(self, path: str) -> Callable[[], None] | None:
        import fcntl

        with _writable_parent(path) as parent:
            fd = os.open(_name(path), os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600, dir_fd=parent.fd)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(fd)
            return None
        return lambda: os.close(fd)

    def rename(self, old: str, new: str) -> None:
        with _writable_parent(new) as target, _writable_parent(old) as source:
            os.rename(_name(old), _name(new), src_dir_fd=source.fd, dst_dir_fd=target.fd)
            _sync(target)
            if not os.path.samestat(source.status, target.status):
                _sync(source)

    def make_dir(self, path: str, mode: int, user: str = "root") -> None:
        try:
            _require_directory(path)
            return
        except FileNotFoundError:
            owner = None if user == "root" else _ids(user)
            if _parent(path) == path:
                raise
        self.make_dir(_parent(path), 0o755)
        with _writable_parent(path) as parent:
            try:
                os.mkdir(_name(path), mode, dir_fd=parent.fd)
            except FileExistsError:
                _require_directory(path)
                return
            with Resolved(path, os.open(_name(path), PIN | os.O_DIRECTORY, dir_fd=parent.fd), set()) as made:
                if owner or stat.S_IMODE(made.status.st_mode) != mode:
                    replaceable = not is_trusted(parent.status.st_uid) or shared_writer(parent.status)
                    if replaceable and (not is_trusted(made.status.st_uid) or _list(made)):
                        raise UnsafePathError(path, "the directory was replaced while it was being created")
                    os.chmod(made.alias, mode)
                    if owner:
                        os.chown(made.alias, *owner)
                _sync(made)
            _sync(parent)

    def chown(self, path: str, user: str) -> None:
        with resolve(path) as file:
            file.require_file(os.W_OK)
            file.require_ownership()
            os.chown(file.alias, *_ids(user))
            _sync(file)

    def exists(self, path: str) -> bool:
        try:
            _status(path)
        except ValueError:
            return False
        except OSError as error:
            return error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ENAMETOOLONG)
        return True

    def executable(self, path: str) -> bool:
        return os.path.isfile(path) and os.access(path, os.X_OK)

    def mode(self, path: str) -> int:
        return stat.S_IMODE(_status(path).st_mode)

    def size(self, path: str) -> int:
        try:
            return _status(path).st_size
        except OSError:
            return 0

    def free(self, path: str) -> int:
        with resolve(f"{path}/") as resolved:
            usage = os.statvfs(resolved.fd)
        return usage.f_bavail * usage.f_frsize

    def used_share(self, path: str, reserved: int = 0) -> float:
        with resolve(f"{path}/") as resolved:
            usage = os.statvfs(resolved.fd)
        used = (usage.f_blocks - usage.f_bfree) * usage.f_frsize
        usable = used + max(0, usage.f_bavail * usage.f_frsize - reserved)
        # A file system without a size limit reports a total of 0.
        space = used / usable if usable else 0.0
        inodes = 1 - usage.f_favail / usage.f_files if usage.f_files else 0.0
        return max(space, inodes)

    def write_obstacle(self, path: str) -> str:
        with resolve(f"{path}/") as resolved:
            usage = os.statvfs(resolved.fd)
        if usage.f_flag & os.ST_RDONLY:
            return "is read-only"
        # A file system without a limit on blocks or inodes reports a total of 0 for them.
        if usage.f_blocks and usage.f_bavail * usage.f_frsize < FULL_BELOW:
            return "is full"
        return "has no free inodes" if usage.f_files and usage.f_favail < FEWEST_INODES else ""

    def link(self, path: str) -> str:
        try:
            with resolve(_parent(path)) as parent:
                return os.readlink(_name(path), dir_fd=parent.fd)
        except OSError:
            return ""

    def listdir(self, path: str) -> list[str]:
        with resolve(f"{path}/") as directory:
            return _list(directory)

    def newest(self, directory: str, ignore: tuple[str, ...] = ()) -> float:
        remaining = MAX_ENTRIES

        def scan(resolved: Resolved, depth: int) -> float:
            nonlocal remaining
            if not stat.S_ISDIR(resolved.status.st_mode):
                return resolved.status.st_mtime if depth else 0.0
            names = [name for name in _list(resolved) if not name.startswith(ignore)]
            remaining -= len(names)
            if remaining < 0 or depth > MAX_DEPTH:
                raise UnsafePathError(directory, "the directory tree is too large")
            latest = 0.0
            for name in names:
                try:
                    with Resolved(directory, os.open(name, PIN, dir_fd=resolved.fd), resolved.controllers) as child:
                        latest = max(latest, scan(child, depth + 1))
                except FileNotFoundError:
                    pass
            return latest

        try:
            with resolve(f"{directory}/") as top:
                # Scan only a directory to which the users who control its path can write. Otherwise a user's link to /
                # could make an action scan the whole host.
                top.require_access(os.W_OK)
                return scan(top, 0)
        except (FileNotFoundError, NotADirectoryError):
            return 0.0


def open_log(path: str, *, create: bool = False) -> int:
    """Open *path* for appending and return the descriptor. Raises OSError instead of waiting for a FIFO's reader."""
    flags = os.O_WRONLY | os.O_APPEND | os.O_NONBLOCK | os.O_NOCTTY
    if create and not RealFiles().exists(path):
        with _writable_parent(path) as parent:
            uid, gid, mode = _inherited_access(parent.status, 0o640, os.R_OK | os.W_OK)
            fd = os.open(_name(path), flags | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent.fd)
            try:
                os.fchmod(fd, mode)
                os.fchown(fd, uid, gid)
            finally:
                os.close(fd)
    with resolve(path) as file:
        # Require a regular file only if another user controls the path. Root may direct a log to /dev/null or to a
        # terminal.
        if file.controllers or not is_trusted(file.status.st_uid):
            file.require_file(os.W_OK)
        return os.open(file.alias, flags)


def _read(file: Resolved, size: int, offset: int = 0) -> bytes:
    file.require_file(os.R_OK)
    # Without O_NONBLOCK the owner could delay the open by holding a lease: see fcntl(2).
    fd = os.open(file.alias, os.O_RDONLY | os.O_NONBLOCK)
    try:
        if offset:
            os.lseek(fd, offset, os.SEEK_SET)
        chunks = []
        while size and (chunk := os.read(fd, min(size, CHUNK_SIZE))):
            chunks.append(chunk)
            size -= len(chunk)
        return b"".join(chunks)
    finally:
        os.close(fd)


def _read_all(file: Resolved, limit: int) -> bytes:
    if file.status.st_size > limit or len(data := _read(file, limit + 1)) > limit:
        raise UnsafePathError(file.path, f"the file is larger than {limit >> 20} MiB")
    return data


def _list(directory: Resolved) -> list[str]:
    directory.require_access(os.R_OK)
    names = []
    with os.scandir(directory.alias) as entries:
        for entry in entries:
            names.append(entry.name)
            if len(names) > MAX_ENTRIES:
                raise UnsafePathError(directory.path, f"the directory has more than {MAX_ENTRIES} entries")
    return names


def _status(path: str) -> os.stat_result:
    with resolve(path, trust_root_entries=True) as resolved:
        return resolved.status


def _require_directory(path: str) -> None:
    with resolve(path and f"{path}/") as resolved:
        if not stat.S_ISDIR(resolved.status.st_mode):
            raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path)


def _writable_parent(path: str) -> Resolved:
    """Resolve the directory that contains *path*, for changing that entry."""
    parent = resolve(_parent(path) + "/")
    parent.path = path
    try:
        parent.require_access(os.W_OK)
        if parent.status.st_mode & stat.S_ISVTX:
            parent.require_ownership()
    except OSError:
        os.close(parent.fd)
        raise
    return parent


def _inherited_access(directory: os.stat_result, mode: int, access: int = os.R_OK) -> tuple[int, int, int]:
    """Return the uid, gid and mode that give *access* to the accounts that can replace a file in *directory*.

    Without that access, a later read would refuse the new file, because the file would look like a secret of root that
    one of those accounts has renamed.
    """
    if not is_trusted(directory.st_uid):
        return directory.st_uid, directory.st_gid, mode
    shared = shared_writer(directory)
    if shared is None:
        return UNSET, UNSET, mode
    return UNSET, shared[1], mode | access << 3 | (access if shared[1] == UNSET else 0)


def _sync(resolved: Resolved) -> None:
    fd = os.open(resolved.alias, os.O_RDONLY | os.O_NONBLOCK)
    try:
        os.fsync(fd)
    except OSError as error:
        # Some file systems do not support fsync on directories.
        if error.errno != errno.EINVAL:
            raise
    finally:
        os.close(fd)


def _ids(user: str) -> tuple[int, int]:
    import pwd

    entry = pwd.getpwnam(user)
    return entry.pw_uid, entry.pw_gid


def _parent(path: str) -> str:
    return os.path.dirname(path.rstrip("/")) or "."


def _name(path: str) -> str:
    return os.path.basename(path.rstrip("/"))
