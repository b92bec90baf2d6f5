"""Tests for the recovery time benchmark."""

from __future__ import annotations

import pytest

from quorate.admin.cluster_health import clones_of
from quorate.lab import paths
from quorate.lab.services import service
from quorate.lib.errors import Problem
from tests.bench import recovery_time
from tests.bench.availability import Availability
from tests.bench.recovery_time import KILL, OUTAGE, Recovery
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.lab.sentinels import CLONE


def test_variant_keeps_only_the_service_fencing_and_sentinel() -> None:
    quorate, heartbeat = (
        recovery_time.build_variant(fake_cluster(), path, service("rabbitmq")) for path in recovery_time.TOPOLOGIES
    )
    assert (quorate.label, heartbeat.label) == ("quorate", "heartbeat")
    assert set(clones_of(quorate.cib)) == {"rabbitmq-clone", CLONE}
    assert set(clones_of(heartbeat.cib)) == {"rabbitmq-clone"}
    assert 'type="fence_quorate_lab"' in quorate.cib
    assert "keystone" not in heartbeat.cib
    with pytest.raises(Problem, match=r"heartbeat\.yaml: .* does not define the service ndb-data"):
        recovery_time.build_variant(fake_cluster(), recovery_time.TOPOLOGIES[1], service("ndb-data"))


def test_ndb_variant_keeps_all_ndb_clones() -> None:
    quorate = recovery_time.build_variant(fake_cluster(), paths.NDB_TOPOLOGY, service("ndb-data"))
    assert set(clones_of(quorate.cib)) == {"ndb-mgmd-clone", "ndb-data-clone", "ndb-sql-clone", CLONE}


def test_table_shows_medians_and_their_ratio() -> None:
    recoveries = [Recovery("ours", KILL, seconds) for seconds in (8.0, 7.0, 30.0)]
    recoveries += [Recovery("theirs", KILL, seconds) for seconds in (20.0, 16.0)]
    recoveries += [Recovery("theirs", OUTAGE, 40.0)]
    table = recovery_time.table("rabbitmq", 3, recoveries)
    assert table.headings == ["case", "ours (median, range)", "theirs (median, range)", "ours / theirs"]
    assert table.rows == [
        [KILL, "8.0 (7.0-30.0)", "18.0 (16.0-20.0)", "0.44"],
        [OUTAGE, "-", "40.0 (40.0-40.0)", "-"],
    ]


def test_availability_counts_from_the_end_of_the_last_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = iter((10.0, 11.0, 15.0))
    monkeypatch.setattr(recovery_time.time, "time", lambda: next(clock))
    availability = Availability(("n1", "n2"))
    assert availability.unresponsive_nodes() == ["n1", "n2"]
    availability.record("n1", True)
    availability.record("n2", True)
    availability.record("n2", True)
    assert (availability.unresponsive_nodes(), availability.available_since()) == ([], 11.0)
    availability.record("n1", False)
    assert availability.unresponsive_nodes() == ["n1"]
    availability.record("n1", True)
    assert availability.available_since() == 15.0
