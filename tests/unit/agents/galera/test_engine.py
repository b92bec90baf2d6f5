"""What a Galera server says about itself while its cluster is slow."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from quorate.agents.common.engine import Confirmation
from quorate.agents.galera.agent import Galera
from quorate.agents.galera.engine import GaleraEngine
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION
from quorate.lib.system.deadline import Deadline
from tests.support.calling import context
from tests.support.fake_host import FakeCluster
from tests.support.fake_sql import Answer, FakeSqlServer
from tests.support.galera_node import PEERS, started

ALTER = "ALTER TABLE flavors FORCE"
LOCK_HOLDER = ("7", "root", "30", "", "", "nova")


def confirm(*sessions: tuple[str, ...], component: str = "Primary", state: str = "Synced") -> Confirmation:
    """Ask a server whose process list has the rows *sessions*."""

    def answer(user: str, statement: str) -> Answer:
        if "processlist" in statement:
            return list(sessions)
        if "metadata_lock_info" in statement:
            return [(LOCK_HOLDER[0], "SHARED_NO_READ_WRITE", "nova", "flavors")]
        status = {
            "wsrep_cluster_status": component,
            "wsrep_local_state_comment": state,
            "wsrep_gcomm_uuid": "own",
        }
        return [(name, value) for name, value in status.items() if name in statement]

    host = started(FakeCluster(("n1", "n2", "n3"))).host
    FakeSqlServer(host, answer)
    agent = Galera(context(host, ACTION, instance="galera", node="n1"), Params(Galera.parameters, PEERS))
    return agent.engine().confirm(Deadline(host.clock, 1))


def test_only_a_member_of_the_primary_component_is_current() -> None:
    assert confirm() == Confirmation(is_current=True, identity="own")
    assert not confirm(component="non-Primary").is_current


@pytest.mark.parametrize(("state", "is_current"), [("Donor/Desynced", True), ("Joined", False)])
def test_donor_and_joiner_may_be_slow(state: str, is_current: bool) -> None:
    assert confirm(state=state) == Confirmation(is_current=is_current, identity="own", task=f"is in the state {state}")


def test_schema_change_is_a_task() -> None:
    applier = ("2", "system user", "9", "copy to tmp table", ALTER, "nova")
    assert confirm(applier).task == "runs a schema change"


@pytest.mark.parametrize("statement", ["UPDATE flavors SET name = 1", ALTER])
@pytest.mark.parametrize("state", ["Waiting for table metadata lock", "Waiting to execute in isolation"])
def test_blocked_applier_names_the_holder_of_the_lock(statement: str, state: str) -> None:
    confirmation = confirm(("2", "system user", "9", state, statement, "nova"), LOCK_HOLDER)
    assert "session 7 on n1" in confirmation.detail
    assert not confirmation.task


def test_client_that_waits_for_a_lock_is_no_blocked_applier() -> None:
    client = ("2", "nova", "9", "Waiting for table metadata lock", "SELECT * FROM flavors", "nova")
    assert not confirm(client, LOCK_HOLDER).detail


@pytest.mark.parametrize(("remaining", "evicted"), [(["a", "b"], [{"n3": "c"}]), (["a"], []), (["a", "b", "c"], [])])
def test_only_the_one_member_that_no_survivor_claims_is_evicted(remaining: list[str], evicted: list[dict]) -> None:
    evictor = Mock()
    datadir = Mock(members=lambda: ("a", "b", "c"))
    parts = {"client": Mock(), "waits": Mock(), "datadir": datadir, "evictor": evictor}
    GaleraEngine(Mock(), nodes=("n1", "n2", "n3"), port=3306, group_port=4567, **parts).cut_off("n3", remaining)
    assert [call.args[0] for call in evictor.evict.call_args_list] == evicted
