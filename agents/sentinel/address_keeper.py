"""The floating addresses' part of the traffic loop: test them, decide where they may be, and keep them there."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.sentinel.act.address_claims import AddressClaims
from quorate.agents.sentinel.act.addresses import UnreachableNodes
from quorate.agents.sentinel.act.stand_in import Copies, can_stand_in
from quorate.agents.sentinel.background import EVERY_SECOND, Tasks
from quorate.agents.sentinel.decide import addresses, evidence, majority, stand_ins
from quorate.agents.sentinel.decide.reports import NEVER, WHOLE_NODE, Finding, NodeReport, Situation
from quorate.agents.sentinel.observe.configuration import Settings
from quorate.agents.sentinel.observe.floating_addresses import FloatingAddress
from quorate.agents.sentinel.observe.front_end import FrontEnd
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.log import Log
from quorate.lib.ocf.symptoms import Cause

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CLAIM_RULES_INTERVAL = 10.0


class AddressKeeper:
    """For use under the coordinator's lock. Commands run in the background.

    Args:
        publish: Sends this node's report to the peers at once. It is called from another thread.
    """

    def __init__(self, host: Host, log: Log, cluster: Cluster, publish: Callable[[], None]) -> None:
        self._log = log
        self._started_at = host.clock.monotonic()
        self._tasks = Tasks(log)
        self._front_end = FrontEnd(host, cluster, publish)
        self._claims = AddressClaims(cluster, log, cluster.known_node)
        self._unreachable_nodes = UnreachableNodes(cluster, log)
        self._copies = Copies(cluster)
        self._prepare_claims_at = NEVER
        self._bans: dict[str, addresses.Ban] = {}
        self._votes: dict[str, stand_ins.Vote] = {}
        self._duties: dict[str, str] = {}

    def with_own_part(self, report: NodeReport) -> NodeReport:
        """Return this node's *report* with what it has measured and voted."""
        return replace(
            report,
            holds=self._front_end.holds,
            failures=self._front_end.failures(),
            stand_ins={address: vote.stand_in for address, vote in self._votes.items()},
        )

    def findings(self, now: float) -> list[Finding]:
        """Return why the addresses avoid some nodes."""
        return addresses.findings(self._bans, now)

    def observe(self, situation: Situation, settings: Settings, proxy_socket: str) -> None:
        """Keep up the requests through the peers' addresses, and ban a holder on which they fail."""
        ips = [address.ip for address in settings.addresses]
        if ips:
            refresh = partial(self._front_end.refresh, ips, proxy_socket)
            self._tasks.start("find this node's addresses", refresh, interval=EVERY_SECOND)
        holders = {ip: addresses.holder_of(situation, ip) for ip in ips}
        # Requests would reach the stand-in, and say nothing about the holder.
        paused = {ip for ip, holder in holders.items() if holder == situation.node or ip in self._votes}
        self._front_end.update({ip: "" if ip in paused else holder for ip, holder in holders.items()})
        self._bans = addresses.updated(situation, self._bans)

    def vote(self, situation: Situation, settings: Settings, findings: Collection[Finding]) -> None:
        """Choose a stand-in for each address whose holder the *findings* withdraw."""
        managed = [
            address.ip
            for address in settings.addresses
            if can_stand_in(address) and not settings.unmanaged_reason(address.resource, situation.node)
        ]
        self._votes = stand_ins.votes(
            situation,
            self._votes,
            addresses=managed,
            withdrawn={finding.node for finding in findings if finding.service == WHOLE_NODE},
            unreachable=_unreachable(findings),
        )

    def has_new_duties(self, situation: Situation) -> bool:
        """Return whether this node must begin to stand in."""
        return not stand_ins.own_duties(situation).keys() <= self._duties.keys()

    def act(self, situation: Situation, settings: Settings, findings: Collection[Finding]) -> None:
        """Stand in where a majority has voted for it, and tell Pacemaker which nodes the addresses should avoid."""
        floating = settings.addresses
        self._stand_in(situation, floating)
        if not floating:
            return
        if situation.now >= self._prepare_claims_at:
            self._prepare_claims_at = situation.now + CLAIM_RULES_INTERVAL
            self._tasks.start("prepare for claims of the addresses", partial(self._claims.prepare, floating))
        if situation.lost:
            self._tasks.start("claim the addresses", partial(self._claims.announce, floating, situation.lost))
        if not evidence.is_majority(situation.reports, situation.nodes):
            return
        unreachable = _unreachable(findings) - situation.absent
        # A sentinel that has just started lacks the evidence that its peers may have.
        is_settled = situation.now - self._started_at >= majority.SETTLE_TIME
        reachable = set(situation.nodes) - unreachable - situation.absent if is_settled else set()
        self._unreachable_nodes.update(situation.now, unreachable=unreachable, reachable=reachable)

    def close(self) -> None:
        """End the requests and the claims. This can block."""
        self._front_end.update({})
        self._claims.close()
        with suppress(OSError):
            self._copies.publish(dict.fromkeys(self._duties, False))

    def _stand_in(self, situation: Situation, floating: Collection[FloatingAddress]) -> None:
        elected = stand_ins.own_duties(situation)
        for ip in elected.keys() - self._duties.keys():
            self._log.warning(f"This node answers for {ip} until Pacemaker has moved it off {elected[ip]}")
        # If only a voter's report is late, the copy is neither renewed nor deleted.
        own_votes = {ip for ip, vote in self._votes.items() if vote.stand_in.node == situation.node}
        duties = self._duties = {ip: holder for ip, holder in self._duties.items() if ip in own_votes} | elected
        if duties or self._copies.exist:
            renewed = {address: elected[address.ip] for address in floating if address.ip in elected}
            self._tasks.start("answer for a withdrawn node's addresses", partial(self._renew_copies, renewed, duties))
        wanted = {address.ip: address.ip in duties for address in floating if can_stand_in(address)}
        if not self._copies.is_published(wanted):
            self._tasks.start("tell Pacemaker about the stand-in", partial(self._copies.publish, wanted))

    def _renew_copies(self, holders: dict[FloatingAddress, str], kept: Collection[str]) -> None:
        self._copies.renew(holders, kept)
        self._claims.announce(holders, set(holders.values()))


def _unreachable(findings: Collection[Finding]) -> set[str]:
    return {each.node for each in findings if each.service == WHOLE_NODE or each.cause == Cause.UNREACHABLE}
