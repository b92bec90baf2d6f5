"""Changing reloadable RabbitMQ parameters restarts no broker, even after a reprobe."""

from __future__ import annotations

import copy
import json
from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.canonical.normalize import configuration
from quorate.cib.plan.apply import SettleTimeout, apply
from quorate.cib.plan.history_workarounds import probe_records_recur, resources_with_probe_records
from quorate.cib.plan.plan import make_plan
from quorate.cib.scheduler.runner import parse
from quorate.lab import services
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.process import Processes
from quorate.lib.cluster.gateway import Gateway
from tests.support.lab.release import HAS_MIRRORS

pytestmark = pytest.mark.stage("agents")

BROKERS = services.service("rabbitmq")


def load(lab: Lab, new: etree._Element, backup_dir: Path) -> list[str]:
    """Apply the CIB *new*, assert that the result matches the plan, and return the planned effects."""
    plan = make_plan(parse(lab.cib()), new)
    assert (
        apply(plan, Gateway(lab.remote, lab.nodes[0]), timeout=SettleTimeout(60), backup_dir=backup_dir).differences
        == ()
    )
    return sorted(str(effect) for effect in plan.prediction.effects)


def policies(lab: Lab, vhost: str) -> dict[str, dict[str, object]]:
    command = ["rabbitmqctl", "-q", "list_policies", "--vhost", vhost, "--formatter", "json"]
    return {item["name"]: json.loads(item["definition"]) for item in json.loads(lab.exec("n1", command).out)}


def test_parameters_that_can_be_reloaded_restart_no_broker(lab: Lab, tmp_path: Path) -> None:
    if probe_records_recur(parse(lab.cib())):
        # This Pacemaker version would restart any resource that was probed after its start.
        lab.exec("n1", ["crm_resource", "--restart", "--resource", BROKERS.clone], timeout=300)
    else:
        lab.exec("n1", ["crm_resource", "--refresh", "--resource", "rabbitmq"], timeout=60)
    lab.settle(120)
    original = parse(lab.cib())
    assert ("rabbitmq" in resources_with_probe_records(original)) is not probe_records_recur(original)
    processes = Processes(BROKERS.user, BROKERS.commands)
    before = {node: processes.find(lab, node) for node in lab.nodes}

    new = copy.deepcopy(original)
    (params,) = configuration(new).xpath(".//primitive[@id='rabbitmq']/instance_attributes")
    for name, value in {"certificate_days": "15", **({"mirror_sync": "manual"} if HAS_MIRRORS else {})}.items():
        etree.SubElement(params, "nvpair", {"id": f"reload-test-{name}", "name": name, "value": value})
    reloads = [f"reload rabbitmq on {node}" for node in lab.nodes]
    try:
        assert load(lab, new, tmp_path) == reloads
        if HAS_MIRRORS:
            assert policies(lab, "/")["quorate-mirror"]["ha-sync-mode"] == "manual"
    finally:
        assert load(lab, original, tmp_path) == reloads
    assert {node: processes.find(lab, node) for node in lab.nodes} == before
