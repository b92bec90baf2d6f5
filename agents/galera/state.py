"""The Galera agent's node attributes and marker files.

The private attribute ``quorate-RESOURCE`` holds a :class:`GaleraState` as one value, so that it changes atomically:

* ``wait:UUID:SEQNO:CONDITION[/VIEW][:FAILURES]``: the server is stopped, and its datadir is at this position.
* ``boot:UUID:SEQNO:CONDITION[/VIEW][:FAILURES]``: the node won the election and is bootstrapping a primary component.
* ``join:UUID``: the server was started as a joiner, so its position is changing.
* ``sync:UUID``: the server is in the primary component and is receiving an IST or SST.
* ``transfer:UUID``: the same, but the start has returned, and the monitor follows the transfer.
* ``run:UUID``: the server is a member of the primary component.
* ``non-primary:UUID``: the server cannot be joined, and its position cannot be read until it is stopped.

See also :mod:`quorate.agents.common.state`.
"""

from __future__ import annotations

from quorate.agents.common.state import DatabaseStore, parse_integer
from quorate.lib.ocf.declare import RUN_DIR, NodeAttribute, StateFile
from quorate.lib.probes.tcp import accepts, refuses

# Depth-0 monitors import this module, so it uses Literal types instead of enums.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Final, Literal

    from quorate.lib.system.host import Files

    Phase = Literal["wait", "boot", "join", "sync", "transfer", "run", "non-primary", "unreachable"]
    DatadirCondition = Literal[
        "safe-to-bootstrap",
        "normal",
        "disk-full",
        "interrupted-ddl",
        "incomplete-sst",
        "recovered",
        "standalone",
        "unknown",
    ]

NO_UUID = "00000000-0000-0000-0000-000000000000"
# Seconds allowed for connecting to a peer's group communication port.
PEER_CONNECT_TIMEOUT = 1.0

WAIT: Final = "wait"
BOOT: Final = "boot"
JOIN: Final = "join"
SYNC: Final = "sync"
TRANSFER: Final = "transfer"
RUN: Final = "run"
NON_PRIMARY: Final = "non-primary"
# Never published. Readers substitute it for RUN or TRANSFER if the node's group port does not accept connections.
UNREACHABLE: Final = "unreachable"
_PUBLISHED_PHASES: tuple[Phase, ...] = (WAIT, BOOT, JOIN, SYNC, TRANSFER, RUN, NON_PRIMARY)

SAFE_TO_BOOTSTRAP: Final = "safe-to-bootstrap"
NORMAL: Final = "normal"
DISK_FULL: Final = "disk-full"
INTERRUPTED_DDL: Final = "interrupted-ddl"
INCOMPLETE_SST: Final = "incomplete-sst"
RECOVERED: Final = "recovered"
STANDALONE: Final = "standalone"
UNKNOWN: Final = "unknown"
CONDITIONS: dict[DatadirCondition, str] = {
    SAFE_TO_BOOTSTRAP: "safe_to_bootstrap: 1",
    NORMAL: "safe_to_bootstrap: 0",
    DISK_FULL: "disk full",
    INTERRUPTED_DDL: "crashed during a DDL statement",
    INCOMPLETE_SST: "incomplete SST",
    RECOVERED: "read from InnoDB, because grastate.dat is missing or damaged",
    STANDALONE: "databases without Galera history",
    UNKNOWN: "position unknown",
}

CRASHED_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-crashed",
    purpose="The member UUID of this node's last server that exited without leaving the cluster.",
    lifetime="Until the next crash replaces it.",
    if_lost="The peers do not evict that member, and wait for Galera's own timeout.",
)
EVICTED_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-evicted",
    purpose="The member UUIDs that this node last removed from its view.",
    lifetime="Until the next eviction replaces it.",
    if_lost="The crashed node waits for Galera's own timeout before it rejoins.",
)
DONOR_ERROR_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-donor-error",
    purpose="The last line of this node's last backup for an SST, if that failed.",
    lifetime="Until a later backup is seen to have succeeded.",
    if_lost="The joiner's exit reason does not give the donor's error.",
)
CRASHED = StateFile(
    "{run}/{id}.crashed",
    purpose="The monotonic time and member UUID of the last exit without leaving the cluster.",
    lifetime="Until a start finds that the peers have evicted that member or timed it out.",
    if_lost="The node may rejoin while its old server is still in the peers' view.",
)
FAILED_STARTS = StateFile(
    "{run}/{id}.failed-starts",
    purpose="How often the server has exited in a bootstrap or as a new member. Further lines say how many transfers "
    "have failed in a row, and give the last one's monotonic time, donor and cause.",
    lifetime="Until the server is a member, or a rebuild.",
    if_lost="The counts start again, so this node may be elected again, and the next transfer is not delayed.",
)
ACCEPTED_VIEW = StateFile(
    "{run}/{id}.accepted-view",
    purpose="The view of a bootstrap that was elected, or that is recorded in the timeline.",
    lifetime="Until the next such view replaces it.",
    if_lost="A server that is still in that view counts as bootstrapped by hand, and may be stopped as diverged.",
)
FLOW_CONTROL = StateFile(
    "{run}/{id}.flow-control",
    purpose="The flow control counters at the last depth-10 monitor.",
    lifetime="Each depth-10 monitor replaces it.",
    if_lost="One monitor does not report flow control.",
)
JOINING = StateFile(
    "{datadir}.joining",
    purpose="The UUID of the cluster that is being joined. While it exists, the data may be an incomplete SST.",
    lifetime="Until the server is a member, or bootstraps.",
    if_lost="An incomplete SST could be used to bootstrap.",
)
BEFORE_JOIN = StateFile(
    "{datadir}.before-join",
    purpose="The position at which a join began, and a digest that shows whether an SST has changed the files.",
    lifetime="Until the server is a member, or bootstraps.",
    if_lost="After a failed join, intact data counts as an incomplete SST.",
)
BOOTSTRAP_POSITION = StateFile(
    "{datadir}.position",
    purpose="The UUID and seqno of a bootstrap that has not finished.",
    lifetime="Until the server is a member, or joins.",
    if_lost="After a failed bootstrap, the position may be unknown, because MariaDB resets InnoDB's copy.",
)
LAST_VIEW = StateFile(
    "{datadir}.view",
    purpose="A copy of `gvwstate.dat`, taken before a stop.",
    lifetime="Until the next join or bootstrap.",
    if_lost="The node cannot prove that an absent node has nothing newer, so the election waits for it.",
)
LAST_CLUSTER = StateFile(
    "{datadir}.cluster",
    purpose="The UUID of the cluster in which the server last ran.",
    lifetime="Until a rebuild.",
    if_lost="Unreadable data needs the operator's approval before an SST. A server that runs with `wsrep_on=OFF` is "
    "not recorded as diverged.",
)
DIVERGED = StateFile(
    "{datadir}.diverged",
    purpose="Why the data may have transactions that the peers lack. It prevents every start.",
    lifetime="Until a rebuild, or until the operator deletes it.",
    if_lost="The node joins, and an SST may destroy those transactions.",
)


class GaleraState:
    """The state that one node publishes.

    *uuid* is the cluster state UUID. *seqno* is -1 if the datadir has no position. *view* holds the shortened member
    UUIDs of a crashed server's last primary component, its own first. *failures* counts the node's failed starts.
    """

    __slots__ = ("condition", "failures", "phase", "seqno", "uuid", "view")

    def __init__(
        self,
        phase: Phase,
        uuid: str = NO_UUID,
        seqno: int = -1,
        condition: DatadirCondition = NORMAL,
        *,
        view: tuple[str, ...] = (),
        failures: int = 0,
    ) -> None:
        self.phase = phase
        self.uuid = uuid
        self.seqno = seqno
        self.condition = condition
        self.view = view
        self.failures = failures

    @property
    def at_rest(self) -> bool:
        """Whether the datadir is not changing: the server is stopped, or is only about to bootstrap."""
        return self.phase in (WAIT, BOOT)

    @property
    def fresh(self) -> bool:
        """Whether the datadir belongs to no cluster."""
        return self.uuid == NO_UUID

    @property
    def empty(self) -> bool:
        """Whether the datadir is known to have nothing that an SST could destroy."""
        return self.fresh and self.condition not in (STANDALONE, UNKNOWN)

    @property
    def comparable(self) -> bool:
        """Whether the server is stopped at a known seqno."""
        return self.at_rest and not self.fresh and self.condition != UNKNOWN

    def encode(self) -> str:
        if not self.at_rest:
            return f"{self.phase}:{self.uuid}"
        view = f"/{','.join(self.view)}" if self.view else ""
        failures = f":{self.failures}" if self.failures else ""
        return f"{self.phase}:{self.uuid}:{self.seqno}:{self.condition}{view}{failures}"

    @classmethod
    def decode(cls, text: str) -> GaleraState | None:
        """Parse an attribute value. Return None if it is malformed. An unrecognised condition becomes UNKNOWN."""
        fields = text.split(":")
        phase = next((known for known in _PUBLISHED_PHASES if known == fields[0]), None)
        if phase is None:
            return None
        if phase not in (WAIT, BOOT):
            return cls(phase, fields[1]) if len(fields) == 2 else None
        failures = parse_integer(fields.pop()) if len(fields) == 5 else 0
        if len(fields) != 4 or failures is None:
            return None
        _, uuid, seqno_text, condition_and_view = fields
        seqno = parse_integer(seqno_text)
        if seqno is None:
            return None
        name, _, view = condition_and_view.partition("/")
        condition: DatadirCondition = next((known for known in CONDITIONS if known == name), UNKNOWN)
        return cls(phase, uuid, seqno, condition, view=tuple(view.split(",")) if view else (), failures=failures)


class TransferFailure:
    """A failed state transfer.

    Attributes:
        donor: The donor's node name, or "" if it is unknown.
        count: How many transfers have failed in a row, including this one.
        age: The seconds since it failed.
    """

    __slots__ = ("age", "cause", "count", "donor")

    def __init__(self, *, donor: str, cause: str, count: int = 1, age: float = 0.0) -> None:
        self.donor = donor
        self.cause = cause
        self.count = count
        self.age = age

    def describe(self) -> str:
        """Return a text such as ``SST from n2 failed 3 times: CAUSE``."""
        source = f" from {self.donor}" if self.donor else ""
        times = f" {self.count} times" if self.count > 1 else ""
        return f"SST{source} failed{times}: {self.cause}"


class GaleraStore(DatabaseStore):
    """Access to the node attributes, and to the markers in ``/run/quorate``."""

    def node_states(self) -> dict[str, GaleraState]:
        """Return the published state of each configured node. The group port verifies that a server is alive."""
        peers = self.peers()
        states = {}
        for node, text in self.published().items():
            state = GaleraState.decode(text)
            if state is None or node not in peers:
                continue
            if state.phase in (RUN, TRANSFER) and not self.group_port_accepts(node):
                state = GaleraState(UNREACHABLE, state.uuid)
            states[node] = state
        return states

    def group_port_accepts(self, node: str) -> bool:
        return accepts(self._host, (self.peers()[node], self._params.number("group_port")), PEER_CONNECT_TIMEOUT)

    def group_port_refuses(self, node: str) -> bool:
        """Return whether *node* is reachable but has no server. A partitioned node times out instead."""
        return refuses(self._host, (self.peers()[node], self._params.number("group_port")), PEER_CONNECT_TIMEOUT)

    def _failures(self) -> tuple[int, str]:
        """Return the number of failed starts, and the record of the failed transfers."""
        starts, _, transfers = read_text(self._host.files, self._marker(FAILED_STARTS)).partition("\n")
        return parse_integer(starts) or 0, transfers

    def _save_failures(self, starts: int, transfers: str) -> None:
        self._host.files.write(self._marker(FAILED_STARTS), f"{starts}\n{transfers}".encode())

    def failed_starts(self) -> int:
        starts, _ = self._failures()
        return starts

    def record_failed_start(self) -> None:
        starts, transfers = self._failures()
        self._save_failures(starts + 1, transfers)

    def forget_failed_starts(self) -> None:
        self._host.files.remove(self._marker(FAILED_STARTS))

    def last_transfer_failure(self) -> TransferFailure | None:
        """Return the last failure, or None if no transfer has failed since the server was a member."""
        _, record = self._failures()
        try:
            count, time, donor, cause = record.split("\n", 3)
            age = self._host.clock.monotonic() - float(time)
            return TransferFailure(donor=donor, cause=cause, count=int(count), age=age)
        except ValueError:
            return None

    def record_failed_transfer(self, donor: str, cause: str) -> None:
        last = self.last_transfer_failure()
        count = last.count + 1 if last else 1
        self._save_failures(self.failed_starts(), f"{count}\n{self._host.clock.monotonic():.3f}\n{donor}\n{cause}")

    def publish_donor_error(self, cause: str) -> None:
        name = DONOR_ERROR_ATTRIBUTE.name(self._context.instance)
        if cause:
            self._host.attributes.set(name, cause)
        else:
            self._host.attributes.clear(name)

    def donor_errors(self) -> dict[str, str]:
        return self._host.attributes.all(DONOR_ERROR_ATTRIBUTE.name(self._context.instance))

    def is_accepted(self, view: str) -> bool:
        return read_text(self._host.files, self._marker(ACCEPTED_VIEW)) == view

    def accept(self, view: str) -> None:
        self._host.files.write(self._marker(ACCEPTED_VIEW), view.encode())

    def record_crash(self, member: str) -> None:
        """Record and publish that the server with UUID *member* exited without leaving. May raise OSError."""
        self._host.files.make_dir(RUN_DIR, 0o700)
        self._host.files.write(self._marker(CRASHED), f"{self._host.clock.monotonic():.3f} {member}\n".encode())
        self._host.attributes.set(CRASHED_ATTRIBUTE.name(self._context.instance), member)

    def last_crash(self) -> tuple[float, str] | None:
        """Return the seconds since the recorded crash and the member UUID, or None if there is no record."""
        try:
            time, _, member = self._host.files.read(self._marker(CRASHED)).decode().strip().partition(" ")
            return self._host.clock.monotonic() - float(time), member
        except (OSError, ValueError):
            return None

    def forget_crash(self) -> None:
        self._host.files.remove(self._marker(CRASHED))

    def crashed_members(self) -> dict[str, str]:
        """Return ``{node: member UUID}`` of each node's last crashed server."""
        return self._host.attributes.all(CRASHED_ATTRIBUTE.name(self._context.instance))

    def publish_evicted(self, members: Iterable[str]) -> None:
        self._host.attributes.set(EVICTED_ATTRIBUTE.name(self._context.instance), ",".join(members))

    def evicted_members(self) -> dict[str, list[str]]:
        """Return ``{node: member UUIDs that it has evicted}``."""
        published = self._host.attributes.all(EVICTED_ATTRIBUTE.name(self._context.instance))
        return {node: text.split(",") for node, text in published.items()}

    def update_flow_control(self, paused_ns: int, sent: int) -> tuple[float, int, int] | None:
        """Store the counters. Return the seconds since the last call and each counter's increase, if known."""
        files = self._host.files
        path = self._marker(FLOW_CONTROL)
        now = self._host.clock.time()
        try:
            previous = files.read(path).split() if files.exists(path) else []
            files.write(path, f"{now:.3f} {paused_ns} {sent}".encode())
            last_time, last_paused_ns, last_sent = previous
            return now - float(last_time), paused_ns - int(last_paused_ns), sent - int(last_sent)
        except (OSError, ValueError):
            return None


class DatadirMarkers:
    """The markers that survive a reboot. They are beside the datadir, because an SST empties it."""

    def __init__(self, files: Files, datadir: str) -> None:
        self._files = files
        self._datadir = datadir

    def exists(self, marker: StateFile) -> bool:
        return self._files.exists(marker.path(datadir=self._datadir))

    def read(self, marker: StateFile) -> str:
        return read_text(self._files, marker.path(datadir=self._datadir))

    def write(self, marker: StateFile, text: str) -> None:
        self._files.write(marker.path(datadir=self._datadir), text.encode())

    def remove(self, *markers: StateFile) -> None:
        for marker in markers:
            self._files.remove(marker.path(datadir=self._datadir))


def read_text(files: Files, path: str) -> str:
    """Return the content of a state file, or an empty string if it is missing or unreadable."""
    try:
        return files.read(path).decode("utf-8", "replace")
    except OSError:
        return ""
