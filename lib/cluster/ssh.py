"""The :class:`~quorate.lib.cluster.remote.Remote` that uses the OpenSSH client, and so the operator's ssh_config.

The exit code of ssh cannot tell a command's own failure from that of the connection or of sudo, and login scripts can
add to the output. So a wrapper on the node frames the command's output with a random marker, and puts the exit code
into the closing frame. A missing opening frame means that the login has failed. A missing closing frame means that the
connection was lost.
"""

from __future__ import annotations

import os
import re
import secrets
import selectors
import shlex
import shutil
import signal
import subprocess
import tempfile
import time
import weakref
from collections.abc import Sequence
from contextlib import suppress
from typing import IO

from quorate.lib.cluster.remote import TimedOut, Unreachable
from quorate.lib.errors import Failed, Problem, Unavailable
from quorate.lib.system.host import Result

MAX_OUTPUT = 64 << 20
"""The maximum number of bytes that one command may print. The CIB of a large cluster has a few MiB."""
_GRACE_PERIOD = 2.0
"""Seconds that the node has, after the timeout, to report that it has killed the command."""
_CHUNK = 65536
_HOST = r"[\w:][\w.:-]{0,254}"
_USER = r"\w[\w.@-]*"
_OPTIONS = (
    "BatchMode=yes",
    "ConnectTimeout=15",
    # Notice within 20 s that a node has lost its power.
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
    # Override the settings for interactive logins in ssh_config, which would make a command fail.
    "ClearAllForwardings=yes",
    "RemoteCommand=none",
    # All commands for a node share one connection, which ends by itself after 10 s without a command.
    "ControlMaster=auto",
    "ControlPersist=10",
)
# Never forward the ssh-agent, the X11 display or a Kerberos ticket, which root on a node could use. Unlike -o options,
# these flags override earlier ones.
_NO_CREDENTIALS = ("-a", "-x", "-k")
# Arguments: USER COMMAND... The scripts have no line break, which csh as the login shell would reject.
_BECOME = (
    'user=$1; shift; PATH=$PATH:/usr/sbin:/sbin; cd /; [ "$(id -un)" = "$user" ] && exec "$@"; '
    '[ "$user" = root ] || set -- runuser -u "$user" -- "$@"; [ "$(id -u)" = 0 ] || set -- sudo -n -H -- "$@"; '
    'exec "$@"'
)
# Arguments: MARKER SECONDS COMMAND... Closing the connection would not end the command, so timeout(1) does.
_FRAME = (
    'marker=$1; shift; printf "%s:begin:" $marker && printf "%s:begin:" $marker >&2 || exit; '
    'timeout -s KILL "$@"; rc=$?; printf "%s:end:%d:" $marker $rc >&2; printf "%s:end:%d:" $marker $rc'
)


class LoginFailed(Unreachable):
    """The node has not confirmed that the command began: it is down, or it refused the login or sudo."""


def is_host_name(name: str) -> bool:
    """Return whether *name* is a host name or an address, and so neither an option of ssh nor code for a shell."""
    return re.fullmatch(_HOST, name, re.ASCII) is not None


class SshRemote:
    """Reaches *targets* (``[USER@]HOST``) with the ssh *command*, which may include options.

    ``nodes`` are the hosts. Any other host is refused. Without a user, ssh_config decides.
    A login other than root needs sudo without a password. Nothing ever prompts. The object may be shared by threads.
    The agent, X11 and GSSAPI credentials are never forwarded, whatever ssh_config or *command* say.

    Raises:
        Problem: A target is invalid or repeated, *command* is invalid, or its program is missing (Unavailable).
    """

    def __init__(self, targets: Sequence[str], command: str = "ssh") -> None:
        self._users: dict[str, str] = {}
        for target in targets:
            if not re.fullmatch(f"({_USER}@)?{_HOST}", target, re.ASCII):
                raise Problem(f"{target!r} is not a host; use HOST or USER@HOST, and repeat the option for each host")
            user, _, host = target.rpartition("@")
            if host in self._users:
                raise Problem(f"{host} is listed twice")
            self._users[host] = user
        self.nodes: tuple[str, ...] = tuple(self._users)
        try:
            program, *options = shlex.split(command)
        except ValueError:
            raise Problem(f"--ssh: {command!r} is not a command") from None
        if not shutil.which(program):
            raise Unavailable(f"{program} is not installed; install openssh-client, or correct --ssh")
        # A control socket gives access to the node without a login, so its directory is private. It is not in TMPDIR,
        # because the path of a socket may have only 107 bytes.
        try:
            sockets = tempfile.mkdtemp(prefix="quorate-ssh-", dir="/tmp")
        except OSError:
            # Work without a shared connection if its directory cannot be created, so that a full disk does not prevent
            # a diagnosis.
            path = "none"
        else:
            weakref.finalize(self, shutil.rmtree, sockets, ignore_errors=True)
            path = f"{sockets}/%C"
        # ssh uses the first value of an option, so those in the command take precedence.
        self._command = [program, *options, *_NO_CREDENTIALS]
        self._ssh = [*self._command, "-T", *(f"-o{option}" for option in (*_OPTIONS, f"ControlPath={path}"))]

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        """See ``Remote.run``. The login and the command each have *timeout* seconds. The working directory is ``/``.

        If the connection is lost, the command sees the end of its input, and may continue until its timeout.

        Raises:
            LoginFailed: *node* is not one of the targets or cannot be reached, or the login or sudo was refused.
            TimedOut: The command did not finish in time. It was killed with its process group.
            Unreachable: The connection was lost, or the command printed more than MAX_OUTPUT bytes.
        """
        destination = self._destination(node)
        marker = secrets.token_hex(16)
        # Never pass 0 seconds, which timeout(1) takes as no limit.
        framed = ["sh", "-c", _FRAME, "sh", marker, f"{max(timeout, 0.01):.2f}", *argv]
        command = shlex.join(["sh", "-c", _BECOME, "sh", user, *framed])
        out = _Stream(marker)
        err = _Stream(marker)
        started = time.monotonic()
        try:
            in_time = _exchange(
                [*self._ssh, "--", destination, command], stdin or b"", out=out, err=err, timeout=timeout
            )
        except OSError as error:
            raise Unreachable(f"{node}: cannot run {self._ssh[0]}: {error.strerror}") from None
        label = f"`{' '.join(argv)[:120]}`"
        if len(out.data) + len(err.data) > MAX_OUTPUT:
            raise Unreachable(f"{node}: {label} printed more than {MAX_OUTPUT >> 20} MiB")
        if not out.begun:
            cause = err.last_line() if in_time else f"no answer within {timeout:g} s"
            raise LoginFailed(f"{node}: cannot log in as {user} or use sudo: {cause}")
        killed = out.rc == 128 + signal.SIGKILL and time.monotonic() - started >= timeout
        if killed or not in_time:
            raise TimedOut(f"{node}: {label} timed out after {timeout:g} s")
        if out.rc is None:
            raise Unreachable(f"{node}: the connection was lost during {label}: {err.last_line()}")
        return Result(out.rc, out.text(), err.text())

    def forward(self, node: str, local_port: int, host: str, port: int) -> subprocess.Popen[bytes]:
        """Start an ssh that forwards *local_port* on the loopback address to *host* and *port*, as *node* sees them.

        It ends with its connection, and when its standard input is closed, as happens if this program dies.

        Raises:
            Failed: *node* is not a target, *host* is invalid, or the connection would also have a RemoteForward.
        """
        if not is_host_name(host):
            raise Failed(f"cannot forward to {host[:80]!r}, which is not a host name")
        self._refuse_remote_forwards(node)
        # Send a keepalive every second. Until ssh notices that the node is dead, it accepts local connections that it
        # cannot forward.
        options = ("ClearAllForwardings=no", "ControlPath=none", "ServerAliveInterval=1", *_OPTIONS)
        argv = [
            *self._command,
            "-T",
            *(f"-o{option}" for option in options),
            f"-L127.0.0.1:{local_port}:[{host}]:{port}",
        ]
        argv += ["--", self._destination(node), "cat"]
        null = subprocess.DEVNULL
        return subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=null, stderr=null, start_new_session=True)

    def _refuse_remote_forwards(self, node: str) -> None:
        # Refuse a RemoteForward in ssh_config, because it could expose the ssh-agent's socket. ClearAllForwardings is
        # no solution, because it would remove our own forwarding too.
        argv = [*self._command, "-G", "-oClearAllForwardings=no", "--", self._destination(node)]
        try:
            settings = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, timeout=30, check=True)
        except (OSError, subprocess.SubprocessError) as error:
            raise Failed(f"{node}: cannot read the settings of ssh: {error}") from None
        if b"\nremoteforward " in settings.stdout:
            raise Failed(f"{node}: a RemoteForward in ssh_config would let this node reach your machine; remove it")

    def _destination(self, node: str) -> str:
        # Refuse a node that is not a configured target. The name may come from another node, which must not decide
        # where the operator's key is used.
        if node not in self._users:
            raise LoginFailed(f"{node[:80]!r} is not one of the hosts that you named ({', '.join(self.nodes)})")
        login = self._users[node]
        return f"{login}@{node}" if login else node


class _Stream:
    """Standard output or error of ssh. Once ``begun``, ``data`` has only what the command printed."""

    def __init__(self, marker: str) -> None:
        self._begin = f"{marker}:begin:".encode()
        self._end = re.compile(marker.encode() + rb":end:(\d{1,3}):")
        self.data = bytearray()
        self.begun = False
        self.rc: int | None = None

    def add(self, chunk: bytes) -> None:
        # Search again from slightly before the new data, because a frame marker can be split between two chunks.
        position = max(0, len(self.data) - 2 * len(self._begin))
        self.data += chunk
        if not self.begun and (index := self.data.find(self._begin, position)) >= 0:
            del self.data[: index + len(self._begin)]
            self.begun = True
            position = 0
        if self.begun and (end := self._end.search(self.data, position)):
            self.rc = int(end[1])
            del self.data[end.start() :]

    def text(self) -> str:
        return self.data.decode("utf-8", "replace")

    def last_line(self) -> str:
        """Return the last message. If the host key has changed, for example, the lines before it are a long banner."""
        return self.text().strip().rpartition("\n")[2][-300:] or "ssh ended without a message"


def _exchange(argv: Sequence[str], stdin: bytes, *, out: _Stream, err: _Stream, timeout: float) -> bool:
    """Run ssh until both frames are closed, it exits, or the output is too large. Return False after a timeout."""
    pipe = subprocess.PIPE
    # Run ssh without a terminal, so that the ssh for a jump host, which does not inherit BatchMode, cannot prompt
    # either.
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0, start_new_session=True) as process:
        try:
            in_time = _transfer(process, memoryview(stdin), out=out, err=err, timeout=timeout)
            if out.rc is not None:
                # Wait briefly for ssh to exit. The wait times out if the command has left a daemon behind that keeps
                # its output open.
                with suppress(subprocess.TimeoutExpired):
                    process.wait(1)
            return in_time
        finally:
            # Kill only ssh. Its process group can include the ProxyCommand of the shared connection.
            process.kill()


def _transfer(
    process: subprocess.Popen[bytes], stdin: memoryview, *, out: _Stream, err: _Stream, timeout: float
) -> bool:
    assert process.stdin
    assert process.stdout
    assert process.stderr
    deadline = time.monotonic() + timeout + _GRACE_PERIOD
    os.set_blocking(process.stdin.fileno(), False)
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdin, selectors.EVENT_WRITE)
        selector.register(process.stdout, selectors.EVENT_READ, out)
        selector.register(process.stderr, selectors.EVENT_READ, err)
        while selector.get_map() and None in (out.rc, err.rc) and len(out.data) + len(err.data) <= MAX_OUTPUT:
            if time.monotonic() > deadline:
                return False
            exited = process.poll() is not None
            begun = out.begun
            ready = selector.select(0 if exited else 0.1)
            if exited and not ready:
                # Do not wait for the end of the output, because the shared connection's ProxyCommand can keep the pipes
                # open.
                break
            for key, _ in ready:
                if key.data is None:
                    stdin = _send(process.stdin, stdin)
                    if not stdin:
                        selector.unregister(process.stdin)
                        process.stdin.close()
                    continue
                chunk = os.read(key.fd, _CHUNK)
                key.data.add(chunk)
                if not chunk or key.data.rc is not None:
                    selector.unregister(key.fileobj)
            if out.begun and not begun:
                deadline = time.monotonic() + timeout + _GRACE_PERIOD
    return True


def _send(pipe: IO[bytes], data: memoryview) -> memoryview:
    """Write as much of *data* as fits, and return the rest. A command need not read its input."""
    try:
        return data[os.write(pipe.fileno(), data[:_CHUNK]) :]
    except BrokenPipeError:
        return data[:0]
