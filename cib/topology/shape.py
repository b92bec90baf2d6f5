"""How a topology is written, declared once: the reader asks a declaration which keys it may have, and the published
JSON Schema is made from the same one, so that neither can know a key that the other does not.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from quorate.cib.yaml_source import Entry

Schema = dict[str, Any]


class Shape(Protocol):
    """What a value looks like."""

    def schema(self) -> Schema:
        """As JSON Schema (2020-12)."""


@dataclass(frozen=True)
class Scalar:
    """A single value. *types* are JSON's; *pattern* holds where the value is a string."""

    types: tuple[str, ...] = ("string",)
    pattern: str = ""
    choices: tuple[str, ...] = ()

    def schema(self) -> Schema:
        """As JSON Schema."""
        if self.choices:
            return {"enum": list(self.choices)}
        found: Schema = {"type": self.types[0] if len(self.types) == 1 else list(self.types)}
        if self.pattern:
            found["pattern"] = f"^({self.pattern})$"
        return found


TEXT = Scalar(pattern=".+")
VALUE = Scalar(("string", "number", "boolean"), pattern="[ -~]+")
NOTHING = Scalar(("null",))


@dataclass(frozen=True)
class Sequence:
    """A list; *least* elements."""

    of: Shape
    least: int = 0

    def schema(self) -> Schema:
        """As JSON Schema."""
        return {"type": "array", "items": self.of.schema()} | ({"minItems": self.least} if self.least else {})


@dataclass(frozen=True)
class Table:
    """A mapping whose keys are names of the operator's choice."""

    of: Shape

    def schema(self) -> Schema:
        """As JSON Schema. An empty value is an empty mapping."""
        return {"type": ["object", "null"], "additionalProperties": self.of.schema()}


@dataclass(frozen=True)
class Either:
    """One of several shapes."""

    shapes: tuple[Shape, ...]

    def schema(self) -> Schema:
        """As JSON Schema."""
        return {"anyOf": [shape.schema() for shape in self.shapes]}


@dataclass(frozen=True)
class Key:
    """One key of a record."""

    shape: Shape
    doc: str = ""
    must: bool = False


@dataclass(frozen=True)
class Record:
    """A mapping with known keys. *what* is how a complaint calls one of them."""

    keys: Mapping[str, Key] = field(default_factory=dict)
    what: str = "key"

    def __iter__(self) -> Iterator[str]:
        return iter(self.keys)

    def read(self, entry: Entry) -> dict[str, Entry]:
        """The items of *entry*. Raises Problem for a key that is unknown, and for one that is missing."""
        items = entry.mapping(self, self.what)
        for name, key in self.keys.items():
            if key.must and name not in items:
                raise entry.place.problem(f"the key {name!r} is missing")
        return items

    def schema(self) -> Schema:
        """As JSON Schema."""
        properties: Schema = {}
        for name, key in self.keys.items():
            properties[name] = key.shape.schema() | ({"description": key.doc} if key.doc else {})
        required = [name for name, key in self.keys.items() if key.must]
        return {
            "type": "object" if required else ["object", "null"],
            "properties": properties,
            "additionalProperties": False,
        } | ({"required": required} if required else {})
