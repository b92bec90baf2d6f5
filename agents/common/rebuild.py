"""Replace one node's data with a copy from its peers, as ``patronictl reinit`` does. Only an operator starts this.

Invariants:

* The old data is moved aside. It is deleted only if the operator says so.
* No server runs while the data is moved, and none starts on data that was moved only in part. A lock excludes the
  agent's start, and a marker that survives a reboot blocks it after an interruption.
* The files belong to the service's account, so the commands that move them run under that account.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple

from quorate.agents.common.recovery import COMMAND
from quorate.lib.ocf.declare import RUN_DIR, StateFile
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.redact import redact
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host, Result

SET_ASIDE = ".set-aside-"
INCOMPLETE = ".incomplete"
# Pacemaker keeps this many characters of an exit reason.
EXIT_REASON_LENGTH = 127
# However long the names are, an exit reason keeps this many characters of the cause.
MIN_CAUSE_LENGTH = 50
# Bytes that must remain free after a copy, so that it cannot fill a file system that other services use.
RESERVE = 256 << 20
# Seconds for measuring the data.
MEASURE_TIMEOUT = 120.0
# Seconds that a start waits for a rebuild to release its lock.
START_LOCK_TIMEOUT = 5.0
POLL_INTERVAL = 0.1
_ENVIRONMENT = {"PATH": "/usr/bin:/bin", "LANG": "C.UTF-8"}

DATA_LOCK = StateFile(
    "{run}/{id}.lock",
    purpose="Locked by a start and by `quorate-recover --rebuild`, which exclude each other.",
    lifetime="The lock ends with its holder. The file stays.",
    if_lost="A server could start while a rebuild moves its data.",
)
REBUILDING = StateFile(
    "/var/lib/quorate/{id}.rebuilding",
    purpose="A rebuild is moving the data to the listed directories, or was interrupted. It prevents every start.",
    lifetime="Until a rebuild finishes.",
    if_lost="A server could start on a part of its data.",
)


class Replica(NamedTuple):
    """One node's copy of a service's data.

    Attributes:
        user: The account that owns the files.
        paths: The existing files and directories that hold the data. Their last components must differ.
        prefix: The data is set aside in the new directory ``PREFIX.set-aside-TIME``.
        caveat: What the peers cannot replace, as a sentence for the operator.
    """

    user: str
    paths: Sequence[str]
    prefix: str
    caveat: str = ""


def rebuild_command(resource: str, node: str) -> str:
    """Return the command line that rebuilds *resource* on *node*."""
    return f"{COMMAND} {resource} --rebuild {node}"


def advise_rebuild(cause: str, resource: str, node: str, *, certain: bool = False) -> OcfError:
    """Return the error for a server that cannot start. *cause* is shortened, so that ``crm_mon`` shows the command.

    Pass *certain* if nothing but a rebuild can help. Otherwise the cause may be a mistake in the configuration.
    """
    advice = f". {'Run' if certain else 'If damaged'}: {rebuild_command(resource, node)}"
    cause = " ".join(redact(cause).split()).rstrip(".")
    max_length = max(EXIT_REASON_LENGTH - len(advice), MIN_CAUSE_LENGTH)
    return OcfError(ERR_GENERIC, (cause if len(cause) <= max_length else f"{cause[: max_length - 2]}..") + advice)


def is_majority(running: int, peers: int) -> bool:
    """Return whether *running* of all *peers* are more than half."""
    return 2 * running > peers


@contextmanager
def data_lock(host: Host, resource: str, timeout: float, busy: str) -> Iterator[None]:
    """Hold the lock that starts and rebuilds share. The kernel releases it if the holder is killed.

    Raises:
        OcfError: ERR_GENERIC with the message *busy*, after waiting for *timeout* seconds.
    """
    host.files.make_dir(RUN_DIR, 0o700)
    for _ in Deadline(host.clock, timeout).polls(POLL_INTERVAL):
        if unlock := host.files.try_lock(DATA_LOCK.path(resource)):
            break
    else:
        raise OcfError(ERR_GENERIC, busy)
    try:
        yield
    finally:
        unlock()


@contextmanager
def starting(host: Host, resource: str, node: str) -> Iterator[None]:
    """Prevent a rebuild while a start runs. Raises OcfError if a rebuild is in progress or was interrupted."""
    with data_lock(host, resource, START_LOCK_TIMEOUT, f"{COMMAND} is moving this node's data aside: wait for it"):
        if host.files.exists(REBUILDING.path(resource)):
            raise advise_rebuild("A rebuild of this node was interrupted", resource, node, certain=True)
        yield


def block_starts(host: Host, resource: str, target: str) -> None:
    """Record that the data is about to be moved to *target*. The caller must hold :func:`data_lock`."""
    host.files.make_dir(REBUILDING.directory(), 0o755)
    host.files.write(REBUILDING.path(resource), "\n".join([*interrupted_targets(host, resource), target]).encode())


def allow_starts(host: Host, resource: str) -> None:
    host.files.remove(REBUILDING.path(resource))


def interrupted_targets(host: Host, resource: str) -> list[str]:
    """Return the directories in which unfinished rebuilds have left all or part of the old data."""
    path = REBUILDING.path(resource)
    return list(filter(None, host.files.read(path).decode().splitlines())) if host.files.exists(path) else []


def destination(host: Host, replica: Replica, directory: str = "") -> str:
    """Return an unused path for the old data: beside it, or else in *directory*."""
    prefix = f"{directory.rstrip('/')}/{replica.prefix.rpartition('/')[2]}" if directory else replica.prefix
    time = int(host.clock.time())
    while any(host.files.exists(f"{prefix}{SET_ASIDE}{time}{suffix}") for suffix in ("", INCOMPLETE)):
        time += 1
    return f"{prefix}{SET_ASIDE}{time}"


def require_access(host: Host, replica: Replica, target: str) -> None:
    """Raise OcfError if the account cannot move a part of the data to *target*, or delete it if that is "".

    Root may have left files among the data. Without this check, such files would make a rebuild fail after it has
    already stopped the server. Raises OSError.
    """
    if not replica.paths:
        return
    tests = "-type d ( ! -readable -o ! -writable -o ! -executable )"
    if target and not _is_one_file_system(host, _directory(target), *_directories(replica)):
        tests += " -o -type f ! -readable"
    argv = ["find", *replica.paths, "-xdev", "(", *tests.split(), ")", "-print", "-quit"]
    path = _run(host, replica, argv, MEASURE_TIMEOUT).out.strip()
    if path:
        raise OcfError(
            ERR_GENERIC,
            f"User {replica.user} has no access to {path!r}. Correct its owner and mode, or move it elsewhere if it "
            "is not the service's. Nothing was changed",
        )


def require_free_space(host: Host, replica: Replica, target: str) -> None:
    """Raise OcfError unless the old data, in *target*, and a new copy of the same size both fit. Raises OSError."""
    if not replica.paths:
        return
    # Use du's total even if du fails, because du prints a total even if it could not read some directory.
    result = _run(host, replica, ["du", "-scxB1", "--", *replica.paths], MEASURE_TIMEOUT)
    size, _, label = result.out.strip().rpartition("\n")[2].partition("\t")
    if not size.isdecimal() or label != "total":
        raise OcfError(ERR_GENERIC, f"Cannot measure the data as {replica.user}: {result.last_line()}")
    directory = _directory(target)
    needed = int(size) + RESERVE
    free = host.files.free(directory)
    if free < needed:
        raise OcfError(
            ERR_GENERIC, f"Keeping the old data needs {needed >> 20} MiB, but {directory} has {free >> 20} MiB free"
        )


def set_aside(host: Host, resource: str, replica: Replica, target: str, timeout: float) -> None:
    """Move the data into the new directory *target*, durably. Each step may take *timeout* seconds.

    Starts of *resource* are blocked just before the data changes. Across file systems, the whole copy is on disk by
    then. Until it is, the directory is named ``TARGET.incomplete``, so that an interrupted copy can be recognized.
    Raises OcfError or OSError.
    """
    if not replica.paths:
        return
    sources = _directories(replica)
    if _is_one_file_system(host, _directory(target), *sources):
        host.files.make_dir(target, 0o700, replica.user)
        _require(host, replica, ["sync", "--", target], timeout)
        block_starts(host, resource, target)
        _require(host, replica, ["mv", "-n", "-t", target, "--", *replica.paths], timeout)
        _require(host, replica, ["sync", "--", target, *sources], timeout)
    else:
        copy = target + INCOMPLETE
        host.files.make_dir(copy, 0o700, replica.user)
        try:
            _require(host, replica, ["cp", "-a", "-t", copy, "--", *replica.paths], timeout)
            _require(host, replica, ["sync", "--file-system", "--", copy], timeout)
        except OcfError as error:
            advice = f"The data is unchanged. Delete the incomplete copy {copy}"
            raise OcfError(ERR_GENERIC, f"{error.reason}. {advice}") from None
        host.files.rename(copy, target)
        block_starts(host, resource, target)
        delete(host, replica, timeout)


def delete(host: Host, replica: Replica, timeout: float) -> None:
    """Delete the data within *timeout* seconds. Raises OcfError."""
    if replica.paths:
        _require(host, replica, ["rm", "-rf", "--one-file-system", "--", *replica.paths], timeout)


def _directory(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def _directories(replica: Replica) -> list[str]:
    return sorted(set(map(_directory, replica.paths)))


def _is_one_file_system(host: Host, *paths: str) -> bool:
    return len({host.file_id(path).rpartition(":")[0] for path in paths}) == 1


def _run(host: Host, replica: Replica, argv: list[str], timeout: float) -> Result:
    return host.run(argv, timeout=timeout, user=replica.user, env=_ENVIRONMENT)


def _require(host: Host, replica: Replica, argv: list[str], timeout: float) -> None:
    result = _run(host, replica, argv, timeout)
    if result.rc:
        raise OcfError(ERR_GENERIC, f"{argv[0]} failed as user {replica.user}: {result.last_line()}")
