"""Read and write ``pcmk_host_map``, such as ``n1:1;n2:2,3``.

This follows ``build_port_aliases()`` in Pacemaker's ``daemons/fenced/fenced_commands.c``. Since 2.1.2, a backslash
escapes the next character. Pacemaker then drops every backslash, so no plug can contain one.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

_ENTRY = re.compile(r"(?:\\.?|[^\s;\\])+")
_NAME_AND_PLUG = re.compile(r"([^:=\\]+)[:=]((?:\\.|[^:=\\])+)")
_SEPARATOR = re.compile(r"[\s;:=]")


def write(plugs: Mapping[str, str]) -> str:
    """Return the value of ``pcmk_host_map``. *plugs* maps each node's name to its plug."""
    escaped = {node: _SEPARATOR.sub(r"\\\g<0>", plug) for node, plug in plugs.items()}
    return ";".join(f"{node}:{plug}" for node, plug in escaped.items())


def read(text: str) -> dict[str, str]:
    """Return the plug of each node, without the :func:`malformed_entries`."""
    matches = (_NAME_AND_PLUG.fullmatch(entry) for entry in _ENTRY.findall(text))
    return {match[1]: match[2].replace("\\", "") for match in matches if match}


def malformed_entries(text: str) -> list[str]:
    """Return the entries that Pacemaker skips or misreads. Pacemaker reads ``n1:1:5`` as plug 5 of a node called 1."""
    return [entry for entry in _ENTRY.findall(text) if not _NAME_AND_PLUG.fullmatch(entry)]
