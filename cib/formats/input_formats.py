"""Decode input files, and recognise the output of cluster tools that is not a CIB."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import re
import zlib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import BinaryIO

from quorate.lib.errors import Problem

MAX_INPUT_MIB = 64
"""The limit for a CIB, topology or plan, also after decompression. A CIB with 1300 remote nodes has a few MiB."""
MAX_DUMP_MIB = 256
"""The limit for a decompressed SQL dump."""

_DECOMPRESSORS: Mapping[bytes, Callable[[io.BytesIO], io.BufferedIOBase]] = {
    b"BZh": bz2.BZ2File,
    b"\x1f\x8b": lambda stream: gzip.GzipFile(fileobj=stream),
    b"\xfd7zXZ\0": lzma.LZMAFile,
}
_PCS_HEADINGS = (
    "Cluster Name|Corosync Nodes|Pacemaker Nodes|Resources?|Clone|Group|Bundle|Master|Stonith Devices|"
    "Cluster Properties"
)
_PCS_SUBHEADINGS = (
    "(Location|Order|Ordering|Colocation|Ticket)( Set)? Constraints|Resource Sets|Fencing Levels|Node Attributes|"
    "Node Utilization|Meta Attrs|(Resources|Operations) Defaults"
)
_STATUS_HEADINGS = "Node List|Full [Ll]ist of [Rr]esources|Active Resources|Clone Set|Resource Group|Daemon Status"
_UNSUPPORTED = (
    (rf"^( ?({_PCS_HEADINGS})| *({_PCS_SUBHEADINGS})):", "`pcs config` output", "pcs cluster cib"),
    (r"^(Cluster Summary|Cluster name|Current DC|Last updated):", "cluster status output", "cibadmin --query"),
    (rf"^ *(\* )?({_STATUS_HEADINGS}):", "cluster status output", "cibadmin --query"),
    (r"^(\$ )?(sudo )?(/\S+/)?pcs [a-z-]", "a list of pcs commands", "pcs cluster cib"),
    (r"^(\$ )?(sudo )?crm (-\w+ )*configure\b", "a list of crm commands", "cibadmin --query"),
)


def read_bytes(path: str | Path) -> bytes:
    """Read a file. Raises :class:`Problem` if it is missing, unreadable or larger than :data:`MAX_INPUT_MIB`."""
    try:
        with Path(path).open("rb") as stream:
            return read_stream(stream, str(path))
    except OSError as error:
        raise Problem(f"{path}: cannot be read: {error.strerror or error}") from None


def read_stream(stream: BinaryIO, name: str) -> bytes:
    """Read *stream* to its end. Raises :class:`Problem`, prefixed with *name*, beyond :data:`MAX_INPUT_MIB`."""
    data = stream.read((MAX_INPUT_MIB << 20) + 1)
    if len(data) > MAX_INPUT_MIB << 20:
        raise Problem(f"{name}: is larger than {MAX_INPUT_MIB} MiB")
    return data


def is_compressed(data: bytes) -> bool:
    """Return whether *data* is in bzip2 (as ``pe-input`` files are), gzip or xz format."""
    return data.startswith(tuple(_DECOMPRESSORS))


def decode(data: bytes, name: str) -> str:
    """Return *data* as text, decompressed if necessary. Raises :class:`Problem`, prefixed with *name*."""
    if is_compressed(data):
        data = decompress(data, name, MAX_INPUT_MIB)
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        cause = f"is not UTF-8 text (byte 0x{data[error.start]:02x})"
        raise Problem(f"{name}:{line}: {cause}; save the file as UTF-8") from None


def decompress(data: bytes, name: str, max_mib: int = MAX_DUMP_MIB) -> bytes:
    """Decompress *data*, for which :func:`is_compressed` is true. Raises :class:`Problem`, prefixed with *name*."""
    decompressor = next(candidate for magic, candidate in _DECOMPRESSORS.items() if data.startswith(magic))
    try:
        with decompressor(io.BytesIO(data)) as stream:
            content = stream.read(max_mib << 20)
            if stream.read(1):
                raise Problem(f"{name}: is larger than {max_mib} MiB when decompressed")
    except (OSError, EOFError, lzma.LZMAError, zlib.error) as error:
        raise Problem(f"{name}: cannot be decompressed: {error}") from None
    return content


def reject_tool_output(text: str, name: str) -> None:
    """Raise :class:`Problem`, naming the command that exports a CIB, if *text* is a report or script of pcs or crm."""
    for pattern, description, command in _UNSUPPORTED:
        if re.search(pattern, text, re.MULTILINE):
            raise Problem(f"{name}: is {description}, not a CIB; use `{command}` on a cluster node to export the CIB")
