"""The cut-off's part of the traffic loop: hold the ban of a sick node, keep it blocked, and readmit or evict it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from quorate.agents.sentinel.act.cut_off import Block, Blocker
from quorate.agents.sentinel.act.isolation import Isolation
from quorate.agents.sentinel.act.sick_nodes import SickNodes
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide import cut_off, majority
from quorate.agents.sentinel.decide.reports import NEVER, Finding, Situation, Step
from quorate.agents.sentinel.observe.members import Examiner, own_starvation
from quorate.lib.ocf.log import Log

CPU_TEST_INTERVAL = 3.0


class BanKeeper:
    """For use under the coordinator's lock. Commands run in the background.

    Args:
        on_block: See :class:`Blocker`.

    Attributes:
        voted_at: When :meth:`vote` was last called.
    """

    def __init__(self, isolation: Isolation, log: Log, sick_nodes: SickNodes, *, on_block: Callable[[], None]) -> None:
        self.voted_at = NEVER
        self._log = log
        self._sick_nodes = sick_nodes
        self._tasks = Tasks(log)
        self._blocker = Blocker(isolation, log, on_block)
        self._cut_off: cut_off.CutOff | None = None
        self._eviction: Finding | None = None
        self._against_own_node: Finding | None = None
        self._has_readmitted = False
        self._starvation = 0.0
        self._measure_at = NEVER

    @property
    def blocked_node(self) -> str:
        """The peer that this node has blocked, or ""."""
        return self._blocker.node

    @property
    def starvation(self) -> float:
        """The severity of this node's lack of CPU time while any node is cut off, or else 0."""
        return self._starvation if self._against_own_node or self._cut_off else 0.0

    def findings(self, judgement: majority.Judgement) -> list[Finding]:
        """Return the findings of *judgement*, with one in place of all about a node that is cut off."""
        own = self._eviction or (self._cut_off.finding if self._cut_off else self._against_own_node)
        if own is None:
            return list(judgement.findings)
        return [own, *(finding for finding in judgement.findings if finding.node != own.node)]

    def votes(self, judgement: majority.Judgement) -> tuple[Finding, ...]:
        """Return the votes of *judgement*, or those about a node that is cut off."""
        if self._cut_off is None:
            return judgement.votes
        votes = [self._cut_off.finding, *(vote for vote in judgement.votes if vote.step == Step.EVICT)]
        if self._eviction and not self._eviction.obstacle:
            votes.append(self._eviction)
        return tuple(votes)

    def vote(self, situation: Situation, judgement: majority.Judgement) -> None:
        """Reconsider the cut-off."""
        self.voted_at = situation.now
        self._eviction = None
        previous = self._cut_off
        if previous is None:
            return
        self._cut_off = cut_off.updated(situation, previous, judgement)
        if self._cut_off is None:
            self._has_readmitted = True
            self._log.info(f"This node no longer cuts off {previous.finding.node}")
        else:
            evicted_ago = self._sick_nodes.evicted_ago()
            self._eviction = cut_off.eviction(situation, self._cut_off, judgement, evicted_ago=evicted_ago)

    def follow_majority(self, situation: Situation) -> None:
        """Begin to hold the ban on which a majority has agreed, or take it up again after a restart."""
        agreed = [finding for finding in majority.agreed(situation) if finding.step == Step.CUT_OFF]
        self._against_own_node = next((finding for finding in agreed if finding.node == situation.node), None)
        # All nodes take this test, so that a shared lack of CPU time is held against none.
        if agreed and situation.now >= self._measure_at:
            self._measure_at = situation.now + CPU_TEST_INTERVAL
            self._tasks.start("measure this node's CPU time", self._measure_starvation)
        # With five nodes, a majority is still left when the first has ended its vote.
        self._has_readmitted &= bool(agreed)
        if self._cut_off is None and not self._against_own_node and not self._has_readmitted:
            for finding in agreed or self._sick_nodes.interrupted_cut_offs(situation):
                self._cut_off = cut_off.begun(finding, situation.now, self._sick_nodes.relapses(finding.node))

    def end_ban(self) -> None:
        """Readmit the node as soon as it is fit."""
        if self._cut_off:
            self._cut_off = replace(self._cut_off, is_pardoned=True)

    def enforce(
        self,
        situation: Situation,
        addresses: Mapping[str, str],
        examiners: Collection[Examiner],
        *,
        ports: Collection[int],
        api_ports: Collection[int],
    ) -> None:
        """Block the node that is cut off, given the peers' *addresses*, or else end the block. See :class:`Block`."""
        node = self._cut_off.finding.node if self._cut_off else ""
        if node in addresses:
            block = Block(node=node, address=addresses[node], ports=frozenset(ports), api_ports=frozenset(api_ports))
            self._blocker.keep(block, situation, examiners)
        else:
            self._blocker.release()

    def _measure_starvation(self) -> None:
        self._starvation = own_starvation()
