"""What agents say of themselves: ours by their declarations, installed ones by their ``meta-data`` action."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from lxml import etree

import quorate
from quorate.agents.registry import BY_NAME
from quorate.cib.duration import milliseconds
from quorate.cib.query.values import boolean
from quorate.cib.topology.names import valid_agent_name
from quorate.lib.ocf.metadata import render

OCF_ROOT = Path("/usr/lib/ocf")
QUORATE_PROVIDER = "quorate"
TIMEOUT = 10
"""Seconds for ``meta-data``: it must only print."""


@dataclass(frozen=True)
class AdvisedAction:
    """An action and the least timeout that the agent advises, in milliseconds (None: it advises none)."""

    name: str
    timeout: int | None
    interval: int | None
    role: str


@dataclass(frozen=True)
class AgentParameter:
    """One parameter. *unique* names the group that its value must be unique in, or is empty."""

    name: str
    type: str
    required: bool
    unique: str
    choices: tuple[str, ...]
    deprecated: bool
    default: str | None


@dataclass(frozen=True)
class Metadata:
    """An agent's parameters by name, and its actions."""

    parameters: Mapping[str, AgentParameter]
    actions: tuple[AdvisedAction, ...]

    def has(self, action: str) -> bool:
        """Whether the agent names that action."""
        return any(each.name == action for each in self.actions)

    def advised_timeout(self, action: str, role: str = "") -> int | None:
        """The timeout for *action* in milliseconds: for that role if there is one, else the least of all."""
        found = [each for each in self.actions if each.name == action and each.timeout is not None]
        exact = [each for each in found if role and each.role.lower() in _SAME_ROLE.get(role.lower(), (role.lower(),))]
        return min((each.timeout for each in exact or found if each.timeout is not None), default=None)


_SAME_ROLE = {
    "master": ("master", "promoted"),
    "promoted": ("master", "promoted"),
    "slave": ("slave", "unpromoted"),
    "unpromoted": ("slave", "unpromoted"),
}


class Catalogue(Protocol):
    """Knows agents."""

    def provides(self, provider: str) -> bool:
        """Whether the agents of that OCF provider are known here at all."""

    def find(self, standard: str, provider: str, type: str) -> Metadata | None:
        """An agent's metadata, or None for one that is not known here."""


class BuiltinCatalogue:
    """Our own agents only. It runs nothing."""

    def __init__(self) -> None:
        self._found: dict[str, Metadata] = {}

    def provides(self, provider: str) -> bool:
        return provider == QUORATE_PROVIDER

    def find(self, standard: str, provider: str, type: str) -> Metadata | None:
        if (standard, provider) != ("ocf", QUORATE_PROVIDER) or type not in BY_NAME:
            return None
        if type not in self._found:
            document = render(BY_NAME[type], quorate.__version__)
            self._found[type] = parse_metadata(etree.fromstring(document.encode()))
        return self._found[type]


class InstalledCatalogue(BuiltinCatalogue):
    """Ours, and the OCF agents under *root*, each asked once. What cannot answer is not known."""

    def __init__(self, root: Path = OCF_ROOT) -> None:
        super().__init__()
        self._root = root
        self._asked: dict[tuple[str, str], Metadata | None] = {}

    def provides(self, provider: str) -> bool:
        if provider == QUORATE_PROVIDER:
            return True
        return valid_agent_name(provider) and (self._root / "resource.d" / provider).is_dir()

    def find(self, standard: str, provider: str, type: str) -> Metadata | None:
        if standard != "ocf" or provider == QUORATE_PROVIDER:
            return super().find(standard, provider, type)
        key = provider, type
        if key not in self._asked:
            self._asked[key] = self._ask(provider, type)
        return self._asked[key]

    def _ask(self, provider: str, type: str) -> Metadata | None:
        program = self._root / "resource.d" / provider / type
        # A name in a CIB must not lead anywhere else.
        if not all(valid_agent_name(part) for part in (provider, type)) or not os.access(program, os.X_OK):
            return None
        environment = {
            "PATH": os.environ.get("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"),
            "LC_ALL": "C",
            "OCF_ROOT": str(self._root),
            "OCF_RA_VERSION_MAJOR": "1",
            "OCF_RA_VERSION_MINOR": "1",
            "OCF_RESOURCE_INSTANCE": "lint",
            "OCF_RESOURCE_TYPE": type,
            "OCF_RESOURCE_PROVIDER": provider,
            "__OCF_ACTION": "meta-data",
        }
        try:
            done = subprocess.run(
                [str(program), "meta-data"],
                capture_output=True,
                stdin=subprocess.DEVNULL,
                env=environment,
                timeout=TIMEOUT,
                check=False,
            )
            return parse_metadata(etree.fromstring(done.stdout, _PARSER))
        except (OSError, subprocess.TimeoutExpired, etree.XMLSyntaxError):
            return None


_PARSER = etree.XMLParser(resolve_entities=False, no_network=True, load_dtd=False)


def parse_metadata(root: etree._Element) -> Metadata:
    """The metadata document *root* (OCF 1.0 or 1.1) as values."""
    parameters = {}
    for element in root.iterfind("parameters/parameter"):
        name = element.get("name", "")
        content = element.find("content")
        unique = element.get("unique-group") or (name if boolean(element.get("unique")) else "")
        parameters[name] = AgentParameter(
            name=name,
            type=(content.get("type", "string") if content is not None else "string"),
            required=boolean(element.get("required")) is True,
            unique=unique,
            choices=tuple(option.get("value", "") for option in element.iterfind("content/option")),
            deprecated=element.find("deprecated") is not None or boolean(element.get("deprecated")) is True,
            default=content.get("default") if content is not None else None,
        )
    actions = tuple(
        AdvisedAction(
            name=element.get("name", ""),
            timeout=milliseconds(element.get("timeout")),
            interval=milliseconds(element.get("interval")),
            role=element.get("role", ""),
        )
        for element in root.iterfind("actions/action")
    )
    return Metadata(parameters, actions)
