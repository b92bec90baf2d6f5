"""A rolling restart after which the cluster does not recover."""

from __future__ import annotations

import random
from unittest.mock import MagicMock

import pytest

from quorate.lab.cluster import health
from quorate.lab.faults import operations
from quorate.lib.errors import Failed


@pytest.fixture
def lab(monkeypatch: pytest.MonkeyPatch) -> MagicMock:
    monkeypatch.setattr(operations, "await_state", lambda *_: None)
    lab = MagicMock(nodes=("n1", "n2"))
    monkeypatch.setattr(health, "wait_serving", lab.wait_serving)
    lab.wait_serving.side_effect = Failed("no quorum")
    return lab


def test_strict_rolling_restart_raises(lab: MagicMock) -> None:
    with pytest.raises(operations.RecoveryFailed), operations.RollingRestart(strict=True).inject(lab, random.Random()):
        pytest.fail("the block must not run")


def test_rolling_restart_ends_early_and_counts_as_injected(lab: MagicMock) -> None:
    with operations.RollingRestart().inject(lab, random.Random()) as injected:
        assert "no quorum" in injected.message
    lab.wait_serving.assert_called_once()
