"""A changed configuration reaches the data nodes one after the other, when the management nodes have it.

So does another program, or other options for it. Data nodes read all this when they start, and each notes what it was
given then; the first of the peers that was given something older fails its monitor, and is started again. The others
wait until all serve.
"""

from __future__ import annotations

from quorate.agents.ndb import config
from quorate.agents.ndb.mgm_client import STARTED
from quorate.lib.ocf.daemon import RUN_DIR
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.ndb.data import NdbData
    from quorate.lib.system.deadline import Deadline


def _given_path(agent: NdbData) -> str:
    return f"{RUN_DIR}/{agent.context.instance}.config"


def _configuration(agent: NdbData, deadline: Deadline) -> str:
    """A mark of what data nodes are started with now. Raises ProbeError where no management node answers.

    Always that of the first one: each node's own has its id and address in it, and marks are compared between nodes.
    """
    import hashlib

    question = ("show config", f"NodeId: {agent.first}")
    seen: HealthCheckError | None = None
    for address in agent.management():
        try:
            lines = agent.ask(address, question, deadline)
            # A data node also reads the API slots only when it starts.
            hosts = agent.ask(address, ("show config", "Name: HostName"), deadline)
        except HealthCheckError as error:
            seen = error
            continue
        if any("=" in line for line in lines):
            own = [text for name in ("binary", "options") if (text := agent.params.given.get(name))]
            return hashlib.sha256("\n".join([*lines, *hosts, *own]).encode()).hexdigest()[:16]
        seen = HealthCheckError(f"{address[0]}:{address[1]} does not say what the node is given")
    raise seen or HealthCheckError("there is no management node")


def given(agent: NdbData) -> str:
    """The mark of what the running node was given at its start; empty where nobody noted it."""
    try:
        return agent.host.files.read(_given_path(agent)).decode()
    except OSError:
        return ""


def note(agent: NdbData) -> None:
    """Remember what the node that has just started was given."""
    try:
        agent.host.files.write(_given_path(agent), _configuration(agent, agent.check_deadline()).encode())
    except (HealthCheckError, OSError) as error:
        agent.log.warning(f"start: the node's configuration cannot be noted: {error}")
        agent.host.files.remove(_given_path(agent))


def inspect(agent: NdbData) -> None:
    """Raise OcfError(ERR_GENERIC) if it is this node's turn to start again with a changed configuration."""
    try:
        turn = _is_its_turn(agent)
    except (HealthCheckError, OcfError) as error:
        # No reason to restart a node that serves.
        agent.log.info(f"monitor: the configuration cannot be compared: {error}")
        return
    if turn and agent.may_change("restart the data node for its new configuration"):
        raise OcfError(ERR_GENERIC, "the configuration has changed, and it is this node's turn to start again with it")


def _is_its_turn(agent: NdbData) -> bool:
    deadline = agent.check_deadline()
    now = _configuration(agent, deadline)
    states = agent.states("NDB", deadline)
    had = given(agent)
    if not had:
        agent.host.files.write(_given_path(agent), now.encode())
        agent.on_running()
    if had in ("", now):
        return False
    peers = list(agent.peers())
    if any(states[number].status != STARTED for number in config.names(agent.first, peers) if number in states):
        agent.log.info("monitor: the configuration has changed; this node starts again when all data nodes serve")
        return False
    said = agent.published_states()
    first = next((node for node in peers if said.get(node, "").partition(":")[2] != now), agent.node())
    if first != agent.node():
        agent.log.info(f"monitor: the configuration has changed; {first} starts again first")
    return first == agent.node()
