"""Parse crmsh text, as printed by ``crm configure show``, into the CIB that ``crm configure load`` would create.

Syntax, generated ids and expansions follow crmsh 4.4.
"""

from __future__ import annotations

import re

from lxml import etree

from quorate.cib.crmsh.commands import READERS, monitor
from quorate.cib.crmsh.ids import IdGenerator
from quorate.cib.crmsh.lexer import Command, Cursor, commands
from quorate.cib.generate.xml import BOOTSTRAP_OPTIONS, new_cib
from quorate.cib.safe_xml import parse_xml
from quorate.cib.source_line import set_source_line
from quorate.cib.yaml_source import suggest
from quorate.lib.errors import Problem

_RESOURCE_TAGS = ("primitive", "group", "clone", "master", "bundle")
_SECTION_OF_TAG = {
    **dict.fromkeys((*_RESOURCE_TAGS, "template"), "resources"),
    **dict.fromkeys(("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"), "constraints"),
    **dict.fromkeys(("acl_role", "acl_user", "acl_target", "acl_group"), "acls"),
    "node": "nodes",
    "cluster_property_set": "crm_config",
    "tag": "tags",
    "alert": "alerts",
    "fencing-topology": "",
}
_DEFAULT_SET_IDS = {"crm_config": BOOTSTRAP_OPTIONS, "rsc_defaults": "rsc-options", "op_defaults": "op-options"}
_REQUIRED_SECTIONS = ("crm_config", "nodes", "resources", "constraints")
_ORDER = (*_REQUIRED_SECTIONS, "fencing-topology", "rsc_defaults", "op_defaults", "acls", "tags", "alerts")


def read_crm(text: str, name: str) -> etree._Element:
    """Parse *text* into a ``<cib>`` element. Each element's ``sourceline`` is its line in *text*.

    Raises :class:`Problem`, prefixed with the file *name* and the line.
    """
    builder = _CibBuilder(name)
    for command in commands(text, name):
        builder.add(command)
    return builder.cib()


def read_command(text: str) -> etree._Element:
    """Parse a single command, leaving child resources as ``<crmsh-ref id="..."/>`` placeholders.

    Raises :class:`Problem` unless *text* is exactly one valid command.
    """
    parsed = list(commands(text, "text"))
    if len(parsed) != 1:
        raise Problem(f"expected one crmsh command, found {len(parsed)}")
    element = _parse_command(parsed[0].tokens())[1]
    IdGenerator().fill(element)
    return element


def _parse_command(cursor: Cursor) -> tuple[str, etree._Element]:
    """Return the CIB section and the element for the command at *cursor*."""
    section, read = READERS[cursor.head.lower()]
    element = read(cursor)
    cursor.expect_end()
    return section, element


class _CibBuilder:
    """Collects parsed commands by CIB section, in source order, and assembles the CIB."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._ids = IdGenerator()
        self._sections: dict[str, list[etree._Element]] = {section: [] for section in _ORDER}
        self._objects: dict[str, etree._Element] = {}
        self._monitors: list[etree._Element] = []

    def add(self, command: Command) -> None:
        """Parse one command and store its element."""
        keyword = command.text.split(None, 1)[0].lower()
        if keyword == "xml":
            self._add_element(*self._parse_xml_command(command))
        elif keyword == "monitor":
            self._monitors.append(monitor(command.tokens()))
        elif keyword in READERS:
            self._add_element(*_parse_command(command.tokens()))
        else:
            raise Problem(f"{self._name}:{command.line}: unknown command {keyword!r}{suggest(keyword, READERS)}")

    def _parse_xml_command(self, command: Command) -> tuple[str, etree._Element]:
        # crmsh collapses whitespace before parsing the XML.
        data = " ".join(command.text.split()[1:])
        try:
            element = parse_xml(data, remove_blank_text=True, remove_comments=True)
        except etree.XMLSyntaxError as error:
            raise Problem(f"{self._name}:{command.line}: xml: not well-formed XML: {error.msg}") from None
        for each in element.iter():
            set_source_line(each, command.line)
        tag = str(element.tag)
        if tag in ("rsc_defaults", "op_defaults"):
            if not len(element):
                raise Problem(f"{self._name}:{command.line}: xml: <{tag}> is empty")
            return tag, element[0]
        if tag not in _SECTION_OF_TAG:
            raise Problem(f"{self._name}:{command.line}: xml: <{tag}> is not a configuration element")
        return _SECTION_OF_TAG[tag], element

    def _add_element(self, section: str, element: etree._Element) -> None:
        section = section or "fencing-topology"
        if section in _DEFAULT_SET_IDS:
            self._add_nvset(section, element)
            return
        if section == "nodes" and element.get("id") is None:
            element.set("id", element.get("uname", ""))
        identifier = element.get("id")
        # The id of an acl_target is a user name, so it may equal another id.
        if identifier is not None and section != "nodes" and element.tag != "acl_target":
            if identifier in self._objects:
                first = self._objects[identifier].sourceline
                raise Problem(
                    f"{self._name}:{element.sourceline}: duplicate id {identifier!r}, first given on line {first}"
                )
            self._objects[identifier] = element
        self._sections[section].append(element)
        if section != "fencing-topology":
            self._ids.fill(element)

    def _add_nvset(self, section: str, element: etree._Element) -> None:
        """Add a set of properties or defaults. Sets with the same id are merged, and later values win."""
        if element.get("id") is None and element.get("id-ref") is None:
            element.set("id", _DEFAULT_SET_IDS[section])
        self._ids.fill(element)
        existing = next((each for each in self._sections[section] if each.get("id") == element.get("id")), None)
        if existing is None:
            self._sections[section].append(element)
            return
        by_name = {pair.get("name"): pair for pair in existing.iterfind("nvpair")}
        for child in list(element):
            old = by_name.get(child.get("name")) if child.tag == "nvpair" else None
            if old is not None:
                old.set("value", child.get("value") or "")
                set_source_line(old, child.sourceline)
            else:
                if child.tag == "nvpair" and re.search(r"-\d+$", child.get("id", "")):
                    child.set("id", f"{existing.get('id')}-{child.get('name')}")
                existing.append(child)

    def cib(self) -> etree._Element:
        """Resolve references between the commands and return the ``<cib>`` element."""
        self._nest_resources()
        self._add_monitors()
        configuration = etree.Element("configuration")
        self._expand_levels()
        for section in _ORDER:
            elements = self._sections[section]
            if section == "fencing-topology":
                configuration.extend(elements)
            elif elements or section in _REQUIRED_SECTIONS:
                container = etree.SubElement(configuration, section)
                set_source_line(container, elements[0].sourceline if elements else None)
                container.extend(elements)
        root = new_cib(configuration)
        self._resolve_id_refs(root)
        return root

    def _nest_resources(self) -> None:
        """Move child resources into their groups, clones and bundles."""
        parent_ids: dict[str, str] = {}
        for parent in list(self._sections["resources"]):
            for reference in list(parent.iterchildren("crmsh-ref")):
                name = reference.get("id", "")
                where = f"{self._name}:{reference.sourceline}: {parent.tag!s} {parent.get('id')}"
                resource = self._objects.get(name)
                if resource is None or resource.tag not in _RESOURCE_TAGS:
                    raise Problem(f"{where}: unknown resource {name!r}{suggest(name, self._resource_ids())}")
                if name in parent_ids:
                    raise Problem(f"{where}: {name!r} is already in {parent_ids[name]}")
                if resource is parent or any(ancestor is resource for ancestor in parent.iterancestors()):
                    raise Problem(f"{where}: contains itself")
                parent_ids[name] = str(parent.get("id"))
                parent.replace(reference, resource)
        self._sections["resources"] = [each for each in self._sections["resources"] if each.getparent() is None]

    def _resource_ids(self) -> list[str]:
        return [name for name, resource in self._objects.items() if resource.tag in _RESOURCE_TAGS]

    def _add_monitors(self) -> None:
        for operation in self._monitors:
            name = operation.attrib.pop("rsc")
            resource = self._objects.get(name)
            if resource is None or resource.tag != "primitive":
                raise Problem(f"{self._name}:{operation.sourceline}: monitor: unknown primitive {name!r}")
            parent = resource.find("operations")
            if parent is None:
                parent = etree.SubElement(resource, "operations")
                set_source_line(parent, operation.sourceline)
            parent.append(operation)
            self._ids.fill(operation, name)

    def _expand_levels(self) -> None:
        """Replace each fencing level that has no target with one copy per node."""
        nodes = [node.get("uname", "") for node in self._sections["nodes"]]
        for topology in self._sections["fencing-topology"]:
            untargeted = [level for level in topology if not any(name.startswith("target") for name in level.attrib)]
            for level in untargeted:
                topology.remove(level)
            for node in nodes:
                for level in untargeted:
                    node_level = etree.SubElement(topology, "fencing-level", {"target": node, **dict(level.attrib)})
                    set_source_line(node_level, level.sourceline)
            self._ids.fill(topology)

    def _resolve_id_refs(self, root: etree._Element) -> None:
        """Resolve an ``$id-ref`` that names a resource or constraint to its first element of the same type."""
        for element in root.iter():
            reference = element.get("id-ref")
            if reference is None:
                continue
            resource = self._objects.get(reference)
            target = resource.find(f".//{element.tag!s}[@id]") if resource is not None else None
            if target is not None:
                element.set("id-ref", target.get("id", ""))
