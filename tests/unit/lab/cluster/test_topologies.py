"""The bundled topologies: validity, consistency with each other, and readdressing."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml
from lxml import etree

from quorate.admin.workstation.cluster_health import clones_of
from quorate.agents.registry import SERVICE_CLASSES
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.verify import verify
from quorate.cib.topology.build import build
from quorate.lab import layout, paths
from quorate.lab.chaos import scenarios
from quorate.lab.chaos.scenario import adapt_to_topology
from quorate.lab.profiles import profile_of
from quorate.lab.services import BASE_SERVICES, PROFILES, SERVICES
from tests.support.lab import sentinels
from tests.support.lab.cib import remove_clones

HEARTBEAT_VIP = paths.LAB / "topologies" / "heartbeat-vip.yaml"
TOPOLOGIES = (
    HEARTBEAT_VIP,
    paths.POLLING_TOPOLOGY,
    paths.HEARTBEAT_TOPOLOGY,
    paths.DEFAULT_TOPOLOGY,
    paths.QUORUM_TOPOLOGY,
    paths.NDB_TOPOLOGY,
    paths.LAB / "topologies" / "vip.yaml",
    paths.LAB / "topologies" / "tls.yaml",
)


def cib(path: Path, subnet: str | None = None) -> str:
    return render_cib(build(layout.read_topology(path, subnet)))


@pytest.fixture(params=TOPOLOGIES, ids=lambda path: path.stem)
def path(request: pytest.FixtureRequest) -> Path:
    return Path(request.param)


def test_clone_ids_match_the_service_list(path: Path) -> None:
    clones = set(clones_of(cib(path)))
    known = {service.clone for service in BASE_SERVICES}
    on_ndb = {clone for clone in known if clone.startswith("ndb-")}
    assert known & clones == known - ({"galera-clone"} if path == paths.NDB_TOPOLOGY else on_ndb)


def test_ndb_topology_differs_from_the_default_only_in_its_database() -> None:
    default, ndb = (
        yaml.safe_load(each.read_text(encoding="utf-8")) for each in (paths.DEFAULT_TOPOLOGY, paths.NDB_TOPOLOGY)
    )
    assert default["services"].pop("galera") == {}
    assert {name for name in ndb["services"] if name.startswith("ndb-")} == {"ndb-mgmd", "ndb-data", "ndb-sql"}
    ndb["services"] = {name: settings for name, settings in ndb["services"].items() if not name.startswith("ndb-")}
    assert ndb.pop("config") == {"ndb-commits": "replicated"}
    assert ndb == default


@pytest.mark.parametrize("database", paths.DATABASES)
@pytest.mark.parametrize("profile", PROFILES[1:])
def test_profile_adds_its_services_in_any_subnet(profile: str, database: str) -> None:
    source = paths.default_topology(12, database)
    topology = layout.read_topology(source, "10.9.8.0/24", profile, release=13)
    older = layout.read_topology(source, "10.9.8.0/24", profile, release=12)
    assert [each.name for each in topology.services if each not in older.services] == ["neutron-periodic-workers"]
    added = {each.name for each in topology.services} - {each.name for each in BASE_SERVICES} - {"sentinel"}
    assert added == {each.name for each in SERVICES if 0 < PROFILES.index(each.profile) <= PROFILES.index(profile)}
    assert profile_of(topology) == profile
    assert layout.layout_of("x", topology).servers == {"dns": "10.9.8.53", "compute1": "10.9.8.100"}
    verify(render_cib(build(topology)))


def test_every_service_agent_has_a_lab_record() -> None:
    assert {each.name for each in SERVICES} == set(SERVICE_CLASSES) - {"sentinel"}


def test_topology_passes_crm_verify(path: Path) -> None:
    verify(cib(path), str(path))


def test_readdressing_replaces_every_address(path: Path) -> None:
    moved = layout.topology_text(path, "10.9.8.0/24")
    assert "172.30.77." not in moved
    assert moved.count("10.9.8.") == layout.topology_text(path).count("172.30.77.")


def test_cib_with_only_the_stateful_services_is_valid(path: Path) -> None:
    full = cib(path)
    later = [
        service.clone
        for service in SERVICES
        if service.name not in ("galera", "ndb-mgmd", "ndb-data", "ndb-sql", "rabbitmq")
    ]
    first = remove_clones(full, later)
    verify(first, "the first step")
    assert set(clones_of(first)) == set(clones_of(full)) - set(later)
    named = {value for element in etree.fromstring(first.encode()).iter("rsc_order") for value in element.values()}
    assert not named & set(later)


def test_only_heartbeat_galera_is_promotable() -> None:
    assert clones_of(cib(paths.HEARTBEAT_TOPOLOGY))["galera-clone"] == 3
    assert not any(clones_of(cib(paths.POLLING_TOPOLOGY)).values())


def test_both_heartbeat_topologies_give_their_agents_the_same_settings() -> None:
    def clones(xml: str) -> set[str]:
        found = etree.fromstring(xml.encode()).iter("clone")
        return {etree.canonicalize(etree.tostring(clone, encoding="unicode"), strip_text=True) for clone in found}

    assert clones(cib(paths.HEARTBEAT_TOPOLOGY).replace("0.0.0.0:", "$(uname -n):")) < clones(cib(HEARTBEAT_VIP))


def test_polling_topology_is_the_default_without_the_sentinel() -> None:
    polling, default = (
        yaml.safe_load(path.read_text(encoding="utf-8")) for path in (paths.POLLING_TOPOLOGY, paths.DEFAULT_TOPOLOGY)
    )
    assert default["services"].pop("sentinel") == {}
    assert polling["frontend"].pop("haproxy") == {"operations": {"monitor": {"interval": "5s"}}}
    assert default == polling
    assert set(clones_of(cib(paths.DEFAULT_TOPOLOGY))) == {*clones_of(cib(paths.POLLING_TOPOLOGY)), "sentinel-clone"}


def test_debian_13_defaults_to_quorum_queues() -> None:
    assert paths.default_topology(12) == paths.DEFAULT_TOPOLOGY
    assert paths.default_topology(13) == paths.QUORUM_TOPOLOGY
    default, quorum = (
        yaml.safe_load(path.read_text(encoding="utf-8")) for path in (paths.DEFAULT_TOPOLOGY, paths.QUORUM_TOPOLOGY)
    )
    shared = default["services"].pop("rabbitmq")["parameters"]
    queues = {"mirror": "none", "default_queue_type": "quorum"}
    assert quorum["services"].pop("rabbitmq") == {"parameters": {**queues, **shared}}
    assert quorum == default


def test_quorum_topology_drops_the_mirrored_queue_workload() -> None:
    (scenario,) = scenarios.select(["kill-rabbitmq"])
    assert adapt_to_topology(scenario, layout.read_topology(paths.DEFAULT_TOPOLOGY)) is scenario
    adapted = adapt_to_topology(scenario, layout.read_topology(paths.QUORUM_TOPOLOGY))
    assert set(scenario.workloads) - set(adapted.workloads) == {"queue-mirrored"}


@pytest.mark.parametrize(("path", "standard"), [(paths.DEFAULT_TOPOLOGY, "ocf"), (paths.HEARTBEAT_TOPOLOGY, "systemd")])
def test_only_the_heartbeat_lab_runs_haproxy_and_memcached_as_units(path: Path, standard: str) -> None:
    root = etree.fromstring(cib(path).encode())
    assert root.xpath("//primitive[@type='haproxy' or @type='memcached']/@class") == [standard] * 2


def test_removing_services_keeps_the_sentinel() -> None:
    first = remove_clones(cib(paths.DEFAULT_TOPOLOGY), [service.clone for service in SERVICES])
    assert {each for each in clones_of(first) if not each.startswith("dns-")} == {
        "haproxy-clone",
        "memcached-clone",
        "sentinel-clone",
    }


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
