"""A cluster of one node, where no cluster is: for agents that are called by hand, or by ocf-tester."""

from __future__ import annotations


class StandaloneAttributes:
    """What *node* says to itself, while this process lives. It is always in the majority."""

    __slots__ = ("_node", "_said")

    def __init__(self, node: str) -> None:
        self._node = node
        self._said: dict[str, str] = {}

    def set(self, name: str, value: str) -> None:
        self._said[name] = value

    def clear(self, name: str) -> None:
        self._said.pop(name, None)

    def all(self, name: str) -> dict[str, str]:
        return {self._node: self._said[name]} if name in self._said else {}

    def members(self) -> frozenset[str]:
        return frozenset((self._node,))

    def unmanaged_reason(self, resource: str, node: str) -> str:
        return ""

    def quorate(self) -> bool:
        return True

    def node(self) -> str:
        return self._node
