"""A server that left without a word: its peers give it up at once, and it joins them again when they have.

As long as its dead self is in their view, nobody's writes are committed, and its coming back would make them answer
their clients with errors. Galera waits for it, since it cannot tell a dead process from a slow one (galera_silence).
Pacemaker can: it says to the other instances what has stopped, and they take that member out of their view. Its id
reaches them as an attribute of the cluster, and goes back by another one as the sign that it may join.
"""

from __future__ import annotations

from quorate.agents.galera import suspect_timeout
from quorate.lib.ocf.daemon import RUN_DIR
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from quorate.agents.galera.agent import Galera

# Seconds in which the others agree on who is left, and between two looks whether they have. The dead one's start waits.
AGREED, LOOK = 1.5, 0.05


class Departure:
    """How the last server of *agent*'s node left, and what its peers make of it."""

    __slots__ = ("_agent", "_died", "_host", "_outlived", "_path")

    def __init__(self, agent: Galera) -> None:
        self._agent = agent
        self._host = agent.host
        self._path = f"{RUN_DIR}/{agent.context.instance}.died"
        self._died = f"{agent.attribute()}-died"
        self._outlived = f"{agent.attribute()}-outlived"

    def note(self) -> None:
        """After the end of a server: remember it, and tell its peers, if it left without a word. Never raises."""
        try:
            if member := self._agent.data().member():
                self._host.files.make_dir(RUN_DIR, 0o700)
                self._host.files.write(self._path, f"{self._host.clock.monotonic():.3f} {member}\n".encode())
                self._host.attributes.set(self._died, member)
        except OSError as error:
            self._agent.log.warning(f"stop: how the server ended is not known: {error.filename}: {error.strerror}")
        except OcfError as away:
            self._agent.log.info(f"stop: {away.reason}")

    def accepted(self, running: Iterable[str]) -> bool:
        """Whether the peers that are *running* have given the last server up, or surely have by now."""
        try:
            died, _, member = self._host.files.read(self._path).decode().strip().partition(" ")
            since = self._host.clock.monotonic() - float(died)
        except (OSError, ValueError):
            return True
        # Less than nothing: that was before the machine booted.
        if 0 <= since < suspect_timeout.until_given_up(self._agent.params):
            said = self._host.attributes.all(self._outlived)
            if not member or any(member not in said.get(name, "").split(",") for name in running):
                return False
        self._host.files.remove(self._path)
        return True

    def outlive(self, nodes: Iterable[str]) -> None:
        """On a peer: *nodes* have stopped. Take those whose server died out of the view. Never raises."""
        try:
            died = self._host.attributes.all(self._died)
            dead = {node: died[node] for node in nodes if node in died}
            if dead and self._without(dead):
                self._host.attributes.set(self._outlived, ",".join(dead.values()))
        except (OSError, OcfError) as error:
            self._agent.log.warning(f"notify: members that died are given up later: {error}")

    def _without(self, dead: dict[str, str]) -> bool:
        """Whether this node's server goes on without the *dead*, whom it is told to give up."""
        agent, clock = self._agent, self._host.clock
        members = agent.data().members()
        left = {node: member for node, member in dead.items() if member in members}
        # Without most of them Galera would go on alone from what this one has, and the others may have committed more.
        if not members or 2 * len(left) >= len(members):
            return False
        patience = Deadline(clock, AGREED)
        for member in left.values():
            if refused := agent.tell(evicting(member), patience):
                agent.log.info(f"notify: members that died are given up later: {refused}")
                return False
        # A peer may have been quicker: they all do this.
        while set(left.values()) & set(agent.data().members()):
            if patience.passed():
                return False
            clock.sleep(LOOK)
        if left:
            agent.log.info(f"notify: {', '.join(left)} died, and {'is' if len(left) == 1 else 'are'} given up")
        agent.tell(evicting(""), patience)
        return True

    def forgive(self) -> None:
        """On a peer, before another one starts. Never raises.

        As long as anybody is on any member's list of the evicted, which they tell each other, whoever joins takes 6 s,
        in which nothing is committed (seen with Galera 26.4.23).
        """
        try:
            if self._host.attributes.all(self._died):
                self._agent.tell(evicting(""), Deadline(self._host.clock, AGREED))
        except OcfError as error:
            self._agent.log.info(f"notify: {error.reason}")


def evicting(member: str) -> tuple[str, ...]:
    """The ways to have a running server take *member* out of its view, as in galera_silence; '' forgets who was."""
    return f"SET GLOBAL wsrep_provider_options='evs.evict={member}'", f"SET GLOBAL wsrep_provider_evs_evict='{member}'"
