"""Cut a sick node off from this node's databases, brokers and cache. That needs nothing from the sick node.

A broker that loses a live peer before the other brokers do sees a partial partition, and exits. So all nodes first
block the node, which closes nothing. Only then do they close their connections to it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from time import monotonic

from quorate.agents.sentinel.act.isolation import RULE_LIFETIME, Isolation
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.cut_off import AGREEMENT_TIME
from quorate.agents.sentinel.decide.reports import Situation
from quorate.agents.sentinel.observe.members import Examiner
from quorate.lib.ocf.log import Log

RENEWAL_INTERVAL = RULE_LIFETIME / 3
_TASK = "change the block of a node that is cut off"


@dataclass(frozen=True, kw_only=True)
class Block:
    """What to do about the sick *node* with the IP *address*.

    Attributes:
        ports: Those on which it is blocked in both directions, beside the parameter ``isolated_ports``.
        api_ports: Further ones on which the connections are only closed, so that the proxy repeats what it can.
    """

    node: str
    address: str
    ports: frozenset[int]
    api_ports: frozenset[int]


class Blocker:
    """This node's block. Commands run in the background, and the rules expire unless they are renewed.

    Args:
        on_block: Called from another thread when the rules are in force, so that the peers learn of it at once.

    Attributes:
        node: The node that is blocked, or "".
    """

    def __init__(self, isolation: Isolation, log: Log, on_block: Callable[[], None]) -> None:
        self.node = ""
        self._on_block = on_block
        self._isolation = isolation
        self._log = log
        self._tasks = Tasks(log)
        # An earlier sentinel may have left a block, which must last until this one has taken up the vote again.
        self._remove_at = monotonic() + AGREEMENT_TIME
        self._renew_at = 0.0
        self._is_disconnected = False

    def keep(self, block: Block, situation: Situation, examiners: Collection[Examiner]) -> None:
        """Take the next step of *block*. The *examiners* are those of this node's members."""
        others = [node for node in situation.nodes if node != block.node]
        if self.node not in ("", block.node):
            self.release()
        elif monotonic() >= self._renew_at:
            self._tasks.start(_TASK, partial(self._block, block))
        elif not self._is_disconnected and all(_blocks(situation, node) == block.node for node in others):
            report = situation.reports.get(block.node) or situation.silent.get(block.node)
            identities = {service: member.identity for service, member in report.members().items()} if report else {}
            self._tasks.start(_TASK, partial(self._disconnect, block, list(examiners), identities))

    def release(self) -> None:
        """End the block, if there is one."""
        if monotonic() >= self._remove_at:
            self._tasks.start(_TASK, self._unblock)

    def _block(self, block: Block) -> None:
        self._remove_at = 0.0
        if self._isolation.renew(block.node, block.address, block.ports):
            self._renew_at = monotonic() + RENEWAL_INTERVAL
            self.node = block.node
            self._on_block()

    def _disconnect(self, block: Block, examiners: Collection[Examiner], identities: Mapping[str, str]) -> None:
        self._is_disconnected = True
        self._isolation.close_connections(block.address, block.ports | block.api_ports)
        self._log.info(f"Closed the connections to {block.node}, which is cut off")
        for examiner in examiners:
            if identity := identities.get(examiner.agent.name):
                examiner.evict_peer(block.node, identity)

    def _unblock(self) -> None:
        self._isolation.unblock(self._isolation.blocked_addresses())
        self.node = ""
        self._remove_at = math.inf
        self._renew_at = 0.0
        self._is_disconnected = False


def _blocks(situation: Situation, node: str) -> str:
    return situation.reports[node].blocks if node in situation.reports else ""
