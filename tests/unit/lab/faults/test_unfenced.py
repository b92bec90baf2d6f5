"""The check of new clients while a hung node cannot be fenced."""

from __future__ import annotations

import random
from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from quorate.lab.faults import unfenced
from quorate.lab.faults.base import Injected
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.helpers import wait_until
from quorate.lab.services import Service
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote


@pytest.mark.parametrize("problem", ["", "does not answer"])
def test_one_failed_client_among_good_ones_is_found(problem: str, monkeypatch: pytest.MonkeyPatch) -> None:
    answers = ["", problem, ""]
    monkeypatch.setattr(unfenced, "subprocess", Mock())
    monkeypatch.setattr(Service, "connection_problem", lambda *_: answers.pop() if answers else "")
    monkeypatch.setattr(unfenced, "_SECONDS_BETWEEN_CLIENTS", 0.01)
    monkeypatch.setattr(ComposedFault, "inject", lambda *_: nullcontext(Injected(("n1",), "hangs")))
    machines = Mock()
    remote = FakeRemote(default="")
    with unfenced.UnfencedHang(limit=0).inject(fake_cluster(remote, machines=machines), random.Random()) as injected:
        machines.switch_fence_device.assert_called_with(on=False)
        wait_until("three clients", lambda: not answers, 10)
    machines.switch_fence_device.assert_called_with(on=True)
    assert remote.lines("n2")[-1] == "crm_resource --cleanup --resource power"
    assert [bool(finding) for finding in injected.findings] == [bool(problem)]
