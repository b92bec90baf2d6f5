"""The ports that Galera adds to the packet filter."""

from __future__ import annotations

import pytest

from quorate.agents.galera.layout import replication_ports


@pytest.mark.parametrize(
    ("options", "ports"),
    [
        ({"wsrep_sst_receive_address": "AUTO"}, [4444, 5000, 5001]),
        ({"wsrep_sst_receive_address": "[fd00::1]:4000"}, [4000, 5000, 5001]),
        ({"wsrep_provider_options": "ist.recv_addr = tcp://10.0.0.1:6000"}, [4444, 5000, 5001, 6000]),
    ],
)
def test_the_ports_follow_the_servers_options(options: dict[str, str], ports: list[int]) -> None:
    assert replication_ports(options, 5000) == ports
