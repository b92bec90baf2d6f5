"""Apply the majority's withdrawals and bans on this node: block peers, close connections and kill banned members."""

from __future__ import annotations

from functools import partial

from quorate.agents.sentinel.act import stalled_clients
from quorate.agents.sentinel.act.bans import Blocker, Blocks, Endpoints, Sessions
from quorate.agents.sentinel.act.client_resets import ClientResets
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.majority import Judgement
from quorate.agents.sentinel.decide.reports import WHOLE_NODE
from quorate.agents.sentinel.instances import Instances, TrafficView
from quorate.agents.sentinel.observe.exchange import Exchange
from quorate.agents.sentinel.observe.plans import CACHE
from quorate.agents.sentinel.pacemaker import Cluster

RESET_RULES_INTERVAL = 3.0
KEYSTONE = "keystone"


class Enforcer:
    """Applies each view of the traffic loop to this node. Not thread-safe. Commands run in the background."""

    def __init__(
        self, cluster: Cluster, blocker: Blocker, *, tasks: Tasks, instances: Instances, exchange: Exchange
    ) -> None:
        self._cluster = cluster
        self._tasks = tasks
        self._instances = instances
        self._exchange = exchange
        self._blocker = blocker
        self._resets = ClientResets(cluster, exchange.key, cluster.known_node, exchange.port)

    def blocked_services(self, judgement: Judgement) -> frozenset[str]:
        """Return the services whose banned member this node has blocked."""
        engines = self._instances.engines()
        return frozenset(
            service
            for service, node in self._banned_peers(judgement).items()
            if service in engines and self._blocker.is_blocked(self._exchange.addresses[node], engines[service])
        )

    def act(self, view: TrafficView, lost: Endpoints) -> None:
        """Apply the decisions in *view*: block and disconnect banned peers, and reset the clients of withdrawn nodes.

        Also kill this node's own members that are banned, and block the *lost* endpoints.
        """
        banned = self._banned_peers(view.judgement)
        self._blocker.update(self._blocks(view, lost))
        self._blocker.retry_flushes(self._exchange.addresses.values())
        self._blocker.cut_off(view.situation, banned, self._instances.engines(), self._exchange.addresses)
        for ban in view.judgement.bans_in_force().values():
            if ban.finding.node == view.situation.node:
                self._instances.kill_member(ban.finding)
        self._close_sessions(view)
        self._reset_clients(view)
        self._close_stalled_clients(view)

    def close(self) -> None:
        """Remove the nftables rules that reset clients.

        The rules that block a peer stay until they expire, so that a restarted sentinel can renew them.
        """
        self._resets.prepare({}, (), (), self._exchange.own_stamp())

    def _banned_peers(self, judgement: Judgement) -> dict[str, str]:
        banned = {service: ban.finding.node for service, ban in judgement.bans_in_force().items()}
        return {service: node for service, node in banned.items() if node in self._exchange.addresses}

    def _withdrawn_peers(self, view: TrafficView, *services: str) -> list[str]:
        """Return the IP addresses of the peers that the majority withdraws as a whole, or for one of *services*."""
        nodes = {finding.node for finding in view.findings if finding.service in (WHOLE_NODE, *services)}
        return [address for node, address in self._exchange.addresses.items() if node in nodes]

    def _blocks(self, view: TrafficView, lost: Endpoints) -> Blocks:
        engines = self._instances.engines()
        cache_port = self._instances.cache_port()
        broker_ports = [port for ports in self._broker_ports().values() for port in ports]
        # Refuse a withdrawn node's connections to the broker and the APIs. Its nova-conductor would otherwise keep
        # taking its share of the RPC calls, and a half-sent request from its HAProxy would occupy an API worker.
        refused = [*broker_ports, *self._api_ports()]
        return Blocks(
            members=frozenset(
                (self._exchange.addresses[node], port)
                for service, node in self._banned_peers(view.judgement).items()
                if service in engines
                for port in engines[service].replication_ports
            ),
            lost=lost,
            caches=frozenset((address, cache_port) for address in self._withdrawn_peers(view, CACHE) if cache_port),
            clients=frozenset((address, port) for address in self._withdrawn_peers(view) for port in refused),
        )

    def _api_ports(self) -> list[int]:
        return [instance.port for instance in self._instances.checked.values() if instance.scheme and instance.port]

    def _close_sessions(self, view: TrafficView) -> None:
        """Close this node's TCP connections with withdrawn nodes.

        That ends those nodes' transactions and consumers, and lets the local proxy retry the requests that wait for
        them.
        """
        api_ports = self._api_ports()
        own_ports = [port for engine in self._instances.engines().values() for port in engine.client_ports]
        sessions = {
            Sessions(address, own_ports=(*own_ports, *api_ports), its_ports=tuple(api_ports))
            for address in self._withdrawn_peers(view)
        }
        # If only Keystone is withdrawn on a node, close the connections to it too, because the workers of all other
        # APIs wait for Keystone. Connections to another withdrawn API stay open, because they may be long uploads that
        # can still finish.
        keystone = view.situation.reports[view.situation.node].services.get(KEYSTONE)
        for node, address in self._addresses(view).items():
            if keystone and keystone.port and view.finding_for(node, KEYSTONE):
                sessions.add(Sessions(address, its_ports=(keystone.port,)))
        self._blocker.close_sessions(sessions)

    def _addresses(self, view: TrafficView) -> dict[str, str]:
        """Return the IP addresses of all nodes, including this one."""
        return {**self._exchange.addresses, view.situation.node: self._exchange.socket.getsockname()[0]}

    def _broker_ports(self) -> dict[str, tuple[int, ...]]:
        engines = self._instances.engines()
        return {service: engine.client_ports for service, engine in engines.items() if engine.serves_hypervisors}

    def _close_stalled_clients(self, view: TrafficView) -> None:
        for service, ports in self._broker_ports().items():
            if ports and view.finding_for(view.situation.node, service):
                close = partial(stalled_clients.close, self._cluster, ports)
                self._tasks.start(f"close the stalled clients of {service}", close, interval=stalled_clients.INTERVAL)

    def _reset_clients(self, view: TrafficView) -> None:
        brokers = self._broker_ports()
        all_ports = [*self._api_ports(), *(port for ports in brokers.values() for port in ports)]
        floating = [address.ip for address in self._instances.configuration.settings.addresses]
        # Include this node's own address, because an isolated node sends the request for a reset to itself.
        peers = self._addresses(view)
        ports = {**brokers, WHOLE_NODE: all_ports}
        prepare = partial(self._resets.prepare, ports, peers.values(), floating, self._exchange.own_stamp())
        self._tasks.start("prepare for resets of the clients", prepare, interval=RESET_RULES_INTERVAL)
        stamps = self._exchange.stamps()
        for finding in view.findings:
            node = finding.node
            if node in peers and node in stamps and finding.service in ports:
                self._resets.send(self._exchange.socket, node, peers[node], finding.service, stamps[node])
