"""What a Galera server that serves lacks all the same: the monitor of level 10.

A restart mends none of it, and some of it an operator has chosen. So each is degraded, with a reason of its own.
"""

from __future__ import annotations

from quorate.lib.ocf.daemon import RUN_DIR
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from quorate.agents.galera.agent import Galera

_COUNTERS = ("wsrep_local_state_comment", "wsrep_flow_control_paused_ns", "wsrep_flow_control_sent")
QUESTION = (
    "SELECT LOWER(variable_name), variable_value FROM information_schema.global_status"
    f" WHERE variable_name IN ({', '.join(repr(name) for name in _COUNTERS)})"
    " UNION SELECT 'read_only', @@GLOBAL.read_only UNION SELECT 'wsrep_desync', @@GLOBAL.wsrep_desync"
)
# A share of the time in which nobody could write, from which on it is worth a word.
MUCH = 0.1
DONOR = "Donor/Desynced"


def inspect(agent: Galera) -> None:
    """Raises OcfError(DEGRADED) with what was found."""
    try:
        rows = agent.query(QUESTION, agent.check_deadline())
    except HealthCheckError as error:
        raise OcfError(DEGRADED, f"the server does not tell its state: {error.detail}") from None
    said = {row[0]: row[1] for row in rows}
    problems = chosen(said)
    if not problems and said.get("wsrep_local_state_comment") == DONOR:
        agent.log.info("monitor: the server gives a joining member its data, and may lag behind meanwhile")
    problems += _held_up(agent, said)
    if problems:
        raise OcfError(DEGRADED, "; ".join(problems))


def chosen(said: Mapping[str, str]) -> list[str]:
    """What somebody has set."""
    off = ("", "0", "OFF")
    found = []
    if said.get("read_only", "") not in off:
        found.append("the server takes no writes (read_only)")
    if said.get("wsrep_desync", "") not in off:
        found.append("the server may lag behind the others (wsrep_desync)")
    return found


def _held_up(agent: Galera, said: Mapping[str, str]) -> list[str]:
    """Whether all writers have waited for this server since the last look. Another one tells so itself."""
    files, path, now = agent.host.files, f"{RUN_DIR}/{agent.context.instance}.flow", agent.host.clock.time()
    try:
        paused, sent = int(said["wsrep_flow_control_paused_ns"]), int(said["wsrep_flow_control_sent"])
        before = files.read(path).split() if files.exists(path) else []
        files.write(path, f"{now:.3f} {paused} {sent}".encode())
        since, paused_then, sent_then = float(before[0]), int(before[1]), int(before[2])
    except (OSError, LookupError, ValueError):
        # The first look, or nothing that we have written down.
        return []
    waited = (paused - paused_then) / 1e9
    if sent <= sent_then or now - since < 1 or waited < MUCH * (now - since):
        return []
    return [f"all writers have waited for this server for {waited:.0f} of {now - since:.0f} s (flow control)"]
