"""The agent's node attributes and marker files. Imported by the depth-0 monitor.

Each node publishes its state in the private node attribute ``quorate-INSTANCE``, as ``STATUS[:DETAILS]``:

- ``fresh``: starting, and has never had a database.
- ``data``: starting with an existing database, or joining. The details are a :class:`Candidate`.
- ``left``: starting with a database that does not belong to the cluster, usually because the node was removed.
  ``left:standalone`` means that the database lists no peer as a member. It may boot if no peer has a database.
- ``form``: elected to boot first. ``form:n2,n3`` asks those peers to boot too, to resolve an in-doubt transaction.
- ``run``: the broker has started.
- ``failed``: a recurring monitor has failed, but the broker's processes still exist.

The markers that all clustered agents share are defined in ``agents.common``.
"""

from __future__ import annotations

from quorate.agents.common.state import STATE_ATTRIBUTE
from quorate.lib.ocf.declare import NodeAttribute, StateFile

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Final, Literal

    from quorate.lib.system.host import Host

    # Attribute values by Pacemaker node name.
    States = Mapping[str, str]
    # What a TCP check finds out about a broker.
    ObservedStatus = Literal["run", "paused", "down"]

FRESH: Final = "fresh"
DATA: Final = "data"
LEFT: Final = "left"
STANDALONE: Final = "left:standalone"
FORM: Final = "form"
RUN: Final = "run"
FAILED: Final = "failed"
# Two states that are only observed, and never published. PAUSED: partition handling has paused the broker. DOWN: the
# broker is dead or unreachable.
PAUSED: Final = "paused"
DOWN: Final = "down"

# quorate-recover gives up an absent node only if a start has failed with an exit reason that begins with this text.
NEEDS_APPROVAL: Final = "Cannot boot: "

MEMBERSHIP_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-membership",
    purpose="The peers' Erlang node names, and which peers were removed.",
    lifetime="A stop leaves it in place.",
    if_lost="The next probe or start publishes it again from the file.",
)
# These markers describe the database, so they are kept in the broker's home directory and survive a reboot.
MEMBERSHIP = StateFile(
    "{home}/quorate-{id}.membership",
    purpose="The peers' Erlang node names, and which peers were removed.",
    lifetime="Permanent.",
    if_lost="It is merged from the peers' records. If none of them has it, a removed node is not recognised when it "
    "returns.",
)
LAST_DATABASE = StateFile(
    "{home}/quorate-{id}.database",
    purpose="The node name and directory of the database that last served on this node.",
    lifetime="Until the node joins as a new member, or a rebuild.",
    if_lost="An unmounted volume or a changed node name looks like a new node.",
)
JOINING = StateFile(
    "{home}/quorate-{id}.joining",
    purpose="A join has begun and has not been verified.",
    lifetime="Until the join is verified.",
    if_lost="The remains of an interrupted join count as a database of their own.",
)
POLICY_APPLIED = StateFile(
    "{home}/quorate-{id}.policy",
    purpose="The agent has configured this broker once, including its mirroring policy.",
    lifetime="Permanent.",
    if_lost="The next start checks the policy, and with Khepri also the members.",
)
FEATURE_FLAGS = StateFile(
    "{home}/quorate-{id}.feature-flags",
    purpose="A copy of the broker's feature flags file, which RabbitMQ rewrites while it boots and does not sync.",
    lifetime="From before the boot until that file is on disk.",
    if_lost="If a power loss during the boot has emptied that file, the node needs a rebuild.",
)
LAST_WRITE = StateFile(
    "{home}/quorate-{id}.last-write",
    purpose="When the database was last written, saved before a boot attempt changes its files.",
    lifetime="From the first start after an outage until the broker serves.",
    if_lost="After a failed boot, outdated data can look like the newest.",
)
STOPPED_EARLIER = StateFile(
    "{home}/quorate-{id}.stopped-earlier",
    purpose="The peers that stopped before this broker, saved before a boot attempt overwrites "
    "`nodes_running_at_shutdown`.",
    lifetime="From the first start after an outage until the broker serves.",
    if_lost="After a failed boot, the wrong broker may boot first and replace newer tables.",
)
CANDIDATES = StateFile(
    "{home}/quorate-{id}.candidates",
    purpose="One `NODE STATE` line for each candidate seen since the outage.",
    lifetime="From the first start after an outage until the broker serves.",
    if_lost="A node that had been isolated could conclude that its own data is the newest.",
)
CONFLICTS = StateFile(
    "{home}/quorate-{id}.conflicts",
    purpose="The peers that had their own database when this node last tried to start with a standalone one.",
    lifetime="From the first start after an outage until the broker serves.",
    if_lost="The standalone database could boot between two start attempts of such a peer.",
)
ABORTED_FOR = StateFile(
    "{home}/quorate-{id}.aborted-for",
    purpose="The hung peers for which a start has already been aborted.",
    lifetime="From the first start after an outage until the broker serves.",
    if_lost="One more start is aborted.",
)
GAVE_WAY = StateFile(
    "{run}/{id}.gave-way",
    purpose="This node has ended a slow boot, so that another could join a paused broker.",
    lifetime="Until its next turn, which is not cut short, or until the broker serves.",
    if_lost="The node gives way once more.",
)
REPLACING = StateFile(
    "{home}/quorate-{id}.replacing",
    purpose="The quorum queues whose member on this broker a monitor has begun to replace.",
    lifetime="Until the members have been added again, or the queues are deleted.",
    if_lost="After an interrupted replacement, the queue lacks this member until you run `rabbitmq-queues add_member`.",
)
# These markers describe the running broker.
NODE_ENV = StateFile(
    "{run}/{id}.node-env",
    purpose="The node name and data directory with which the broker was started.",
    lifetime="Until the stop.",
    if_lost="The agent uses the configured ones, which are wrong if they have been edited since the start.",
)
BACKGROUND_BOOT = StateFile(
    "{run}/{id}.background-boot",
    purpose="When a start returned although the broker was still booting. Later starts wait for the whole boot.",
    lifetime="Until the broker serves. A stop leaves it in place.",
    if_lost="The booting broker counts as paused, and is restarted after `pause_timeout`.",
)
FAILURE_PUBLISHED = StateFile(
    "{run}/{id}.failed",
    purpose="This node publishes the state `failed`.",
    lifetime="Until a monitor succeeds, or the stop.",
    if_lost="A broker that recovers is still published as `failed` until the next probe.",
)
MINORITY = StateFile(
    "{run}/{id}.minority",
    purpose="A monitor has found this broker serving apart from the majority.",
    lifetime="Until the partition ends, or the stop.",
    if_lost="The stop waits for replicas, while the broker confirms messages that will be lost.",
)
UNRESPONSIVE = StateFile(
    "{run}/{id}.unresponsive",
    purpose="`DEPTH CHECK since TIME`: the deep check that failed last, and when the failures began.",
    lifetime="Until that check passes, or the stop.",
    if_lost="The restart needs one more failed check.",
)
UNFINISHED = StateFile(
    "{run}/{id}.unfinished",
    purpose="Exists if the last depth-20 monitor ran out of time. "
    "It holds that moment for as long as depth 10 retries.",
    lifetime="Until the checks finish, or the stop.",
    if_lost="Repairs wait for the next depth-20 monitor, and a lack of time is reported one monitor later.",
)
CLOSED = StateFile(
    "{run}/{id}.closed",
    purpose="The last reason that the broker gave for refusing clients: `draining`, `stopped` or another word.",
    lifetime="Until it accepts clients again, or the stop.",
    if_lost="The next monitor asks the broker again.",
)
CONNECTIONS = StateFile(
    "{run}/{id}.connections",
    purpose="The number of client connections at the last deep monitor.",
    lifetime="Until the stop.",
    if_lost="If the broker fails before the next deep monitor, its restart does not wait for the clients.",
)
LONGEST_QUEUES = StateFile(
    "{run}/{id}.longest-queues",
    purpose="The ready messages of the longest queues at the last depth-20 monitor, as JSON.",
    lifetime="Until the stop.",
    if_lost="The status and the metrics miss a long queue until the next depth-20 monitor.",
)
CLIENT_WAIT = StateFile(
    "{run}/{id}.client-wait",
    purpose="The number of a failed broker's connections, the monotonic time of its stop, and the number of starts "
    "that have been deferred since.",
    lifetime="Until a start is not deferred.",
    if_lost="The next start does not wait for the clients.",
)
ROUTE = StateFile(
    "{run}/{id}.route",
    purpose="`QUEUE START STATE`: the sentinel's test queue, the start time of the broker's process, and `declared`, "
    "or `lost` if that process has stopped routing to the queue.",
    lifetime="Until the next test queue. A stop leaves it in place, and another broker process is not judged by it.",
    if_lost="A sentinel that restarts does not notice bindings that the broker has already lost.",
)
STATUS_CACHE = StateFile(
    "{run}/{id}.status-cache",
    purpose="The last healthy `cluster_status`, and the connections between the brokers at that time.",
    lifetime="Until the status changes, or a reload.",
    if_lost="The next deep monitor queries the broker.",
)


def statuses_of(states: States) -> dict[str, str]:
    """Return each node's status without the details."""
    return {node: value.partition(":")[0] for node, value in states.items()}


def encode_boot_request(peers: list[str]) -> str:
    """Return the state of a bootstrap node that asks *peers*, if any, to boot alongside it."""
    return f"{FORM}:{','.join(peers)}" if peers else FORM


def boot_requested_by(me: str, states: States) -> str | None:
    """Return the bootstrap node that asks node *me* to boot alongside it, if there is one."""
    for node, value in states.items():
        status, _, requested = value.partition(":")
        if status == FORM and node != me and me in requested.split(","):
            return node
    return None


class Candidate:
    """The election data of a node with a database. It is one attribute value, so that it changes atomically.

    Attributes:
        last_write: When the database was last written (Unix time). 0 if the node does not take part in the election,
            for example because its tables are already loaded.
        given_up: The absent peers that the operator has given up with ``quorate-recover``.
        stopped_earlier: The peers that this node's broker saw stop before it stopped itself.
    """

    __slots__ = ("given_up", "last_write", "stopped_earlier")

    def __init__(
        self,
        last_write: float = 0.0,
        given_up: frozenset[str] = frozenset(),
        stopped_earlier: frozenset[str] = frozenset(),
    ) -> None:
        self.last_write = last_write
        self.given_up = given_up
        self.stopped_earlier = stopped_earlier

    def encode(self) -> str:
        if not (self.last_write or self.given_up or self.stopped_earlier):
            return DATA
        given_up = ",".join(sorted(self.given_up))
        stopped_earlier = ",".join(sorted(self.stopped_earlier))
        return f"{DATA}:{self.last_write:.3f}:{given_up}:{stopped_earlier}"

    @classmethod
    def decode(cls, value: str) -> Candidate | None:
        """Parse a node state. Return None unless its status is ``data``."""
        status, _, details = value.partition(":")
        if status != DATA:
            return None
        last_write, _, names = details.partition(":")
        given_up, _, stopped_earlier = names.partition(":")
        try:
            return cls(float(last_write or 0), _split_names(given_up), _split_names(stopped_earlier))
        except ValueError:
            return cls()


def _split_names(text: str) -> frozenset[str]:
    return frozenset(text.split(",")) - {""}


class Marker:
    """A small text file that carries state from one action to the next. Reading and writing raise OSError."""

    __slots__ = ("_files", "path")

    def __init__(self, host: Host, path: str) -> None:
        self._files = host.files
        self.path = path

    def exists(self) -> bool:
        return self._files.exists(self.path)

    def read(self) -> str:
        return self._files.read(self.path).decode(errors="replace")

    def read_time(self) -> float:
        """Return the Unix time that the file holds, or 0 if it is missing or invalid."""
        try:
            time = float(self.read())
        except (OSError, ValueError):
            return 0.0
        return time if 0 < time < float("inf") else 0.0

    def write(self, text: str = "") -> None:
        self._files.write(self.path, text.encode())

    def remove(self) -> None:
        self._files.remove(self.path)


class BrokerState:
    """The markers and attributes of resource *instance* on this node. Times are Unix times unless stated."""

    def __init__(self, host: Host, instance: str, home: str) -> None:
        def marker(kind: StateFile) -> Marker:
            return Marker(host, kind.path(instance, home=home))

        self._host = host
        self._attribute = STATE_ATTRIBUTE.name(instance)
        self.membership_attribute = MEMBERSHIP_ATTRIBUTE.name(instance)
        self.membership = marker(MEMBERSHIP)
        self.feature_flags = marker(FEATURE_FLAGS)
        self.last_database = marker(LAST_DATABASE)
        self.joining = marker(JOINING)
        self.policy_applied = marker(POLICY_APPLIED)
        self.last_write = marker(LAST_WRITE)
        self.stopped_earlier = marker(STOPPED_EARLIER)
        self.candidates = marker(CANDIDATES)
        self.conflicts = marker(CONFLICTS)
        self.aborted_for = marker(ABORTED_FOR)
        self.gave_way = marker(GAVE_WAY)
        self.replacing = marker(REPLACING)
        self.node_env = marker(NODE_ENV)
        self.background_boot = marker(BACKGROUND_BOOT)
        self.failed = marker(FAILURE_PUBLISHED)
        self.minority = marker(MINORITY)
        self.unresponsive = marker(UNRESPONSIVE)
        self.unfinished = marker(UNFINISHED)
        self.closed = marker(CLOSED)
        self.connections = marker(CONNECTIONS)
        self.longest_queues = marker(LONGEST_QUEUES)
        self.client_wait = marker(CLIENT_WAIT)
        self.route = marker(ROUTE)
        self.status_cache = marker(STATUS_CACHE)

    def publish(self, value: str) -> None:
        """Publish this node's state. Raises OcfError."""
        self._host.attributes.set(self._attribute, value)

    def published_states(self) -> dict[str, str]:
        """Return the states that the nodes, including this one, have published. Raises OcfError."""
        return self._host.attributes.all(self._attribute)

    def publish_failed(self) -> None:
        """Publish that the broker has failed. Raises OSError or OcfError."""
        # Write the marker first: without it, no later monitor would publish the recovery.
        self.failed.write()
        self.publish(FAILED)

    def clear_failed(self) -> None:
        """Undo :meth:`publish_failed`, if it was called. Raises OcfError."""
        if self.failed.exists():
            self.publish(RUN)
            self.failed.remove()

    def last_write_time(self) -> float:
        """Return the saved time of the last database write, or 0 if it is missing or invalid."""
        return self.last_write.read_time()

    def lists_minority(self, peers: int) -> bool:
        """Return whether the broker's status file lists at most half of its *peers* as running. False if unknown.

        Mnesia brokers update that file while they run. It is only a hint, which costs no CLI call.
        """
        try:
            directory = self.last_database.read().split("\n")[2]
            running = self._host.files.read(f"{directory}/nodes_running_at_shutdown").count(b"@")
        except (OSError, IndexError):
            return False
        return 0 < 2 * running <= peers

    def is_booting(self) -> bool:
        """Return whether a start was attempted and the broker has not served since."""
        return self.stopped_earlier.exists()

    def clear_election_markers(self) -> None:
        """Discard what was recorded about the last outage. Call this only when the broker is serving."""
        # Remove this marker before last_write. The sentinel lets the real monitors run only while last_write exists, so
        # they would not finish an interrupted cleanup otherwise.
        self.background_boot.remove()
        self.gave_way.remove()
        for marker in (self.last_write, self.stopped_earlier, self.candidates, self.conflicts, self.aborted_for):
            marker.remove()

    def clear_monitor_markers(self) -> None:
        """Discard the failures that monitors recorded for the previous broker process."""
        for marker in (self.unresponsive, self.unfinished, self.minority, self.failed, self.closed):
            marker.remove()
