"""``quorate standby`` and ``quorate online`` on simulated machines. tests/lab/test_rehearsal.py has real clients."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from quorate.lib.system.host import Result
from tests.support.deploy.workstation import Workstation


@pytest.fixture
def serving_at_standby(workstation: Workstation) -> list[list[str]]:
    """The nodes that get Keystone's requests, each time that a standby begins."""
    machines = workstation.machines
    serving = []

    def crm_standby(node: str, words: Sequence[str]) -> Result | None:
        if words[0] != "crm_standby":
            return None
        if "--update=on" in words:
            serving.append(machines.serving("keystone"))
        machines[words[1].removeprefix("--node=")].standby = "--update=on" in words
        return Result(0, "", "")

    machines.intercept = crm_standby
    return serving


def test_a_node_is_drained_before_its_standby_and_serves_again(
    workstation: Workstation, serving_at_standby: list[list[str]]
) -> None:
    workstation.run("standby n2 --yes")
    assert serving_at_standby == [["n1", "n3"]]
    assert not workstation.machines["n2"].processes
    workstation.run("standby n2 --yes")
    assert "n2 is in standby" in workstation.refusal("standby n3")
    workstation.run("online n2 --yes")
    assert workstation.machines.serving("keystone") == ["n1", "n2", "n3"]


def test_a_node_stays_while_a_peer_cannot_replace_it(
    workstation: Workstation, serving_at_standby: list[list[str]]
) -> None:
    workstation.machines["n1"].processes["galera"].ready_at = float("inf")
    assert "galera on n1" in workstation.run("standby n2 --yes", code=1)
    assert not serving_at_standby
