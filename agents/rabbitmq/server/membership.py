"""The peers' Erlang node names, and which peers were removed from the RabbitMQ cluster.

Every node stores this record on its own disk and publishes it as a private node attribute, also while its broker is
stopped. Nothing is kept in the CIB.

Each peer has an epoch that only grows: odd while it is removed, even while it is a member. Records are merged by taking
the highest epoch, so an outdated record can undo neither a removal nor a rejoin. A removal needs a majority of the
nodes, so every later partition with quorum includes a node that has recorded it.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.server.environment import is_node_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection

    from quorate.agents.rabbitmq.state import BrokerState
    from quorate.lib.system.host import Host


class MembershipRecord:
    """The peers' names and removals, as known to Pacemaker node *node*, whose broker is *name*.

    Methods that change the record raise OSError if it cannot be stored, and OcfError if it cannot be published.
    """

    def __init__(self, host: Host, state: BrokerState, peers: Collection[str], node: str, name: str) -> None:
        self._host = host
        self._marker = state.membership
        self._attribute = state.membership_attribute
        self._peers = peers
        self._node = node
        self._published = ""
        try:
            self._stored = self._marker.read()
        except OSError:
            self._stored = ""
        epochs, names, members = [*self._stored.split("\n"), "", ""][:3]
        self._epochs: dict[str, int] = {}
        self._merge(epochs)
        self._names = {peer: value for peer, value in self._pairs(names) if is_node_name(value)} | {node: name}
        # The Erlang names in cluster_nodes.config at the last synchronisation.
        self._members = frozenset(filter(is_node_name, members.split(",")))

    def name_of(self, peer: str) -> str:
        """The Erlang name of *peer*: as it published it, or else inferred from RabbitMQ's list of members."""
        names = {node: self._names.get(node, self._default_name(node)) for node in (*self._peers, peer)}
        unmatched = [node for node, name in names.items() if name not in self._members]
        spare = self._members - set(names.values())
        return min(spare) if peer not in self._names and unmatched == [peer] and len(spare) == 1 else names[peer]

    def _default_name(self, peer: str) -> str:
        """Name *peer* like this node: Pacemaker and RabbitMQ may each use names with or without the domain."""
        prefix, _, host = self._names[self._node].partition("@")
        if "." not in host:
            peer = peer.partition(".")[0]
        elif "." not in peer and host.startswith(f"{self._node}."):
            peer += host.removeprefix(self._node)
        return f"{prefix}@{peer}"

    def absent_from(self, names: frozenset[str]) -> frozenset[str]:
        """Return the peers that are certainly not among the Erlang node *names*.

        If one of *names* matches no peer, it could belong to any peer whose Erlang name is unconfirmed. Such a peer
        then does not count as absent.
        """
        known = {peer: self.name_of(peer) for peer in self._peers}
        recognised = names <= set(known.values())
        return frozenset(
            peer for peer, name in known.items() if name not in names and (recognised or name in self._members)
        )

    def non_members(self, members: frozenset[str]) -> frozenset[str]:
        """The other peers that are certainly not among *members*, which may be another cluster's. Empty if unknown."""
        named = {peer for peer, name in self._names.items() if name not in members}
        return (self.absent_from(members) | named) - {self._node} if members else frozenset()

    def is_removed(self, peer: str) -> bool:
        return self._epochs.get(peer, 0) % 2 == 1

    def record_removal(self, peer: str) -> None:
        # If the peer is already recorded as removed, it may have rejoined unnoticed, which raised its epoch by 1. Add
        # 2, so that this removal also overrides that rejoin.
        self._advance(peer, 2 if self.is_removed(peer) else 1)
        self._save()

    def record_join(self) -> None:
        """Record that this node is a member again."""
        if self.is_removed(self._node):
            self._advance(self._node)
            self._save()

    def synchronise(self, members: frozenset[str] | None) -> None:
        """Merge the peers' records and RabbitMQ's own list of *members* (None: ignore it), then store and publish."""
        published = self._host.attributes.all(self._attribute)
        # Record local changes before merging the peers' records. Otherwise a change that this node notices late would
        # override newer changes.
        if members is not None:
            self._observe(members)
        self._published = published.get(self._node, "")
        for peer, value in published.items():
            name, _, epochs = value.partition("/")
            if peer in self._peers and is_node_name(name):
                self._merge(epochs)
                if peer != self._node:
                    self._names[peer] = name
        self._save()

    def _observe(self, members: frozenset[str]) -> None:
        """Record an operator's forget_cluster_node or join_cluster, given RabbitMQ's current list of *members*.

        The change is ignored if the old or the new list has no majority of the nodes, as on a node that was reset.
        """
        # Act only if the list of members has purely grown or purely shrunk. If one name appears while another
        # disappears, the cause may be a renamed node instead of a join and a removal.
        nested = members <= self._members or members >= self._members
        if nested and 2 * min(len(members), len(self._members)) > len(self._peers):
            for peer in self._peers:
                changed = members - self._members if self.is_removed(peer) else self._members - members
                if self.name_of(peer) in changed:
                    self._advance(peer)
        self._members = members

    def _advance(self, peer: str, steps: int = 1) -> None:
        self._epochs[peer] = self._epochs.get(peer, 0) + steps

    def _merge(self, epochs: str) -> None:
        for peer, epoch in self._pairs(epochs):
            if epoch.isdecimal() and len(epoch) < 19:
                self._epochs[peer] = max(int(epoch), self._epochs.get(peer, 0))

    def _pairs(self, text: str) -> list[tuple[str, str]]:
        pairs = (item.rpartition(":") for item in text.split(","))
        return [(peer, value) for peer, _, value in pairs if peer in self._peers]

    def _save(self) -> None:
        epochs = ",".join(f"{peer}:{epoch}" for peer, epoch in sorted(self._epochs.items()))
        names = ",".join(f"{peer}:{name}" for peer, name in sorted(self._names.items()))
        content = f"{epochs}\n{names}\n{','.join(sorted(self._members))}\n"
        value = f"{self._names[self._node]}/{epochs}"
        try:
            if content != self._stored:
                self._marker.write(content)
                self._stored = content
        finally:
            if value != self._published:
                self._host.attributes.set(self._attribute, value)
                self._published = value
