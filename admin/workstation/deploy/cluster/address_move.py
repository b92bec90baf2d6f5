"""Move the floating addresses off a healthy node without breaking a connection.

A TCP connection cannot move to another node. So each connection stays on the node that has accepted it:

1. The old holder continues to accept the address's packets after Pacemaker has deleted the address. Its HAProxy can
   still answer, because its listeners are ``transparent``. It also accepts the new connections that arrive before the
   new holder has announced the address.
2. The new holder sends the packets of each connection that it has not accepted to the old holder.
3. The old holder's HAProxy closes each of its connections after a response. Then both measures end.

GitHub's load balancer GLB drains a proxy in the same way, and calls step 2 the "second chance".
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from ipaddress import ip_address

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


@contextmanager
def addresses_moved(pacemaker: Pacemaker, site: Site, node: str) -> Iterator[None]:
    """Move the front end's addresses off *node*, and keep them away from it for the ``with`` block. Raises Failed."""
    remote = pacemaker.cluster.remote
    peers = [name for name in pacemaker.cluster.nodes if name in site.proxy_hosts and name != node]
    addresses = _held_by(pacemaker, site, node) if peers else []
    if not addresses:
        yield
        return
    resources = [address.resource for address in addresses]
    try:
        try:
            end(remote, [node, *peers])
            for address in addresses:
                _keep_connections(pacemaker, address, node, peers)
            pacemaker.hold(resources, node)
            pacemaker.wait_started(resources)
            _close_connections(pacemaker, addresses, node)
        finally:
            end(remote, [node, *peers])
        yield
    finally:
        pacemaker.release()


def end(remote: Remote, nodes: Collection[str]) -> None:
    """Remove the routes and rules that this run or an interrupted one has added on *nodes*."""

    def end_on(node: str) -> None:
        with suppress(Unreachable):
            shell.run(remote, node, "address_move", "end", timeout=20)

    call_each(end_on, nodes)


def _held_by(pacemaker: Pacemaker, site: Site, node: str) -> list[FloatingAddress]:
    front_end = {str(ip_address(ip)) for _, ip in site.frontend.addresses}
    if not front_end:
        return []
    running = {each.resource for each in pacemaker.status().instances if each.node == node and each.healthy}
    return [each for each in floating_addresses(pacemaker.cib()) if each.ip in front_end and each.resource in running]


def _keep_connections(pacemaker: Pacemaker, address: FloatingAddress, holder: str, peers: Collection[str]) -> None:
    """Prepare *holder* and *peers* for the move. A failure is only reported, because the node must still get out."""
    remote = pacemaker.cluster.remote
    try:
        mac = shell.run(remote, holder, "address_move", "keep", address.ip).strip()
        if not _MAC_ADDRESS.fullmatch(mac):
            raise Failed(f"{holder} has sent the invalid MAC address {mac[:40]!r}")
        call_each(lambda peer: shell.run(remote, peer, "address_move", "forward", address.ip, mac, address.nic), peers)
    except Failed as failure:
        pacemaker.progress.note(f"warning: the open connections to {address.ip} can break: {failure}")


def _close_connections(pacemaker: Pacemaker, addresses: Sequence[FloatingAddress], node: str) -> None:
    """Wait until the connections that *node* still has at *addresses* have ended, and report those that have not."""
    remote = pacemaker.cluster.remote

    def still_open() -> list[str]:
        listings = {each.ip: shell.run(remote, node, "address_move", "connections", each.ip) for each in addresses}
        return [f"{len(text.splitlines())} to {ip} are open" for ip, text in listings.items() if text.strip()]

    try:
        if still_open():
            # After a reload, the old worker ends each keep-alive connection with its next response.
            shell.run(remote, node, "haproxy", "reload")
            pacemaker.wait(f"the connections to {node} to end", still_open, CLOSE_TIMEOUT)
    except Failed as failure:
        pacemaker.progress.note(f"warning: the last connections to {node} are cut: {failure}")
