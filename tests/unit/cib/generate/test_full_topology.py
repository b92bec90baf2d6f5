"""The CIB generated from a topology that uses every feature, in each output format."""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

import pytest
import yaml
from lxml import etree

from quorate.cib.canonical.exact import difference
from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.model import Cib
from quorate.cib.generate.pcs import render_pcs
from quorate.cib.generate.xml import render_cib, render_section
from quorate.cib.scheduler.verify import verify
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import parse_topology
from tests.support.cib.commands import crm_load_into_empty_cib
from tests.support.cib.full_topology import FULL_TOPOLOGY, ROUND_ROBIN
from tests.support.cib.topologies import LAB


@pytest.fixture(scope="module")
def topology() -> Topology:
    return parse_topology(FULL_TOPOLOGY)


@pytest.fixture(scope="module")
def cib(topology: Topology) -> Cib:
    return build(topology)


@pytest.fixture(scope="module")
def root(cib: Cib) -> etree._Element:
    return etree.fromstring(render_cib(cib))


def pairs(root: etree._Element, path: str) -> dict[str, str]:
    return {each.get("name", ""): each.get("value", "") for each in root.iterfind(f"{path}/nvpair")}


def test_output_passes_crm_verify(cib: Cib) -> None:
    verify(render_cib(cib))


@pytest.mark.slow
def test_crmsh_text_leads_to_the_same_content(tmp_path: Path) -> None:
    # Rule-based defaults are covered by test_defaults_with_rules.
    cib = build(parse_topology(FULL_TOPOLOGY))
    assert difference(render_cib(cib), crm_load_into_empty_cib(tmp_path, "update", render_crm(cib))) == ""


def test_remote_nodes(topology: Topology, root: etree._Element) -> None:
    assert [(each.name, each.address) for each in topology.remotes] == [
        ("compute08", "10.0.1.8"),
        ("compute09", "10.0.1.9"),
        ("compute10", "10.0.1.10"),
        ("edge1", ""),
    ]
    connection = root.find(".//primitive[@id='compute09']")
    assert connection is not None
    assert [connection.get(key) for key in ("class", "provider", "type")] == ["ocf", "pacemaker", "remote"]
    parameters = pairs(connection, "instance_attributes")
    assert parameters == {"server": "10.0.1.9", "reconnect_interval": "60"}
    assert pairs(connection, "meta_attributes") == {"migration-threshold": "0"}
    node = root.find(".//node[@id='compute09']")
    assert node is not None
    assert node.get("type") == "remote"
    assert pairs(node, "instance_attributes") == {"compute-role": "true"}
    assert root.find(".//node[@id='edge1']") is None


def test_services_stay_on_their_nodes(root: etree._Element) -> None:
    counts = {clone.get("id"): pairs(clone, "meta_attributes").get("clone-max") for clone in root.iterfind(".//clone")}
    assert counts == {
        "carrier-clone": "3",
        "galera-clone": "3",
        "rabbitmq-clone": "3",
        "keystone-clone": "3",
        "haproxy-clone": "3",
        "nova-compute-clone": "3",
        "db-clone": "3",
    }
    for clone, expressions in {
        "galera-clone": {("#kind", "cluster")},
        "rabbitmq-clone": {("controller-role", "true"), ("messaging-role", "true")},
        "nova-compute-clone": {("compute-role", "true")},
    }.items():
        location = root.find(f".//rsc_location[@rsc='{clone}'][@resource-discovery='exclusive']")
        assert location is not None
        found = {(each.get("attribute"), each.get("value")) for each in location.iterfind("rule/expression")}
        assert found == expressions
    assert root.xpath("//rsc_location[@rsc='rabbitmq-clone'][@node='n3']/@score") == ["10"]


def test_no_location_constraints_without_remotes_or_roles() -> None:
    root = etree.fromstring(render_cib(build(parse_topology(LAB))))
    assert root.xpath("//rsc_location") == []
    assert root.xpath("//nvpair[@name='clone-max']") == []


def test_fencing_devices_of_templates(root: etree._Element) -> None:
    bmc = root.find(".//primitive[@id='ipmi-n2']")
    assert bmc is not None
    assert bmc.get("type") == "fence_ipmilan"
    parameters = pairs(bmc, "instance_attributes")
    assert parameters["ip"] == "10.9.0.2"
    assert parameters["pcmk_host_list"] == "n2"
    assert parameters["lanplus"] == "1"
    assert root.xpath("//rsc_location[@rsc='ipmi-n2']/@node") == ["n2"]
    assert root.xpath("//rsc_location[@rsc='ipmi-n2']/@score") == ["-INFINITY"]
    switch = root.find(".//primitive[@id='pdu']")
    assert switch is not None
    assert pairs(switch, "instance_attributes")["pcmk_host_map"] == "n1:1;n2:2;n3:3"
    properties = pairs(root, ".//cluster_property_set")
    assert properties["stonith-watchdog-timeout"] == "15s"
    assert properties["stonith-enabled"] == "true"


def test_levels(root: etree._Element) -> None:
    levels = [
        (
            each.get("target")
            or each.get("target-pattern")
            or f"{each.get('target-attribute')}={each.get('target-value')}",
            each.get("index"),
            each.get("devices"),
        )
        for each in root.iterfind(".//fencing-level")
    ]
    assert levels[:3] == [("n1", "1", "ipmi-n1"), ("n1", "2", "pdu"), ("n1", "3", "watchdog")]
    assert levels[9:] == [("compute.*", "1", "bmc"), ("rack=r1", "1", "pdu")]


def test_watchdog_without_devices_enables_fencing() -> None:
    text = yaml.safe_load(LAB)
    text["fencing"] = [{"name": "watchdog", "template": "watchdog"}]
    topology = parse_topology(yaml.safe_dump(text))
    assert topology.warnings == ()
    verify(render_cib(build(topology)))


def test_front_end(root: etree._Element) -> None:
    assert pairs(root, ".//primitive[@id='vip-public']/instance_attributes") == {
        "cidr_netmask": "24",
        "ip": "203.0.113.10",
    }
    assert root.xpath("//rsc_colocation[@rsc='vip-public']/@with-rsc") == ["haproxy-clone"]
    assert set(root.xpath("//rsc_order[@then='haproxy-clone']/@first")) >= {"vip-public", "vip-internal"}


def test_round_robin_addresses_fail_back() -> None:
    root = etree.fromstring(render_cib(build(parse_topology(LAB + ROUND_ROBIN))))
    stickiness = int(pairs(root, "configuration/rsc_defaults/meta_attributes")["resource-stickiness"])
    for node in ("n1", "n2", "n3"):
        (score,) = root.xpath(f"//rsc_location[@rsc='alias-{node}'][@node='{node}']/@score")
        assert int(score) > stickiness
        assert root.xpath(f"//rsc_colocation[@rsc='alias-{node}']/@with-rsc") == ["keystone-clone"]


def test_resources_of_other_providers(root: etree._Element) -> None:
    db = root.find(".//clone[@id='db-clone']")
    assert db is not None
    assert pairs(db, "meta_attributes")["promotable"] == "true"
    monitors = {(each.get("interval"), each.get("role")) for each in db.iterfind(".//op[@name='monitor']")}
    assert monitors == {("10s", "Promoted"), ("11s", "Unpromoted")}
    assert root.xpath("//group[@id='web']/primitive/@id") == ["web-ip", "web-server"]
    (order,) = root.xpath("//rsc_order[@first='db-clone']")
    assert [order.get(key) for key in ("first-action", "then", "then-action", "kind")] == [
        "promote",
        "web",
        "start",
        "Mandatory",
    ]
    assert root.xpath("//rsc_colocation[@rsc='web']/@with-rsc-role") == ["Promoted"]


def test_render_section(cib: Cib, root: etree._Element) -> None:
    for section in ("resources", "constraints"):
        rendered = etree.fromstring(render_section(cib, section))
        expected = root.find(f"configuration/{section}")
        assert expected is not None
        assert rendered.tag == section
        assert [each.get("id") for each in rendered.iter()] == [each.get("id") for each in expected.iter()]


def test_pcs_script_is_valid_shell_and_contains_all_ids(cib: Cib, root: etree._Element) -> None:
    script = render_pcs(cib)
    subprocess.run(["sh", "-n"], input=script, text=True, check=True, timeout=20)
    commands = [shlex.split(line) for line in script.splitlines()]
    arguments = {argument for command in commands for argument in command}
    for tag in ("primitive", "clone", "group"):
        for element in root.iter(tag):
            assert element.get("id") in arguments or f"id={element.get('id')}" in arguments
    ids = {argument.partition("=")[2] for argument in arguments if argument.startswith(("id=", "constraint-id="))}
    constraints = {each.get("id") for each in root.iterfind(".//constraints/*") if each.get("node") is None}
    assert constraints <= ids
    assert {each.get("id") for each in root.iter("op")} <= ids
    # The CIB is pushed once, after every command has succeeded.
    assert commands[1] == ["set", "-e"]
    assert commands[-2][:3] == ["pcs", "cluster", "cib-push"]


def test_invariants_are_carried(topology: Topology) -> None:
    invariants = topology.invariants
    assert invariants.default == 1
    assert invariants.active == (("galera", 2),)
    assert invariants.undisturbed is True
    assert invariants.recovery is True
    assert invariants.progress is False


def test_service_subset_is_valid(topology: Topology) -> None:
    subset = topology.only(["galera"])
    verify(render_cib(build(subset)))
