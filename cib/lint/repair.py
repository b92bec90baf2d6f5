"""Edits that a rule can propose for ``--fix``. A repair must preserve behaviour or implement the evident intent."""

from __future__ import annotations

from dataclasses import dataclass

from lxml import etree


@dataclass(frozen=True)
class SetAttribute:
    """Set an XML attribute of *element*, or delete it if *value* is None."""

    element: etree._Element
    name: str
    value: str | None


@dataclass(frozen=True)
class SetMeta:
    """Set a meta attribute of the resource *element*, in its first nvpair set without a rule."""

    element: etree._Element
    name: str
    value: str


@dataclass(frozen=True)
class Rename:
    """Change the XML tag of *element*."""

    element: etree._Element
    tag: str


@dataclass(frozen=True)
class Remove:
    """Delete *element*."""

    element: etree._Element


Repair = SetAttribute | SetMeta | Rename | Remove
