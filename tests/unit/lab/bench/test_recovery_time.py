"""One service's recovery under several agents: who is compared, the figures, and since when a door is open."""

from __future__ import annotations

import pytest

from quorate.lab import paths
from quorate.lab.bench import recovery_time
from quorate.lab.bench.recovery_time import KILL, OUTAGE, Recovery
from quorate.lab.cluster.crm_mon import clones_of
from quorate.lab.cluster.sentinels import CLONE
from quorate.lab.layout import make_layout, read_topology
from quorate.lab.services import service
from quorate.lib.errors import Problem


class Double:
    nodes = ("n1", "n2", "n3")
    layout = make_layout("quorate", read_topology(paths.DEFAULT_TOPOLOGY).nodes)


def test_a_contender_has_the_service_and_what_watches_it_alone() -> None:
    ours, theirs = (
        recovery_time.contender(Double(), path, service("rabbitmq"))  # type: ignore[arg-type]
        for path in recovery_time.TOPOLOGIES
    )
    assert (ours.label, theirs.label) == ("sentinel", "heartbeat")
    assert set(clones_of(ours.cib)) == {"rabbitmq-clone", CLONE}
    assert set(clones_of(theirs.cib)) == {"rabbitmq-clone"}
    assert 'type="fence_quorate_lab"' in ours.cib
    assert "keystone" not in theirs.cib
    with pytest.raises(Problem, match=r"heartbeat\.yaml: it has no ndb-data"):
        recovery_time.contender(Double(), recovery_time.TOPOLOGIES[1], service("ndb-data"))  # type: ignore[arg-type]


def test_the_nodes_of_a_mysql_cluster_stay_together() -> None:
    ours = recovery_time.contender(Double(), paths.NDB_TOPOLOGY, service("ndb-data"))  # type: ignore[arg-type]
    assert set(clones_of(ours.cib)) == {"ndb-mgmd-clone", "ndb-data-clone", "ndb-sql-clone", CLONE}


def test_medians_stand_side_by_side_with_the_first_ones_share() -> None:
    seen = [Recovery("ours", KILL, seconds) for seconds in (8.0, 7.0, 30.0)]
    seen += [Recovery("theirs", KILL, seconds) for seconds in (20.0, 16.0)]
    seen += [Recovery("theirs", OUTAGE, 40.0)]
    headings, cells = recovery_time.rows(seen)
    assert headings == ["whole again after (s)", "ours (median, range)", "theirs (median, range)", "ours / theirs"]
    assert cells == [
        [KILL, "8.0 (7.0-30.0)", "18.0 (16.0-20.0)", "0.44"],
        [OUTAGE, "-", "40.0 (40.0-40.0)", "-"],
    ]


def test_a_door_is_open_since_its_last_silence(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = iter((10.0, 11.0, 15.0))
    monkeypatch.setattr(recovery_time.time, "time", lambda: next(clock))
    doors = recovery_time.Doors(("n1", "n2"))
    assert doors.silent() == ["n1", "n2"]
    doors.tell("n1", True)
    doors.tell("n2", True)
    doors.tell("n2", True)
    assert (doors.silent(), doors.open()) == ([], 11.0)
    doors.tell("n1", False)
    assert doors.silent() == ["n1"]
    doors.tell("n1", True)
    assert doors.open() == 15.0
