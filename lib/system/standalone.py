"""Node attributes without Pacemaker, for agents that are run manually or by ocf-tester."""

from __future__ import annotations


class StandaloneAttributes:
    """Implements ``host.Attributes`` in memory, as a single-node cluster that always has quorum."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._values: dict[str, str] = {}

    def set(self, name: str, value: str) -> None:
        self._values[name] = value

    def clear(self, name: str) -> None:
        self._values.pop(name, None)

    def all(self, name: str) -> dict[str, str]:
        return {self._node: self._values[name]} if name in self._values else {}

    def members(self) -> frozenset[str]:
        return frozenset((self._node,))

    def unmanaged_reason(self, resource: str, node: str) -> str:
        return ""

    def quorate(self) -> bool:
        return True

    def node(self) -> str:
        return self._node
