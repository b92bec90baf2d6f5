"""The interface through which agents access the host. :class:`RealHost` implements it, and tests use a fake."""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

import _socket
import errno
import os
import time

from quorate.lib.system import addresses
from quorate.lib.system.files import RealFiles, open_log
from quorate.lib.system.paths import resolve

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from subprocess import Popen
    from typing import Protocol, TypedDict

    from quorate.lib.system.listeners import Connection, ListeningSocket

    class Socket(Protocol):
        def settimeout(self, value: float | None, /) -> None: ...
        def shutdown(self, how: int, /) -> None: ...
        def sendall(self, data: bytes, /) -> None: ...
        def recv(self, size: int, /) -> bytes: ...
        def close(self) -> None: ...

    class Clock(Protocol):
        """The subset of the ``time`` module that tests replace with simulated time."""

        def monotonic(self) -> float: ...
        def time(self) -> float: ...
        def sleep(self, seconds: float, /) -> None: ...

    class Files(Protocol):
        """The file system. Changes are on disk when a method returns.

        A missing file raises FileNotFoundError. A refused one raises :class:`quorate.lib.system.paths.UnsafePathError`.
        """

        def read(self, path: str) -> bytes:
            """Read a regular file of at most 4 MiB. Each account that can replace it must be able to read it."""

        def read_secret(self, path: str) -> bytes:
            """Like ``read``, but accept a root-only file in a service user's directory. Never quote the content."""

        def head(self, path: str, size: int) -> bytes:
            """Like ``read``, but return only the first *size* bytes of a file of any length."""

        def write(self, path: str, data: bytes, mode: int = 0o600, *, user: str = "") -> None:
            """Replace *path* atomically with a file owned by *user*. A link at *path* is replaced, not followed.

            Without *user*, the file belongs to the directory's owner, and each account that can replace it can read it.
            """

        def remove(self, path: str) -> None:
            """Remove a file if it exists."""

        def exists(self, path: str) -> bool:
            """False only if *path* is known to be absent: a refused path exists."""

        def executable(self, path: str) -> bool: ...
        def mode(self, path: str) -> int: ...
        def listdir(self, path: str) -> list[str]: ...
        def make_dir(self, path: str, mode: int, user: str = "root") -> None:
            """Create a directory owned by *user*, and its parents. An existing directory is left unchanged."""

        def try_lock(self, path: str) -> Callable[[], None] | None:
            """Create and lock a file in a root-only directory. Return the unlock function, or None if it is locked."""

        def rename(self, old: str, new: str) -> None: ...
        def link(self, path: str) -> str:
            """Return the target of a symbolic link, or "" if it cannot be read."""

        def chown(self, path: str, user: str) -> None:
            """Make *user* and its group the owners of *path*."""

        def tail(self, path: str, lines: int, since: int = 0, *, written_by_root: bool = False) -> list[str]:
            """The last *lines* lines after byte *since*; empty if the file is missing or refused.

            With *written_by_root*, accept root's file in another user's directory, as :meth:`read_secret` does.
            """

        def size(self, path: str) -> int:
            """Return the size in bytes, or 0 if the file is missing."""

        def free(self, path: str) -> int:
            """Return the bytes available to unprivileged users on the file system of *path*."""

        def used_share(self, path: str, reserved: int = 0) -> float:
            """Return the higher of the shares that ``df`` and ``df -i`` show, with *reserved* fewer bytes available."""

        def write_obstacle(self, path: str) -> str:
            """Return "is read-only", "is full" or "has no free inodes" for the file system of *path*, or else ""."""

        def newest(self, directory: str, ignore: tuple[str, ...] = ()) -> float:
            """Return the latest modification time (Unix time) of any file below *directory*, or 0 if it has none.

            Names that begin with one of *ignore* are skipped.
            """

    class Attributes(Protocol):
        """Transient attributes of the cluster's nodes, and the membership that this node sees."""

        def set(self, name: str, value: str) -> None: ...
        def clear(self, name: str) -> None: ...
        def all(self, name: str) -> dict[str, str]:
            """Return ``{node: value}`` for the nodes on which the attribute is set."""

        def members(self) -> frozenset[str]:
            """Names of the nodes in this node's partition."""

        def unmanaged_reason(self, resource: str, node: str) -> str:
            """Why Pacemaker does not manage *resource* on *node* at this moment; empty if it does."""

        def quorate(self) -> bool: ...
        def node(self) -> str:
            """This node's name in the cluster."""

    class _Identity(TypedDict, total=False):
        user: int
        group: int
        extra_groups: list[int]

    class Host(Protocol):
        @property
        def files(self) -> Files: ...
        @property
        def clock(self) -> Clock: ...
        @property
        def attributes(self) -> Attributes: ...
        def use_standalone_attributes(self, node: str) -> None:
            """Replace :attr:`attributes` with an in-memory cluster of only *node*, for use without Pacemaker."""

        def run(
            self,
            argv: Sequence[str],
            *,
            timeout: float,
            user: str = "",
            env: Mapping[str, str] | None = None,
            stdin: bytes = b"",
        ) -> Result: ...
        def spawn(self, argv: Sequence[str], *, user: str, env: Mapping[str, str], log: str, cwd: str) -> int: ...
        def exit_status(self, pid: int) -> int | None:
            """Return a spawned child's exit status (negative for a signal), or None if it is running or unknown."""

        def kill(self, pid: int, signal: int) -> None:
            """Send a signal, ignoring a process that has already exited."""

        def user_id(self, user: str) -> int | None:
            """Return the uid that :meth:`spawn` would use for *user*, or None if there is no such account."""

        def file_id(self, path: str) -> str:
            """Return device and inode of *path* in the format of ``/proc/locks``, or "" if it is inaccessible."""

        def listeners(self, port: int) -> list[ListeningSocket]:
            """Return the TCP sockets that listen on *port*."""

        def tcp_connections(self) -> list[Connection]:
            """Return the established TCP connections."""

        def nftables_snapshot(self, table: str) -> bytes:
            """Return a value that changes with the rules of the inet *table*, and is empty if it has none."""

        def call_with_timeout(self, function: Callable[[], object], seconds: float) -> None:
            """Call *function* in the main thread. Interrupt it and raise TimeoutError after *seconds*."""

        def connect(self, address: str | tuple[str, int], timeout: float) -> Socket:
            """Connect to a UNIX socket path or a (host, port) pair, over IPv4 or IPv6. Raises OSError."""


class Result:
    """The exit status, stdout and stderr of a command. *rc* is TIMED_OUT if it was killed at its timeout."""

    __slots__ = ("err", "out", "rc")

    def __init__(self, rc: int, out: str, err: str) -> None:
        self.rc = rc
        self.out = out
        self.err = err

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Result) and (self.rc, self.out, self.err) == (other.rc, other.out, other.err)

    def __hash__(self) -> int:
        return hash((self.rc, self.out, self.err))

    def __repr__(self) -> str:
        return f"Result({self.rc}, {self.out!r}, {self.err!r})"

    def summary(self) -> str:
        """Return the last 600 characters of stderr, or else of stdout, on one line, for use in an error message."""
        return " ".join((self.err.strip() or self.out.strip()).split())[-600:] or f"exit code {self.rc} and no message"

    def last_line(self) -> str:
        """Return the last line of stderr, or else of stdout, for use in an error message."""
        lines = [line for line in (self.err or self.out).splitlines() if line.strip()]
        return lines[-1].strip() if lines else f"exit status {self.rc} and no message"


TIMED_OUT = 124
# Seconds to wait for a killed command. Without CPU time, or with a hung disk, its exit could outlast the action.
_EXIT_WAIT = 1.0


class _Interrupted(BaseException):
    """Raised by the timer of ``call_with_timeout``. The interrupted code must not be able to catch it by accident."""


class RealHost:
    """The machine the agent runs on."""

    __slots__ = ("_attributes", "_children", "_files")

    def __init__(self) -> None:
        self._files = RealFiles()
        self._attributes: Attributes | None = None
        self._children: dict[int, Popen[bytes]] = {}

    @property
    def files(self) -> RealFiles:
        return self._files

    @property
    def clock(self) -> Clock:
        return time

    @property
    def attributes(self) -> Attributes:
        if self._attributes is None:
            from quorate.lib.system.attributes import ClusterAttributes

            self._attributes = ClusterAttributes(self)
        return self._attributes

    def use_standalone_attributes(self, node: str) -> None:
        from quorate.lib.system.standalone import StandaloneAttributes

        self._attributes = StandaloneAttributes(node)

    def run(
        self,
        argv: Sequence[str],
        *,
        timeout: float,
        user: str = "",
        env: Mapping[str, str] | None = None,
        stdin: bytes = b"",
    ) -> Result:
        """Run a command and wait for it. After *timeout* seconds, kill its process group and return TIMED_OUT."""
        import signal
        import subprocess

        # Popen waits for the child's exec, which can take seconds on an overloaded node.
        expires = time.monotonic() + timeout
        try:
            process = subprocess.Popen(
                argv,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                env=None if env is None else dict(env),
                cwd="/" if user else None,
                start_new_session=True,
                **_as_user(user),
            )
        except KeyError:
            return Result(126, "", f"{argv[0]}: user {user} does not exist")
        except FileNotFoundError:
            return Result(127, "", f"{argv[0]}: not found")
        except OSError as error:
            return Result(126, "", f"{argv[0]}: {error.strerror}")
        try:
            out, err = process.communicate(stdin, timeout=max(0.0, expires - time.monotonic()))
        except subprocess.TimeoutExpired:
            try:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait(_EXIT_WAIT)
            except (ProcessLookupError, subprocess.TimeoutExpired):
                pass
            return Result(TIMED_OUT, "", f"{argv[0]} timed out after {timeout:.1f} s")
        except _Interrupted:
            self.kill(-process.pid, signal.SIGKILL)
            raise
        finally:
            for pipe in (process.stdin, process.stdout, process.stderr):
                if pipe:
                    pipe.close()
        return Result(process.returncode, out.decode("utf-8", "replace"), err.decode("utf-8", "replace"))

    def spawn(self, argv: Sequence[str], *, user: str, env: Mapping[str, str], log: str, cwd: str) -> int:
        """Start a daemon in a new session with raised limits, append its output to *log*, and return its pid."""
        import subprocess

        from quorate.lib.system.limits import raise_limits

        raise_limits()
        # Resolve the working directory safely first, because Popen changes into it before it drops root's privileges.
        with resolve(f"{cwd}/") as directory, open(open_log(log, create=True), "ab") as sink:
            os.set_blocking(sink.fileno(), True)
            process = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=sink,
                stderr=sink,
                env=dict(env),
                cwd=directory.alias,
                start_new_session=True,
                umask=0o027,
                **_as_user(user),
            )
        self._children[process.pid] = process
        return process.pid

    def exit_status(self, pid: int) -> int | None:
        if pid not in self._children:
            return None
        try:
            done, status = os.waitpid(pid, os.WNOHANG)
        except ChildProcessError:
            return None
        if not done:
            return None
        del self._children[pid]
        return os.waitstatus_to_exitcode(status)

    def kill(self, pid: int, signal: int) -> None:
        try:
            os.kill(pid, signal)
        except ProcessLookupError:
            pass

    def user_id(self, user: str) -> int | None:
        if not user or user == "root":
            return os.geteuid()
        import pwd

        try:
            return pwd.getpwnam(user).pw_uid
        except (KeyError, ValueError):
            return None

    def file_id(self, path: str) -> str:
        try:
            with resolve(path, trust_root_entries=True) as file:
                file.require_access(os.W_OK)
                status = file.status
        except (OSError, ValueError):
            return ""
        return f"{os.major(status.st_dev):02x}:{os.minor(status.st_dev):02x}:{status.st_ino}"

    def listeners(self, port: int) -> list[ListeningSocket]:
        from quorate.lib.system.listeners import query

        return query(port)

    def tcp_connections(self) -> list[Connection]:
        from quorate.lib.system.listeners import connections

        return connections()

    def nftables_snapshot(self, table: str) -> bytes:
        from quorate.lib.system.nftables import snapshot

        return snapshot(table)

    def call_with_timeout(self, function: Callable[[], object], seconds: float) -> None:
        import signal

        def interrupt(*_: object) -> None:
            raise _Interrupted

        handler = signal.signal(signal.SIGALRM, interrupt)
        timer = signal.getitimer(signal.ITIMER_REAL)
        try:
            try:
                signal.setitimer(signal.ITIMER_REAL, seconds)
                function()
            finally:
                signal.setitimer(signal.ITIMER_REAL, 0)
        except _Interrupted:
            raise TimeoutError(f"timed out after {seconds:.1f} s") from None
        finally:
            signal.signal(signal.SIGALRM, handler)
            signal.setitimer(signal.ITIMER_REAL, *timer)

    def connect(self, address: str | tuple[str, int], timeout: float) -> Socket:
        if isinstance(address, str):
            # Trust an entry that root owns, because HAProxy creates its admin socket as root, in a directory of
            # HAProxy's own account.
            with resolve(address, trust_root_entries=True) as server:
                # The server sees root's credentials, so a link must not lead to another user's server.
                server.require_ownership()
                return _connect(_socket.AF_UNIX, server.alias, timeout)
        candidates = addresses.lookup(address[0])
        errors = []
        for candidate in candidates:
            try:
                return _connect(addresses.family(candidate), (candidate, address[1]), timeout / len(candidates))
            except OSError as error:
                errors.append(error)
        raise errors[0]


def _connect(family: int, address: str | tuple[str, int], timeout: float) -> Socket:
    # Importing the C module `_socket` costs a sixth as much as importing `socket`.
    sock = _socket.socket(family, _socket.SOCK_STREAM)
    try:
        sock.settimeout(timeout)
        sock.connect(address)
    except TimeoutError:
        sock.close()
        raise OSError(errno.ETIMEDOUT, "connection timed out") from None
    except BaseException:
        sock.close()
        raise
    return sock


def _as_user(user: str) -> _Identity:
    """Return the Popen arguments that switch to *user* and its groups. Empty for "root" or "". Raises KeyError."""
    if not user or user == "root":
        return {}
    import grp
    import pwd

    entry = pwd.getpwnam(user)
    groups = [g.gr_gid for g in grp.getgrall() if user in g.gr_mem]
    return {"user": entry.pw_uid, "group": entry.pw_gid, "extra_groups": groups}
