"""The hypervisors' console filter under systemd, in one container whose network namespaces are the other hosts.

``tests/unit/admin/workstation/nodeconfig/test_consoles.py`` has the single rules, for both address families.
"""

from __future__ import annotations

import pytest

from quorate.admin.workstation.nodeconfig.consoles import HOLDER, RULES, UNIT
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS
from quorate.lab.docker.systemd import wait_booted
from tests.support.lab.bind import install
from tests.support.lab.recovery import wait_until
from tests.support.lab.sandbox import Sandbox
from tests.support.rendered_files import rendered

pytestmark = pytest.mark.stage("agents")

SERVICES = "{galera: {}, rabbitmq: {}, nova-conductor: {}, nova-novncproxy: {}}"
HOSTS = {"first": "192.0.2.1", "second": "192.0.2.2"}
HYPERVISOR = "192.0.2.100"


def install_filter(node: Sandbox, controller: str) -> None:
    site = rendered(nodes=f"[{{name: a, address: {HOSTS[controller]}}}]", services=SERVICES)
    paths = (RULES, HOLDER, f"/etc/systemd/system/{UNIT}")
    install(node, [file for file in site.files[HYPERVISORS] if file.path in paths])


def start_network_and_console(node: Sandbox) -> None:
    node.sh(f"ip link add br0 up type bridge; ip address add {HYPERVISOR}/24 dev br0")
    for host, address in HOSTS.items():
        node.sh(f"""ip netns add {host}
            ip link add name to-{host} up master br0 type veth peer name eth0 netns {host}
            ip -n {host} address add {address}/24 dev eth0
            ip -n {host} link set eth0 up""")
    node.sh("systemd-run --unit console socat TCP-LISTEN:5900,reuseaddr,fork EXEC:cat")
    wait_until("the console answers", lambda: admitted(node), 30)


def admitted(node: Sandbox) -> list[str]:
    connect = ("timeout", "5", "bash", "-c", f": </dev/tcp/{HYPERVISOR}/5900")
    return [host for host in HOSTS if node.run("ip", "netns", "exec", host, *connect).rc == 0]


def table(node: Sandbox) -> str:
    """Return the table's first line, with the kernel's number of the table. A table that was missing gets a new one."""
    return node.sh("nft --handle list ruleset | grep -o 'table inet quorate_consoles .* handle [0-9]*'")


def test_systemd_keeps_the_consoles_closed(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    start_network_and_console(node)
    wait_until("both hosts reach the open console", lambda: admitted(node) == ["first", "second"], 30)
    install_filter(node, controller="first")
    node.sh(f"systemctl daemon-reload; systemctl enable {UNIT}; systemctl restart {UNIT}")
    assert admitted(node) == ["first"]
    loaded = table(node)

    node.sh("nft flush ruleset; systemctl restart nftables; systemctl stop nftables")
    assert admitted(node) == ["first"]

    holder = node.sh(f"systemctl show -P MainPID {UNIT}")
    node.sh(f"kill -KILL {holder}; while [ -e /proc/{holder} ]; do sleep 0.1; done; nft flush ruleset")
    assert admitted(node) == ["first"]
    wait_until("systemd has restarted the filter", lambda: not node.run("systemctl", "is-active", UNIT).rc, 30)

    node.sh(f"(echo flush ruleset; nft list ruleset) > /etc/nftables.conf; echo 'no rule' > {RULES}")
    assert node.run("systemctl", "restart", UNIT).rc
    assert admitted(node) == ["first"]

    install_filter(node, controller="second")
    node.sh(f"systemctl restart {UNIT}; systemctl start nftables")
    assert admitted(node) == ["second"]
    assert table(node) == loaded

    node.container.restart(timeout=0)
    assert node.container.client
    wait_booted(node.container.client, node.container)
    start_network_and_console(node)
    assert admitted(node) == ["second"]
