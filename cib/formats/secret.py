"""Secrets in a CIB: refused when generating one, and redacted in reports about an existing one."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import fields, is_dataclass, replace
from typing import Any, NamedTuple, TypeVar, cast

from lxml import etree

from quorate.cib.formats.yaml_source import Entry
from quorate.lib.redact import REDACTED, find_secrets, is_secret, redact, redact_known

T = TypeVar("T")

_MIN_DISTINCTIVE_LENGTH = 6
"""A secret below this length is redacted only beside its name.

Elsewhere, the same text is probably an ordinary word.
"""
_WORD = re.compile(r"[A-Za-z][a-z]{1,14}(?:-[a-z]{1,14})?")
"""A secret of this form can also be a word of a message. Redacting that word would reveal the secret."""
_IDENTIFIERS = ("id", "uname", "name", "type", "provider")


def refusal_reason(key: str, value: str) -> str | None:
    """Return why *key* with *value* must not be stored in the CIB, or None if it may."""
    if is_secret(key, value):
        return _refusal_message(f"{key!r} is a secret")
    return _embedded_secret_error(key, value)


def refuse_embedded(entry: Entry, key: str) -> None:
    """Raise :class:`Problem` if any value at or below the topology's *entry* contains a secret."""
    if message := _embedded_secret_error(key, entry.text):
        raise entry.place.problem(message)
    for name, child in (*entry.items.items(), *((key, element) for element in entry.elements)):
        refuse_embedded(child, name)


def named_values(element: etree._Element) -> Iterator[tuple[str, str]]:
    """Yield the XML attributes of *element*.

    The value of an nvpair or expression is yielded under the setting's name.
    """
    for name, value in element.items():
        if name == "value":
            yield element.get("name") or element.get("attribute") or name, value
        elif name not in _IDENTIFIERS:
            yield name, value


class _Replacement(NamedTuple):
    """Replace *old* with *new* where it follows the regular expression *prefix*, which is one group."""

    old: str
    prefix: str
    new: str


class Redactor:
    """Removes the secrets found in some CIBs from reports about them."""

    def __init__(self, cibs: Iterable[etree._Element]) -> None:
        elements = [element for cib in cibs for element in cib.iter("*")]
        pairs = {pair for element in elements for pair in named_values(element)}
        self._replacements: list[_Replacement] = []
        secrets = set()
        for name, value in sorted(pairs, key=lambda pair: (-len(pair[1]), pair)):
            if is_secret(name, value):
                secrets.add(value)
                beside_name = rf"""({re.escape(name)}(?:=|, value=| (?:eq|ne|[lg]te?|is) )['"]?)"""
                self._replacements.append(_Replacement(old=value, prefix=beside_name, new=REDACTED))
            elif embedded := find_secrets(value):
                secrets.update(secret for _, secret in embedded)
                self._replacements.append(_Replacement(old=value, prefix="()", new=redact(value)))
        # Redacting a password that is also a resource's name would both garble the report and reveal the password.
        identifiers = {element.get(name) for element in elements for name in _IDENTIFIERS} if secrets else set()
        distinctive = {secret for secret in secrets - identifiers if len(secret) >= _MIN_DISTINCTIVE_LENGTH}
        words = set(filter(_WORD.fullmatch, distinctive))
        self._secrets = distinctive - words
        self._replacements += _values_with_words({value for _, value in pairs}, words)

    def redact(self, report: T) -> T:
        """Return *report* without secrets. It is a string, or any nesting of dataclasses and tuples."""
        return cast(T, self._redact(report)) if self._replacements else report

    def _redact(self, item: Any) -> Any:
        if type(item) is str:
            for value, prefix, replacement in self._replacements:
                if value in item:
                    item = re.sub(prefix + re.escape(value), r"\g<1>" + replacement.replace("\\", r"\\"), item)
            # A single word is an identifier or a verdict. Code compares such words, so they must not change.
            return redact_known(item, self._secrets) if " " in item else item
        if type(item) is tuple:
            return tuple(map(self._redact, item))
        if is_dataclass(item) and not isinstance(item, type):
            return replace(item, **{f.name: self._redact(getattr(item, f.name)) for f in fields(item) if f.init})
        return item


def _values_with_words(values: set[str], words: set[str]) -> Iterator[_Replacement]:
    """Yield the replacements that redact the secret *words* where a report quotes one of the CIB's *values*."""
    for value in sorted(values, key=lambda text: (-len(text), text)) if words else ():
        present = {word for word in words if word in value}
        if value in present:
            yield _Replacement(old=value, prefix="""([='"])""", new=REDACTED)
        elif present and redact_known(value, present) != value:
            yield _Replacement(old=value, prefix="()", new=redact(value, present))


def _embedded_secret_error(key: str, value: str) -> str | None:
    secrets = find_secrets(value)
    return _refusal_message(f"the value of {key!r} contains a password ({secrets[0][0]})") if secrets else None


def _refusal_message(cause: str) -> str:
    return (
        f"{cause}; secrets must not be stored in the CIB, which is copied to every node and into cluster reports; "
        "keep it in a file or script on the nodes and use a parameter that ends in _file or _script"
    )
