"""Move the floating addresses off a healthy node, and back, without breaking a connection.

A TCP connection cannot move to another node. So each connection stays on the node that has accepted it:

1. The old holder continues to accept the address's packets after Pacemaker has deleted the address. Its HAProxy can
   still answer, because its listeners are ``transparent``. It also accepts the new connections that arrive before the
   new holder has announced the address.
2. The new holder sends the packets of each connection that it has not accepted to the old holder.
3. The old holder's HAProxy closes each of its connections after a response. Then both measures end.

A measure that fails is only reported, because the address must still move.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from ipaddress import ip_address
from xml.etree import ElementTree

from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.sentinel.observe.floating_addresses import FloatingAddress, floating_addresses
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import Remote, Unreachable
from quorate.lib.errors import Failed

CLOSE_TIMEOUT = 35.0
"""Seconds for the old holder's connections to end. The services replace their SQL connections after 30 s."""
_MAC_ADDRESS = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")


@dataclass(frozen=True)
class _Move:
    """An *address* that is about to leave its *holder* for one of the nodes *candidates*."""

    address: FloatingAddress
    holder: str
    candidates: Sequence[str]


@contextmanager
def moved_off(pacemaker: Pacemaker, site: Site, node: str) -> Iterator[None]:
    """Move the front end's addresses off *node* before the ``with`` block. Raises Failed.

    This uses :meth:`Pacemaker.hold`, which lasts until the block ends or calls that method itself.
    """
    peers = [name for name in pacemaker.cluster.nodes if name in site.proxy_hosts and name != node]
    holders = _holders(pacemaker, [ip for _, ip in site.frontend.addresses if peers])
    moves = [_Move(address, node, peers) for address, holder in holders.items() if holder == node]
    if not moves:
        yield
        return
    resources = [move.address.resource for move in moves]
    try:
        with _connections_kept(pacemaker, moves):
            pacemaker.hold(resources, node)
            pacemaker.wait_started(resources)
        yield
    finally:
        pacemaker.release()


@contextmanager
def returning(pacemaker: Pacemaker, site: Site, nodes: Collection[str]) -> Iterator[None]:
    """Keep the connections to the round-robin addresses of *nodes*, which return during the ``with`` block."""
    # A round-robin address is named after its node.
    homes = {
        str(ip_address(ip)): name for name, ip in site.frontend.addresses if name in nodes and name in site.proxy_hosts
    }
    holders = _holders(pacemaker, homes)
    moves = [_Move(each, holder, [homes[each.ip]]) for each, holder in holders.items() if holder != homes[each.ip]]
    if not moves:
        yield
        return
    with _connections_kept(pacemaker, moves):
        yield
        pacemaker.settle()


def end(remote: Remote, nodes: Collection[str]) -> None:
    """Remove the routes and rules that this run or an interrupted one has added on *nodes*."""

    def end_on(node: str) -> None:
        with suppress(Unreachable):
            shell.run(remote, node, "address_move", "end", timeout=20)

    call_each(end_on, nodes)


def _holders(pacemaker: Pacemaker, ips: Collection[str]) -> dict[FloatingAddress, str]:
    """Return the node on which Pacemaker runs each of the addresses *ips*. A stopped address is left out."""
    if not ips:
        return {}
    wanted = {str(ip_address(ip)) for ip in ips}
    nodes = {instance.resource: instance.node for instance in pacemaker.status().instances if instance.healthy}
    configured = floating_addresses(ElementTree.fromstring(pacemaker.run("cibadmin", "--query")))
    return {each: nodes[each.resource] for each in configured if each.ip in wanted and each.resource in nodes}


@contextmanager
def _connections_kept(pacemaker: Pacemaker, moves: Sequence[_Move]) -> Iterator[None]:
    """Let the connections survive those of *moves* that happen in the block, and then wait until they have ended."""
    remote = pacemaker.cluster.remote
    nodes = sorted({node for move in moves for node in (move.holder, *move.candidates)})
    end(remote, nodes)
    try:
        for move in moves:
            try:
                _prepare(remote, move)
            except Failed as failure:
                pacemaker.progress.note(f"warning: the open connections to {move.address.ip} can break: {failure}")
        try:
            yield
        finally:
            # Also wait after Ctrl-C, because an address may already have moved. A second Ctrl-C ends the wait.
            _finish(pacemaker, moves)
    finally:
        end(remote, nodes)


def _prepare(remote: Remote, move: _Move) -> None:
    ip, interface = move.address.ip, move.address.nic
    mac = shell.run(remote, move.holder, "address_move", "keep", ip).strip()
    if not _MAC_ADDRESS.fullmatch(mac):
        raise Failed(f"{move.holder} has sent the invalid MAC address {mac[:40]!r}")
    call_each(lambda node: shell.run(remote, node, "address_move", "forward", ip, mac, interface), move.candidates)


def _finish(pacemaker: Pacemaker, moves: Sequence[_Move]) -> None:
    """Wait until the old holders have no connection at an address that has left them."""
    remote = pacemaker.cluster.remote

    def count(move: _Move) -> int:
        return len(shell.run(remote, move.holder, "address_move", "connections", move.address.ip).splitlines())

    def still_open() -> list[str]:
        counts = {move.address.ip: count(move) for move in made}
        return [f"open connections to {ip}: {number}" for ip, number in counts.items() if number]

    try:
        holders = _holders(pacemaker, [move.address.ip for move in moves])
        made = [move for move in moves if holders.get(move.address) != move.holder]
        for move in made:
            target = holders.get(move.address, "another node")
            pacemaker.progress.note(f"{move.address.ip} moves from {move.holder} to {target}")
        # After a reload, the old worker ends each keep-alive connection with its next response.
        for node in {move.holder for move in made if count(move)}:
            with suppress(Failed):
                shell.run(remote, node, "haproxy", "reload")
        pacemaker.wait("the old holder's connections to end", still_open, CLOSE_TIMEOUT)
    except Failed as failure:
        pacemaker.progress.note(f"warning: the old holder's last connections are cut: {failure}")
