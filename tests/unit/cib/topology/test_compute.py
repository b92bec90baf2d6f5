"""The ``compute`` section, and the CIB and files that are generated from it."""

from __future__ import annotations

import re
from pathlib import Path

import jsonschema
import pytest
import yaml

from quorate.admin.node.doctor.sriov import timer_resources
from quorate.admin.workstation.nodeconfig import compute
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.agents.compute.setting import TIMER_SCRIPT
from quorate.cib.generate.xml import configuration
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.schema import topology_schema
from quorate.lib.errors import Problem

GUIDE = (Path(__file__).parents[4] / "docs/guides/compute.md").read_text()
CLUSTER = "nodes: [{name: n1, address: 10.0.0.1}]\nfencing: none\nservices: {}\n"
EXAMPLE = CLUSTER + re.findall(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)[0]
HOSTS = re.findall(r"  hosts: .*\n", EXAMPLE)[0]
REMOTES = "remotes: [{name: 'c[1-2]'}, {name: ib001, roles: [infiniband]}]\n"
PACEMAKER = REMOTES + EXAMPLE.replace(HOSTS, "  manager: pacemaker\n  interval: 30s\n")


def files(text: str) -> dict[str, dict[str, str]]:
    rendered = render(parse_topology(text), Secrets({}, "secrets")).files
    return {host: {file.path: file.content.decode(errors="replace") for file in own} for host, own in rendered.items()}


@pytest.mark.parametrize("text", [EXAMPLE, PACEMAKER])
def test_schema_accepts_the_section(text: str) -> None:
    jsonschema.Draft202012Validator(topology_schema()).validate(yaml.safe_load(re.sub(r"\bon:", '"on":', text)))


def test_hosts_get_their_files_and_stay_out_of_the_cib() -> None:
    assert build(parse_topology(EXAMPLE)) == build(parse_topology(CLUSTER))
    rendered = files(EXAMPLE)
    assert len(rendered) == 1301
    plain, infiniband, controller = (rendered[name] for name in ("compute1200", "ib001", "n1"))
    timer = {TIMER_SCRIPT, f"{compute.UNIT}.service", f"{compute.UNIT}.timer"}
    assert set(plain) == {*timer, "/etc/dnsmasq.d/60-quorate.conf"}
    assert "sriov-vfs" not in plain[TIMER_SCRIPT]
    assert [(each.id, each.parameters) for each in timer_resources(infiniband[TIMER_SCRIPT])] == [
        (each.id, dict(each.parameters)) for each in parse_topology(EXAMPLE).compute.settings
    ]
    mlx4 = infiniband["/etc/modprobe.d/quorate-mlx4.conf"]
    assert mlx4.endswith("\noptions mlx4_core num_vfs=8 probe_vf=0 port_type_array=1,1\n")
    assert '\ndevice_spec = {"address": "0000:03:00.0", ' in infiniband[compute.NOVA_OPTIONS]
    alias = infiniband[compute.NOVA_OPTIONS].splitlines()[-1]
    assert controller[compute.NOVA_OPTIONS].splitlines()[1:] == ["[pci]", alias]
    assert controller[compute.FLAVOR_SCRIPT].endswith("flavor set --property pci_passthrough:alias=ib:1 m1.ib\n")
    assert not timer & set(controller)


def test_pacemaker_gets_clones_instead_of_the_timer() -> None:
    cib = configuration(build(parse_topology(PACEMAKER)))
    assert {each.get("id"): each.xpath("string(*/nvpair[@name='clone-max']/@value)") for each in cib.iter("clone")} == {
        "metadata-redirect-clone": "3",
        "ovs-redirect-storage-clone": "3",
        "sriov-vfs-ib-clone": "1",
    }
    assert cib.xpath("//clone//op[@name='monitor']/@interval") == ["30s"] * 3
    assert cib.xpath("//clone//op[@name='stop']/@on-fail") == ["ignore"] * 3
    own = files(PACEMAKER)["ib001"]
    assert compute.NOVA_OPTIONS in own
    assert TIMER_SCRIPT not in own


@pytest.mark.parametrize(("interval", "period", "timeout"), [("2s", 1500, 5000), ("10s", 9000, 9000)])
def test_timer_leaves_time_for_the_repair(interval: str, period: int, timeout: int) -> None:
    own = files(EXAMPLE.replace(HOSTS, f"  hosts: [{{name: c1, roles: [infiniband]}}]\n  interval: {interval}\n"))["c1"]
    assert f"OnUnitActiveSec={period}ms" in own[f"{compute.UNIT}.timer"]
    assert f"CRM_meta_timeout={timeout};" in own[TIMER_SCRIPT]


def test_timer_can_run_on_remote_and_cluster_nodes() -> None:
    rendered = files(REMOTES + EXAMPLE.replace(HOSTS, "  on: [members, infiniband]\n"))
    assert [host for host, own in rendered.items() if TIMER_SCRIPT in own] == ["n1", "ib001"]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("[br100]", "[br/100]", "bridges[0]: 'br/100' is not an interface"),
        ("[br100]", "[]", "bridges: must not be empty"),
        ("192.0.2.1}", "192.0.2}", "routers.demo-net: '192.0.2' is not"),
        ("demo-net", "'a,b'", "routers.a,b: must be a name"),
        ("100.0/24", "100.1/24", "destinations[0]: '198.51.100.1/24' has host bits"),
        ("00:00:02", "00:02", "fast_mac: '52:54:00:00:02' is not"),
        ("      fast_port: eth2\n", "", "storage: the key 'fast_port' is missing"),
        ("03:00.0", "03:00", "device: '0000:03:00' is not a PCI"),
        ("count: 8", "count: 0", "count: 0 is too small"),
        ("count: 8", "count: 127", "count: mlx4_core supports at most"),
        ("m1.ib: 1", "m1.ib: 9", "m1.ib: an instance can have 1 to 8"),
        ('"15b3"', "0x15b3", "vendor_id: must be four hexadecimal digits"),
        ("[ib, ib]", "[ib, ib, eth]", "mlx4-ports: a card has one or two"),
        ("on: [infiniband]", "on: [gpu]", "no node has the role 'gpu'"),
        ("ib[001-100]", "compute0007", "duplicate host 'compute0007'"),
        ("ib[001-100]", "../etc", "not a valid node name"),
        (HOSTS, "", "compute: names no hypervisors"),
        (HOSTS, HOSTS + "  manager: pacemaker\n", "hosts: Pacemaker manages only its own nodes"),
        (HOSTS, HOSTS + "  interval: 0s\n", "interval: the interval"),
        ("  sriov-vfs:\n", "  sriov-vfs:\n    a: {device: '03:00.0', count: 1}\n", "on ib001: both manage"),
        ("  sriov-vfs:\n", "  sriov-vfs:\n    a: {device: '04:00.0', count: 1, mlx4-ports: [ib]}\n", "all cards"),
        ("services: {}", "services: {sriov-vfs: {}}", "unknown service 'sriov-vfs'"),
    ],
)
def test_error_names_the_place(old: str, new: str, expected: str) -> None:
    assert old in EXAMPLE
    with pytest.raises(Problem, match=rf"^topology:\d+: .*{re.escape(expected)}"):
        parse_topology(EXAMPLE.replace(old, new))


def test_overlapping_redirects_conflict() -> None:
    text = EXAMPLE.replace("    storage:", "    storage: &same").replace("  sriov-vfs:", "    two: *same\n  sriov-vfs:")
    with pytest.raises(Problem, match=r"conflicts with ovs-redirect-storage .* both redirect 198\.51\.100\.0/24"):
        parse_topology(text)
