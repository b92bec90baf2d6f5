"""The sentinel's cache of what can run out."""

from __future__ import annotations

import time

import pytest

from quorate.agents import registry
from quorate.agents.capacity import PURGE_UNIT, Kind, Reading, Unmeasured
from quorate.agents.sentinel.instances import Instances
from quorate.agents.sentinel.observe import capacity
from quorate.agents.sentinel.observe.capacity import LIFETIME, Capacity
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.expiring_certificates import certificate
from tests.support.fake_host import FakeHost
from tests.support.inline_tasks import InlineTasks

PROXY = WatchRecord("proxy", "haproxy", pid=1, start=1, parameters={"config": "/etc/proxy.cfg"})


@pytest.fixture(autouse=True)
def _read_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(capacity, "Tasks", InlineTasks)


def new_cache(host: FakeHost, log: RecordingLog) -> Capacity:
    return Capacity(host, log, Instances(host, log, load=registry.load, cluster=Cluster()).create_agent)


def scrape(cache: Capacity, *records: WatchRecord) -> list[Reading | Unmeasured]:
    """Scrape twice, because a scrape returns the readings from before it."""
    cache.readings(records)
    return cache.readings(records)


def days_left(cache: Capacity, *records: WatchRecord) -> dict[str, int]:
    readings = [entry for entry in scrape(cache, *records) if isinstance(entry, Reading)]
    return {reading.subject: round((reading.value - time.time()) / 86400) for reading in readings}


def test_files_are_read_again_only_after_the_lifetime_or_for_a_new_instance() -> None:
    host = FakeHost()
    log = RecordingLog()
    host.files.put("/etc/proxy.cfg", "bind :1 ssl crt /etc/missing.pem crt /etc/a.pem crt /etc/all/\n")
    host.files.directories.add("/etc/all")
    host.files.put("/etc/a.pem", certificate(5).decode())
    host.files.put("/etc/all/b.pem", certificate(7).decode())
    cache = new_cache(host, log)
    assert days_left(cache, WatchRecord("foreign", "", pid=1, start=1, parameters={})) == {}
    assert days_left(cache, PROXY) == {"/etc/a.pem": 5, "/etc/all/b.pem": 7}
    host.files.put("/etc/a.pem", certificate(90).decode())
    assert days_left(cache, PROXY)["/etc/a.pem"] == 5
    host.clock.sleep(LIFETIME)
    assert days_left(cache, PROXY)["/etc/a.pem"] == 90
    assert log.lines == []


def test_one_instance_with_an_error_hides_no_other() -> None:
    host = FakeHost()
    log = RecordingLog()
    host.files.put("/etc/proxy.cfg", "bind :1 ssl crt /etc/a.pem\n")
    host.files.put("/etc/a.pem", certificate(5).decode())
    cache = new_cache(host, log)
    assert days_left(cache, WatchRecord("new", "no-such-agent", pid=1, start=1, parameters={}), PROXY) == {
        "/etc/a.pem": 5
    }
    assert len(log.lines) == 1


@pytest.mark.parametrize(("state", "value"), [("failed", 1), ("inactive", 0), ("activating", 0)])
def test_a_failed_purge_is_reported(state: str, value: int) -> None:
    host = FakeHost()
    host.files.put(f"/etc/systemd/system/{PURGE_UNIT}", "")
    host.commands["systemctl"] = Result(0, f"{state}\n", "")
    nova = WatchRecord("compute", "nova-api", pid=1, start=1, parameters={})
    assert Reading(Kind.PURGE, value) in scrape(new_cache(host, RecordingLog()), nova)
