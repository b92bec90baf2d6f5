"""The audits pass on a healthy cluster and detect injected defects. Also covers event and log collection."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from quorate.lab.audits.runner import AUDITS, audit
from quorate.lab.docker.lab import Lab
from quorate.lab.logs import run_logs
from quorate.lab.logs.events import cluster_events

pytestmark = pytest.mark.stage("harness")

NODE = "n3"
CHAIN = "QUORATE-CHAOS"
STRAY = "/tmp/uwsgi_python3"
DATABASE = "chaos_audit"


def shell(lab: Lab, script: str) -> str:
    return lab.exec(NODE, ["sh", "-c", script], timeout=60).out


@contextmanager
def injected(lab: Lab, inject: str, heal: str) -> Iterator[None]:
    try:
        shell(lab, inject)
        yield
    finally:
        shell(lab, heal)


def test_a_healthy_lab_has_no_findings(lab: Lab) -> None:
    started_at = time.monotonic()
    found = list(audit(lab, lab.cib()))
    assert [(item.name, item.detail) for item in found if item.value != "valid"] == []
    assert [item.name for item in found] == [*(item.name for item in AUDITS), "configuration"]
    assert time.monotonic() - started_at < 30


DEFECTS = {
    "firewall": (
        f"iptables -N {CHAIN}; iptables -A {CHAIN} -s 192.0.2.1 -j DROP; iptables -I INPUT -j {CHAIN}",
        f"iptables -D INPUT -j {CHAIN}; iptables -F {CHAIN}; iptables -X {CHAIN}",
    ),
    "stopped processes": (
        "setsid sleep 600 >/dev/null 2>&1 & echo $! > /tmp/held; kill -STOP $!",
        "kill -KILL $(cat /tmp/held); rm /tmp/held",
    ),
    # A harmless copy of sleep, with the command name and user of a service.
    "processes": (
        f"install -m 755 /bin/sleep {STRAY};"
        f"setsid setpriv --reuid=keystone --clear-groups {STRAY} 600 >/dev/null 2>&1 & echo $! > /tmp/stray; sleep 0.2",
        f"kill -KILL $(cat /tmp/stray); rm /tmp/stray {STRAY}",
    ),
    # This ban is harmless: at most it moves the fencing device.
    "constraints": (f"crm_resource --ban -r power -N {NODE}", "crm_resource --clear -r power"),
    "maintenance": (
        "crm_attribute -t crm_config -n maintenance-mode -v true",
        "crm_attribute -t crm_config -n maintenance-mode -D",
    ),
    "galera data": (
        f"mariadb -e 'CREATE DATABASE {DATABASE}; CREATE TABLE {DATABASE}.t (n INT PRIMARY KEY);"
        f" SET SESSION wsrep_on = 0, sql_log_bin = 0; INSERT INTO {DATABASE}.t VALUES (1)'",
        f"mariadb -e 'DROP DATABASE IF EXISTS {DATABASE}'",
    ),
}


@pytest.fixture
def healed(lab: Lab) -> Iterator[Lab]:
    """The lab, which must pass every audit again after the test."""
    yield lab
    # After maintenance mode the cluster briefly looks idle, and then all monitors run at once. RabbitMQ's take longer
    # than an audit waits.
    lab.settle(150)
    lab.wait_healthy(120)
    assert [(item.name, item.detail) for item in audit(lab) if item.value != "valid"] == []


def test_injected_defects_appear_in_audits_events_and_logs(healed: Lab, tmp_path: Path) -> None:
    lab = healed
    before = lab.cib()
    offsets = run_logs.log_offsets(lab)
    began = time.time()
    with ExitStack() as stack:
        for inject, heal in DEFECTS.values():
            stack.enter_context(injected(lab, inject, heal))
        found = {item.name: item for item in audit(lab, before)}
    invalid = {name for name, item in found.items() if item.value == "invalid"}
    assert set(DEFECTS) | {"configuration"} <= invalid
    assert invalid <= set(DEFECTS) | {"configuration", "resources"}
    assert f"{NODE}: leftover rule -A {CHAIN} -s 192.0.2.1/32 -j DROP" in found["firewall"].detail
    assert f"table {DATABASE}.t differs" in found["galera data"].detail
    assert "uwsgi_python3" in found["processes"].detail

    events = [event.text for event in cluster_events(lab, began) if event.kind == "maintenance"]
    assert "maintenance-mode is true" in events
    assert f"the constraint cli-ban-power-on-{NODE} is set" in events

    assert run_logs.collect_run(lab, tmp_path, offsets, began) == []
    secrets = [secret.encode() for secret in lab.secrets.values()]
    for node in lab.nodes:
        directory = tmp_path / "logs" / node
        assert "maintenance-mode" in (directory / "pacemaker" / "pacemaker.log").read_text()
        assert "Node List" in (directory / "crm_mon.txt").read_text()
        for path in directory.rglob("*"):
            if path.is_file():
                content = path.read_bytes()
                assert not any(secret in content for secret in secrets), path
                assert path.stat().st_size < 5_000_000, "only the log lines of this run should be collected"
