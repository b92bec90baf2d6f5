"""The resources that Pacemaker may run on a node, according to a CIB."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from quorate.lib.errors import Failed
from quorate.lib.system.attributes import COMMAND_TIMEOUT, ENVIRONMENT
from quorate.lib.system.cib import FALSE, primitive_and_parents

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CIB_FILE = "/var/lib/pacemaker/cib/cib.xml"
QUORATE = "ocf:quorate:"
REMOTE = "ocf:pacemaker:remote"
# Exit codes of cibadmin: CRM_EX_DISCONNECT, and the program is not installed.
_NO_CLUSTER = (102, 127)


@dataclass(frozen=True)
class Resource:
    """A primitive.

    Attributes:
        agent: For example ``ocf:quorate:galera`` or ``systemd:haproxy``.
        parameters: Set only for ``ocf:quorate`` agents, because the parameters of other agents may be secret.
        optional: True if it is unknown whether the resource may run on this node. Its service then need not be
            installed.
    """

    id: str
    agent: str
    parameters: dict[str, str] = field(default_factory=dict)
    optional: bool = False


def is_foreign_proxy(agent: str) -> bool:
    """Return whether *agent*, such as ``systemd:haproxy``, runs HAProxy and is not ours."""
    return agent.removesuffix(".service").endswith(":haproxy") and not agent.startswith(QUORATE)


def read_cib(host: Host) -> Element:
    """Return the live CIB, the one on disk if Pacemaker is stopped, or an empty one. Raises Failed or OSError."""
    result = host.run(["cibadmin", "--query"], timeout=3 * COMMAND_TIMEOUT, env=ENVIRONMENT)
    if result.rc not in (0, *_NO_CLUSTER):
        raise Failed(f"cannot query the CIB: {result.last_line()}")
    if result.rc and not host.files.exists(CIB_FILE):
        return Element("cib")
    try:
        return ElementTree.fromstring(host.files.read_secret(CIB_FILE) if result.rc else result.out)
    except ElementTree.ParseError as error:
        raise Failed(f"{CIB_FILE if result.rc else 'the CIB'} is not valid XML: {error}") from None


def members(cib: Element) -> list[str]:
    """Return the names of the full cluster nodes."""
    nodes = cib.iterfind("configuration/nodes/node[@uname]")
    return [node.attrib["uname"] for node in nodes if node.get("type") != "remote"]


def resources_on(cib: Element, node: str) -> Iterator[Resource]:
    """Yield the primitives outside bundles that the location constraints do not keep off *node*."""
    configuration = cib.find("configuration")
    if configuration is None:
        return
    entry = [element for element in configuration.iterfind("nodes/node") if element.get("uname") == node]
    is_remote = node not in members(cib)
    attributes = {**_values(configuration, entry, {}), "#uname": node, "#kind": "remote" if is_remote else "cluster"}
    symmetric = configuration.iterfind("crm_config//nvpair[@name='symmetric-cluster']")
    opt_in = any(pair.get("value", "").lower() in FALSE for pair in symmetric)
    templates = {element.get("id"): element for element in configuration.iterfind("resources/template")}
    for primitive in configuration.iterfind("resources//primitive"):
        lineage = primitive_and_parents(configuration, primitive.attrib["id"])
        ids = {element.get("id") for element in lineage}
        locations = [location for location in configuration.iter("rsc_location") if location.get("rsc") in ids]
        allowed = _is_allowed(locations, attributes)
        if allowed is False or any(element.tag == "bundle" for element in lineage):
            continue
        template = templates.get(primitive.get("template"), primitive)
        agent = ":".join(filter(None, map(template.get, ("class", "provider", "type"))))
        parameters = _values(configuration, [template, primitive], attributes) if agent.startswith(QUORATE) else {}
        optional = allowed is None or (not locations and (opt_in or is_remote))
        yield Resource(primitive.attrib["id"], agent, parameters, optional)


def _values(configuration: Element, owners: list[Element], attributes: dict[str, str]) -> dict[str, str]:
    """Return the instance attributes that surely apply to a node with *attributes*. The last owner has precedence."""
    values = {}
    for owner in owners:
        for attribute_set in reversed(owner.findall("instance_attributes")):
            if reference := attribute_set.get("id-ref"):
                attribute_set = next(
                    (s for s in configuration.iter(attribute_set.tag) if s.get("id") == reference), attribute_set
                )
            rule = attribute_set.find("rule")
            if rule is None or (attributes and _matches(rule, attributes)):
                values.update(
                    {pair.get("name", ""): pair.get("value", "") for pair in attribute_set.iterfind("nvpair")}
                )
    return values


def _is_allowed(locations: list[Element], attributes: dict[str, str]) -> bool | None:
    """Return whether the constraints *locations* allow the node with *attributes*.

    Return None if the answer depends on a rule that is more than a test for equality.
    """
    exclusive: list[bool | None] = []
    bans: list[bool | None] = []
    for location in locations:
        # Ignore two kinds of ban: a ban by crm_resource is temporary, and a ban of one role still allows the other
        # role.
        if location.get("id", "").startswith("cli-") or location.get("role", "Started") != "Started":
            continue
        for rule in location.findall("rule") or [location]:
            applies = rule.get("node") == attributes["#uname"] if rule is location else _matches(rule, attributes)
            if rule.get("score", "").upper() == "-INFINITY":
                bans.append(applies)
            elif location.get("resource-discovery") == "exclusive":
                exclusive.append(applies)
    if True in bans or (exclusive and set(exclusive) == {False}):
        return False
    if None in bans or (exclusive and True not in exclusive):
        return None
    return True


def _matches(rule: Element, attributes: dict[str, str]) -> bool | None:
    if not len(rule) or rule.get("role") or any(expression.get("operation") not in ("eq", "ne") for expression in rule):
        return None
    results = []
    for expression in rule:
        is_equal = attributes.get(expression.get("attribute", "")) == expression.get("value")
        results.append(is_equal if expression.get("operation") == "eq" else not is_equal)
    return any(results) if rule.get("boolean-op") == "or" else all(results)
