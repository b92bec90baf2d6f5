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

from quorate.lib.ocf.supervised import RUN_DIR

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
# Only observed, never published: paused by partition handling; dead or unreachable.
PAUSED: Final = "paused"
DOWN: Final = "down"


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
        timed_out: The absent peers for which ``absent_node_timeout`` has expired on this node.
        stopped_earlier: The peers that this node's broker saw stop before it stopped itself.
    """

    __slots__ = ("last_write", "stopped_earlier", "timed_out")

    def __init__(
        self,
        last_write: float = 0.0,
        timed_out: frozenset[str] = frozenset(),
        stopped_earlier: frozenset[str] = frozenset(),
    ) -> None:
        self.last_write = last_write
        self.timed_out = timed_out
        self.stopped_earlier = stopped_earlier

    def encode(self) -> str:
        if not (self.last_write or self.timed_out or self.stopped_earlier):
            return DATA
        timed_out, stopped_earlier = ",".join(sorted(self.timed_out)), ",".join(sorted(self.stopped_earlier))
        return f"{DATA}:{self.last_write:.3f}:{timed_out}:{stopped_earlier}"

    @classmethod
    def decode(cls, value: str) -> Candidate | None:
        """Parse a node state. Return None unless its status is ``data``."""
        status, _, details = value.partition(":")
        if status != DATA:
            return None
        last_write, _, names = details.partition(":")
        timed_out, _, stopped_earlier = names.partition(":")
        try:
            return cls(float(last_write or 0), _split_names(timed_out), _split_names(stopped_earlier))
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

    def write(self, text: str = "") -> None:
        self._files.write(self.path, text.encode())

    def remove(self) -> None:
        self._files.remove(self.path)


class NodeState:
    """The markers and attributes of resource *instance* on this node. All times in markers are Unix times."""

    def __init__(self, host: Host, instance: str, home: str, attribute: str) -> None:
        self._host = host
        self._attribute = attribute
        self.membership_attribute = f"{attribute}-membership"

        # These markers describe the database, so they are kept in the broker's home directory and survive a reboot.
        prefix = f"{home}/quorate-{instance}"
        # The record of the membership module.
        self.membership = Marker(host, f"{prefix}.membership")
        # The NodeEnv of the database that last served on this node. A missing database is then not a new one.
        self.last_database = Marker(host, f"{prefix}.database")
        # Exists from just before a join until the join has been verified.
        self.joining = Marker(host, f"{prefix}.joining")
        # Exists once the agent has applied its mirroring policy.
        self.policy_applied = Marker(host, f"{prefix}.policy")
        # SHA-256 of the definitions file that was imported last.
        self.definitions_checksum = Marker(host, f"{prefix}.definitions")
        # This node's Candidate fields, saved before a boot attempt can change the files they are derived from.
        self.last_write = Marker(host, f"{prefix}.last-write")
        self.stopped_earlier = Marker(host, f"{prefix}.stopped-earlier")
        # One "NODE STATE" line per candidate seen since the outage.
        self.candidates = Marker(host, f"{prefix}.candidates")
        # The peers that had their own database when this node last tried to start with a standalone one.
        self.conflicts = Marker(host, f"{prefix}.conflicts")
        # The failed peers for which a start has already been aborted.
        self.aborted_for = Marker(host, f"{prefix}.aborted-for")

        # These markers describe the running broker and disappear at reboot.
        prefix = f"{RUN_DIR}/{instance}"
        # The NodeEnv that the broker was started with.
        self.node_env = Marker(host, f"{prefix}.node-env")
        # Exists while this node publishes "failed".
        self.failed = Marker(host, f"{prefix}.failed")
        # Exists once a monitor has found this broker serving apart from the majority.
        self.minority = Marker(host, f"{prefix}.minority")
        # "DEPTH CHECK since TIME": the deep check that failed last, and when the failures began.
        self.unresponsive = Marker(host, f"{prefix}.unresponsive")
        # When a change in the connections between brokers was last detected.
        self.links_changed = Marker(host, f"{prefix}.links-changed")
        # The JSON of the status_cache module.
        self.status_cache = Marker(host, f"{prefix}.status-cache")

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
        try:
            time = float(self.last_write.read())
        except (OSError, ValueError):
            return 0.0
        return time if 0 < time < float("inf") else 0.0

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
        for marker in (self.last_write, self.stopped_earlier, self.candidates, self.conflicts, self.aborted_for):
            marker.remove()

    def clear_monitor_markers(self) -> None:
        """Discard the failures that monitors recorded for the previous broker process."""
        for marker in (self.unresponsive, self.minority, self.failed):
            marker.remove()
