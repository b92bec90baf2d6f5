"""A DNS alias or a carrier monitor gets a health lease only while its monitor would have nothing to do."""

from __future__ import annotations

from pathlib import Path
from xml.etree.ElementTree import fromstring

import pytest

from quorate.agents.network.carrier import Carrier
from quorate.agents.network.dns_alias import DnsAlias
from quorate.agents.sentinel.observe.configuration import Settings
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.agents.sentinel.watch.health_lease import HealthLeases
from quorate.agents.sentinel.watch.settled_checks import SettledChecks
from quorate.lib.rc import SUCCESS
from quorate.lib.system.host import RealHost, Result
from tests.support.calling import RecordingLog, run_action
from tests.support.fake_dns import serve_records
from tests.support.fake_host import FakeCluster, FakeHost

ALIAS = {"name": "api.test", "zone": "test", "server": "192.0.2.53", "addresses": "n1=192.0.2.1", "service_port": "80"}
ADDRESSES = {"addresses": "203.0.113.10@eth1"}
PAIR = '<nvpair name="addresses" value="203.0.113.10@eth1"/>'
CARRIER = "/sys/class/net/eth1/carrier"


@pytest.fixture
def host() -> FakeHost:
    return FakeHost("n1", FakeCluster(("n1",)))


@pytest.fixture
def is_leased(host, tmp_path: Path):
    (tmp_path / "leases").mkdir()
    leases = HealthLeases(RealHost(), str(tmp_path))

    def check(agent, parameters) -> bool:
        SettledChecks(host, RecordingLog(), Cluster(), leases).check(agent, {"r1": parameters}, 1.0)
        leases.renew()
        return (tmp_path / "leases/r1").exists()

    return check


@pytest.mark.parametrize("change", ["records", "withdrawn", "stopped"])
def test_any_change_ends_the_lease_of_an_alias(host, is_leased, change: str, monkeypatch: pytest.MonkeyPatch) -> None:
    records = {"192.0.2.1": 5}
    serve_records(monkeypatch, records)
    host.serve(("192.0.2.1", 80))
    assert [run_action(DnsAlias, host, action, ALIAS)[0] for action in ("start", "monitor")] == [SUCCESS] * 2
    assert is_leased(DnsAlias, ALIAS)
    if change == "records":
        records.clear()
    elif change == "withdrawn":
        host.serve("/run/quorate/sentinel.sock", b"withdrawn\n")
    else:
        run_action(DnsAlias, host, "stop", ALIAS)
    assert not is_leased(DnsAlias, ALIAS)


def test_carrier_monitor_runs_from_the_loss_until_it_has_deleted_the_attribute(host, is_leased) -> None:
    host.commands["attrd_updater"] = Result(0, "", "")
    host.files.put(CARRIER, "1\n")
    assert not is_leased(Carrier, ADDRESSES)
    run_action(Carrier, host, "start", ADDRESSES)
    assert is_leased(Carrier, ADDRESSES)
    host.files.put(CARRIER, "0\n")
    assert not is_leased(Carrier, ADDRESSES)
    run_action(Carrier, host, "monitor", ADDRESSES)
    host.files.put(CARRIER, "1\n")
    assert not is_leased(Carrier, ADDRESSES)
    run_action(Carrier, host, "monitor", ADDRESSES)
    assert is_leased(Carrier, ADDRESSES)


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (PAIR, True),
        (f'<rule score="1"/>{PAIR}', False),
        (f"{PAIR}</instance_attributes><instance_attributes>{PAIR}", False),
        ('<nvpair id-ref="elsewhere"/>', False),
    ],
)
def test_carrier_monitor_runs_if_its_addresses_are_not_plain(host, is_leased, content: str, expected: bool) -> None:
    host.commands["attrd_updater"] = Result(0, "", "")
    host.files.put(CARRIER, "1\n")
    run_action(Carrier, host, "start", ADDRESSES)
    cib = fromstring(f"""<cib><configuration><resources><primitive id="r1" provider="quorate" type="carrier">
        <instance_attributes>{content}</instance_attributes></primitive></resources></configuration></cib>""")
    assert any(is_leased(Carrier, given) for given in Settings(cib).carriers.values()) == expected


def test_lease_ends_when_its_check_is_overdue(tmp_path: Path) -> None:
    (tmp_path / "leases").mkdir()
    leases = HealthLeases(RealHost(), str(tmp_path))
    for seconds, is_kept in ((60, True), (0, False)):
        leases.grant("r1", seconds)
        leases.renew()
        assert (tmp_path / "leases/r1").exists() == is_kept
