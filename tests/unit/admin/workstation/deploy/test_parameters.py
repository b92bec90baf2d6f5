"""Parameters that an agent cannot reload reach one node at a time. The real scheduler judges each CIB on the way."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from xml.etree import ElementTree

import pytest
from lxml import etree

from quorate.admin.node.doctor.resources import resources_on
from quorate.admin.workstation.deploy.cib.objects import without_hold
from quorate.admin.workstation.deploy.services import ndb_schemas
from quorate.agents.ndb import config
from quorate.cib.canonical.normalize import normalize
from tests.support.deploy.machines import scheduled_stops
from tests.support.deploy.workstation import Snapshot, Workstation, described

ORDER = ("n3", "n2", "n1")


def topology(sql: str = "", mgmd: str = "", data: str = "") -> str:
    given = {"ndb-mgmd": mgmd, "ndb-data": data, "ndb-sql": sql}
    services = ", ".join(f"{name}: {{parameters: {{{values}}}}}" for name, values in given.items())
    return described(
        services=f"{{{services}, sentinel: {{}}}}", frontend="{kind: local}", config="{ndb-commits: replicated}"
    )


@pytest.fixture(scope="module")
def ndb(unused: Snapshot, tmp_path_factory: pytest.TempPathFactory) -> Snapshot:
    workstation = Workstation(tmp_path_factory.mktemp("ndb"), unused)
    workstation.run("deploy --yes", topology("log: /var/log/a"))
    return workstation.snapshot()


@pytest.fixture
def workstation(ndb: Snapshot, tmp_path: Path) -> Workstation:
    return Workstation(tmp_path, ndb)


def deploy(workstation: Workstation, text: str, code: int = 0) -> list[str]:
    """Require two serving instances at all times, and return each version of the CIB without the hold."""
    machines = workstation.machines
    versions = [machines.state.cib]

    def observe() -> None:
        assert all(len(machines.serving(name)) >= 2 for name in ("ndb-mgmd", "ndb-data", "ndb-sql")), machines.events
        if machines.state.cib != versions[-1]:
            versions.append(machines.state.cib)

    machines.after_command = observe
    workstation.run("deploy --yes", text, code=code)
    return [etree.tostring(without_hold(etree.fromstring(cib)), encoding="unicode") for cib in versions]


def restarts(versions: Sequence[str]) -> list[set[tuple[str, str]]]:
    return [stops for old, new in pairwise(versions) if old != new and (stops := scheduled_stops(old, new))]


def stopped(workstation: Workstation, service: str) -> tuple[str, ...]:
    return tuple(event.split()[2] for event in workstation.machines.events if event.startswith(f"stop {service} "))


@pytest.mark.parametrize("sql", ["log: /var/log/b", "options: --new"], ids=["changed", "added and removed"])
def test_sql_nodes_restart_in_turn(workstation: Workstation, sql: str) -> None:
    versions = deploy(workstation, topology(sql))
    assert restarts(versions) == [{("ndb-sql", node)} for node in ORDER]
    assert workstation.machines.events == [f"{verb} ndb-sql {node}" for node in ORDER for verb in ("stop", "start")]
    assert "quorate-deploy" not in versions[-1]
    assert sql.split()[1] in versions[-1]


def test_a_data_node_restarts_with_its_management_node(workstation: Workstation) -> None:
    deploy(workstation, topology("log: /var/log/a", mgmd="data_memory: 1GB"))
    assert stopped(workstation, "ndb-mgmd") == stopped(workstation, "ndb-data") == ORDER
    assert not stopped(workstation, "ndb-sql")


def test_no_service_commits_durably_with_rare_checkpoints(
    workstation: Workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ndb_schemas, "has_tables", lambda *_: True)
    text = topology("log: /var/log/a").replace("sentinel: {}", "keystone: {}, sentinel: {}")
    deploy(workstation, text)
    events = workstation.machines.events
    for commits, order in (("durable", ("ndb-data", "keystone")), ("replicated", ("keystone", "ndb-data"))):
        events.clear()
        versions = deploy(workstation, text.replace("replicated", commits))
        stops = [event for event in events if event.startswith(("stop ndb-data ", "stop keystone "))]
        assert stops == [f"stop {service} {node}" for service in order for node in ORDER]
        assert "quorate-deploy" not in versions[-1]


def test_a_new_default_reaches_the_nodes_that_lack_it(workstation: Workstation) -> None:
    peers = {f"n{number}": f"192.0.2.{number}" for number in (1, 2, 3)}
    for node in ORDER:
        settings = config.NdbSettings() if node == "n3" else config.NdbSettings(gcp_interval=50)
        content = config.render(peers, settings).encode()
        workstation.machines[node].files[f"{config.MANAGEMENT_DIR}/config.ini"] = (content, "mysql mysql 640")
    deploy(workstation, topology("log: /var/log/a"))
    assert stopped(workstation, "ndb-mgmd") == stopped(workstation, "ndb-data") == ORDER[1:]


def test_a_bad_value_is_undone_at_the_first_node(workstation: Workstation, ndb: Snapshot) -> None:
    versions = deploy(workstation, topology("options: --broken"), code=1)
    assert workstation.machines.events == ["stop ndb-sql n3", "start ndb-sql n3"]
    assert normalize(versions[-1]) == normalize(ndb.state.cib)


@pytest.mark.parametrize(("log", "remaining"), [("a", ORDER[:1]), ("b", ORDER[1:]), ("c", ORDER)])
def test_an_interrupted_change_is_reverted_resumed_or_replaced(
    workstation: Workstation, tmp_path: Path, log: str, remaining: Sequence[str]
) -> None:
    machines = workstation.machines
    snapshots = []

    def observe() -> None:
        if not snapshots and machines.events and len(machines.serving("ndb-sql")) == 3:
            snapshots.append(workstation.snapshot())

    machines.after_command = observe
    workstation.run("deploy --yes", topology("log: /var/log/b"))
    cib = ElementTree.fromstring(snapshots[0].state.cib)
    seen = [found.parameters["log"] for node in ORDER for found in resources_on(cib, node) if found.id == "ndb-sql"]
    assert seen == ["/var/log/b", "/var/log/a", "/var/log/a"]
    versions = deploy(Workstation(tmp_path, snapshots[0]), topology(f"log: /var/log/{log}"))
    assert restarts(versions) == [{("ndb-sql", node)} for node in remaining]
    assert "quorate-deploy" not in versions[-1]


def test_a_port_on_which_the_proxies_must_agree_needs_consent(workstation: Workstation) -> None:
    assert "outage of ndb-sql" in workstation.run("deploy --yes", topology("port: 3310"), code=2)


def test_a_lost_archive_does_not_block_a_change(workstation: Workstation) -> None:
    text = topology("log: /var/log/b").replace("{ndb-commits", "{ndb-archive: lost.tar.gz, ndb-commits")
    output = workstation.run("deploy --yes", text)
    assert "lost.tar.gz does not exist" in output
    assert stopped(workstation, "ndb-sql") == ORDER


@pytest.mark.parametrize("is_up", [True, False])
def test_data_nodes_are_not_started_in_a_new_directory(workstation: Workstation, is_up: bool) -> None:
    for node in ORDER:
        workstation.machines[node].pacemaker = is_up
    workstation.machines.schedule()
    moved = topology(mgmd="data_datadir: /srv/ndb", data="datadir: /srv/ndb")
    assert "would not follow to /srv/ndb" in workstation.refusal("deploy", moved)


@pytest.mark.parametrize("size", ["lots", "1.5G"])
def test_a_size_that_ndb_cannot_read_is_refused(workstation: Workstation, size: str) -> None:
    assert "data_memory must be" in workstation.refusal("deploy", topology(mgmd=f"data_memory: {size}"))
