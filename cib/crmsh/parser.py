"""Reads crmsh text (what ``crm configure show`` prints) into the CIB that ``crm configure load`` makes of it.

Syntax, ids and expansions are those of crmsh 4.4.
"""

from __future__ import annotations

import re

from lxml import etree

from quorate.cib.crmsh.commands import READERS, monitor
from quorate.cib.crmsh.ids import Ids
from quorate.cib.crmsh.lexer import Command, Cursor, commands
from quorate.cib.generate.xml import BOOTSTRAP_OPTIONS, SCHEMA
from quorate.cib.safe_xml import parse_xml
from quorate.cib.source_line import mark
from quorate.cib.yaml_source import suggest
from quorate.lib.errors import Problem

_CONTENT = ("primitive", "group", "clone", "master", "bundle")
_SECTION_OF_TAG = {
    **dict.fromkeys((*_CONTENT, "template"), "resources"),
    **dict.fromkeys(("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"), "constraints"),
    **dict.fromkeys(("acl_role", "acl_user", "acl_target", "acl_group"), "acls"),
    "node": "nodes",
    "cluster_property_set": "crm_config",
    "tag": "tags",
    "alert": "alerts",
    "fencing-topology": "",
}
_SETS = {"crm_config": BOOTSTRAP_OPTIONS, "rsc_defaults": "rsc-options", "op_defaults": "op-options"}
_ALWAYS = ("crm_config", "nodes", "resources", "constraints")
_ORDER = (*_ALWAYS, "fencing-topology", "rsc_defaults", "op_defaults", "acls", "tags", "alerts")


def read_crm(text: str, name: str) -> etree._Element:
    """The whole ``<cib>`` that crmsh *text* describes; every element's ``sourceline`` is its line in *text*.

    *name* is the file's name for complaints. Raises :class:`Problem` in one sentence that names the line.
    """
    reading = _Reading(name)
    for command in commands(text, name):
        reading.add(command)
    return reading.cib()


def read_command(text: str) -> etree._Element:
    """The element that one command of crmsh *text* makes; what it holds is left as ``<crmsh-ref id="..."/>``.

    Raises :class:`Problem` for text that is not exactly one such command.
    """
    found = list(commands(text, "text"))
    if len(found) != 1:
        raise Problem(f"text: has {len(found)} commands instead of one")
    element = _element(found[0].words())[1]
    Ids().fill(element)
    return element


def _element(cursor: Cursor) -> tuple[str, etree._Element]:
    """The section and the element of the command that *cursor* is at."""
    section, read = READERS[cursor.head.lower()]
    element = read(cursor)
    if (left := cursor.peek()) is not None:
        raise cursor.problem(f"{str(left)!r} is not understood here")
    return section, element


class _Reading:
    """What has been read so far: the objects by section, in the order of the text."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._ids = Ids()
        self._sections: dict[str, list[etree._Element]] = {section: [] for section in _ORDER}
        self._objects: dict[str, etree._Element] = {}
        self._monitors: list[etree._Element] = []

    def add(self, command: Command) -> None:
        """Read one command."""
        keyword = command.text.split(None, 1)[0].lower()
        if keyword == "xml":
            self._keep(*self._raw(command))
        elif keyword == "monitor":
            self._monitors.append(monitor(command.words()))
        elif keyword in READERS:
            self._keep(*_element(command.words()))
        else:
            raise Problem(f"{self._name}:{command.line}: unknown command {keyword!r}{suggest(keyword, READERS)}")

    def _raw(self, command: Command) -> tuple[str, etree._Element]:
        # crmsh joins the words with single blanks before it parses them.
        data = " ".join(command.text.split()[1:])
        try:
            element = parse_xml(data, remove_blank_text=True, remove_comments=True)
        except etree.XMLSyntaxError as error:
            raise Problem(f"{self._name}:{command.line}: xml: not well-formed XML: {error.msg}") from None
        for each in element.iter():
            mark(each, command.line)
        tag = str(element.tag)
        if tag in ("rsc_defaults", "op_defaults"):
            if not len(element):
                raise Problem(f"{self._name}:{command.line}: xml: <{tag}> has nothing in it")
            return tag, element[0]
        if tag not in _SECTION_OF_TAG:
            raise Problem(f"{self._name}:{command.line}: xml: <{tag}> is no object of a configuration")
        return _SECTION_OF_TAG[tag], element

    def _keep(self, section: str, element: etree._Element) -> None:
        section = section or "fencing-topology"
        if section in _SETS:
            self._keep_set(section, element)
            return
        if section == "nodes" and element.get("id") is None:
            element.set("id", element.get("uname", ""))
        identifier = element.get("id")
        # The id of an ACL's user is a name, and may be that of anything else.
        if identifier is not None and section != "nodes" and element.tag != "acl_target":
            if identifier in self._objects:
                first = self._objects[identifier].sourceline
                raise Problem(f"{self._name}:{element.sourceline}: {identifier!r} is there already, on line {first}")
            self._objects[identifier] = element
        self._sections[section].append(element)
        if section != "fencing-topology":
            self._ids.fill(element)

    def _keep_set(self, section: str, element: etree._Element) -> None:
        """A set of properties of a name that is there already adds to that one: the later value wins."""
        if element.get("id") is None and element.get("id-ref") is None:
            element.set("id", _SETS[section])
        self._ids.fill(element)
        same = next((each for each in self._sections[section] if each.get("id") == element.get("id")), None)
        if same is None:
            self._sections[section].append(element)
            return
        by_name = {pair.get("name"): pair for pair in same.iterfind("nvpair")}
        for child in list(element):
            old = by_name.get(child.get("name")) if child.tag == "nvpair" else None
            if old is not None:
                old.set("value", child.get("value") or "")
                mark(old, child.sourceline)
            else:
                if child.tag == "nvpair" and re.search(r"-\d+$", child.get("id", "")):
                    child.set("id", f"{same.get('id')}-{child.get('name')}")
                same.append(child)

    def cib(self) -> etree._Element:
        """The whole CIB."""
        self._embed()
        self._add_monitors()
        root = etree.Element("cib", {"validate-with": SCHEMA, "admin_epoch": "0", "epoch": "1", "num_updates": "0"})
        configuration = etree.SubElement(root, "configuration")
        self._expand_levels()
        for section in _ORDER:
            found = self._sections[section]
            if section == "fencing-topology":
                configuration.extend(found)
            elif found or section in _ALWAYS:
                made = etree.SubElement(configuration, section)
                mark(made, found[0].sourceline if found else None)
                made.extend(found)
        etree.SubElement(root, "status")
        self._resolve(root)
        return root

    def _embed(self) -> None:
        """Put the resources that groups, clones and bundles name into them."""
        held: dict[str, str] = {}
        for holder in list(self._sections["resources"]):
            for reference in list(holder.iterchildren("crmsh-ref")):
                name = reference.get("id", "")
                where = f"{self._name}:{reference.sourceline}: {holder.tag!s} {holder.get('id')}"
                found = self._objects.get(name)
                if found is None or found.tag not in _CONTENT:
                    raise Problem(f"{where}: there is no resource {name!r}{suggest(name, self._resource_ids())}")
                if name in held:
                    raise Problem(f"{where}: {name!r} is already in {held[name]}")
                if found is holder or any(above is found for above in holder.iterancestors()):
                    raise Problem(f"{where}: contains itself")
                held[name] = str(holder.get("id"))
                holder.replace(reference, found)
        self._sections["resources"] = [each for each in self._sections["resources"] if each.getparent() is None]

    def _resource_ids(self) -> list[str]:
        return [name for name, found in self._objects.items() if found.tag in _CONTENT]

    def _add_monitors(self) -> None:
        for operation in self._monitors:
            name = operation.attrib.pop("rsc")
            found = self._objects.get(name)
            if found is None or found.tag != "primitive":
                raise Problem(f"{self._name}:{operation.sourceline}: monitor: there is no primitive {name!r}")
            holder = found.find("operations")
            if holder is None:
                holder = etree.SubElement(found, "operations")
                mark(holder, operation.sourceline)
            holder.append(operation)
            self._ids.fill(operation, name)

    def _expand_levels(self) -> None:
        """A level without a target is meant for every node."""
        nodes = [node.get("uname", "") for node in self._sections["nodes"]]
        for topology in self._sections["fencing-topology"]:
            general = [level for level in topology if not any(name.startswith("target") for name in level.attrib)]
            for level in general:
                topology.remove(level)
            for node in nodes:
                for level in general:
                    made = etree.SubElement(topology, "fencing-level", {"target": node, **dict(level.attrib)})
                    mark(made, level.sourceline)
            self._ids.fill(topology)

    def _resolve(self, root: etree._Element) -> None:
        """``$id-ref`` may name an object: then its first set of that kind is meant."""
        for element in root.iter():
            reference = element.get("id-ref")
            if reference is None:
                continue
            found = self._objects.get(reference)
            target = found.find(f".//{element.tag!s}[@id]") if found is not None else None
            if target is not None:
                element.set("id-ref", target.get("id", ""))
