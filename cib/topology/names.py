"""Validate ids, names and values in a topology. The functions that take an entry raise Problem if it is invalid."""

from __future__ import annotations

import re

from quorate.cib.formats.yaml_source import Entry
from quorate.cib.pacemaker.agent_metadata import valid_agent_name

_ID = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_NODE = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?")
_PARAMETER = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_VALUE = re.compile(r"[ -~]+")


def valid_id(text: str) -> bool:
    """Return whether *text* is a valid id in both CIB XML and crmsh syntax."""
    return _ID.fullmatch(text) is not None


def identifier(entry: Entry) -> str:
    """Read a CIB id."""
    text = entry.string("an id")
    if not valid_id(text):
        raise entry.place.problem(
            f"{text!r} is not a valid id: use letters, digits, '_', '-' and '.', starting with a letter or '_'"
        )
    return text


def node_name(entry: Entry) -> str:
    """Read a node name, as printed by ``uname -n``."""
    text = entry.string("a node name")
    if _NODE.fullmatch(text) is None or len(text) > 64:
        raise entry.place.problem(f"{text!r} is not a valid node name: use up to 64 letters, digits, '-' and '.'")
    return text


def fence_agent(entry: Entry) -> str:
    """Read the name of a fence agent, without ``stonith:``."""
    text = entry.string("the name of a fence agent")
    if not valid_agent_name(text):
        raise entry.place.problem(f"invalid fence agent {text!r}; use the name without a prefix, such as fence_ipmilan")
    return text


def parameter_name(entry: Entry, key: str) -> str:
    """Validate and return the parameter or attribute name *key*. Errors are reported at *entry*."""
    if _PARAMETER.fullmatch(key) is None:
        raise entry.place.problem(f"{key!r} is not a valid name: use letters, digits, '_', '-' and '.'")
    return key


def section_name(entry: Entry, key: str) -> str:
    """Like :func:`parameter_name`, for a section of oslo.config, which may be called ``service:api``."""
    if _PARAMETER.fullmatch(key.replace(":", "-")) is None:
        raise entry.place.problem(f"{key!r} is not a valid name: use letters, digits, '_', '-', '.' and ':'")
    if key != "DEFAULT" and key.upper() == "DEFAULT":
        raise entry.place.problem("would be ignored by the service; write DEFAULT")
    return key


def plain_value(entry: Entry) -> str:
    """Read a value that both XML and crmsh syntax can represent: one line of printable ASCII."""
    text = entry.scalar()
    if _VALUE.fullmatch(text) is None:
        # crmsh converts other characters to XML character references and then stores those literally.
        raise entry.place.problem("must be one line of printable ASCII characters, and not empty")
    return text
