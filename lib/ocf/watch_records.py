"""Watch records: JSON files, written by agents, that tell the sentinel which processes to watch.

Every start and stop imports this module, so it must stay cheap to import.
"""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

import errno
import os
import stat

from quorate.lib.ocf.declare import RUN_DIR

SOCKET = f"{RUN_DIR}/sentinel.sock"

VERSION = 1
# The maximum size of a watch record in bytes. A real record has a few hundred.
MAX_SIZE = 65536
# Suffix of the temporary file of an atomic write, which may remain if /run is full.
TEMPORARY_SUFFIX = ".new"


class InvalidRecordError(Exception):
    """A record is malformed or unsafe. *reason* completes the sentence "record NAME ..."."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class WatchRecord:
    """An instance for the sentinel to watch.

    Attributes:
        instance: The id of the primitive.
        agent: The Quorate agent's name, or "" for a resource that is watched through a pid file.
        pid, start: The main process and its start time in clock ticks since boot.
        parameters: The explicitly configured OCF parameters.
    """

    __slots__ = ("agent", "instance", "parameters", "pid", "start")

    def __init__(self, instance: str, agent: str, pid: int, start: int, parameters: dict[str, str]) -> None:
        self.instance = instance
        self.agent = agent
        self.pid = pid
        self.start = start
        self.parameters = parameters

    @property
    def fields(self) -> tuple[str, int, int, str, dict[str, str]]:
        """All fields, for comparing records."""
        return self.instance, self.pid, self.start, self.agent, self.parameters

    def encode(self) -> bytes:
        import json

        record = {
            "version": VERSION,
            "instance": self.instance,
            "agent": self.agent,
            "pid": self.pid,
            "start": self.start,
            "parameters": self.parameters,
        }
        return json.dumps(record).encode() + b"\n"

    @classmethod
    def decode(cls, data: bytes, name: str) -> WatchRecord:
        """Parse and validate the content of the file called *name*. Raises InvalidRecordError."""
        import json

        try:
            record = json.loads(data.decode())
        except (ValueError, RecursionError):
            raise InvalidRecordError("is not JSON") from None
        if not isinstance(record, dict):
            raise InvalidRecordError("is not a JSON object")
        if record.get("version") != VERSION:
            raise InvalidRecordError(f"has version {str(record.get('version'))[:20]}, not {VERSION}")
        instance = record.get("instance")
        agent = record.get("agent")
        if instance != name or not is_valid_name(name):
            raise InvalidRecordError("has an instance that is invalid or differs from the file name")
        if not (isinstance(agent, str) and is_valid_name(agent)):
            raise InvalidRecordError("has an invalid agent name")
        pid = record.get("pid")
        start = record.get("start")
        parameters = record.get("parameters")
        # Compare the type exactly, because isinstance() would accept a bool as an int.
        if type(pid) is not int or not 1 < pid < 1 << 31 or type(start) is not int or not 0 <= start < 1 << 63:
            raise InvalidRecordError("has an invalid pid or start time")
        if not (isinstance(parameters, dict) and all(isinstance(value, str) for value in parameters.values())):
            raise InvalidRecordError("has parameters that are not strings")
        return cls(name, agent, pid=pid, start=start, parameters=parameters)


def is_valid_name(text: str) -> bool:
    """Return whether *text* is a resource id or agent name that is safe as a file name and as a command argument."""
    return len(text) < 200 and text.replace("-", "_").replace(".", "_").isidentifier() and text[0] not in "-."


def read(directory: str, name: str) -> WatchRecord | None:
    """Return the record called *name*, or None if it does not exist. Raises InvalidRecordError."""
    if not is_valid_name(name):
        raise InvalidRecordError("is not named after a valid resource id")
    try:
        # Do not block on a FIFO or follow a symbolic link.
        fd = os.open(f"{directory}/{name}", os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError as error:
        link = error.errno == errno.ELOOP
        raise InvalidRecordError("is a symbolic link" if link else f"cannot be opened: {error.strerror}") from None
    try:
        status = os.fstat(fd)
        if not stat.S_ISREG(status.st_mode):
            raise InvalidRecordError("is not a regular file")
        if status.st_uid != os.geteuid():
            raise InvalidRecordError(f"belongs to user {status.st_uid}")
        if status.st_mode & 0o022:
            raise InvalidRecordError(f"can be written by others (mode {status.st_mode & 0o7777:04o})")
        if status.st_size > MAX_SIZE:
            raise InvalidRecordError(f"is too large for a record ({status.st_size} bytes)")
        data = os.read(fd, MAX_SIZE)
    except OSError as error:
        raise InvalidRecordError(f"cannot be read: {error.strerror}") from None
    finally:
        os.close(fd)
    return WatchRecord.decode(data, name)


def read_all(directory: str) -> tuple[dict[str, WatchRecord], dict[str, str]]:
    """Return the valid records and the reasons for rejecting the others, both by file name.

    Raises InvalidRecordError if the directory itself is unsafe, and FileNotFoundError if it is missing.
    """
    status = os.lstat(directory)
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid() or status.st_mode & 0o022:
        raise InvalidRecordError("is not a directory that only root can write to")
    records: dict[str, WatchRecord] = {}
    rejected: dict[str, str] = {}
    for name in sorted(os.listdir(directory)):
        if name.endswith(TEMPORARY_SUFFIX) and name.removesuffix(TEMPORARY_SUFFIX).rpartition(".")[2].isdecimal():
            continue
        try:
            record = read(directory, name)
        except InvalidRecordError as error:
            # A name that is not UTF-8 contains surrogates, which cannot be logged.
            rejected[name.encode("utf-8", "backslashreplace").decode()] = error.reason
            continue
        if record is not None:
            records[name] = record
    return records, rejected
