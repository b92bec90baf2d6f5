"""Parse YAML into entries that keep their position, so that errors can name the file, line and key.

Scalars keep their original text: ``05672`` stays ``05672``, and ``1:30`` is not converted to 90.
"""

from __future__ import annotations

import contextlib
import difflib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from quorate.cib.formats.input_formats import decode, read_bytes
from quorate.lib.errors import Problem

# Guards against alias expansion ("billion laughs"). A real topology has a few hundred entries.
MAX_ENTRIES = 50_000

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


@dataclass(frozen=True)
class Place:
    """A position in a YAML file: file name, 1-based line and dotted key path."""

    file: str
    line: int
    key: str = ""

    def problem(self, message: str) -> Problem:
        """Return a :class:`Problem` whose message is prefixed with this position."""
        return Problem(f"{self}: {message}")

    def child(self, key: str, line: int) -> Place:
        """Return the position of the child *key*, which is a mapping key or ``[index]``."""
        printable = key if key.isprintable() else repr(key)
        dot = "." if self.key and not printable.startswith("[") else ""
        return Place(self.file, line, f"{self.key}{dot}{printable}")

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
"""Names that an operator may try first, and that no spelling connects with ours."""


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

    Raises :class:`Problem` for invalid or empty input, multiple documents and duplicate keys.
    """
    try:
        node = _compose(text)
        if node is None:
            raise Problem(f"{file}: is empty")
        return _Converter(file).entry(node, Place(file, node.start_mark.line + 1))
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise Problem(f"{file}:{line}: invalid YAML: non-printable character") from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        where = f"{file}:{mark.line + 1}" if mark else file
        raise Problem(f"{where}: invalid YAML: {error.problem or error.context}") from None
    except RecursionError:
        raise Problem(f"{file}: is nested too deeply") from None


def _compose(text: str) -> yaml.Node | None:
    # libyaml parses several times faster, but PyYAML's own parser gives the better error messages.
    if yaml.__with_libyaml__:
        with contextlib.suppress(yaml.YAMLError, UnicodeError):
            return _LibyamlComposer(text).get_single_node()
    return yaml.SafeLoader(text).get_single_node()


class _LibyamlComposer(yaml.composer.Composer, yaml.resolver.Resolver):
    """Builds nodes in Python from libyaml's events. The composer written in C crashes on deeply nested input."""

    def __init__(self, text: str) -> None:
        yaml.composer.Composer.__init__(self)
        yaml.resolver.Resolver.__init__(self)
        parser = yaml.CSafeLoader(text)
        self.check_event = parser.check_event
        self.peek_event = parser.peek_event
        self.get_event = parser.get_event


class _Converter:
    """Turns PyYAML's nodes into entries."""

    def __init__(self, file: str) -> None:
        self._file = file
        self._ancestors: set[int] = set()
        self._count = 0

    def entry(self, node: yaml.Node, place: Place) -> Entry:
        self._count += 1
        if self._count > MAX_ENTRIES:
            raise Problem(f"{self._file}: has more than {MAX_ENTRIES} entries")
        if id(node) in self._ancestors:
            raise place.problem("an alias refers to the value that contains it")
        self._ancestors.add(id(node))
        try:
            return self._convert(node, place)
        finally:
            self._ancestors.discard(id(node))

    def _convert(self, node: yaml.Node, place: Place) -> Entry:
        if isinstance(node, yaml.MappingNode):
            return Entry(place, "map", items=dict(self._items(node, place)))
        if isinstance(node, yaml.SequenceNode):
            elements = tuple(
                self.entry(child, place.child(f"[{index}]", child.start_mark.line + 1))
                for index, child in enumerate(node.value)
            )
            return Entry(place, "seq", elements=elements)
        kind = node.tag.removeprefix(_TAG)
        if kind not in _SCALARS:
            raise place.problem(f"unsupported YAML tag {node.tag!r}")
        line = node.start_mark.line + (2 if getattr(node, "style", None) in ("|", ">") else 1)
        return Entry(place, kind, text=str(node.value), content_line=line)

    def _items(self, node: yaml.MappingNode, place: Place) -> Iterator[tuple[str, Entry]]:
        seen: dict[str, int] = {}
        for key_node, value_node in node.value:
            line = key_node.start_mark.line + 1
            if not isinstance(key_node, yaml.ScalarNode):
                raise Place(place.file, line, place.key).problem("a key must not be a list or mapping")
            key = str(key_node.value)
            key_place = place.child(key, line)
            if key in seen:
                raise key_place.problem(f"duplicate key, first given on line {seen[key]}")
            seen[key] = line
            yield key, self.entry(value_node, key_place)
