"""Only the console proxies reach the consoles of a hypervisor."""

from __future__ import annotations

import socket
from contextlib import closing
from pathlib import Path

import pytest

from quorate.admin.workstation.nodeconfig.consoles import RULES
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS
from tests.support.bridged_hosts import BridgedHosts
from tests.support.rendered_files import files

SERVICES = "{galera: {}, rabbitmq: {}, nova-conductor: {}, nova-novncproxy: {}}"
MIGRATION_PORT = 49152


def test_there_is_no_filter_without_a_console_proxy() -> None:
    assert RULES not in files(HYPERVISORS, services="{galera: {}, rabbitmq: {}, nova-conductor: {}}")


def test_the_controllers_further_addresses_are_admitted() -> None:
    rules = files(
        HYPERVISORS,
        services=SERVICES.replace("galera: {}", "galera: {parameters: {packet_filter_sources: '2001:db8::7'}}"),
        frontend="{kind: virtual-ip, addresses: {public: 192.0.2.10/24}}",
    )[RULES]
    assert "ip saddr { 192.0.2.1, 192.0.2.10, 192.0.2.2, 192.0.2.3 } return" in rules
    assert "ip6 saddr { 2001:db8::7 } return" in rules


@pytest.mark.root
@pytest.mark.parametrize("prefix", ["192.0.2.", "2001:db8::"])
def test_only_a_controller_reaches_a_console(tmp_path: Path, prefix: str) -> None:
    controller, hypervisor, outsider = "n1", "n2", "n3"
    rules = tmp_path / "rules"
    rules.write_text(files(HYPERVISORS, nodes=f"[{{name: a, address: '{prefix}1'}}]", services=SERVICES)[RULES])
    with closing(BridgedHosts()) as network:
        network.add_own_addresses()
        network.sh(hypervisor, "ip link set lo up")

        def connects(client: str, port: int) -> bool:
            with network.on(hypervisor):
                listener = socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
            with listener, network.on(client):
                try:
                    socket.create_connection((f"{prefix}2", port), timeout=10).close()
                except ConnectionRefusedError:
                    return False
            return True

        assert connects(outsider, 5900)
        # The unit and nftables.service both load the file.
        network.sh(hypervisor, f"nft -f {rules}; nft -f {rules}")
        assert not connects(outsider, 5900)
        assert not connects(outsider, 6199)
        assert connects(controller, 5900)
        assert connects(hypervisor, 5900)
        assert connects(outsider, MIGRATION_PORT)
