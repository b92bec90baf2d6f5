"""A rolling restart after which the cluster does not recover."""

from __future__ import annotations

import random

import pytest

from quorate.lab.faults import operations
from tests.support.lab.fake_cluster import answer_healthy, crm_mon_xml, fake_cluster
from tests.support.remote import FakeRemote


@pytest.fixture
def remote(monkeypatch: pytest.MonkeyPatch) -> FakeRemote:
    monkeypatch.setattr(operations, "await_state", lambda *_: None)
    monkeypatch.setattr(operations, "_RECOVERY_TIMEOUT", 0.0)
    remote = answer_healthy(FakeRemote(default=""))
    return remote.on("crm_mon", crm_mon_xml(remote.nodes, quorate=False))


def test_strict_rolling_restart_raises(remote: FakeRemote) -> None:
    with (
        pytest.raises(operations.RecoveryFailed),
        operations.RollingRestart(strict=True).inject(fake_cluster(remote), random.Random()),
    ):
        pytest.fail("the block must not run")


def test_rolling_restart_ends_early_and_counts_as_injected(remote: FakeRemote) -> None:
    with operations.RollingRestart().inject(fake_cluster(remote), random.Random()) as injected:
        assert "no quorum" in injected.message
    assert [line for line in remote.lines() if "--update" in line] == ["crm_standby --node n1 --update on"]
