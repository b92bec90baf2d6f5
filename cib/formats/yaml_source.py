"""Parse YAML into entries that keep their position, so that errors can name the file, line and key.

Scalars keep their original text: ``05672`` stays ``05672``, and ``1:30`` is not converted to 90.
"""

from __future__ import annotations

import contextlib
import difflib
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import yaml

from quorate.cib.formats.input_formats import decode, read_bytes
from quorate.cib.formats.pasted import pasted_text_hint
from quorate.lib.errors import Problem

# These limits also apply after aliases are expanded ("billion laughs"). A real topology has a few hundred entries.
MAX_ENTRIES = 50_000
MAX_DEPTH = 100
MAX_TEXT_MIB = 16

_TAG = "tag:yaml.org,2002:"
_TYPE_DESCRIPTIONS = {
    "map": "a mapping",
    "seq": "a list",
    "str": "a string",
    "int": "an integer",
    "float": "a number",
    "bool": "a boolean",
    "null": "empty",
    "timestamp": "a date",
}


_SCALARS = {"str", "int", "float", "bool", "null", "timestamp"}
_MERGE = f"{_TAG}merge"
_TEXT_TAGS = (_MERGE, f"{_TAG}value")
"""YAML 1.1 gives these tags to ``<<`` and ``=``, which are ordinary text as values."""


@dataclass(frozen=True)
class Place:
    """A position in a YAML file: file name, 1-based line and dotted key path.

    *hint* is appended to every error, because a pasted character can cause an error in another line.
    """

    file: str
    line: int
    key: str = ""
    hint: str = field(default="", compare=False)

    def problem(self, message: str) -> Problem:
        """Return a :class:`Problem` whose message is prefixed with this position."""
        return Problem(f"{self}: {message}{self.hint}")

    def child(self, key: str, line: int) -> Place:
        """Return the position of the child *key*, which is a mapping key or ``[index]``."""
        printable = key if key.isprintable() else repr(key)
        dot = "." if self.key and not printable.startswith("[") else ""
        return Place(self.file, line, f"{self.key}{dot}{printable}", self.hint)

    def __str__(self) -> str:
        return f"{self.file}:{self.line}: {self.key}" if self.key else f"{self.file}:{self.line}"


@dataclass(frozen=True)
class Entry:
    """A YAML value: a scalar (``text``), a mapping (``items``) or a list (``elements``).

    *kind* is the YAML tag, such as ``map``, ``seq`` or ``str``. The accessors raise :class:`Problem` for a value of
    another type, using *expected* to describe the correct one.
    """

    place: Place
    kind: str
    text: str = ""
    items: dict[str, Entry] = field(default_factory=dict)
    elements: tuple[Entry, ...] = ()
    content_line: int = 0
    """The line where a scalar's text begins. For a ``|`` block, this is the line after its key."""

    def type_error(self, expected: str) -> Problem:
        """Return the error for a value of the wrong type."""
        if self.kind in ("map", "seq", "null"):
            return self.place.problem(f"must be {expected}, not {_TYPE_DESCRIPTIONS[self.kind]}")
        return self.place.problem(f"must be {expected}, not {self.text!r} ({_TYPE_DESCRIPTIONS[self.kind]})")

    def mapping(self, allowed: Iterable[str] | None = None, label: str = "key") -> dict[str, Entry]:
        """Return the items of a mapping; null counts as empty. A key not in *allowed* is an "unknown *label*" error."""
        if self.kind == "null":
            return {}
        if self.kind != "map":
            raise self.type_error("a mapping")
        if allowed is not None:
            known = list(allowed)
            for key, item in self.items.items():
                if key not in known:
                    raise item.place.problem(f"unknown {label} {key!r}{suggest(key, known)}")
        return self.items

    def sequence(self, expected: str = "a list") -> tuple[Entry, ...]:
        """Return the elements of a list."""
        if self.kind != "seq":
            raise self.type_error(expected)
        return self.elements

    def string(self, expected: str = "a string") -> str:
        """Return a non-empty string. Unquoted numbers and booleans are rejected."""
        if self.kind != "str":
            raise self.type_error(expected + self._quote_hint())
        if not self.text:
            raise self.place.problem("must not be empty")
        return self.text

    def scalar(self, expected: str = "a single value") -> str:
        """Return the original text of any non-null scalar (``5672``, ``true``, ``10s``)."""
        if self.kind in ("map", "seq", "null"):
            raise self.type_error(expected)
        return self.text

    def _quote_hint(self) -> str:
        return " (write it in quotes)" if self.kind in ("bool", "int", "float", "timestamp") else ""


_SYNONYMS = {"horizon": "dashboard", "mariadb": "galera", "mysql": "galera"}
"""Names that an operator may try first. They are too different from our names for a spelling suggestion."""


def suggest(word: str, known: Iterable[str]) -> str:
    """Return a suffix for an error about *word*: the closest match, else a short list of valid values, else ""."""
    candidates = list(known)
    lower = {name.lower(): name for name in candidates}
    close = difflib.get_close_matches(_SYNONYMS.get(word.lower(), word.lower()), list(lower), n=1)
    if close:
        return f"; did you mean {lower[close[0]]!r}?"
    if 0 < len(candidates) <= 12:
        return f"; expected one of: {', '.join(candidates)}"
    return ""


def load(path: str | Path) -> Entry:
    """Read and parse a YAML file. Raises :class:`Problem`."""
    return parse(read_text(path), str(path))


def read_text(path: str | Path) -> str:
    """Read a UTF-8 file, which may be compressed. Raises :class:`Problem` if it is unreadable or not UTF-8."""
    return decode(read_bytes(path), str(path))


def parse(text: str, file: str) -> Entry:
    """Parse YAML *text* and return its root entry. *file* is used in error messages.

    Merge keys (``<<``) are resolved. Raises :class:`Problem` for invalid, empty or too large input, multiple documents
    and duplicate keys.
    """
    if len(text) > MAX_TEXT_MIB << 20:
        raise Problem(f"{file}: is larger than {MAX_TEXT_MIB} MiB")
    hint = pasted_text_hint(text)
    try:
        node = _compose(text, file)
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise Problem(f"{file}:{line}: invalid YAML: non-printable character U+{error.character:04X}") from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        where = f"{file}:{mark.line + 1}" if mark else file
        raise Problem(f"{where}: invalid YAML: {error.problem or error.context}{hint}") from None
    if node is None:
        raise Problem(f"{file}: is empty")
    return _Converter(file).entry(node, Place(file, node.start_mark.line + 1, hint=hint))


def _compose(text: str, file: str) -> yaml.Node | None:
    # libyaml parses several times faster, but PyYAML's own parser gives the better error messages.
    if yaml.__with_libyaml__:
        with contextlib.suppress(yaml.YAMLError, UnicodeError):
            return _LimitedComposer(yaml.CSafeLoader(text), file).get_single_node()
    return _LimitedComposer(yaml.SafeLoader(text), file).get_single_node()


def _check_limits(file: str, entries: int, depth: int) -> None:
    if entries > MAX_ENTRIES:
        raise Problem(f"{file}: has more than {MAX_ENTRIES} entries")
    if depth > MAX_DEPTH:
        raise Problem(f"{file}: is nested too deeply; the limit is {MAX_DEPTH} levels")


class _LimitedComposer(yaml.composer.Composer, yaml.resolver.Resolver):
    """Builds nodes from the events of *parser*, and stops at the limits. libyaml's own composer has no limits."""

    def __init__(self, parser: yaml.SafeLoader | yaml.CSafeLoader, file: str) -> None:
        yaml.composer.Composer.__init__(self)
        yaml.resolver.Resolver.__init__(self)
        self.check_event = parser.check_event
        self.peek_event = parser.peek_event
        self.get_event = parser.get_event
        self._file = file
        self._entries = 0
        self._depth = 0

    def compose_node(self, parent: yaml.Node | None, index: Any) -> yaml.Node:
        is_key = isinstance(parent, yaml.MappingNode) and index is None
        if not is_key:
            self._entries += 1
        self._depth += 1
        _check_limits(self._file, self._entries, self._depth)
        node = super().compose_node(parent, index)
        self._depth -= 1
        return node


class _Converter:
    """Turns PyYAML's nodes into entries."""

    def __init__(self, file: str) -> None:
        self._file = file
        self._ancestors: set[int] = set()
        self._count = 0
        self._characters = 0

    def entry(self, node: yaml.Node, place: Place) -> Entry:
        self._count += 1
        _check_limits(self._file, self._count, len(self._ancestors) + 1)
        if id(node) in self._ancestors:
            raise place.problem("an alias refers to the value that contains it")
        self._ancestors.add(id(node))
        try:
            return self._convert(node, place)
        finally:
            self._ancestors.discard(id(node))

    def _text(self, node: yaml.Node) -> str:
        text = str(node.value)
        self._characters += len(text)
        if self._characters > MAX_TEXT_MIB << 20:
            raise Problem(f"{self._file}: is larger than {MAX_TEXT_MIB} MiB when its aliases are expanded")
        return text

    def _convert(self, node: yaml.Node, place: Place) -> Entry:
        if isinstance(node, yaml.MappingNode):
            return Entry(place, "map", items=self._items(node, place))
        if isinstance(node, yaml.SequenceNode):
            elements = tuple(
                self.entry(child, place.child(f"[{index}]", child.start_mark.line + 1))
                for index, child in enumerate(node.value)
            )
            return Entry(place, "seq", elements=elements)
        kind = "str" if node.tag in _TEXT_TAGS else node.tag.removeprefix(_TAG)
        if kind not in _SCALARS:
            raise place.problem(f"unsupported YAML tag {node.tag!r}")
        line = node.start_mark.line + (2 if getattr(node, "style", None) in ("|", ">") else 1)
        return Entry(place, kind, text=self._text(node), content_line=line)

    def _items(self, node: yaml.MappingNode, place: Place) -> dict[str, Entry]:
        seen: dict[str, int] = {}
        merged: dict[str, Entry] = {}
        own: dict[str, Entry] = {}
        for key_node, value_node in node.value:
            line = key_node.start_mark.line + 1
            if not isinstance(key_node, yaml.ScalarNode):
                raise replace(place, line=line).problem("a key must not be a list or mapping")
            key = self._text(key_node)
            key_place = place.child(key, line)
            if key in seen:
                advice = "; to merge several mappings, write <<: [*first, *second]" if key_node.tag == _MERGE else ""
                raise key_place.problem(f"duplicate key, first given on line {seen[key]}{advice}")
            seen[key] = line
            if key_node.tag == _MERGE:
                merged = self._merged_items(value_node, replace(place, line=line))
            else:
                own[key] = self.entry(value_node, key_place)
        return merged | own

    def _merged_items(self, node: yaml.Node, place: Place) -> dict[str, Entry]:
        """Return the items that a merge key adds. The first mapping that has a key wins (yaml.org/type/merge.html)."""
        merged: dict[str, Entry] = {}
        for source in node.value if isinstance(node, yaml.SequenceNode) else [node]:
            if not isinstance(source, yaml.MappingNode):
                raise place.problem("the merge key << needs a mapping or a list of mappings, such as *name")
            for key, item in self.entry(source, place).items.items():
                merged.setdefault(key, item)
        return merged
