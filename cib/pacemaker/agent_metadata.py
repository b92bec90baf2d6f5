"""Parse OCF resource agent metadata, and look it up for Quorate's agents and for installed ones."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Protocol

from lxml import etree

import quorate
from quorate.agents.registry import BY_NAME
from quorate.cib.formats.duration import milliseconds
from quorate.cib.query.values import boolean
from quorate.lib.ocf.metadata import render

OCF_ROOT = Path("/usr/lib/ocf")
FENCE_AGENTS = Path("/usr/sbin")
QUORATE_PROVIDER = "quorate"
META_DATA_TIMEOUT = 10
"""Seconds allowed for an agent's ``meta-data`` action."""
CRM_RESOURCE_TIMEOUT = 20
"""Seconds allowed for ``crm_resource --show-metadata``."""

_AGENT_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.+-]*")
_PARSER = etree.XMLParser(resolve_entities=False, no_network=True, load_dtd=False)


@dataclass(frozen=True)
class AdvisedAction:
    """An ``<action>`` of the metadata. *timeout* and *interval* are in milliseconds, or None if not given."""

    name: str
    timeout: int | None
    interval: int | None
    role: str


@dataclass(frozen=True)
class AgentParameter:
    """A ``<parameter>`` of the metadata. *unique* is its unique-group, or empty if the value need not be unique."""

    name: str
    type: str
    required: bool
    unique: str
    choices: tuple[str, ...]
    default: str | None
    reloadable: bool


@dataclass(frozen=True)
class Metadata:
    """An agent's parameters by name, and its actions."""

    parameters: Mapping[str, AgentParameter]
    actions: tuple[AdvisedAction, ...]

    def has(self, action: str) -> bool:
        """Return whether the agent advertises *action*."""
        return any(declared.name == action for declared in self.actions)

    def advised_timeout(self, action: str, role: str = "") -> int | None:
        """Return the advised timeout in milliseconds for *role*, or else the shortest one advised for *action*."""
        candidates = [declared for declared in self.actions if declared.name == action and declared.timeout is not None]
        exact = [
            candidate
            for candidate in candidates
            if role and candidate.role.lower() in _ROLE_ALIASES.get(role.lower(), (role.lower(),))
        ]
        return min(
            (candidate.timeout for candidate in exact or candidates if candidate.timeout is not None), default=None
        )

    @property
    def reloadable_parameters(self) -> frozenset[str]:
        """The parameters that can change without a restart. Empty unless the agent has ``reload-agent``."""
        if not self.has("reload-agent"):
            return frozenset()
        return frozenset(name for name, parameter in self.parameters.items() if parameter.reloadable)


_ROLE_ALIASES = {
    "master": ("master", "promoted"),
    "promoted": ("master", "promoted"),
    "slave": ("slave", "unpromoted"),
    "unpromoted": ("slave", "unpromoted"),
}


class Catalogue(Protocol):
    """A source of agent metadata."""

    def provides(self, provider: str) -> bool:
        """Return whether the catalogue covers this OCF provider."""

    def find(self, standard: str, provider: str, type: str) -> Metadata | None:
        """Return the agent's metadata, or None if it is not available."""

    def find_fence_agent(self, type: str) -> Metadata | None:
        """Return the metadata of a fence agent such as ``fence_ipmilan``, or None if it is not available."""


class BuiltinCatalogue:
    """Metadata of the ``ocf:quorate`` agents, taken from their declarations without running them."""

    def __init__(self) -> None:
        self._builtin: dict[str, Metadata] = {}

    def provides(self, provider: str) -> bool:
        return provider == QUORATE_PROVIDER

    def find(self, standard: str, provider: str, type: str) -> Metadata | None:
        if (standard, provider) != ("ocf", QUORATE_PROVIDER) or type not in BY_NAME:
            return None
        if type not in self._builtin:
            document = render(BY_NAME[type], quorate.__version__)
            self._builtin[type] = parse_metadata(etree.fromstring(document.encode()))
        return self._builtin[type]

    def find_fence_agent(self, type: str) -> Metadata | None:
        return None


class InstalledCatalogue(BuiltinCatalogue):
    """Metadata of Quorate's agents and of the OCF agents under *root*, whose ``meta-data`` action is run once."""

    def __init__(self, root: Path = OCF_ROOT) -> None:
        super().__init__()
        self._root = root
        self._installed: dict[tuple[str, str], Metadata | None] = {}
        self._fence_agents: dict[str, Metadata | None] = {}

    def provides(self, provider: str) -> bool:
        if provider == QUORATE_PROVIDER:
            return True
        return valid_agent_name(provider) and (self._root / "resource.d" / provider).is_dir()

    def find(self, standard: str, provider: str, type: str) -> Metadata | None:
        if standard != "ocf" or provider == QUORATE_PROVIDER:
            return super().find(standard, provider, type)
        key = provider, type
        if key not in self._installed:
            self._installed[key] = self._run_meta_data(provider, type)
        return self._installed[key]

    def find_fence_agent(self, type: str) -> Metadata | None:
        if type not in self._fence_agents:
            self._fence_agents[type] = _run_fence_metadata(type)
        return self._fence_agents[type]

    def _run_meta_data(self, provider: str, type: str) -> Metadata | None:
        program = self._root / "resource.d" / provider / type
        # The names come from an untrusted CIB: prevent path traversal.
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
            result = subprocess.run(
                [str(program), "meta-data"],
                capture_output=True,
                stdin=subprocess.DEVNULL,
                env=environment,
                timeout=META_DATA_TIMEOUT,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired):
            return None
        return parse_metadata_output(result.stdout)


def _run_fence_metadata(type: str) -> Metadata | None:
    # The name comes from an untrusted CIB, and must not select any other program.
    if not type.startswith("fence_") or not valid_agent_name(type):
        return None
    try:
        result = subprocess.run(
            [FENCE_AGENTS / type],
            input=b"action=metadata\n",
            capture_output=True,
            timeout=META_DATA_TIMEOUT,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    return parse_metadata_output(result.stdout)


def valid_agent_name(text: str) -> bool:
    """Return whether *text* is a provider or agent type that cannot lead out of the OCF directory."""
    return _AGENT_NAME.fullmatch(text) is not None


@cache
def query_metadata(agent: str) -> Metadata | None:
    """Return the metadata of an agent of any class (``systemd:haproxy``) from the local ``crm_resource``.

    Returns None if the agent or crm_resource is not installed, or if the query fails.
    """
    program = shutil.which("crm_resource")
    # crm_resource runs the agent. '@' separates a systemd template from its instance.
    if program is None or not all(map(valid_agent_name, agent.replace("@", ":").split(":"))):
        return None
    try:
        result = subprocess.run(
            [program, "--show-metadata", agent],
            capture_output=True,
            timeout=CRM_RESOURCE_TIMEOUT,
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    return parse_metadata_output(result.stdout) if result.returncode == 0 else None


def parse_metadata_output(output: bytes) -> Metadata | None:
    """Parse the output of a ``meta-data`` action. Return None if it is not well-formed XML."""
    try:
        return parse_metadata(etree.fromstring(output, _PARSER))
    except etree.XMLSyntaxError:
        return None


def parse_metadata(root: etree._Element) -> Metadata:
    """Parse a ``<resource-agent>`` element of OCF 1.0 or 1.1."""
    parameters = {}
    for element in root.iterfind("parameters/parameter[@name]"):
        name = element.get("name", "")
        content = element.find("content")
        unique = element.get("unique-group") or (name if boolean(element.get("unique")) else "")
        parameters[name] = AgentParameter(
            name=name,
            type=(content.get("type", "string") if content is not None else "string"),
            required=boolean(element.get("required")) is True,
            unique=unique,
            choices=tuple(option.get("value", "") for option in element.iterfind("content/option")),
            default=content.get("default") if content is not None else None,
            reloadable=boolean(element.get("reloadable")) is True,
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
