"""The lab's own topologies: each can be read, moved to another subnet, and brought up in two steps."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml
from lxml import etree

from quorate.agents.sentinel import parse_watch
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.verify import verify
from quorate.lab import layout, paths
from quorate.lab.chaos import scenarios
from quorate.lab.chaos.scenario import adapt_to_topology
from quorate.lab.cluster import sentinels
from quorate.lab.cluster.bringup import remove_clones
from quorate.lab.cluster.crm_mon import clones_of
from quorate.lab.cluster.provision import STATEFUL
from quorate.lab.services import SERVICES

WATCHED = paths.DEFAULT_TOPOLOGY
TOPOLOGIES = (
    paths.POLLING_TOPOLOGY,
    paths.LAB / "topologies" / "heartbeat.yaml",
    WATCHED,
    paths.QUORUM_TOPOLOGY,
    paths.NDB_TOPOLOGY,
)


def cib(path: Path, subnet: str | None = None) -> str:
    return render_cib(build(layout.read_topology(path, subnet)))


@pytest.fixture(params=TOPOLOGIES, ids=lambda path: path.stem)
def path(request: pytest.FixtureRequest) -> Path:
    return Path(request.param)


def test_each_has_every_service_under_the_id_that_faults_and_audits_know(path: Path) -> None:
    there = set(clones_of(cib(path)))
    known = {service.clone for service in SERVICES}
    on_ndb = {clone for clone in known if clone.startswith("ndb-")}
    assert known & there == known - ({"galera-clone"} if path == paths.NDB_TOPOLOGY else on_ndb)


def test_the_lab_on_ndb_is_the_watched_one_but_for_its_database() -> None:
    watched, ndb = (yaml.safe_load(each.read_text(encoding="utf-8")) for each in (WATCHED, paths.NDB_TOPOLOGY))
    assert watched["services"].pop("galera") == {}
    assert {name for name in ndb["services"] if name.startswith("ndb-")} == {"ndb-mgmd", "ndb-data", "ndb-sql"}
    ndb["services"] = {name: said for name, said in ndb["services"].items() if not name.startswith("ndb-")}
    assert ndb == watched


def test_each_passes_pacemakers_own_check(path: Path) -> None:
    verify(cib(path), str(path))


def test_no_address_stays_behind_in_another_subnet(path: Path) -> None:
    moved = layout.topology_text(path, "10.9.8.0/24")
    assert "172.30.77." not in moved
    assert moved.count("10.9.8.") == layout.topology_text(path).count("172.30.77.")


def test_the_stateful_services_come_first_alone(path: Path) -> None:
    whole = cib(path)
    later = [service.clone for service in SERVICES if service.name not in STATEFUL]
    first = remove_clones(whole, later)
    verify(first, "the first step")
    assert set(clones_of(first)) == set(clones_of(whole)) - set(later)
    named = {value for element in etree.fromstring(first.encode()).iter("rsc_order") for value in element.values()}
    assert not named & set(later)


def test_the_others_database_is_promotable_everywhere() -> None:
    assert clones_of(cib(TOPOLOGIES[1]))["galera-clone"] == 3
    assert not any(clones_of(cib(TOPOLOGIES[0])).values())


def test_the_watched_lab_is_the_default_one_with_a_sentinel() -> None:
    default, watched = (yaml.safe_load(path.read_text(encoding="utf-8")) for path in (TOPOLOGIES[0], WATCHED))
    sentinel = watched["services"].pop("sentinel")
    raw = watched["extra"]["resources"]
    assert 'id="haproxy-monitor-30s" name="monitor" interval="30s"' in raw
    watched["extra"]["resources"] = raw.replace(
        'monitor-30s" name="monitor" interval="30s"', 'monitor-5s" name="monitor" interval="5s"'
    )
    assert watched == default
    assert list(sentinel) == ["parameters"]
    assert set(clones_of(cib(WATCHED))) == {*clones_of(cib(TOPOLOGIES[0])), "sentinel-clone"}


def test_a_release_without_mirrored_queues_gets_the_default_lab_with_quorum_queues() -> None:
    assert paths.default_topology(12) == paths.DEFAULT_TOPOLOGY
    assert paths.default_topology(13) == paths.QUORUM_TOPOLOGY
    default, quorum = (yaml.safe_load(path.read_text(encoding="utf-8")) for path in (WATCHED, paths.QUORUM_TOPOLOGY))
    shared = default["services"].pop("rabbitmq")["parameters"]
    queues = {"mirror": "none", "default_queue_type": "quorum"}
    assert quorum["services"].pop("rabbitmq") == {"parameters": {**queues, **shared}}
    assert quorum == default


def test_a_lab_without_mirrored_queues_is_not_loaded_with_them() -> None:
    (asked,) = scenarios.select(["kill-rabbitmq"])
    assert adapt_to_topology(asked, layout.read_topology(paths.DEFAULT_TOPOLOGY)) is asked
    assert adapt_to_topology(asked, layout.read_topology(paths.QUORUM_TOPOLOGY)).workloads == ("queue-quorum",)


def test_the_sentinel_watches_the_front_end_by_its_own_pid_file() -> None:
    root = etree.fromstring(cib(WATCHED).encode())
    told = root.xpath("string(.//primitive[@type='sentinel']//nvpair[@name='watch']/@value)")
    assert parse_watch(str(told)) == {
        str(primitive.get("id")): str(primitive.xpath("string(.//nvpair[@name='pidfile']/@value)"))
        for primitive in root.iterfind(".//clone/primitive[@provider='heartbeat']")
    }


def test_a_lab_without_some_services_keeps_its_sentinel() -> None:
    first = remove_clones(cib(WATCHED), [service.clone for service in SERVICES])
    assert set(clones_of(first)) == {"haproxy-clone", "sentinel-clone"}


@pytest.mark.parametrize(
    ("start", "sentinel", "expected"),
    [
        (paths.DEFAULT_TOPOLOGY, False, paths.POLLING_TOPOLOGY),
        (paths.POLLING_TOPOLOGY, True, paths.DEFAULT_TOPOLOGY),
        (paths.NDB_TOPOLOGY, True, paths.NDB_TOPOLOGY),
    ],
)
def test_switching_the_sentinel_gives_the_cib_of_the_matching_topology(
    start: Path, sentinel: bool, expected: Path
) -> None:
    lab = Mock(topology=layout.read_topology(start), layout=Mock(subnet="172.30.77.0/24"))
    assert sentinels.cib_xml(lab, sentinel) == cib(expected)
