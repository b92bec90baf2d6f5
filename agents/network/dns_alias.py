"""The ``dns-alias`` agent. It keeps a round-robin name equal to the nodes where a service is usable.

Each instance publishes its usable addresses in the private node attribute ``quorate-ID``, which Pacemaker deletes when
the node leaves. :mod:`quorate.agents.network.records` has the rules for changing the records.
"""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.parameters import check_timeout_parameter
from quorate.agents.network.records import Update, decide, unusable_on_peers
from quorate.lib.ocf import sentinel_client
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import RUN_DIR, Action, NodeAttribute, Parameter, StateFile
from quorate.lib.probes.dns import address_records, parse_name
from quorate.lib.probes.tcp import HealthCheckError, accepts, refuses
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_CONFIGURED, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system.addresses import ANY_IPV4, ANY_IPV6, numeric, parse_host, with_port
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from typing import TypeVar

    from quorate.lib.ocf.params import Params

    T = TypeVar("T")

KEY_FILE = "/etc/quorate/dns-alias.key"
NO_ADDRESSES = "none"
# Seconds between two queries for this node's own attribute.
ECHO_INTERVAL = 0.2

ALIAS_STARTED = StateFile(
    "{run}/{id}.alias",
    purpose="The instance is started. It holds the last observation that needed no change, so that a depth-0 monitor "
    "which sees the same again can finish without running a program.",
    lifetime="Until the stop.",
    if_lost="The monitor reports that the instance is not running, and Pacemaker starts it again.",
)
KNOWN_ADDRESSES = StateFile(
    "/var/lib/quorate/{id}.addresses",
    purpose="The pairs in the parameter `addresses`, and the earlier pairs whose records are still to be removed.",
    lifetime="Permanent. An earlier pair is dropped when its record is gone.",
    if_lost="The record of a removed address stays, unless another node still knows that address.",
)
ADDRESSES_ATTRIBUTE = NodeAttribute(
    "quorate-{id}",
    purpose=f"This node's addresses at which the service is usable, or `{NO_ADDRESSES}`.",
    lifetime="From the probe until the node leaves the cluster.",
    if_lost="Peers remove this node's records only if it refuses connections, until a monitor publishes it again.",
)
ECHO_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-echo",
    purpose="A time that the node writes and reads back before an update, to verify that its view is current.",
    lifetime="Until the next update, or until the node leaves the cluster.",
    if_lost="It is written again before the next update.",
)


def parse_address(text: str) -> str:
    """Return the canonical form of an IP address that other hosts can connect to. Raises ValueError with the reason."""
    if numeric(text) in ("", ANY_IPV4, ANY_IPV6):
        raise ValueError(f"{text[:80]!r} is not the IP address of a host")
    return parse_host(text)


def parse_owners(text: str) -> dict[str, str]:
    """Parse ``n1=192.0.2.1 n1=2001:db8::1 n2=...`` into ``{address: node}``. Raises ValueError with the reason."""
    owners: dict[str, str] = {}
    for pair in text.split():
        node, equals, address = pair.partition("=")
        if not (node and equals):
            raise ValueError(f"{pair[:80]!r} is not NODE=ADDRESS")
        if parse_address(address) in owners:
            raise ValueError(f"{address} is listed twice")
        owners[parse_address(address)] = node
    return owners


def _parse_parameter(params: Params, name: str, parse: Callable[[str], T]) -> T:
    try:
        return parse(params.text(name))
    except ValueError as error:
        raise OcfError(ERR_CONFIGURED, f"Parameter {name} is invalid: {error}") from None


class Alias:
    """The parsed parameters. *owners* is ``{address: node}``. Raises OcfError(ERR_CONFIGURED)."""

    __slots__ = ("name", "owners", "server", "ttl", "zone")

    def __init__(self, params: Params) -> None:
        self.name = _parse_parameter(params, "name", parse_name)
        self.zone = _parse_parameter(params, "zone", parse_name)
        self.server = _parse_parameter(params, "server", parse_address), params.number("port")
        self.owners = _parse_parameter(params, "addresses", parse_owners)
        if not f".{self.name}".endswith(f".{self.zone}"):
            raise OcfError(ERR_CONFIGURED, f"Parameter name must be in the zone {self.zone}, but is {self.name}")
        self.ttl = round(params.seconds("ttl"))


class DnsAlias(Agent):
    name = "dns-alias"
    shortdesc = "Keeps a round-robin DNS name equal to the nodes where a service is usable"
    longdesc = (
        "Adds this node's A and AAAA records to a name when it starts and withdraws them when it stops, using dynamic "
        "updates (RFC 2136) signed with a TSIG key. It also withdraws the records of lost nodes and repairs drift. It "
        "keeps the last record of each type in 'addresses', and any address that was never listed there. It changes "
        "nothing without quorum. A DNS problem never fails a start or a stop: the depth-0 monitor reports it as "
        "OCF_DEGRADED. Run it as an anonymous clone with interleave=true and notify=true, colocated with the service "
        "and ordered after it."
    )
    parameters = (
        Parameter(
            "name",
            required=True,
            unique_group="name",
            shortdesc="DNS name",
            longdesc="The fully qualified name that clients use, such as identity.cloud.example.org.",
        ),
        Parameter("zone", required=True, shortdesc="DNS zone", longdesc="The zone that contains the name."),
        Parameter(
            "addresses",
            required=True,
            shortdesc="Addresses of the nodes",
            longdesc="The addresses to publish, as NODE=ADDRESS pairs separated by spaces. Repeat a node to give it "
            "an IPv4 and an IPv6 address. If you remove an address from this list, its record is withdrawn. The "
            "name's records with any other address are left alone.",
            reloadable=True,
        ),
        Parameter(
            "server",
            required=True,
            shortdesc="DNS server",
            longdesc="The IP address of the zone's primary server. It must answer queries and updates over TCP.",
            reloadable=True,
        ),
        Parameter("port", "integer", "53", shortdesc="DNS server's port", minimum=1, maximum=65535, reloadable=True),
        Parameter(
            "key_file",
            default=KEY_FILE,
            shortdesc="TSIG key file",
            longdesc="The output of tsig-keygen, in a file of root with mode 0600.",
            reloadable=True,
        ),
        Parameter(
            "ttl",
            "time",
            "5s",
            shortdesc="TTL of the records",
            longdesc="How long resolvers may cache the records, and so keep returning a withdrawn address.",
            minimum=0,
            maximum=86400,
            reloadable=True,
        ),
        Parameter(
            "service_port",
            "integer",
            "0",
            shortdesc="Service's port",
            longdesc="An address is published only while it accepts connections on this TCP port, and the "
            "sentinel has not withdrawn the service that listens there. With 0, it is published "
            "whenever this resource runs on its node.",
            minimum=0,
            maximum=65535,
            reloadable=True,
        ),
        check_timeout_parameter("3s", "How long to wait for the DNS server, and for a connection to service_port."),
    )
    actions = (
        Action("start", 20, on_fail="ignore"),
        # A failed stop must neither fence the node nor block the service's stop. The peers withdraw the records.
        Action("stop", 20, on_fail="ignore"),
        Action("monitor", 20, interval=10, depth=0, watched_interval=10),
        Action("monitor", 20, interval=30, depth=10, watched_interval=120),
        Action("notify", 20),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )
    # Without critical=false, Pacemaker could move a service in order to keep its alias running.
    # Failures must never ban this resource from a node, which would then stay out of DNS although its service works.
    meta = (("critical", "false"), ("migration-threshold", "0"), ("notify", "true"))

    @property
    def _marker(self) -> str:
        return ALIAS_STARTED.path(self.context.instance)

    @property
    def _attribute(self) -> str:
        return ADDRESSES_ATTRIBUTE.name(self.context.instance)

    def validate(self) -> None:
        from quorate.agents.network import nsupdate
        from quorate.lib.ocf.advice import ToleratedAtStart, advise_if_readable

        alias = Alias(self.params)
        key_file = self.params.text("key_file")
        advise_if_readable(self.context, key_file)
        # A missing nsupdate or an unusable key does not prevent the start. The instance recovers by itself once the
        # problem is corrected.
        with ToleratedAtStart(self.context):
            nsupdate.require_installed(self.host)
        with ToleratedAtStart(self.context):
            nsupdate.read_key(self.host, key_file)
        if self.context.node and self.context.node not in alias.owners.values():
            raise OcfError(ERR_ARGS, f"Parameter addresses has no address for this node, {self.context.node}")

    # OCF_DEGRADED is meant for monitors, and a failed start or stop would cause recovery. So these actions only log a
    # problem. The next monitor finds the problem again, and reports it.

    def start(self) -> None:
        self.host.files.make_dir(RUN_DIR, 0o700)
        self.host.files.write(self._marker, b"")
        self._best_effort(lambda: self._synchronise(Alias(self.params), running=True))

    def stop(self) -> None:
        if self.host.files.exists(self._marker):
            self._best_effort(lambda: self.host.files.remove(self._marker))
            self._best_effort(lambda: self._synchronise(Alias(self.params), running=False))

    def reload(self) -> None:
        """Apply the parameters now, and withdraw this node's records whose addresses are no longer listed."""

        def apply() -> None:
            alias = Alias(self.params)
            answering = self._answering(alias)
            # Keep treating this node's previous addresses as its own, so that their records are removed even if
            # KNOWN_ADDRESSES lacks them, as it does just after an upgrade from 0.4.0.
            for address in self._published().get(self.node(), ()):
                alias.owners.setdefault(address, self.node())
            self._publish(answering)
            self._converge(alias, answering)

        if self.host.files.exists(self._marker):
            self._best_effort(apply)

    def notify(self, event: str, nodes: tuple[str, ...]) -> None:
        """Withdraw the records of lost *nodes* without waiting for fencing or for a monitor.

        The sentinel sends ``post-stop`` as soon as a node is lost. Pacemaker sends it only after fencing.
        """

        def withdraw() -> None:
            # Act only for nodes that have left the cluster. A node that is still a member removes its own records, and
            # a second attempt here would only delay the recovery of its service.
            if not self.host.attributes.members().issuperset(nodes):
                self._converge(Alias(self.params), None)

        if not self.host.files.exists(self._marker):
            return
        if event == "post-stop" or (event == "pre-stop" and not sentinel_client.ask(self.host, "ping", RUN_DIR)):
            self._best_effort(withdraw)

    def remove_records_of(self, withdrawn_peers: Callable[[], Collection[str]]) -> None:
        """Remove the records of peers for the sentinel. Raises OcfError, HealthCheckError, OSError.

        This needs neither Corosync nor Pacemaker, which are slow or stalled while a node is being evicted.

        Args:
            withdrawn_peers: Returns the nodes that are withdrawn in the majority's current view. It is called after
                the records have been read, for invariant 6 of :mod:`.records`.
        """
        if not self.host.files.exists(self._marker):
            return
        alias = Alias(self.params)
        for _ in alias.owners:
            records = self._query(alias)
            nodes = withdrawn_peers()
            addresses = {address for address, owner in alias.owners.items() if owner in nodes}
            update = decide(records, ours=addresses, local=set(), usable=set(), ttl=alias.ttl)
            if not update:
                return
            self.log.info(f"{self.context.instance}: sending an update to {update} for {alias.name}")
            self._send(alias, update)

    def monitor(self, depth: int) -> Rc:
        if not self.host.files.exists(self._marker):
            if self.context.probe:
                # Publish that this node has no usable address, so that the peers can remove its records from before a
                # reboot.
                self._best_effort(lambda: self._publish(set()))
            return NOT_RUNNING
        if self.context.probe:
            # Publish the usable addresses again, because a restart of Pacemaker in maintenance mode loses the
            # attribute.
            self._best_effort(lambda: self._publish(self._answering(Alias(self.params))))
            return SUCCESS
        alias = Alias(self.params)
        if depth and self.context.recurring:
            # Only log a problem, and let the depth-0 monitor report it. Pacemaker 2.1.5 records both monitors' warnings
            # in one history entry, so if the first result of both is OCF_DEGRADED, one stays pending, and `crm_resource
            # --wait` never returns.
            self._best_effort(lambda: self._check(alias, depth))
        else:
            self._check(alias, depth)
        return SUCCESS

    def _check(self, alias: Alias, depth: int) -> None:
        """Repair the records if necessary. Raises OcfError(DEGRADED), after which the next check is a full one."""
        try:
            answering = self._answering(alias)
            if depth or not self._is_unchanged(alias, answering):
                self._within_deadline(lambda: self._repair(alias, answering))
        except (OcfError, HealthCheckError, OSError) as error:
            self._best_effort(lambda: self._remember(b""))
            raise OcfError(DEGRADED, _describe(error)) from None
        if silent := sorted(self._local(alias) - answering):
            where = ", ".join(with_port(address, self.params.number("service_port")) for address in silent)
            raise OcfError(DEGRADED, f"The service is not ready, or does not accept connections, on {where}")

    def is_settled(self) -> bool:
        """Return whether a depth-0 monitor would find nothing to do. Raises HealthCheckError, OcfError, OSError."""
        if not self.host.files.exists(self._marker):
            return False
        alias = Alias(self.params)
        answering = self._answering(alias)
        return answering == self._local(alias) and self._is_unchanged(alias, answering)

    def _is_unchanged(self, alias: Alias, answering: set[str]) -> bool:
        last = self.host.files.read(self._marker)
        if not last:
            return False
        records = self._query(alias)
        listed_peers = {alias.owners.get(address) for address in records} - {self.node()}
        return last == _observation(alias, records, answering) and listed_peers.isdisjoint(self._withdrawn_nodes())

    def _repair(self, alias: Alias, answering: set[str]) -> None:
        self._publish(answering)
        records = self._converge(alias, answering)
        # Send an empty update to test the TSIG key, so that a bad key is reported before a node fails.
        self._send(alias, Update(add=[], remove=[], expected=[]))
        self._remember(_observation(alias, records, answering))

    def _synchronise(self, alias: Alias, *, running: bool) -> None:
        answering = self._answering(alias) if running else set()
        self._publish(answering)
        self._converge(alias, answering)

    def _converge(self, alias: Alias, answering: set[str] | None) -> dict[str, int]:
        """Update the records until nothing is left to change, and return them. Raises OcfError, HealthCheckError.

        If *answering* is None, this node's own records stay as they are.
        """
        known = self._known_owners()
        owners = known | alias.owners
        self._store_owners(owners)
        # This many attempts are enough: an update is rejected only if another node's update has succeeded, and a node
        # rarely sends more than one.
        for _ in range(len(alias.owners) + 2):
            # Read the DNS records before the peers' attributes, because a peer publishes its attribute before it adds a
            # record.
            records = self._query(alias)
            update = self._decide(alias, owners, records, answering)
            if not update:
                self._store_owners({address: known[address] for address in known.keys() & records} | alias.owners)
                return records
            change = f"{update} for {alias.name}"
            if not self.may_change(change):
                raise OcfError(DEGRADED, f"Not managed, or in maintenance: will not {change}")
            self.log.info(f"{self.context.action}: sending an update to {change}")
            self._send(alias, update)
        raise OcfError(DEGRADED, f"Updates have no effect: cannot {change}; check for DNS views and other writers")

    def _known_owners(self) -> dict[str, str]:
        try:
            return parse_owners(self.host.files.read(KNOWN_ADDRESSES.path(self.context.instance)).decode())
        except (OSError, ValueError):
            return {}

    def _store_owners(self, owners: dict[str, str]) -> None:
        """Write KNOWN_ADDRESSES if it differs. An error is only logged, so that a full disk prevents no update."""
        if owners == self._known_owners():
            return
        path = KNOWN_ADDRESSES.path(self.context.instance)
        pairs = "".join(f"{node}={address}\n" for address, node in sorted(owners.items()))
        try:
            self.host.files.make_dir(KNOWN_ADDRESSES.directory(), 0o755)
            self.host.files.write(path, pairs.encode())
        except OSError as error:
            self.log.warning(f"{self.context.action}: cannot write {path}: {error}")

    def _decide(
        self, alias: Alias, owners: dict[str, str], records: dict[str, int], answering: set[str] | None
    ) -> Update:
        """Return the update that is due. Raises OcfError(DEGRADED) if one may be due, but this node must not decide.

        *owners* (``{address: node}``) has the configured addresses, and those that have left the configuration.
        """
        local = {address for address, owner in owners.items() if owner == self.node()}
        peers = {address: owners[address] for address in records.keys() & owners.keys() - local}

        def update_without(unusable: set[str]) -> Update:
            ours = unusable if answering is None else unusable | local
            usable = answering or set()
            return decide(records, ours=ours, local=local, usable=usable, ttl=alias.ttl, configured=alias.owners.keys())

        # A stop never removes the peers' records. A stop also runs on a node that is rejoining, whose CIB may still be
        # outdated.
        unconfirmed: dict[str, str] = {}
        if peers and self.context.action != "stop":
            published = self._usable_on_peers()
            unconfirmed = {address: peer for address, peer in peers.items() if address not in published.get(peer, ())}
        update = update_without(set(unconfirmed))
        if unconfirmed or update.add:
            self._await_echo(alias)
        if unconfirmed:
            return update_without(self._unusable(alias, unconfirmed))
        if update:
            self._require_quorum(alias)
        return update

    def _unusable(self, alias: Alias, owners: dict[str, str]) -> set[str]:
        """Return the addresses in *owners* (``{address: peer}``) whose records may be removed."""
        attributes = self.host.attributes
        port = self.params.number("service_port")
        members = attributes.members()
        self._require_quorum(alias)
        published = self._usable_on_peers()
        # Check that the membership is unchanged. Otherwise the member list of a minority partition could be combined
        # with a quorum that was regained later.
        if attributes.members() != members:
            raise OcfError(DEGRADED, f"The membership is changing: will not update {alias.name}")
        refusing = {
            address
            for address, peer in owners.items()
            if port and peer in members - published.keys() and refuses(self.host, (address, port), self._timeout())
        }
        unusable = unusable_on_peers(owners, members=members, published=published, refusing=refusing)
        # Keep the records of a peer in maintenance, because its services may keep running while Pacemaker is stopped
        # there.
        peers = {owners[address] for address in unusable}
        exempt = {peer for peer in peers if attributes.unmanaged_reason(self.context.instance, peer)}
        return {address for address in unusable if owners[address] not in exempt}

    def _await_echo(self, alias: Alias) -> None:
        """Wait until this node has received all that its partition has sent so far. Raises OcfError(DEGRADED).

        pacemaker-attrd applies even a local update only when Corosync delivers it (``attrd_client_update`` in
        daemons/attrd/attrd_ipc.c). That needs a working ring, and follows all earlier messages and membership changes.
        """
        clock = self.host.clock
        name = ECHO_ATTRIBUTE.name(self.context.instance)
        deadline = Deadline(clock, self._timeout())
        sent = int(clock.monotonic() * 1000)
        for _ in deadline.polls(ECHO_INTERVAL):
            self.host.attributes.set(name, str(sent))
            echo = self.host.attributes.all(name).get(self.node(), "")
            # An action that the sentinel runs at the same time may overwrite the value with a later or earlier one.
            if echo.isdecimal() and sent <= int(echo) <= clock.monotonic() * 1000:
                return
        raise OcfError(DEGRADED, f"Corosync delivers no messages: will not update {alias.name}")

    def _require_quorum(self, alias: Alias) -> None:
        if not self.host.attributes.quorate():
            raise OcfError(DEGRADED, f"No quorum: will not update {alias.name}")

    def _published(self) -> dict[str, set[str]]:
        values = self.host.attributes.all(self._attribute)
        return {node: set(value.split(",")) - {NO_ADDRESSES} for node, value in values.items()}

    def _usable_on_peers(self) -> dict[str, set[str]]:
        """Return each node's published addresses.

        A withdrawn node gets none, because it may be unable to update them.
        """
        return self._published() | {node: set() for node in self._withdrawn_nodes()}

    def _withdrawn_nodes(self) -> list[str]:
        port = self.params.number("service_port")
        reply = sentinel_client.ask(self.host, f"withdrawn {port}", RUN_DIR) if port else ""
        return reply.split()[1:] if reply.startswith("nodes ") else []

    def _local(self, alias: Alias) -> set[str]:
        return {address for address, owner in alias.owners.items() if owner == self.node()}

    def _answering(self, alias: Alias) -> set[str]:
        port = self.params.number("service_port")
        if port and sentinel_client.ask(self.host, f"port {port}", RUN_DIR) == "withdrawn":
            return set()
        return {
            address
            for address in self._local(alias)
            if not port or accepts(self.host, (address, port), self._timeout())
        }

    def _publish(self, answering: set[str]) -> None:
        self.host.attributes.set(self._attribute, ",".join(sorted(answering)) or NO_ADDRESSES)

    def _remember(self, observation: bytes) -> None:
        if self.host.files.read(self._marker) != observation:
            self.host.files.write(self._marker, observation)

    def _query(self, alias: Alias) -> dict[str, int]:
        return address_records(self.host, alias.server, alias.name, Deadline(self.host.clock, self._timeout()))

    def _send(self, alias: Alias, update: Update) -> None:
        from quorate.agents.network import nsupdate

        nsupdate.send(
            self.host,
            update,
            server=alias.server,
            zone=alias.zone,
            name=alias.name,
            ttl=alias.ttl,
            key=nsupdate.read_key(self.host, self.params.text("key_file")),
            timeout=self._timeout(),
        )

    def _timeout(self) -> float:
        return self.deadline.at_most(self.params.seconds("check_timeout"))

    def _within_deadline(self, step: Callable[[], object]) -> None:
        self.host.call_with_timeout(step, max(0.05, self.deadline.remaining()))

    def _best_effort(self, step: Callable[[], object]) -> None:
        try:
            self._within_deadline(step)
        except Exception as error:
            self.log.warning(f"{self.context.action}: continuing after an error: {_describe(error)}")


def _observation(alias: Alias, records: dict[str, int], answering: set[str]) -> bytes:
    return repr((alias.ttl, sorted(records.items()), sorted(answering))).encode()


def _describe(error: Exception) -> str:
    return f"DNS server {error}" if isinstance(error, HealthCheckError) else str(error)
