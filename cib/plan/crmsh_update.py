"""Render the difference between two configurations as input for ``crm configure load update``.

That command replaces every node, resource and constraint that its input mentions, and the fencing topology as a whole.
Only properties and defaults are merged (``CibFactory.update_from_cli`` in crmsh 4.4 and 5.0). A file that is written
without reading the cluster therefore cannot keep a standby attribute or a ``target-role``.
"""

from __future__ import annotations

import copy

from lxml import etree

from quorate.agents.equivalents import APACHE, service_of_unit
from quorate.agents.registry import GENERIC_CLASSES
from quorate.cib.canonical.key import Section, SettingKey
from quorate.cib.canonical.normalize import configuration, normalize
from quorate.cib.crmsh.render import crm_text
from quorate.cib.crmsh.writer import RESOURCE_TAGS
from quorate.cib.pacemaker.agent_equivalents import translate
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.plan.update import OPTION_SETS
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive
from quorate.lib.errors import Problem

_USE_PLAN = "use `quorate cib plan` and `quorate cib apply`"


def render_update(current: etree._Element, target: etree._Element) -> str:
    """Return crmsh text for the objects that differ between two CIBs, or an empty string if there are none.

    *target* must come from :func:`~quorate.cib.plan.update.update`, which deletes no object, and from a topology, which
    has no rule-based defaults. crmsh would drop parts of such defaults.

    Raises:
        Problem: crmsh would not load the change correctly, or it gives an existing service another agent.
    """
    refuse_replacements(current, target)
    old = configuration(current)
    changed = copy.deepcopy(configuration(target))
    for section in changed.iterchildren(etree.Element):
        before = {_content(element) for element in old.iterfind(f"{section.tag!s}/*")}
        different = [element for element in section.iterchildren(etree.Element) if _content(element) not in before]
        if section.tag != "fencing-topology" or not different:
            section[:] = different
        if section.tag in OPTION_SETS:
            for nvset in section:
                _keep_changed_pairs(nvset, old)
    return crm_text(changed)


def refuse_replacements(current: etree._Element, target: etree._Element) -> None:
    """Raise Problem if *target* gives a service of *current* another agent, another parent or a second resource."""
    _refuse_replaced_resources(configuration(current), configuration(target))
    _refuse_second_resource(read_cib(current), read_cib(target))


def _content(element: etree._Element) -> tuple[object, ...]:
    children = sorted(element.iterchildren(etree.Element), key=lambda child: str(child.tag))
    return (element.tag, frozenset(element.items()), *map(_content, children))


def _keep_changed_pairs(nvset: etree._Element, old: etree._Element) -> None:
    before = {_content(pair) for pair in old.xpath("*/*[@id=$id]/nvpair", id=nvset.get("id", ""))}
    nvset[:] = [pair for pair in nvset.iterfind("nvpair") if _content(pair) not in before]


def _refuse_replaced_resources(old: etree._Element, new: etree._Element) -> None:
    before = normalize(old).settings
    after = normalize(new).settings
    parents = _parents(new)
    for identifier, parent in _parents(old).items():
        key = SettingKey(Section.RESOURCE, identifier)
        if before[key] != after[key]:
            raise Problem(
                f"{identifier} uses {before[key]} in the cluster, and loading {after[key]} would restart it on all "
                f"nodes at once; see the guide 'Migrate an existing cluster', or {_USE_PLAN}"
            )
        if parent != parents[identifier]:
            # crmsh would also rewrite the constraints that refer to the resource.
            raise Problem(f"{identifier} would move into or out of a group or clone; {_USE_PLAN}")


def _refuse_second_resource(old: CibView, new: CibView) -> None:
    """Raise Problem if two resources would manage one server. Each would stop and restart the other's process."""
    added = {e.type: e.id for e in new.primitives if e.provider == QUORATE_PROVIDER and e.id not in old.by_id}
    generic = [e for e in new.primitives if e.type in GENERIC_CLASSES and e.id not in old.by_id]
    added_units = {_own_unit(resource): resource.id for resource in generic if _own_unit(resource)}
    for resource in old.primitives:
        if (unit := _own_unit(resource)) in added_units:
            raise Problem(
                f"{resource.id} already runs the unit {unit} with {resource.agent}; remove that resource before you "
                f"add {added_units[unit]}"
            )
        equivalent = translate(resource) if added else None
        if equivalent and not equivalent.assumed and equivalent.service in added:
            raise Problem(
                f"{resource.id} already runs {equivalent.service} with {resource.agent}; see the guide 'Migrate an "
                f"existing cluster', or {_USE_PLAN} to add {added[equivalent.service]} as well"
            )


def _own_unit(resource: Primitive) -> str:
    """Return the systemd unit that *resource* names, or "" if there is none or several resources can share it."""
    unit = resource.type if resource.standard in ("systemd", "service") else value(resource.parameters, "unit") or ""
    return "" if service_of_unit(unit) == APACHE else unit.removesuffix(".service")


def _parents(section: etree._Element) -> dict[str, str | None]:
    return {
        resource.get("id", ""): next(resource.iterancestors()).get("id") for resource in section.iter(*RESOURCE_TAGS)
    }
