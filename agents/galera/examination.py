"""Ask a Galera server whether it is the one that holds up its cluster, and whether it has a good reason."""

from __future__ import annotations

from quorate.agents.common.sql_waits import Waits
from quorate.agents.galera.client import GaleraClient
from quorate.lib.ocf.symptoms import Cause, Examination, Symptom
from quorate.lib.system.deadline import Deadline

STATUS_QUERY = (
    "SHOW GLOBAL STATUS WHERE Variable_name IN"
    " ('wsrep_cluster_status','wsrep_local_state_comment','wsrep_flow_control_requested')"
)
SYNCED = "Synced"
DONOR = "Donor/Desynced"


def examine(client: GaleraClient, waits: Waits, deadline: Deadline) -> Examination:
    """Return the state of the local server. Raises HealthCheckError."""
    status = client.variables(STATUS_QUERY, deadline)
    state = status.get("wsrep_local_state_comment", "")
    if status.get("wsrep_cluster_status") != "Primary":
        return Examination(is_current=False)
    if state != SYNCED:
        # A donor receives every write set, even while it applies none.
        return Examination(is_current=state == DONOR, task=f"is in the state {state}")
    sessions = waits.sessions(deadline)
    if any(session.changes_schema and not session.waits_for_table for session in sessions):
        return Examination(is_current=True, task="runs a schema change")
    if status.get("wsrep_flow_control_requested") != "true":
        return Examination(is_current=True)
    symptoms = [Symptom(Cause.FLOW_CONTROL, "Its flow control pauses all members")]
    if lock := waits.of_appliers(sessions, deadline):
        symptoms.insert(0, Symptom(Cause.BLOCKED_APPLIER, lock))
    return Examination(is_current=True, symptoms=tuple(symptoms))
