"""The audit of the group ``harmless``, and the wait between scenarios."""

from __future__ import annotations

import json
import time

import pytest

from quorate.lab.audits.restriction import Restriction, snapshot
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.docker import restore
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote


def status(step: str, *, at: float = 1e12, is_open: bool = False) -> str:
    decision = {"at": at, "node": "n3", "service": "galera", "step": step, "evidence": "slow", "is_open": is_open}
    return json.dumps({"majority": {"decisions": [decision]}})


@pytest.fixture
def remote() -> FakeRemote:
    return FakeRemote(default="").on("sh", "galera.pid:1 1\n").on("quorate-sentinel", status("evict", at=1))


@pytest.mark.parametrize(
    ("restriction", "node", "command", "answer", "expected"),
    [
        (Restriction(), "n1", "ls", "galera.pid\n", VALID),
        (Restriction(), "n1", "quorate-sentinel", status("cut off"), INVALID),
        (Restriction(), "n1", "quorate-sentinel", "{}", UNKNOWN),
        (Restriction(), "n3", "sh", "galera.pid:2 2\n", INVALID),
        (Restriction(restarts="galera"), "n3", "sh", "galera.pid:2 2\n", VALID),
        (Restriction(restarts="galera"), "n1", "sh", "galera.pid:2 2\n", INVALID),
        (Restriction(restarts="*"), "n3", "quorate-sentinel", status("cut off"), INVALID),
        (Restriction(allows_stops=True), "n1", "quorate-sentinel", status("cut off"), VALID),
        (Restriction(allows_stops=True), "n1", "quorate-sentinel", status("evict"), INVALID),
    ],
)
def test_verdict(
    *, remote: FakeRemote, restriction: Restriction, node: str, command: str, answer: str, expected: str
) -> None:
    cluster = fake_cluster(remote)
    before = {name: snapshot(cluster, name) for name in cluster.nodes}
    remote.on(command, answer, node=node)
    assert restriction.audit(cluster, before, hit=["n3"]).value == expected


def test_a_reboot_is_invalid_even_if_no_sentinel_answers(remote: FakeRemote) -> None:
    cluster = fake_cluster(remote)
    before = {"n1": snapshot(cluster, "n1")}
    cluster.power.off("n1")
    cluster.power.on("n1")
    remote.on("quorate-sentinel", "")
    assert Restriction(allows_stops=True).audit(cluster, before, hit=["n1"]).value == INVALID


def test_the_next_scenario_waits_for_an_open_decision(remote: FakeRemote, monkeypatch: pytest.MonkeyPatch) -> None:
    answers = [status("cut off"), status("cut off", is_open=True)]
    remote.on("quorate-sentinel", lambda call: answers.pop(), node="n2")
    monkeypatch.setattr(time, "sleep", lambda seconds: None)
    assert restore.wait_for_closed_decisions(fake_cluster(remote))
    assert answers == []
    remote.on("quorate-sentinel", status("cut off", is_open=True))
    assert not restore.wait_for_closed_decisions(fake_cluster(remote), timeout=0)
