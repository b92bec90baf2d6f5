"""Path resolution for root in directories that other users can write to.

A user who can write to a directory decides what its names refer to: a symbolic link, a hard link, a FIFO, or a file of
root's that was renamed. The rule is that root accesses such a file only if that user could access it too.
Such a user is called a *controller* of the path.

Each component is opened with ``O_PATH | O_NOFOLLOW`` relative to the previous one. Checks and I/O use those
descriptors, so replacing a component between a check and its use has no effect. Only mode bits grant access, not ACLs.
"""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

import errno
import os
import stat

# A uid and a gid, at most one of which is set: a user, any member of a group, or anyone.
Principal = tuple[int, int]
UNSET = -1
MAX_SYMLINKS = 40
# Open flags that hold an inode without opening it for I/O or following a symbolic link.
# Only Linux has O_PATH. Other workstations import this module with the agents' declarations, but cannot call resolve().
PIN = getattr(os, "O_PATH", 0) | os.O_NOFOLLOW
# Permissions here depend on who opens a file, not only on its mode.
KERNEL_FILE_SYSTEMS = ("/proc", "/sys")


class UnsafePathError(PermissionError):
    """Access was refused. This does not mean that the file is absent."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(errno.EACCES, f"Unsafe path: {reason}", path)


class Resolved:
    """An inode that is held by an ``O_PATH`` descriptor until the ``with`` block ends.

    Attributes:
        path: The requested path, for messages.
        controllers: The unprivileged principals who could have made *path* lead to this inode.
    """

    __slots__ = ("controllers", "fd", "path", "status")

    def __init__(self, path: str, fd: int, controllers: set[Principal]) -> None:
        self.path = path
        self.fd = fd
        self.status = os.fstat(fd)
        self.controllers = controllers

    def __enter__(self) -> Resolved:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        os.close(self.fd)
        if isinstance(error, OSError) and error.errno and not _is_full_path(error.filename):
            error.filename = self.path

    @property
    def alias(self) -> str:
        """A path to exactly this inode, for calls that do not accept a descriptor."""
        return f"/proc/self/fd/{self.fd}"

    def require_access(self, access: int) -> None:
        """Raise UnsafePathError unless every controller has *access* (``os.R_OK``, ``os.W_OK``, ``os.X_OK``)."""
        _require_access(self.path, self.status, self.controllers, access)

    def require_ownership(self) -> None:
        """Raise UnsafePathError unless every controller owns the inode."""
        for principal in self.controllers:
            if principal[0] != self.status.st_uid:
                raise UnsafePathError(
                    self.path, f"{_describe(principal)} can redirect this path but does not own its target"
                )

    def require_file(self, access: int) -> None:
        """Raise UnsafePathError unless this is a regular file to which every controller has *access*."""
        if not stat.S_ISREG(self.status.st_mode):
            raise UnsafePathError(self.path, "not a regular file")
        self.require_access(access)


def resolve(path: str, *, trust_root_entries: bool = False) -> Resolved:
    """Follow *path* to its inode without opening that for I/O.

    Args:
        path: Absolute, or relative to the working directory. A trailing slash says that a directory is expected.
        trust_root_entries: Assume that no other user has renamed the files and links that root owns.

    Raises:
        UnsafePathError: The path leads through a directory that one of its controllers cannot enter.
        OSError: As for ``os.stat``.
    """
    if not hasattr(os, "O_PATH"):
        raise UnsafePathError(path, "it can be checked only on Linux")
    if not path or path.startswith("/proc/") or path in ("/dev/stdout", "/dev/stderr"):
        # Users own /proc/PID but cannot change its entries, and only the kernel can follow the links in it.
        return Resolved(path, os.open(path, os.O_PATH), set())
    pending = _components(path if path.startswith("/") else f"{os.getcwd()}/{path}")
    link_controllers: set[Principal] = set()
    controllers: set[Principal] = set()
    links = 0
    fd = os.open("/", PIN)
    try:
        parent = os.fstat(fd)
        while pending:
            name = pending.pop()
            child = os.open(name, PIN, dir_fd=fd)
            try:
                entry = os.fstat(child)
                controllers = set()
                if name not in ("/", ".."):
                    last = not pending and not path.endswith("/")
                    controllers = _entry_controllers(parent, entry, last, trust_root_entries)
                if stat.S_ISLNK(entry.st_mode):
                    links += 1
                    if links > MAX_SYMLINKS:
                        raise UnsafePathError(path, "too many levels of symbolic links")
                    link_controllers |= controllers
                    target = os.readlink("", dir_fd=child)
                    pending += _components(target) + (["/"] if target.startswith("/") else [])
                    continue
                if stat.S_ISDIR(entry.st_mode):
                    _require_access(path, entry, controllers | link_controllers, os.X_OK)
                    controllers = set()
                if link_controllers and _is_on_kernel_file_system(entry):
                    raise UnsafePathError(path, "an unprivileged user's link leads to /proc or /sys")
                fd, child = child, fd
                parent = entry
            finally:
                os.close(child)
        return Resolved(path, fd, controllers | link_controllers)
    except BaseException as error:
        os.close(fd)
        if isinstance(error, OSError):
            error.filename = path
        raise


def is_trusted(uid: int) -> bool:
    """Whether *uid* is root or the user of this process."""
    return uid == 0 or uid == os.geteuid()


def shared_writer(directory: os.stat_result) -> Principal | None:
    """Return the accounts, apart from the owner, that can replace any entry of *directory*."""
    if directory.st_mode & stat.S_ISVTX:
        return None
    if directory.st_mode & stat.S_IWOTH:
        return (UNSET, UNSET)
    if directory.st_mode & stat.S_IWGRP and directory.st_gid not in (0, os.getegid()):
        return (UNSET, directory.st_gid)
    return None


def _entry_controllers(parent: os.stat_result, entry: os.stat_result, last: bool, trust_root: bool) -> set[Principal]:
    """Return the accounts that could have put *entry* into the directory *parent* to gain access through it."""
    owner = set() if is_trusted(parent.st_uid) else {(parent.st_uid, UNSET)}
    if not owner and not parent.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
        return set()
    privileged = is_trusted(entry.st_uid)
    if stat.S_ISDIR(entry.st_mode):
        # Only the parent's owner can have put a directory here, by exchanging it with a sibling. Moving a directory in
        # from another parent needs write access to the moved directory.
        return owner if privileged and not trust_root else set()
    if stat.S_ISLNK(entry.st_mode) and not privileged:
        return owner | {(entry.st_uid, UNSET)}
    shared = shared_writer(parent)
    # A hard link does not record who created it, so count everyone who could have.
    if entry.st_nlink > 1 and (privileged or not owner):
        return (owner | {shared}) if shared else (owner or {(UNSET, UNSET)})
    if privileged and trust_root:
        return set()
    # In a directory that several accounts can write to, trust root's links except as the last component of the path.
    # Ubuntu's /var/log is such a group-writable directory.
    return owner | {shared} if shared and privileged and last else owner


def _require_access(path: str, status: os.stat_result, principals: set[Principal], access: int) -> None:
    for principal in principals:
        if not _has_access(principal, status, access):
            verb = "write to" if access & os.W_OK else "read"
            raise UnsafePathError(path, f"{_describe(principal)} can redirect this path but cannot {verb} its target")


def _has_access(principal: Principal, status: os.stat_result, access: int) -> bool:
    uid, gid = principal
    if uid == status.st_uid:
        return True
    as_member = status.st_mode >> 3 & access == access
    as_other = status.st_mode & access == access
    if as_member == as_other:
        return as_other
    return as_member if status.st_gid in ([gid] if uid == UNSET else _groups(uid)) else as_other


def _groups(uid: int) -> list[int]:
    import pwd

    try:
        entry = pwd.getpwuid(uid)
    except KeyError:
        return []
    return os.getgrouplist(entry.pw_name, entry.pw_gid)


def _describe(principal: Principal) -> str:
    uid, gid = principal
    if uid != UNSET:
        return f"uid {uid}"
    return f"gid {gid}" if gid != UNSET else "any user"


def _components(path: str) -> list[str]:
    """The names in *path*, last first."""
    return [name for name in reversed(path.split("/")) if name not in ("", ".")]


def _is_on_kernel_file_system(status: os.stat_result) -> bool:
    return any(os.path.ismount(top) and os.stat(top).st_dev == status.st_dev for top in KERNEL_FILE_SYSTEMS)


def _is_full_path(name: object) -> bool:
    return isinstance(name, str) and name.startswith("/") and not name.startswith("/proc/self/fd/")
