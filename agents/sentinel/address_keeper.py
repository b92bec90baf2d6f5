"""The part of the traffic loop that handles floating addresses.

It finds the node that holds each address, answers for an address whose holder is withdrawn, and tells Pacemaker which
nodes the addresses should avoid.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.sentinel.act.address_claims import AddressClaims
from quorate.agents.sentinel.act.node_attributes import STANDS_IN, UNREACHABLE, NodeAttributes
from quorate.agents.sentinel.act.stand_in import Copies, can_stand_in
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide import stand_ins
from quorate.agents.sentinel.decide.majority import Judgement
from quorate.agents.sentinel.decide.reports import MajorityFinding, Situation, StandIn, is_majority
from quorate.agents.sentinel.decide.rule import WINDOW
from quorate.agents.sentinel.observe.configuration import Settings
from quorate.agents.sentinel.observe.floating_addresses import AddressChanges, FloatingAddress, held_addresses
from quorate.agents.sentinel.observe.listeners import HttpListener, read_listeners
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

REFRESH_INTERVAL = 10.0
"""Seconds between two readings of HAProxy's listeners and of the rules for claims."""
RENEWAL_INTERVAL = 0.4
HAPROXY_TIMEOUT = 1.0


class AddressKeeper:
    """Keeps the floating addresses on healthy nodes. Not thread-safe. Commands run in the background.

    Attributes:
        holds: The floating addresses that Pacemaker has on this node.
        listeners: The HTTP listeners of the local HAProxy.
    """

    def __init__(self, host: Host, log: Log, cluster: Cluster, tasks: Tasks) -> None:
        self.holds: frozenset[str] = frozenset()
        self.listeners: list[HttpListener] = []
        self._host = host
        self._log = log
        self._cluster = cluster
        self._tasks = tasks
        self._claims = AddressClaims(cluster, log, cluster.known_node)
        self._attributes = NodeAttributes(cluster, tasks)
        self._copies = Copies(cluster)
        self._changes = AddressChanges()
        self._listed: Collection[FloatingAddress] | None = None
        self._votes: dict[str, stand_ins.Vote] = {}
        self._duties: dict[str, str] = {}

    def observe(self, addresses: Collection[FloatingAddress], proxy_socket: str) -> None:
        """Update *holds* and *listeners*."""
        if self._changes.have_come():
            self._listed = None
        if addresses and addresses != self._listed:
            self._tasks.start("find this node's addresses", partial(self._list_held, addresses), interval=0.2)
        if addresses and proxy_socket:
            self._tasks.start(
                "read HAProxy's listeners", partial(self._read_listeners, proxy_socket), interval=REFRESH_INTERVAL
            )

    def peers_to_test(self, situation: Situation, addresses: Collection[FloatingAddress]) -> dict[str, str]:
        """Return the peer that holds each floating address, so that the address can be probed.

        An address for which another node stands in is omitted, because that node would answer in place of the holder.
        """
        holders = {each.ip: stand_ins.holder_of(situation, each.ip) for each in addresses if each.ip not in self._votes}
        return {ip: holder for ip, holder in holders.items() if holder not in ("", situation.node)}

    def vote(
        self, situation: Situation, settings: Settings, findings: Collection[MajorityFinding]
    ) -> dict[str, StandIn]:
        """Return this sentinel's vote for a stand-in node, for each floating address that must leave its holder."""
        managed = [
            address.ip
            for address in settings.addresses
            if can_stand_in(address) and not settings.unmanaged_reason(address.resource, situation.node)
        ]
        self._votes = stand_ins.votes(
            situation, self._votes, addresses=managed, avoided=stand_ins.avoided_nodes(findings)
        )
        return {address: vote.stand_in for address, vote in self._votes.items()}

    def act(
        self,
        situation: Situation,
        judgement: Judgement,
        floating: Collection[FloatingAddress],
        findings: Collection[MajorityFinding],
    ) -> None:
        """Answer for the addresses for which a majority has chosen this node.

        Also tell Pacemaker which nodes the floating addresses should avoid.
        """
        # This is the node that fails its peers' plain requests, and so probably hangs. A stop of an address would hang
        # there too, and then fail. So while a stand-in answers, do not ask Pacemaker to move the address off that node.
        useless = judgement.useless[0]
        self._stand_in(situation, floating, useless)
        if not floating:
            return
        self._tasks.start(
            "prepare for claims of the addresses", partial(self._claims.prepare, floating), interval=REFRESH_INTERVAL
        )
        if situation.lost:
            claim = partial(self._claims.announce, floating, situation.lost)
            self._tasks.start("claim the addresses", claim, interval=2 * RENEWAL_INTERVAL)
        if not is_majority(situation.reports, situation.nodes):
            return
        avoided = stand_ins.avoided_nodes(findings) - situation.absent
        report = situation.silent.get(useless) or situation.reports.get(useless)
        is_covered = report is None or report.holds <= self._votes.keys()
        # Do not mark any node as reachable for WINDOW after the start, because a new sentinel lacks the evidence that
        # its peers may have.
        is_settled = situation.now - judgement.started_at >= WINDOW
        for node in avoided - {useless} if is_covered else avoided:
            self._attributes.update(UNREACHABLE.pattern, node, "true", situation.now)
        for node in set(situation.nodes) - avoided - situation.absent if is_settled else ():
            self._attributes.update(UNREACHABLE.pattern, node, "", situation.now)

    def close(self) -> None:
        """End this node's part in the claims to floating addresses, and publish that it stands in for none.

        This can block.
        """
        self._changes.close()
        with suppress(OSError):
            self._claims.close()
        with suppress(OSError):
            for ip in self._duties:
                self._attributes.write(STANDS_IN.name(ip), self._cluster.known_node, "")

    def _list_held(self, addresses: Collection[FloatingAddress]) -> None:
        self._listed = addresses
        try:
            held = held_addresses(self._cluster, {address.ip for address in addresses})
        except OSError:
            self._listed = None
            raise
        self.holds = frozenset(each.ip for each in held if not each.expires)

    def _read_listeners(self, socket: str) -> None:
        with suppress(HealthCheckError):
            self.listeners = read_listeners(self._host, socket, Deadline(time, HAPROXY_TIMEOUT))

    def _stand_in(self, situation: Situation, floating: Collection[FloatingAddress], useless: str) -> None:
        elected = stand_ins.own_duties(situation)
        for ip in elected.keys() - self._duties.keys():
            self._log.warning(f"This node answers for {ip} until Pacemaker has moved it off {elected[ip]}")
        # If this node still votes for itself but has lost the majority, a peer's report may only be late. So neither
        # renew nor delete this node's copy of the address.
        own_votes = {ip for ip, vote in self._votes.items() if vote.stand_in.node == situation.node}
        duties = self._duties = {ip: holder for ip, holder in self._duties.items() if ip in own_votes} | elected
        if duties or self._copies.exist:
            renewed = {address: elected[address.ip] for address in floating if address.ip in elected}
            renew = partial(self._renew_copies, renewed, duties)
            self._tasks.start("answer for a withdrawn node's addresses", renew, interval=RENEWAL_INTERVAL)
        for address in filter(can_stand_in, floating):
            value = "" if duties.get(address.ip, useless) == useless else "1"
            self._attributes.update(STANDS_IN.name(address.ip), situation.node, value, situation.now)

    def _renew_copies(self, holders: dict[FloatingAddress, str], kept: Collection[str]) -> None:
        self._copies.renew(holders, kept)
        for address, holder in holders.items():
            self._claims.announce_copy(address, holder)
