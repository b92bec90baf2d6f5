"""The generated configuration at work: under a systemd timer, under Pacemaker Remote, and in dnsmasq and nova."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from typing import NamedTuple

import pytest

from quorate.admin.workstation.nodeconfig.output import render_to
from quorate.cib.generate.xml import render_configuration
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from tests.support.lab import hypervisor as network
from tests.support.lab.hypervisor import FAST_MAC, GATEWAY_MAC, STORAGE, eventually, flows, link_to, request_metadata
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("compute")

CLUSTER = """
nodes: [{name: control, address: 10.9.0.1}]
fencing: none
services: {}
"""
METADATA = "  metadata-redirect: {bridges: [br1], routers: {demo-net: 10.0.1.1}}\n"
STEERING = f"""
  ovs-redirect:
    storage: {{bridge: br-data, destinations: [{STORAGE}], gateway_mac: "{GATEWAY_MAC}", fast_mac: "{FAST_MAC}",
              fast_port: p-fast}}
"""
TIMER = CLUSTER + "compute:\n  hosts: [n1]\n  interval: 3s\n"
FOREIGN = "nft add table ip foreign; ovs-ofctl -O OpenFlow13 add-flow br-data priority=0,actions=NORMAL"
FLUSH = f"nft flush ruleset; ovs-ofctl del-flows br-data; {FOREIGN}"
START_CLUSTER = """
ip netns add control
ip link add p-control up type veth peer name eth0 netns control
ip address add 10.9.0.2/24 dev p-control
ip -n control address add 10.9.0.1/24 dev eth0
ip -n control link set eth0 up
ip -n control link set lo up
sed -i '$a system {\\n sched_rr: no\\n move_to_root_cgroup: no\\n}' /etc/corosync/corosync.conf
for unit in corosync pacemaker; do
    mkdir -p /run/systemd/system/$unit.service.d
    printf '[Service]\\nNetworkNamespacePath=/run/netns/control\\n' > /run/systemd/system/$unit.service.d/test.conf
done
systemctl daemon-reload
systemctl start pacemaker_remote pacemaker
"""


def install(host: Sandbox, topology: str, directory: Path, node: str = "n1") -> None:
    render_to(parse_topology(topology), directory)
    script = (directory / "nodes" / node / "install.sh").read_text()
    host.sh(f"sh -c {shlex.quote(script)} install.sh --any-host --replace-keys")


def prepare(host: Sandbox) -> None:
    network.add_linux_bridge(host, 1)
    network.add_switch(host)
    host.sh(network.ADDRESS_ECHO + FOREIGN)


class NetworkState(NamedTuple):
    ruleset: list[str]
    flows: list[str]


def state(host: Sandbox) -> NetworkState:
    return NetworkState(sorted(host.sh("nft list ruleset").splitlines()), flows(host))


def assert_in_effect(host: Sandbox) -> None:
    assert request_metadata(host).strip() == "10.0.1.10"
    assert link_to(host, STORAGE) == "fast"


def test_timer_restores_flushed_rules_and_flows(hypervisor: Sandbox, tmp_path: Path) -> None:
    prepare(hypervisor)
    foreign = state(hypervisor)
    install(hypervisor, TIMER + METADATA + STEERING, tmp_path)
    assert hypervisor.sh("systemd-analyze verify /etc/systemd/system/quorate-compute.* 2>&1 | grep quorate || :") == ""
    hypervisor.sh("systemctl daemon-reload; systemctl enable --now quorate-compute.service quorate-compute.timer")
    assert_in_effect(hypervisor)
    started = state(hypervisor)

    # A single run restores everything.
    hypervisor.sh(f"systemctl stop quorate-compute.timer; flock /run/quorate-compute sh -c '{FLUSH}'")
    assert hypervisor.run("/usr/local/sbin/quorate-compute", "monitor").rc == 1
    hypervisor.sh("systemctl start quorate-compute")
    assert state(hypervisor) == started

    hypervisor.sh("systemctl start quorate-compute.timer")
    for _ in range(2):
        hypervisor.sh(f"flock /run/quorate-compute sh -c '{FLUSH}'")
        eventually(lambda: state(hypervisor) == started)
    assert "metadata-redirect: applied: The nftables tables" in hypervisor.sh("journalctl -u quorate-compute")

    # A hung switch is reported, and does not hold up another setting.
    hypervisor.sh("systemctl kill --signal STOP test-vswitchd; nft flush ruleset; nft add table ip foreign")
    eventually(lambda: "ovs-ofctl timed out after 4." in hypervisor.sh("journalctl -u quorate-compute"))
    eventually(lambda: request_metadata(hypervisor))
    hypervisor.sh("systemctl kill --signal CONT test-vswitchd")

    # The timer outlasts failed runs.
    hypervisor.sh("systemctl stop test-vswitchd; nft flush ruleset; nft add table ip foreign")
    eventually(lambda: hypervisor.run("systemctl", "is-failed", "quorate-compute").rc == 0)
    eventually(lambda: request_metadata(hypervisor))
    hypervisor.sh(network.START_SWITCH)
    eventually(lambda: hypervisor.run("/usr/local/sbin/quorate-compute", "monitor").rc == 0)
    assert state(hypervisor) == started
    assert_in_effect(hypervisor)

    install(hypervisor, TIMER + METADATA, tmp_path)
    eventually(lambda: state(hypervisor) == NetworkState(started.ruleset, foreign.flows))
    hypervisor.sh("systemctl disable --now quorate-compute.timer quorate-compute; /usr/local/sbin/quorate-compute stop")
    assert state(hypervisor) == foreign


def test_pacemaker_remote_restores_flushed_rules_and_flows(hypervisor: Sandbox, tmp_path: Path) -> None:
    def control(command: str) -> str:
        return hypervisor.run("ip", "netns", "exec", "control", "sh", "-c", command).output

    def is_started() -> bool:
        return control("crm_mon -1").count("Started: [ hv1 ]") == 2

    remote = "remotes: [{name: hv1, address: 10.9.0.2}]\ncompute:\n  manager: pacemaker\n  interval: 3s\n"
    topology = CLUSTER + "cluster: {options: {node-action-limit: 4}}\n" + remote + METADATA + STEERING
    prepare(hypervisor)
    foreign = state(hypervisor)
    for node in ("control", "hv1"):
        install(hypervisor, topology, tmp_path, node)
    hypervisor.sh(START_CLUSTER)
    eventually(lambda: 'crmd="online"' in control("cibadmin --query"), 300)
    xml = render_configuration(build(parse_topology(topology)))
    hypervisor.sh(f"echo {shlex.quote(xml)} > /run/cib.xml")
    assert control("cibadmin --replace --scope configuration --xml-file /run/cib.xml") == ""
    eventually(is_started, 300)
    assert_in_effect(hypervisor)
    started = state(hypervisor)

    hypervisor.sh(FLUSH)
    eventually(lambda: state(hypervisor) == started)
    assert_in_effect(hypervisor)
    assert "fail-count" not in control("cibadmin --query --scope status")

    # While the resource is unmanaged, the monitor reports the loss and changes nothing.
    control("crm_resource --resource metadata-redirect-clone --meta --set-parameter is-managed -v false")
    hypervisor.sh("nft flush ruleset; nft add table ip foreign")
    eventually(lambda: "missing or outdated" in control("crm_mon -1"))
    assert state(hypervisor)[0] == foreign[0]
    control("crm_resource --resource metadata-redirect-clone --meta --delete-parameter is-managed")
    eventually(lambda: state(hypervisor) == started)

    control("crm_standby --node hv1 --update on")
    eventually(lambda: state(hypervisor) == foreign)


def test_dnsmasq_and_nova_accept_their_options(hypervisor: Sandbox, tmp_path: Path) -> None:
    vfs = """  sriov-vfs:
    ib: {device: "03:00.0", count: 8, nova: {vendor_id: 15b3, product_id: 1004, physical_network: fast}}"""
    install(hypervisor, TIMER + METADATA + vfs, tmp_path)
    network.add_linux_bridge(hypervisor, 1)
    lease = hypervisor.sh("""
        dnsmasq --conf-dir=/etc/dnsmasq.d --port=0 --no-ping --dhcp-range=set:demo-net,10.0.1.100,10.0.1.200
        printf '#!/bin/sh\\necho $router' > /run/lease; chmod +x /run/lease
        ip netns exec vm1 busybox udhcpc -fqn -t 20 -i vm1 -s /run/lease 2>/dev/null""")
    assert lease == "10.0.1.1"

    script = """
import json, nova.conf, nova.objects
nova.objects.register_all()
from nova.pci import request, whitelist
nova.conf.CONF(["--config-file", "/etc/nova/nova.conf"], project="nova")
(spec,) = whitelist.Whitelist(nova.conf.CONF.pci.device_spec).specs
(asked,) = request.get_pci_requests_from_flavor({"extra_specs": {"pci_passthrough:alias": "ib:2"}}).requests
print(json.dumps([spec.vendor_id, spec.product_id, spec.tags, asked.count, asked.spec]))
"""
    parsed = json.loads(hypervisor.sh(f"python3 -c {shlex.quote(script)} 2>/run/errors || cat /run/errors"))
    wanted = {"vendor_id": "15b3", "product_id": "1004", "dev_type": "type-VF"}
    assert parsed == ["15b3", "1004", {"physical_network": "fast"}, 2, [wanted]]
