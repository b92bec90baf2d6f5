"""Decide which address records of a round-robin name one node changes. There is no I/O here.

The nodes decide independently, on observations that may be out of date. These invariants hold for any interleaving:

1. A record whose address is not one of ours is never removed. An address that has left the configuration stays ours
   until its record is gone.
2. An RRset (the name's A records, or its AAAA records) never becomes empty. The server applies an update only if each
   RRset that loses a record is still exactly as observed (RFC 2136, section 2.4.2), so that nodes which withdraw at
   the same time cannot each rely on the record of another. The exception is a type of which no address is configured
   any more, because nothing would ever replace its last record.
3. A node adds only its own usable addresses, so a late peer cannot undo a withdrawal.
4. Once every running node has applied a current decision, each RRset holds the usable addresses and the foreign
   records. If that would be nothing, it keeps one record, because resolvers would cache the negative answer.
5. A peer's record is removed only on evidence (:func:`unusable_on_peers`). A missing attribute is not evidence: a node
   that has just rejoined has quorum before it has its peers' attributes. A timeout is not evidence either, because a
   lossy link also causes timeouts.
6. A node adds a record, or removes a peer's, only if it has confirmed its quorum after reading the records.
   The agent ensures this. A node that is cut off or was frozen still believes for some seconds that it has quorum.

An update can still be delayed after its decision. If it then does harm, the next monitors correct that. Whether an
absent peer is in maintenance comes from the local CIB, which lags until a returning node has joined the DC.
"""

from __future__ import annotations

from quorate.lib.system.addresses import is_ipv6

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Set


class Update:
    """One atomic update, as sorted addresses. *expected* are the complete RRsets that it requires to be unchanged."""

    __slots__ = ("add", "expected", "remove")

    def __init__(self, add: list[str], remove: list[str], expected: list[str]) -> None:
        self.add = add
        self.remove = remove
        self.expected = expected

    def __bool__(self) -> bool:
        return bool(self.add or self.remove)

    def __str__(self) -> str:
        parts = (("add", self.add), ("withdraw", self.remove))
        return " and ".join(f"{verb} {', '.join(addresses)}" for verb, addresses in parts if addresses)


def unusable_on_peers(
    owners: Mapping[str, str], *, members: Set[str], published: Mapping[str, Set[str]], refusing: Set[str]
) -> set[str]:
    """Return the addresses in *owners* (``{address: peer}``) that are known to be unusable.

    Args:
        owners: The addresses to judge.
        members: The nodes in the partition that has quorum.
        published: The usable addresses of each node that has stated them, possibly as an empty set.
        refusing: The addresses that have answered a connection attempt with a refusal.
    """
    unusable = set()
    for address, owner in owners.items():
        if owner in published:
            if address not in published[owner]:
                unusable.add(address)
        elif owner not in members or address in refusing:
            unusable.add(address)
    return unusable


def decide(
    records: Mapping[str, int],
    *,
    ours: Set[str],
    local: Set[str],
    usable: Set[str],
    ttl: int,
    configured: Set[str] | None = None,
) -> Update:
    """Return the update that this node should send. It is false if there is nothing to change.

    Args:
        records: The name's current addresses, with their TTLs. All addresses are in canonical form.
        ours: The addresses of all nodes whose records may be changed.
        local: The addresses of this node.
        usable: The addresses among *ours* at which the service answers.
        ttl: The TTL that records should have.
        configured: The addresses that any node may still publish. By default, these are *ours*.
    """
    add = sorted(address for address in local & usable if records.get(address) != ttl)
    remove: list[str] = []
    expected: list[str] = []
    configured_types = {is_ipv6(address) for address in (ours if configured is None else configured)}
    for ipv6 in (False, True):
        present = sorted(address for address in records if is_ipv6(address) == ipv6)
        stale = [address for address in present if address in ours and address not in usable]
        would_be_empty = stale == present and not any(is_ipv6(address) == ipv6 for address in add)
        if stale and would_be_empty and ipv6 in configured_types:
            # Prefer to keep this node's record: this host is alive, so clients get a refusal instead of a timeout.
            stale.remove(next((address for address in stale if address in local), stale[0]))
        if stale:
            remove += stale
            expected += present
    return Update(add, remove, expected)
