"""The key ``config.ndb-commits``."""

from __future__ import annotations

import pytest

from quorate.cib.generate.xml import render_cib
from quorate.cib.migrate.importer import import_cib
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.topologies import LAB


def read(config: str, parameters: str = "") -> Topology:
    ndb = f"  ndb-mgmd: {{parameters: {{{parameters}}}}}\n  ndb-data: {{}}\n  ndb-sql: {{}}\n"
    return parse_topology(LAB.replace("  galera: {}\n", ndb) + config)


@pytest.mark.parametrize("config", ["", "config: {}", "config: {ndb-commits: fast}", "config: {ndb-commits: []}"])
def test_without_a_choice_both_options_are_named(config: str) -> None:
    with pytest.raises(Problem, match=r"ndb-commits.*'replicated'.*'durable'"):
        read(config)


@pytest.mark.parametrize(("commits", "interval"), [("replicated", "1s"), ("durable", "50ms")])
def test_the_choice_sets_the_time_between_checkpoints(commits: str, interval: str) -> None:
    topology = read(f"config: {{ndb-commits: {commits}}}")
    (management,) = (service for service in topology.services if service.name == "ndb-mgmd")
    assert dict(management.parameters)["gcp_interval"] == interval
    assert not topology.warnings


@pytest.mark.parametrize(
    ("commits", "parameters", "cost"),
    [
        ("durable", "gcp_interval: 1s", "about 3 s"),
        ("durable", "options: TimeBetweenGlobalCheckpoints=2000", "about 6 s"),
        ("replicated", "gcp_interval: 50ms", "after 3.4 years"),
    ],
)
def test_an_unsuitable_interval_gets_a_warning(commits: str, parameters: str, cost: str) -> None:
    (warning,) = read(f"config: {{ndb-commits: {commits}}}", parameters).warnings
    assert cost in warning


def test_the_key_gets_a_warning_beside_galera() -> None:
    (warning,) = parse_topology(LAB + "config: {ndb-commits: durable}").warnings
    assert "ndb-commits: has no effect" in warning


@pytest.mark.parametrize("commits", ["replicated", "durable"])
def test_an_import_keeps_the_choice(commits: str) -> None:
    cib = parse(render_cib(build(read(f"config: {{ndb-commits: {commits}}}"))))
    imported = parse_topology(import_cib(cib, {}, lambda _: "").text)
    assert "ndb-sql" in {service.name for service in imported.services}
    assert imported.config.ndb_commits == commits
