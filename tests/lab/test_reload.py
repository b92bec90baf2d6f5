"""Changing reloadable RabbitMQ parameters restarts no broker, even after a reprobe."""

from __future__ import annotations

import base64
import copy
import hashlib
import json
import os
import time
from collections.abc import Iterator
from pathlib import Path

import pika
import pytest
from lxml import etree
from pika.exceptions import AMQPError

from quorate.admin.cluster import File
from quorate.cib.canonical.normalize import configuration
from quorate.cib.plan.apply import SettleTimeout, apply
from quorate.cib.plan.history_workarounds import probe_records_recur, resources_with_probe_records
from quorate.cib.plan.plan import make_plan
from quorate.cib.scheduler.runner import parse
from quorate.lab import services
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.process import Processes
from quorate.lib.cluster.gateway import Gateway
from tests.support.lab.release import HAS_MIRRORS
from tests.support.lab.tables import kill

BROKERS = services.service("rabbitmq")
FILE = "/etc/quorate/reload-test.json"
USER, PASSWORD, VHOST, POLICY = "auditor", "a password of this test", "audits", "short-lived"


def definitions() -> bytes:
    """Return definitions of a vhost, a user and a policy. The salt is random, so that the import is never skipped."""
    salt = os.urandom(4)
    secret = base64.b64encode(salt + hashlib.sha256(salt + PASSWORD.encode()).digest()).decode()
    everything = dict.fromkeys(("configure", "write", "read"), ".*")
    policy = {"pattern": ".*", "apply-to": "queues", "priority": 1, "definition": {"expires": 600_000}}
    document = {
        "vhosts": [{"name": VHOST}],
        "users": [
            {
                "name": USER,
                "password_hash": secret,
                "hashing_algorithm": "rabbit_password_hashing_sha256",
                "tags": "",
            }
        ],
        "permissions": [{"user": USER, "vhost": VHOST, **everything}],
        "policies": [{"vhost": VHOST, "name": POLICY, **policy}],
    }
    return json.dumps(document).encode()


@pytest.fixture
def prepared(lab: Lab) -> Iterator[Lab]:
    """The lab with a definitions file on every node. The file, vhost and user are removed afterwards."""
    for node in lab.nodes:
        lab.put(node, [File(FILE, definitions(), mode=0o600)])
    try:
        yield lab
    finally:
        for arguments in (["delete_vhost", VHOST], ["delete_user", USER]):
            lab.exec("n1", ["rabbitmqctl", "-q", *arguments], timeout=40, check=False)
        for node in lab.nodes:
            lab.exec(node, ["rm", "-f", FILE])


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


def log_in(lab: Lab, node: str) -> None:
    """Log in as the imported user and declare a queue. Raises AMQPError."""
    credentials = pika.PlainCredentials(USER, PASSWORD)
    params = pika.ConnectionParameters(lab.address(node), virtual_host=VHOST, credentials=credentials, socket_timeout=5)
    with pika.BlockingConnection(params) as connection:
        connection.channel().queue_declare("findings", durable=True)


def test_parameters_that_can_be_reloaded_restart_no_broker(prepared: Lab, tmp_path: Path) -> None:
    """Change the mirroring mode and import definitions. The definitions must survive a total outage."""
    lab = prepared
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
    for name, value in {"definitions": FILE, **({"mirror_sync": "manual"} if HAS_MIRRORS else {})}.items():
        etree.SubElement(params, "nvpair", {"id": f"reload-test-{name}", "name": name, "value": value})
    reloads = [f"reload rabbitmq on {node}" for node in lab.nodes]
    try:
        assert load(lab, new, tmp_path) == reloads
        if HAS_MIRRORS:
            assert policies(lab, "/")["quorate-mirror"]["ha-sync-mode"] == "manual"
    finally:
        assert load(lab, original, tmp_path) == reloads
    assert {node: processes.find(lab, node) for node in lab.nodes} == before
    log_in(lab, "n1")

    kill(lab, *lab.nodes, name="rabbitmq")
    await_log_in(lab)
    assert policies(lab, VHOST)[POLICY] == {"expires": 600_000}
    lab.wait_healthy(120)
    health.wait_serving(lab)


def await_log_in(lab: Lab) -> None:
    """Wait until the imported user can log in on every broker."""
    deadline = time.monotonic() + 120
    for node in lab.nodes:
        while True:
            try:
                log_in(lab, node)
                break
            except (AMQPError, OSError) as error:
                if time.monotonic() > deadline:
                    pytest.fail(f"{USER} cannot log in at {node}: {error!r}")
                time.sleep(0.5)
