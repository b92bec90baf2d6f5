"""The CIB that a deployment loads: what the topology has dropped goes, and what an operator has added stays."""

from __future__ import annotations

import copy

import pytest
from lxml import etree

from quorate.admin.workstation.deploy.cib import objects
from quorate.cib.canonical.normalize import normalize
from quorate.cib.generate.xml import render_cib
from quorate.cib.plan.diff import differences
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.build import build
from tests.support.deploy.sites import SERVICES, nodes, topology

IMPLIED = topology().implied
OPERATORS = {
    "resources": '<primitive id="backup" class="ocf" provider="heartbeat" type="Dummy"/>',
    "constraints": '<rsc_location id="cli-ban-keystone-on-n2" rsc="keystone-clone" node="n2" score="-INFINITY"/>',
    "alerts": '<alert id="pager" path="/usr/local/bin/page"/>',
}


def generated(**sections: str) -> etree._Element:
    return parse(render_cib(build(topology(**sections))))


def adding(cib: etree._Element, **objects: str) -> etree._Element:
    """Return a copy of *cib* with one more object in each of the given sections."""
    result = copy.deepcopy(cib)
    (parent,) = result.findall("configuration")
    for name, xml in objects.items():
        section = parent.find(name)
        (etree.SubElement(parent, name) if section is None else section).append(etree.fromstring(xml))
    return result


def ids(cib: etree._Element) -> set[str]:
    return set(cib.xpath("configuration//@id"))


def dangling(cib: etree._Element) -> set[str]:
    references = "//@rsc | //@with-rsc | //@first | //@then | //resource_ref/@id | //obj_ref/@id"
    return set(cib.xpath(references)) - set(cib.xpath("//resources//@id | //tag/@id"))


def changes(old: etree._Element, new: etree._Element) -> list[str]:
    return [f"{change.label} is {change.action}" for change in differences(normalize(old), normalize(new))]


DEPLOYED = generated()


def test_unchanged_topology_changes_nothing() -> None:
    live = adding(DEPLOYED, **OPERATORS)
    assert changes(live, objects.target(live, DEPLOYED, DEPLOYED, IMPLIED)) == []


def test_removed_service_goes_with_what_refers_to_it_and_the_operators_objects_stay() -> None:
    wanted = generated(services=SERVICES.replace("dashboard: {}, ", ""))
    order = '<rsc_order id="dashboard-then-backup" first="dashboard-clone" then="backup"/>'
    live = adding(adding(DEPLOYED, **OPERATORS), constraints=order)
    before = etree.tostring(live)
    target = objects.target(live, wanted, DEPLOYED, IMPLIED)
    assert changes(adding(wanted, **OPERATORS), target) == []
    assert etree.tostring(live) == before


SETTINGS = {
    "property": {"cluster": "{options: {batch-limit: 77}}"},
    "overridden property": {"cluster": "{options: {cluster-recheck-interval: 77s}}"},
    "overridden resource default": {"cluster": "{resource-defaults: {resource-stickiness: 77}}"},
    "operation default": {"cluster": "{operation-defaults: {timeout: 77s}}"},
    "meta attribute": {"services": SERVICES.replace("keystone: {}", "keystone: {meta: {priority: 77}}")},
    "node attribute": {"nodes": nodes(1, 2, 3).replace("name: n1,", "name: n1, attributes: {rack: '77'},")},
}


@pytest.mark.parametrize("setting", SETTINGS)
def test_a_setting_that_the_topology_has_dropped_is_taken_back_unless_an_operator_has_changed_it(setting: str) -> None:
    deployed = generated(**SETTINGS[setting])
    assert changes(DEPLOYED, deployed)
    assert changes(DEPLOYED, objects.target(deployed, DEPLOYED, deployed, IMPLIED)) == []

    live = copy.deepcopy(deployed)
    (pair,) = live.xpath("//nvpair[@value='77' or @value='77s']")
    pair.set("value", "88")
    assert changes(live, objects.target(live, DEPLOYED, deployed, IMPLIED)) == []


def test_a_default_is_taken_back_from_a_set_with_another_id_and_spelling() -> None:
    deployed = generated(cluster="{operation-defaults: {timeout: 120s}}")
    live = copy.deepcopy(deployed)
    (pair,) = live.xpath("//op_defaults//nvpair")
    pair.set("value", "2min")
    pair.getparent().set("id", "op_defaults-meta_attributes")
    assert changes(DEPLOYED, objects.target(live, DEPLOYED, deployed, IMPLIED)) == []


def test_a_remote_node_loses_its_last_role() -> None:
    deployed = generated(remotes="[{name: edge, roles: [compute]}]")
    wanted = generated(remotes="[{name: edge}]")
    assert not objects.target(deployed, wanted, deployed, IMPLIED).xpath("//node[@uname='edge']//nvpair")


def test_a_role_that_passes_to_a_new_node_stays_until_that_has_joined() -> None:
    def with_role(holder: str, *numbers: int) -> etree._Element:
        return generated(nodes=nodes(*numbers).replace(f"name: {holder},", f"name: {holder}, roles: [api],"))

    holders = "//node[.//nvpair/@name='api-role']/@uname"
    deployed = with_role("n3", 1, 2, 3)
    wanted = with_role("n4", 1, 2, 3, 4)
    before_join = objects.target(deployed, wanted, deployed, IMPLIED)
    assert before_join.xpath(holders) == ["n3"]
    joined = objects.with_members(before_join, adding=["n4"], leaving=())
    assert objects.target(joined, wanted, deployed, IMPLIED).xpath(holders) == ["n4"]


def test_a_damaged_setting_in_the_record_takes_nothing_back() -> None:
    live = generated(**SETTINGS["property"])
    record = objects.with_settings(DEPLOYED, live)
    assert changes(live, objects.target(live, DEPLOYED, record, IMPLIED))
    del record[-1].attrib["value"]
    assert changes(live, objects.target(live, DEPLOYED, record, IMPLIED)) == []


def test_nothing_is_removed_without_a_record_of_the_last_run() -> None:
    wanted = generated(services=SERVICES.replace("dashboard: {}, ", ""))
    assert ids(objects.target(DEPLOYED, wanted, None, IMPLIED)) >= ids(DEPLOYED)


def test_removed_node_takes_its_fencing_device_and_levels_along() -> None:
    def fenced(*numbers: int) -> etree._Element:
        hosts = ", ".join(f"n{number}: 198.51.100.{number}" for number in numbers)
        names = ", ".join(f"n{number}" for number in numbers)
        return generated(
            nodes=nodes(*numbers),
            fencing=f"[{{name: ipmi, template: ipmi, hosts: {{{hosts}}}, parameters: {{username: fence}}}}]",
            levels=f'[{{nodes: [{names}], devices: [["ipmi-{{node}}"]]}}]',
        )

    old = fenced(1, 2, 3, 4)
    new = fenced(1, 3, 4)
    target = objects.target(old, new, old, IMPLIED)
    assert "ipmi-n2" in ids(old) - ids(target)
    assert dangling(target) == set()
    levels = sorted((each.get("target"), each.get("devices")) for each in target.iter("fencing-level"))
    assert levels == [("n1", "ipmi-n1"), ("n3", "ipmi-n3"), ("n4", "ipmi-n4")]
    assert changes(target, objects.target(target, new, new, IMPLIED)) == []


@pytest.mark.parametrize("postponed", [{"nova-api-clone"}, {"keystone-clone", "nova-api-clone", "dashboard-clone"}])
def test_postponed_services_follow_in_a_later_stage(postponed: set[str]) -> None:
    wanted = DEPLOYED
    empty = parse(etree.tostring(wanted, encoding="unicode"))
    for section in empty.xpath("configuration/resources | configuration/constraints"):
        section.clear()
    first = objects.target(empty, wanted, None, IMPLIED, postponed)
    assert set(objects.primitives(wanted).values()) - set(objects.primitives(first).values()) == postponed
    assert dangling(first) == set()
    assert changes(wanted, objects.target(first, wanted, None, IMPLIED)) == []


def test_service_is_found_under_another_id_or_agent() -> None:
    cib = adding(DEPLOYED, resources='<primitive id="cache" class="systemd" type="memcached.service"/>')
    cib = adding(cib, resources='<primitive id="placement" class="ocf" provider="other" type="api"/>')
    names = ("galera", "memcached", "placement", "heat-api")
    assert [objects.primitive_of(cib, name) for name in names] == ["galera", "cache", "placement", ""]


@pytest.mark.parametrize(
    ("name", "value", "expected"), [("ip", "a", ()), ("ip", "b", ("power",)), ("pcmk_host_list", "n1 n2", ())]
)
def test_only_a_device_whose_agent_gets_other_settings_is_changed(name: str, value: str, expected: object) -> None:
    def with_device(**parameters: str) -> etree._Element:
        pairs = "".join(f'<nvpair name="{key}" value="{text}"/>' for key, text in parameters.items())
        device = f'<primitive id="power" class="stonith"><instance_attributes>{pairs}</instance_attributes></primitive>'
        return etree.fromstring(f"<cib><configuration><resources>{device}</resources></configuration></cib>")

    assert objects.changed_devices(with_device(ip="a"), with_device(**{"ip": "a", name: value})) == expected


@pytest.mark.parametrize(("name", "default"), [("pe-error-series-max", "5000"), ("transition-delay", "100ms")])
def test_a_cluster_in_use_gets_a_harmless_default_unless_it_has_a_value(name: str, default: str) -> None:
    path = f"//nvpair[@name = '{name}']"
    live = generated()
    (pair,) = live.xpath(path)
    pair.set("value", "7")
    assert objects.target(live, DEPLOYED, DEPLOYED, IMPLIED).xpath(f"{path}/@value") == ["7"]
    pair.getparent().remove(pair)
    assert objects.target(live, generated(), live, IMPLIED).xpath(f"{path}/@value") == [default]
