"""Brokers that have failed and live, while another one boots: its start makes room for their recovery.

Mnesia waits for a broker that stands still before it begins with its own tables, and the last one that serves may pause
meanwhile. And one that stands still and goes on may give the others what it had, instead of what was confirmed since.
Pacemaker, which has to end such a broker, begins nothing before a start is over.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.election import FAILED, PAUSED, RUN
from quorate.lib.probes.tcp import HealthCheckError, amqp_start
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from quorate.agents.rabbitmq.agent import RabbitMQ

# Seconds for one greeting.
GREETING = 1.0
# Seconds after which a start looks for one that stands still, when the last broker that ran has paused.
PATIENCE = 12.0
# Seconds for which a peer greets nobody before it counts as one that stands still.
STILL = 5.0


def tell_failed(agent: RabbitMQ) -> None:
    """The others hear that this node's broker, which lives, has failed. Never raises."""
    try:
        # First the mark: without it nobody would take the word back.
        agent.host.files.write(agent.failed_path(), b"")
        agent.publish(FAILED)
    except (OSError, OcfError) as error:
        agent.log.warning(f"monitor: the others could not be told that this broker has failed: {error}")


def tell_well(agent: RabbitMQ) -> None:
    """Take that back. Never raises; the next monitor tries again."""
    try:
        agent.publish(RUN)
        agent.host.files.remove(agent.failed_path())
    except OcfError as error:
        agent.log.warning(f"monitor: {error.reason}")


class Room:
    """What one start of *agent*'s broker makes of others that have failed."""

    def __init__(self, agent: RabbitMQ) -> None:
        self._agent = agent
        self._files = agent.host.files
        self._clock = agent.host.clock
        self._begun = self._since = self._clock.monotonic()

    def make(self, failed: list[str]) -> None:
        """End the start for the peers that have *failed*: once for each, as nobody may be about to end them."""
        path = self._agent.state_path("room")
        try:
            made = self._files.read(path).decode(errors="replace").split() if self._files.exists(path) else []
            new = [node for node in failed if node not in made]
            if new or set(made) - set(failed):
                # One that fails anew is ended anew.
                self._files.write(path, " ".join(failed).encode())
        except OSError:
            return
        if new:
            raise OcfError(ERR_GENERIC, f"{new[0]}'s broker has failed, and is to be ended before this one starts")

    def wanted(self, said: Mapping[str, str], failed: list[str]) -> str:
        """Who is still in the way while the last one that ran has paused; empty if there is nobody."""
        now = self._clock.monotonic()
        held = ""
        if PAUSED in said.values() and now - self._begun > PATIENCE:
            held = failed[0] if failed else self._silent(said)
        if not held:
            self._since = now
        return held if now - self._since > STILL else ""

    def _silent(self, said: Mapping[str, str]) -> str:
        """A peer that runs, accepts clients and does not greet them. Nobody monitors it in maintenance mode."""
        peers, port = self._agent.peers(), self._agent.params.number("port")
        for name in [name for name, word in said.items() if word == RUN and name != self._agent.node()]:
            try:
                amqp_start(self._agent.host, (peers[name], port), Deadline(self._clock, GREETING))
            except HealthCheckError as error:
                if error.timed_out:
                    return name
        return ""
