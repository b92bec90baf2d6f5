"""A cold start leaves crm_simulate nothing to execute, and ends as if crm_simulate had executed everything."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.scheduler import runner
from quorate.cib.scheduler.result import ExecutedActionKind
from quorate.cib.scheduler.runner import cold_start
from quorate.cib.scheduler.synthetic_status import disable_migration_thresholds
from quorate.cib.sources.document import document_of, document_of_text
from tests.support.cib.builders import cib, meta, primitive
from tests.support.cib.commands import CASES

INPUTS = (
    "bundle.crm",
    "database-on-compute-nodes.crm",
    "good-gfs2.crm",
    "good-hana.crm",
    "import-broker-on-remotes.crm",
    "import-order-cycle.crm",
    "ping-hides-pin.crm",
    "primary-good.crm",
    "round-robin.yaml",
    "scsi-without-unfencing.crm",
    "site-d-ipv6.yaml",
)


@pytest.mark.parametrize("path", [CASES / name for name in INPUTS], ids=INPUTS)
def test_result_is_that_of_crm_simulate(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    root = document_of(str(path)).root
    recorded = cold_start(root)
    monkeypatch.setattr(runner, "record_first_starts", lambda root, graph: None)
    monkeypatch.setattr(runner, "disable_migration_thresholds", lambda root: None)
    executed = cold_start(root)
    assert (recorded.active, recorded.nodes, recorded.stalls) == (executed.active, executed.nodes, executed.stalls)


def test_crm_simulate_executes_no_action_for_a_large_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = ", ".join(f"{{name: m{number}, address: 10.0.0.{number}}}" for number in range(1, 32))
    topology = f"""
nodes: [{nodes}]
remotes: [{{name: 'r[1-9]', roles: [compute]}}]
fencing: [{{name: bmc, template: ipmi, hosts: {{'m[1-31]': '10.1.0.[1-31]', 'r[1-9]': '10.2.0.[1-9]'}}}}]
services: {{galera: {{}}, rabbitmq: {{}}, keystone: {{}}, sentinel: {{}}}}
resources: {{compute: {{agent: 'systemd:compute', clone: true, on: [compute]}}}}
"""
    steps = []
    simulate = runner.simulate

    def counting(*arguments: object, **options: object) -> object:
        result = simulate(*arguments, **options)
        steps.extend(step for step in result.steps if step.kind == ExecutedActionKind.RESOURCE)
        return result

    monkeypatch.setattr(runner, "simulate", counting)
    state = cold_start(document_of_text(topology, "large.yaml").root)
    assert (len(state.where("galera")), len(state.where("compute"))) == (31, 9)
    assert steps == []


@pytest.mark.parametrize(("given", "used"), [("3", "0"), ("INFINITY", "0"), ("-1", "-1"), ("five", "five")])
def test_only_valid_thresholds_are_hidden_from_pacemaker(given: str, used: str) -> None:
    root = etree.fromstring(cib(primitive(children=meta("p", f"migration-threshold={given}"))))
    disable_migration_thresholds(root)
    assert root.xpath("//nvpair[@name='migration-threshold']/@value") == [used, "0"]
