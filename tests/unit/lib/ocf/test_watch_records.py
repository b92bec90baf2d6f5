"""The format and validation of the sentinel's watch records."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.lib.ocf.declare import WATCH_RECORD
from quorate.lib.ocf.watch_records import (
    MAX_SIZE,
    SOCKET,
    InvalidRecordError,
    WatchRecord,
    is_valid_name,
    read,
    read_all,
)

WATCHED = WatchRecord("nova-api", "nova-api", 123, 45678, {"port": "8774", "binary": "/usr/bin/uwsgi"})
GOOD = json.loads(WATCHED.encode())


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    directory = tmp_path / "sentinel"
    directory.mkdir(mode=0o700)
    return directory


def write(directory: Path, name: str, data: bytes = WATCHED.encode(), mode: int = 0o600) -> Path:
    path = directory / name
    path.write_bytes(data)
    path.chmod(mode)
    return path


def test_paths_are_stable() -> None:
    assert WATCH_RECORD.directory() == "/run/quorate/sentinel"
    assert SOCKET == "/run/quorate/sentinel.sock"


def test_a_record_is_read_as_it_was_written() -> None:
    assert json.loads(WATCHED.encode()) == {
        "version": 1,
        "instance": "nova-api",
        "agent": "nova-api",
        "pid": 123,
        "start": 45678,
        "parameters": {"port": "8774", "binary": "/usr/bin/uwsgi"},
    }
    assert WatchRecord.decode(WATCHED.encode(), "nova-api").fields == WATCHED.fields


@given(st.dictionaries(st.text(), st.text()), st.integers(2, 2**31 - 1), st.integers(0, 2**63 - 1))
def test_any_parameters_survive(parameters: dict[str, str], pid: int, start: int) -> None:
    watched = WatchRecord("a", "keystone", pid, start, parameters)
    assert WatchRecord.decode(watched.encode(), "a").fields == watched.fields


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"version": 2}, "has version 2, not 1"),
        ({"version": None}, "has version None, not 1"),
        ({"instance": "other"}, "differs from the file name"),
        ({"instance": 5}, "differs from the file name"),
        ({"agent": ""}, "has an invalid agent name"),
        ({"agent": "../evil"}, "has an invalid agent name"),
        ({"agent": 1}, "has an invalid agent name"),
        ({"pid": 0}, "has an invalid pid or start time"),
        ({"pid": 1}, "has an invalid pid or start time"),
        ({"pid": -5}, "has an invalid pid or start time"),
        ({"pid": True}, "has an invalid pid or start time"),
        ({"pid": "123"}, "has an invalid pid or start time"),
        ({"pid": 2**40}, "has an invalid pid or start time"),
        ({"start": -1}, "has an invalid pid or start time"),
        ({"start": 1.5}, "has an invalid pid or start time"),
        ({"parameters": []}, "has parameters that are not strings"),
        ({"parameters": {"port": 5}}, "has parameters that are not strings"),
    ],
)
def test_invalid_field_is_rejected(change: dict[str, object], reason: str) -> None:
    with pytest.raises(InvalidRecordError, match=reason):
        WatchRecord.decode(json.dumps({**GOOD, **change}).encode(), "nova-api")


@pytest.mark.parametrize("data", [b"", b"\xff", b"{", b"[" * 60000, b"null", b"[]", WATCHED.encode()[:-8]])
def test_non_object_is_rejected(data: bytes) -> None:
    with pytest.raises(InvalidRecordError, match="is not"):
        WatchRecord.decode(data, "nova-api")


@given(st.binary(max_size=200))
def test_arbitrary_bytes_raise_only_invalid_record_error(data: bytes) -> None:
    with pytest.raises(InvalidRecordError):
        WatchRecord.decode(data, "a")


@pytest.mark.parametrize("name", ["a", "nova-api", "my_rsc.1", "R2"])
def test_valid_names(name: str) -> None:
    assert is_valid_name(name)


@pytest.mark.parametrize(
    "name", ["", ".", "..", "-x", ".hidden", "a/b", "a b", "a:0", "a\n", "\udcff", "x" * 200, "9a"]
)
def test_invalid_names(name: str) -> None:
    assert not is_valid_name(name)


def test_directory_is_read_without_temporary_files(directory: Path) -> None:
    write(directory, "nova-api")
    # Left by an unfinished atomic write.
    write(directory, "nova-api.77.new", b"{")
    found, refused = read_all(str(directory))
    assert {name: record.fields for name, record in found.items()} == {"nova-api": WATCHED.fields}
    assert refused == {}


def test_unsafe_entries_are_rejected_and_others_are_read(directory: Path) -> None:
    write(directory, "nova-api")
    write(directory, "group", mode=0o620)
    write(directory, "world", mode=0o602)
    write(directory, "large", b" " * (MAX_SIZE + 1))
    os.mkfifo(directory / "pipe")
    (directory / "folder").mkdir()
    (directory / "link").symlink_to(directory / "nova-api")
    (directory / "dangling").symlink_to("/nonexistent")
    os.close(os.open(os.fsencode(directory) + b"/\xff", os.O_CREAT | os.O_WRONLY))
    found, refused = read_all(str(directory))
    assert list(found) == ["nova-api"]
    assert refused == {
        "group": "can be written by others (mode 0620)",
        "world": "can be written by others (mode 0602)",
        "large": f"is too large for a record ({MAX_SIZE + 1} bytes)",
        "pipe": "is not a regular file",
        "folder": "is not a regular file",
        "link": "is a symbolic link",
        "dangling": "is a symbolic link",
        "\\udcff": "is not named after a valid resource id",
    }
    # The names must be encodable for the log.
    "".join(refused).encode()


@pytest.mark.root
def test_record_of_another_user_is_rejected(directory: Path) -> None:
    os.chown(write(directory, "nova-api"), 12345, 0)
    with pytest.raises(InvalidRecordError, match="belongs to user 12345"):
        read(str(directory), "nova-api")


def test_a_socket_is_refused(directory: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(directory / "sock"))
        with pytest.raises(InvalidRecordError, match="cannot be opened"):
            read(str(directory), "sock")


def test_missing_record_is_none(directory: Path) -> None:
    assert read(str(directory), "nova-api") is None
    assert read(str(directory / "nonexistent"), "nova-api") is None


def test_path_traversal_is_rejected(directory: Path) -> None:
    with pytest.raises(InvalidRecordError):
        read(str(directory), "../sentinel/nova-api")


def test_unsafe_directory_is_rejected(directory: Path, tmp_path: Path) -> None:
    directory.chmod(0o777)
    with pytest.raises(InvalidRecordError):
        read_all(str(directory))
    directory.chmod(0o700)
    (tmp_path / "other").symlink_to(directory)
    with pytest.raises(InvalidRecordError):
        read_all(str(tmp_path / "other"))
    with pytest.raises(FileNotFoundError):
        read_all(str(tmp_path / "nonexistent"))


def test_import_loads_no_heavy_modules() -> None:
    code = (
        "import errno, os, sys; before = set(sys.modules); import quorate.lib.ocf.watch_records; "
        "print(sorted(n for n in set(sys.modules) - before if not n.startswith(('quorate', '_'))))"
    )
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[4] / ".src")}
    out = subprocess.run(
        [sys.executable, "-S", "-c", code], capture_output=True, text=True, check=True, env=environment
    )
    assert out.stdout == "[]\n", "every agent has already loaded errno and os, but nothing else"
