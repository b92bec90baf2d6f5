"""How a data node leaves: so that no client loses a transaction, and the last one nothing that was committed.

A data node that is only ended takes its clients' running transactions with it; and when all end, what was committed
since the last global checkpoint is gone. NDB's own stop avoids both. It takes one node at a time, and so the nodes of a
cluster that is stopped as a whole leave one after the other, the last by stopping the system.
"""

from __future__ import annotations

from quorate.agents.ndb.base import Unmanaged
from quorate.agents.ndb.mgm_client import STARTED
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system import process as processes
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.ndb.data import NdbData

# What an orderly end gets of a stop's time; the rest is for the signals.
SHARE = 0.5
POLL = 0.3


def leave(agent: NdbData) -> None:
    """Ask the cluster to let this data node go, and wait until it has. Never raises: the stop ends it in any case."""
    try:
        _leave(agent, agent.deadline.share(SHARE))
    except Exception as error:
        # Without parameters, management nodes or a cluster it is ended by a signal, as any daemon.
        agent.log.info(f"stop: not let go by the cluster: {error}")


def _leave(agent: NdbData, patience: Deadline) -> None:
    record = agent.pid_record()
    before = ""
    while record and not patience.passed():
        process = processes.read_recorded_process(agent.host, record)
        if process is None or process.stopped:
            return
        own = agent.own_id()
        states = agent.states("NDB", patience)
        if own not in states or states[own].status not in (STARTED, "SHUTTING_DOWN"):
            return
        if states[own].status == STARTED:
            others = [number for number, state in states.items() if number != own and state.status == STARTED]
            said = _ask(agent, _question(own, bool(others)), patience)
            if said and said != before:
                agent.log.info(f"stop: the cluster says: {said}")
                before = said
        agent.host.clock.sleep(POLL)


def _question(own: int, others: bool) -> tuple[str, ...]:
    """The last node stops the system, which makes a checkpoint first; NDB refuses to let it go alone."""
    return ("stop v2", f"node: {own}", "abort: 0") if others else ("stop all", "abort: 0", "stop: db")


def _ask(agent: NdbData, question: tuple[str, ...], patience: Deadline) -> str:
    """What a management node objects to the request, or the empty string."""
    for address in agent.management():
        try:
            lines = agent.ask(address, question, patience)
        except HealthCheckError as error:
            if error.refused:
                continue
            return error.detail
        result = next((line for line in lines if line.startswith("result: ")), "result: no answer")
        return result.removeprefix("result: ").replace("Ok", "")
    raise Unmanaged("no management node answers")
