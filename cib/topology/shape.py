"""Building blocks for declaring the structure of a topology file.

The reader and the JSON Schema use the same declarations, so they always accept the same keys.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from quorate.cib.formats.yaml_source import Entry

Schema = dict[str, Any]


class Shape(Protocol):
    """The structure of a YAML value."""

    def schema(self) -> Schema:
        """Return the equivalent JSON Schema (draft 2020-12)."""


@dataclass(frozen=True)
class Scalar:
    """A single value of one of the JSON *types*. *pattern* applies to strings only."""

    types: tuple[str, ...] = ("string",)
    pattern: str = ""
    choices: tuple[str, ...] = ()

    def schema(self) -> Schema:
        """Return the JSON Schema."""
        if self.choices:
            return {"enum": list(self.choices)}
        schema: Schema = {"type": self.types[0] if len(self.types) == 1 else list(self.types)}
        if self.pattern:
            schema["pattern"] = f"^({self.pattern})$"
        return schema


TEXT = Scalar(pattern=".+")
VALUE = Scalar(("string", "number", "boolean"), pattern="[ -~]+")


@dataclass(frozen=True)
class Sequence:
    """A list of values with the same shape."""

    item: Shape
    min_items: int = 0

    def schema(self) -> Schema:
        """Return the JSON Schema."""
        return {"type": "array", "items": self.item.schema()} | ({"minItems": self.min_items} if self.min_items else {})


@dataclass(frozen=True)
class Table:
    """A mapping with user-defined keys."""

    item: Shape

    def schema(self) -> Schema:
        """Return the JSON Schema. An empty value is an empty mapping."""
        return {"type": ["object", "null"], "additionalProperties": self.item.schema()}


@dataclass(frozen=True)
class Either:
    """One of several shapes."""

    shapes: tuple[Shape, ...]

    def schema(self) -> Schema:
        """Return the JSON Schema."""
        return {"anyOf": [shape.schema() for shape in self.shapes]}


@dataclass(frozen=True)
class Key:
    """One key of a record."""

    shape: Shape
    description: str = ""
    required: bool = False


@dataclass(frozen=True)
class Record:
    """A mapping with a fixed set of keys.

    Attributes:
        keys: The keys by name.
        label: What error messages call a key.
        removed: The error message for each key that similar records have, but that this record must not have.
        declared: The shape of further keys, which name declared services. A JSON Schema cannot know those names.
    """

    keys: Mapping[str, Key] = field(default_factory=dict)
    label: str = "key"
    removed: Mapping[str, str] = field(default_factory=dict)
    declared: Shape | None = None

    def __iter__(self) -> Iterator[str]:
        return iter(self.keys)

    def read_partial(self, entry: Entry) -> dict[str, Entry]:
        """Return the items of *entry*, which may lack required keys. Raises Problem for an unknown or removed key."""
        for name, item in entry.mapping().items():
            if name in self.removed:
                raise item.place.problem(self.removed[name])
        return entry.mapping(self, self.label)

    def read(self, entry: Entry) -> dict[str, Entry]:
        """Return the items of *entry*. Raises Problem for an unknown or removed key, or a missing required one."""
        items = self.read_partial(entry)
        for name, key in self.keys.items():
            if key.required and name not in items:
                raise entry.place.problem(f"the key {name!r} is missing")
        return items

    def schema(self) -> Schema:
        """Return the JSON Schema."""
        properties: Schema = {}
        for name, key in self.keys.items():
            properties[name] = key.shape.schema() | ({"description": key.description} if key.description else {})
        required = [name for name, key in self.keys.items() if key.required]
        return {
            "type": "object" if required else ["object", "null"],
            "properties": properties,
            "additionalProperties": self.declared.schema() if self.declared else False,
        } | ({"required": required} if required else {})
