"""What a Galera server says about itself while its cluster is slow."""

from __future__ import annotations

import pytest

from quorate.agents.galera.agent import Galera
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION
from quorate.lib.ocf.symptoms import Cause, Examination
from quorate.lib.system.deadline import Deadline
from tests.support.calling import context
from tests.support.fake_host import FakeCluster
from tests.support.fake_sql import Answer, FakeSqlServer
from tests.support.galera_node import PEERS, started

ALTER = "ALTER TABLE flavors FORCE"
LOCK_HOLDER = ("7", "root", "30", "", "", "nova")


def examine(
    *sessions: tuple[str, ...], component: str = "Primary", state: str = "Synced", flow_control: str = "true"
) -> Examination:
    """Examine a server whose process list has the rows *sessions*."""

    def answer(user: str, statement: str) -> Answer:
        if "processlist" in statement:
            return list(sessions)
        if "metadata_lock_info" in statement:
            return [(LOCK_HOLDER[0], "SHARED_NO_READ_WRITE", "nova", "flavors")]
        status = {
            "wsrep_cluster_status": component,
            "wsrep_local_state_comment": state,
            "wsrep_flow_control_requested": flow_control,
        }
        return [(name, value) for name, value in status.items() if name in statement]

    host = started(FakeCluster(("n1", "n2", "n3"))).host
    FakeSqlServer(host, answer)
    agent = Galera(context(host, ACTION, instance="galera", node="n1"), Params(Galera.parameters, PEERS))
    return agent.examine(Deadline(host.clock, 1))


def test_only_the_member_that_requests_flow_control_has_a_symptom() -> None:
    assert examine(flow_control="false") == Examination(is_current=True)
    assert [symptom.cause for symptom in examine().symptoms] == [Cause.FLOW_CONTROL]


def test_member_outside_the_primary_component_is_not_current() -> None:
    assert examine(component="non-Primary") == Examination(is_current=False)


@pytest.mark.parametrize(("state", "is_current"), [("Donor/Desynced", True), ("Joined", False)])
def test_donor_and_joiner_may_be_slow(state: str, is_current: bool) -> None:
    assert examine(state=state) == Examination(is_current=is_current, task=f"is in the state {state}")


def test_schema_change_explains_flow_control() -> None:
    applier = ("2", "system user", "9", "copy to tmp table", ALTER, "nova")
    assert examine(applier) == Examination(is_current=True, task="runs a schema change")


@pytest.mark.parametrize("statement", ["UPDATE flavors SET name = 1", ALTER])
@pytest.mark.parametrize("state", ["Waiting for table metadata lock", "Waiting to execute in isolation"])
def test_blocked_applier_names_the_holder_of_the_lock(statement: str, state: str) -> None:
    applier = ("2", "system user", "9", state, statement, "nova")
    examination = examine(applier, LOCK_HOLDER)
    assert [symptom.cause for symptom in examination.symptoms] == [Cause.BLOCKED_APPLIER, Cause.FLOW_CONTROL]
    assert "session 7 on n1" in examination.symptoms[0].evidence


def test_client_that_waits_for_a_lock_is_no_blocked_applier() -> None:
    client = ("2", "nova", "9", "Waiting for table metadata lock", "SELECT * FROM flavors", "nova")
    assert [symptom.cause for symptom in examine(client, LOCK_HOLDER).symptoms] == [Cause.FLOW_CONTROL]
