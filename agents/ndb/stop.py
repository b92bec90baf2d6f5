"""Stop a data node gracefully through a management node.

A signal aborts the node's running transactions. If all nodes are signalled, the commits since the last global
checkpoint are lost too. NDB's STOP command avoids both. It handles one node at a time, so when the whole cluster
stops, the nodes leave in turn and the last one requests a system shutdown.
"""

from __future__ import annotations

from quorate.agents.ndb.client import SHUTTING_DOWN, STARTED, ManagementClient
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import PidRecord, read_recorded_process

POLL_INTERVAL = 0.3


def stop_gracefully(
    context: ActionContext, client: ManagementClient, own_id: int, record: PidRecord, deadline: Deadline
) -> None:
    """Request the stop of data node *own_id*, and wait until process *record* exits or *deadline* passes.

    Return early if the process is suspended or the node is not started. Raises ManagementUnavailable.
    """
    last_refusal = ""
    for _ in deadline.polls(POLL_INTERVAL):
        if deadline.passed():
            return
        process = read_recorded_process(context.host, record)
        if process is None or process.stopped:
            return
        statuses = client.data_node_statuses(deadline)
        if own_id not in statuses or statuses[own_id].status not in (STARTED, SHUTTING_DOWN):
            return
        if statuses[own_id].status == STARTED:
            is_last = not any(node_id != own_id and status.status == STARTED for node_id, status in statuses.items())
            refusal = client.request_stop(own_id, deadline, is_last=is_last)
            if refusal and refusal != last_refusal:
                context.log.info(f"stop: retrying the STOP command, which failed: {refusal}")
                last_refusal = refusal
