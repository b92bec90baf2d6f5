"""Fencing that the topology alone shows to be unusable is refused when the topology is read."""

from __future__ import annotations

import pytest

from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.topologies import changed

WATCHDOG = {"name": "wd", "template": "watchdog"}


def bmcs(first: str = "192.0.2.1", **parameters: object) -> dict[str, object]:
    hosts = {"n1": first, "n2": "192.0.2.2", "n3": "192.0.2.3"}
    return {"name": "bmc", "template": "redfish", "hosts": hosts, "parameters": parameters}


@pytest.mark.parametrize(
    ("device", "cause"),
    [
        (WATCHDOG | {"timeout": "2m"}, "would time out during the watchdog's timeout of 120 s"),
        ({"name": "disk", "template": "sbd"}, "disk names no disk"),
        (bmcs(delay=50, power_wait=20), "about 95 s, but Pacemaker gives up after 60 s"),
        (bmcs(delay=20, pcmk_reboot_timeout="20s"), "gives up after 20 s"),
        (bmcs("bmc 3"), "is not a host name"),
        (bmcs("https://192.0.2.1/"), "is not a host name"),
        (bmcs("192.0.2.1:443"), "'ipport'"),
        (bmcs("[2001:db8::1]:443"), "'ipport'"),
    ],
)
def test_unusable_fencing_is_refused(device: dict[str, object], cause: str) -> None:
    with pytest.raises(Problem, match=rf"^topology:\d+: fencing: .*{cause}"):
        parse_topology(changed(fencing=[device]))


@pytest.mark.parametrize("device", [WATCHDOG | {"timeout": "2m"}, bmcs(delay=50, power_wait=20)])
def test_a_longer_timeout_makes_slow_fencing_usable(device: dict[str, object]) -> None:
    assert parse_topology(changed(fencing=[device], cluster={"options": {"stonith-timeout": "150s"}})).fencing_enabled


@pytest.mark.parametrize("address", ["2001:db8::1", "[2001:db8::1]", "BMC_1.example.org."])
def test_a_bmc_may_have_any_address_or_host_name(address: str) -> None:
    assert ("ip", address) in parse_topology(changed(fencing=[bmcs(address)])).fencing[0].parameters


@pytest.mark.parametrize("name", ["wd", "watchdog"])
def test_a_level_names_the_watchdog_by_either_name(name: str) -> None:
    topology = parse_topology(changed(fencing=[bmcs(), WATCHDOG], levels=[{"devices": [["bmc-{node}"], [name]]}]))
    assert topology.levels[1].devices == ("watchdog",)


def test_the_watchdog_is_among_the_expected_devices() -> None:
    with pytest.raises(Problem, match=r"expected one of: .*watchdog, wd"):
        parse_topology(changed(fencing=[bmcs(), WATCHDOG], levels=[{"devices": [["zzz"]]}]))
