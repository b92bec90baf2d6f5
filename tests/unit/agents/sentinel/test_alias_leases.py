"""A DNS alias gets a health lease only while its monitor would have nothing to do."""

from __future__ import annotations

import pytest

from quorate.agents.network.dns_alias import DnsAlias
from quorate.agents.sentinel.observe.alias_leases import AliasChecks
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.rc import SUCCESS
from tests.support.calling import RecordingLog, run_action
from tests.support.fake_dns import serve_records
from tests.support.fake_host import FakeCluster, FakeHost

GIVEN = {"name": "api.test", "zone": "test", "server": "192.0.2.53", "addresses": "n1=192.0.2.1", "service_port": "80"}


@pytest.mark.parametrize("change", ["records", "withdrawn", "stopped"])
def test_any_change_ends_the_lease(change: str, monkeypatch: pytest.MonkeyPatch) -> None:
    host = FakeHost("n1", FakeCluster(("n1",)))
    records = {"192.0.2.1": 5}
    serve_records(monkeypatch, records)
    host.serve(("192.0.2.1", 80))
    assert [run_action(DnsAlias, host, action, GIVEN)[0] for action in ("start", "monitor")] == [SUCCESS] * 2
    checks = AliasChecks(host, RecordingLog(), Cluster())
    now = host.clock.monotonic()
    checks.check({"r1": GIVEN})
    assert checks.results(now) == {"r1": True}
    assert checks.results(now + 10) == {"r1": False}
    if change == "records":
        records.clear()
    elif change == "withdrawn":
        host.serve("/run/quorate/sentinel.sock", b"withdrawn\n")
    else:
        run_action(DnsAlias, host, "stop", GIVEN)
    checks.check({"r1": GIVEN})
    assert checks.results(now) == {"r1": False}
