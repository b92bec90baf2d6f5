"""Extract cluster events (fencing, membership, DC elections, resource actions) from Pacemaker and Corosync logs.

Events that several nodes log are merged into one. Only :func:`cluster_events` does I/O.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import chain, repeat
from typing import TYPE_CHECKING

from quorate.lab.logs import files
from quorate.lib.errors import Failed
from quorate.lib.rc import WARNINGS

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

LOST = "membership-lost"
JOINED = "membership-joined"
FENCING = "fencing"
FENCED = "fenced"
FAILED = "failed"
DEGRADED = "degraded"
DC = "dc"
QUORUM = "quorum"
MAINTENANCE = "maintenance"
DAEMON = "daemon"
FAULT = "fault"
"""A step of a fault schedule. The lab reports it, not the cluster."""

PACEMAKER = "/var/log/pacemaker/pacemaker.log"
COROSYNC = "/var/log/corosync/corosync.log"

DUPLICATE_WINDOW = 5.0
"""Seconds within which matching entries from different nodes count as the same event."""
_INITIAL_TAIL_BYTES = 1 << 20
_HALF_A_YEAR = 183 * 86400.0


@dataclass(frozen=True)
class Event:
    """An event at Unix time *wall* concerning *node*, or the cluster if *node* is empty.

    *text* is for display. *subject* is the resource, constraint or setting concerned, if any. *operation* is set for
    failed and degraded results.
    """

    wall: float
    kind: str
    node: str
    text: str
    subject: str = ""
    operation: str = ""


@dataclass(frozen=True)
class Line:
    """A log line: its Unix time, the node and the daemon or subsystem that wrote it, and the message."""

    wall: float
    node: str
    source: str
    message: str


# -- lines -----------------------------------------------------------------------------------------------------------

_STAMP = r"(\w{3} [ \d]\d \d\d:\d\d:\d\d(?:\.\d+)?)"
_PACEMAKER_LINE = re.compile(rf"{_STAMP} (\S+) ([\w-]+?)\s*\[\d+\] \([^)]*\)\s+\w+: (.*)")
_COROSYNC_LINE = re.compile(rf"{_STAMP} \[\d+\] (\S+) corosync \w+\s+\[(\w+)\s*\] (.*)")


def parse_timestamp(stamp: str, near: float) -> float:
    """Convert a syslog timestamp in UTC to Unix time. It has no year, so use the one closest to the time *near*."""
    seconds, _, fraction = stamp.partition(".")
    year = datetime.fromtimestamp(near, UTC).year
    best = 0.0
    for candidate in (year, year - 1, year + 1):
        try:
            timestamp = datetime.strptime(f"{candidate} {seconds}", "%Y %b %d %H:%M:%S").replace(tzinfo=UTC).timestamp()
        except ValueError:
            continue  # February 29 in a non-leap year
        if abs(timestamp - near) < _HALF_A_YEAR:
            best = timestamp
            break
        best = best or timestamp
    return best + float(f"0.{fraction or 0}")


def lines(text: str, pattern: re.Pattern[str], since: float, ahead: float = 0.0) -> Iterator[Line]:
    """Yield the log lines that match *pattern* and were written at or after Unix time *since*.

    The log's timestamps are *ahead* of this host's clock, in UTC, by that many seconds.
    """
    last = ""
    wall = 0.0
    for raw in text.splitlines():
        match = pattern.match(raw)
        if match is None:
            continue
        stamp, node, source, message = match.groups()
        if stamp != last:
            last = stamp
            wall = parse_timestamp(stamp, since) - ahead
        # Log timestamps are truncated to milliseconds.
        if wall >= since - 0.001:
            yield Line(wall, node, source, message)


# -- pacemaker -------------------------------------------------------------------------------------------------------

_REQUESTED = re.compile(r"Requesting local execution of (start|stop|promote|demote) operation for (\S+) on (\S+)")
_RESULT = re.compile(r"Result of (\S+) operation for (\S+) on (\S+): (.*?)(?: \| .*?(?:\brc=(-?\d+))?)?$")
_DONE = {"start": "started", "stop": "stopped", "promote": "promoted"}
_WILL_FENCE = re.compile(r"(?:Cluster|Guest|Remote) node (\S+) will be fenced: (.*)")
_FENCING = re.compile(r"Requesting peer fencing \((\w+)\) targeting (\S+)|Requesting fencing \((\w+)\) of node (\S+)")
_FENCED = re.compile(r"Operation '(\w+)' targeting (\S+) (?:by|using) (.+?) for \S+?: (\w.*?) \| id=(\w+)")
# Only a newly elected DC logs this. Every node logs "Set DC to", and repeats it when it rejoins.
_ELECTED = "Taking over DC status"
_DIED = re.compile(r"(pacemaker-\w+)\[\d+\] (terminated.*?|exited with status .*?)(?: \||$)")
_SETTING = r"maintenance-mode|maintenance|standby|is-managed|target-role"
_SET = re.compile(rf'\+\+ .*<nvpair id="([^"]+)" name="({_SETTING})" value="([^"]*)"')
_CHANGED = re.compile(rf"\+  /cib/.*nvpair\[@id='([^']*?-({_SETTING}))'\]:  @value=([^,]*)")
_UNSET = re.compile(rf"-- /cib/.*nvpair\[@id='([^']*?-({_SETTING}))'\]()$")
_CONSTRAINT_ADDED = re.compile(r"aborted by rsc_location\.(\S+) 'create'")
_CONSTRAINT_REMOVED = re.compile(r"aborted by deletion of rsc_location\[@id='([^']+)'\]")
_PACEMAKERD = (
    ("Starting Pacemaker", "Pacemaker starts"),
    ("Shutting down Pacemaker", "Pacemaker shuts down"),
    ("Lost connection to cluster layer", "Pacemaker lost its connection to Corosync"),
)
_GOOD_RC = (0, 8)


def pacemaker_events(log: Iterable[Line], ids: Mapping[str, str]) -> Iterator[Event]:
    """Yield the events in one node's Pacemaker log. *ids* maps Corosync node ids to names."""
    reasons: dict[str, str] = {}
    for line in log:
        if match := _WILL_FENCE.match(line.message):
            reasons[match[1]] = match[2]
        elif line.source == "pacemaker-controld":
            yield from _controld(line, reasons)
        elif line.source == "pacemaker-fenced":
            yield from _fenced(line, reasons)
        elif line.source == "pacemakerd":
            yield from _pacemakerd(line)
        elif line.source == "pacemaker-based":
            match = _SET.match(line.message) or _CHANGED.match(line.message) or _UNSET.match(line.message)
            if match:
                yield _setting(line.wall, match[1], match[2], match[3], ids)


def _controld(line: Line, reasons: Mapping[str, str]) -> Iterator[Event]:
    message = line.message
    if match := _REQUESTED.match(message):
        operation, resource, node = match.groups()
        yield Event(line.wall, operation, node, text=f"{operation} of {resource}", subject=resource)
    elif match := _RESULT.match(message):
        operation, resource, node, result, code = match.groups()
        yield from _result(line.wall, operation=operation, resource=resource, node=node, result=result, code=code)
    elif match := _FENCING.match(message):
        yield _fencing(line, match, reasons)
    elif message.startswith(_ELECTED):
        yield Event(line.wall, DC, line.node, f"{line.node} is the DC")
    elif match := _CONSTRAINT_ADDED.search(message):
        yield Event(line.wall, MAINTENANCE, "", text=f"the constraint {match[1]} is set", subject=match[1])
    elif match := _CONSTRAINT_REMOVED.search(message):
        yield Event(line.wall, MAINTENANCE, "", text=f"the constraint {match[1]} is removed", subject=match[1])


def _result(wall: float, *, operation: str, resource: str, node: str, result: str, code: str | None) -> Iterator[Event]:
    rc = int(code) if code else -1
    if result.startswith("Cancelled") or (operation == "probe" and rc == 7):
        return
    if rc in _GOOD_RC or result == "ok":
        if operation in _DONE:
            yield Event(wall, _DONE[operation], node, text=resource, subject=resource)
    else:
        kind = DEGRADED if rc in WARNINGS else FAILED
        yield Event(
            wall, kind, node, text=f"{operation} of {resource}: {result}", subject=resource, operation=operation
        )


def _fencing(line: Line, match: re.Match[str], reasons: Mapping[str, str]) -> Event:
    action = match[1] or match[3]
    node = match[2] or match[4]
    reason = f": {reasons[node]}" if node in reasons else ""
    return Event(line.wall, FENCING, node, f"fencing ({action}) of {node} requested{reason}")


def _fenced(line: Line, reasons: Mapping[str, str]) -> Iterator[Event]:
    if match := _FENCING.match(line.message):
        yield _fencing(line, match, reasons)
    elif match := _FENCED.match(line.message):
        action, node, by, result, number = match.groups()
        if result.split(" (")[0] == "OK":
            yield Event(line.wall, FENCED, node, f"{node} was fenced ({action}) by {by}")
        else:
            text = f"fencing ({action}) of {node} by {by}: {result} [{number}]"
            yield Event(line.wall, FAILED, node, text, operation=FENCING)


def _pacemakerd(line: Line) -> Iterator[Event]:
    if match := _DIED.match(line.message):
        yield Event(line.wall, DAEMON, line.node, f"{match[1]} {match[2]}")
    elif line.message.startswith("Respawning "):
        yield Event(line.wall, DAEMON, line.node, line.message.split(" after ")[0])
    else:
        for prefix, text in _PACEMAKERD:
            if line.message.startswith(prefix):
                yield Event(line.wall, DAEMON, line.node, text)


def _setting(wall: float, nvpair_id: str, setting: str, value: str, ids: Mapping[str, str]) -> Event:
    """Return the event for a changed *setting*.

    The nvpair's id shows whether the setting is on the cluster, a node or a resource.
    """
    owner = nvpair_id.removesuffix(f"-{setting}")
    match = re.fullmatch(r"(?:nodes|status)-(\d+)", owner)
    node = ids.get(match[1], match[1]) if match else ""
    target = node or owner.removesuffix("-meta_attributes")
    name = setting if target == "cib-bootstrap-options" else f"{setting} of {target}"
    return Event(wall, MAINTENANCE, node, text=f"{name} is {value or 'removed'}", subject=name)


# -- corosync --------------------------------------------------------------------------------------------------------

_SYNC = re.compile(r"Sync (members|joined|left)\[\d+\]:((?: \d+)+)")
_FORMED = re.compile(r"A new membership \((\S+?)\) was formed")


@dataclass(frozen=True)
class CorosyncMembership:
    """A new Corosync membership, identified by its *ring* id, as logged by the node *observer*."""

    wall: float
    observer: str
    ring: str
    members: frozenset[str]
    joined: frozenset[str]
    left: frozenset[str]


def views(log: Iterable[Line], ids: Mapping[str, str]) -> Iterator[CorosyncMembership]:
    """Yield the membership changes in one node's Corosync log."""
    parts: dict[str, frozenset[str]] = {}
    for line in log:
        if match := _SYNC.match(line.message):
            parts[match[1]] = frozenset(ids.get(number, number) for number in match[2].split())
        elif match := _FORMED.match(line.message):
            empty: frozenset[str] = frozenset()
            node_sets = (parts.get(part, empty) for part in ("members", "joined", "left"))
            yield CorosyncMembership(line.wall, line.node, match[1], *node_sets)
            parts = {}


def quorum_events(log: Iterable[Line]) -> Iterator[Event]:
    """Yield the quorum changes and the Corosync starts and stops in one node's Corosync log."""
    for line in log:
        if "within the non-primary component" in line.message:
            yield Event(line.wall, QUORUM, line.node, f"{line.node} lost quorum")
        elif "within the primary component" in line.message:
            yield Event(line.wall, QUORUM, line.node, f"{line.node} has quorum")
        elif "exiting normally" in line.message:
            yield Event(line.wall, DAEMON, line.node, "Corosync stops")
        elif "Corosync Cluster Engine" in line.message and line.message.endswith("starting up"):
            yield Event(line.wall, DAEMON, line.node, "Corosync starts")


def membership_events(memberships: Sequence[CorosyncMembership]) -> Iterator[Event]:
    """Derive join and leave events from the membership changes logged by all nodes.

    When partitions merge, the smaller partition is reported as joining. When the cluster splits, the smaller partition
    is reported as lost.
    """
    rings: dict[str, list[CorosyncMembership]] = defaultdict(list)
    for view in sorted(memberships, key=lambda view: view.wall):
        rings[view.ring].append(view)
    for group in rings.values():
        stayed = max(len(view.members - view.joined) for view in group)
        for node in sorted({n for v in group if stayed and len(v.members - v.joined) == stayed for n in v.joined}):
            yield Event(group[0].wall, JOINED, node, f"{node} joined")
        for view in group:
            if view.left and len(view.members) >= len(view.left):
                for node in sorted(view.left):
                    yield Event(view.wall, LOST, node, f"{node} left, {_and(view.members)} remain")
            elif view.left:
                for node in sorted(view.members):
                    yield Event(view.wall, LOST, node, f"{node} is cut off from {_and(view.left)}")


def _and(names: frozenset[str]) -> str:
    return " and ".join(sorted(names))


# -- merging the logs of all nodes ------------------------------------------------------------------------------------


def merge(events: Iterable[Event]) -> list[Event]:
    """Sort events by time and drop duplicates, keeping the earliest. For fencing, keep the most detailed text."""
    merged: list[Event] = []
    last: dict[tuple[str, str, str], int] = {}
    settings: dict[str, str] = {}
    for event in sorted(events, key=lambda event: event.wall):
        if event.kind == MAINTENANCE:
            # Every node logs a configuration change, and an offline node logs it when it rejoins.
            if settings.get(event.subject) == event.text:
                continue
            settings[event.subject] = event.text
        shared = event.kind in (LOST, JOINED, FENCING, FENCED)
        key = (event.kind, event.node, "" if shared else event.text)
        index = last.get(key)
        if index is not None and event.wall - merged[index].wall <= DUPLICATE_WINDOW:
            first = merged[index]
            longer = event.text if event.kind == FENCING and len(event.text) > len(first.text) else first.text
            merged[index] = replace(first, text=longer)
            continue
        # Resource operations are logged by one node only, so a quick repeat is not a duplicate.
        if shared or event.kind == DC or event.operation == FENCING:
            last[key] = len(merged)
        merged.append(event)
    return merged


def read_events(
    texts: Iterable[Mapping[str, str]], nodes: Sequence[str], since: float, offsets: Iterable[float] = ()
) -> list[Event]:
    """Return the merged events since Unix time *since*.

    *texts* has one mapping of log path to content per node. *nodes* is in Corosync node id order, starting at 1.
    *offsets* has, for each of *texts*, the seconds by which its timestamps are ahead.
    """
    ids = {str(number): name for number, name in enumerate(nodes, 1)}
    events: list[Event] = []
    memberships: list[CorosyncMembership] = []
    for text, ahead in zip(texts, chain(offsets, repeat(0.0)), strict=False):
        events += pacemaker_events(lines(text.get(PACEMAKER, ""), _PACEMAKER_LINE, since, ahead), ids)
        corosync_lines = list(lines(text.get(COROSYNC, ""), _COROSYNC_LINE, since, ahead))
        memberships += views(corosync_lines, ids)
        events += quorum_events(corosync_lines)
    return merge([*events, *membership_events(memberships)])


def cluster_events(cluster: ClusterUnderTest, since: float) -> Iterator[Event]:
    """Yield the events of all nodes, including powered-off ones, since Unix time *since*, in order.

    Nodes whose logs cannot be read are skipped. Raises Failed if none can be read.
    """
    ahead = {node: sum(cluster.clock(node)) for node in cluster.nodes}
    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        futures = {node: pool.submit(_recent, cluster, node, since + ahead[node]) for node in cluster.nodes}
    texts = {}
    last_error = ""
    for node, future in futures.items():
        try:
            texts[node] = future.result()
        except Exception as error:  # whatever the error, still use the other nodes' logs
            last_error = str(error)
    if not texts:
        raise Failed(f"no node's logs can be read: {last_error}")
    yield from read_events(texts.values(), cluster.by_corosync_id, since, [ahead[node] for node in texts])


def _recent(cluster: ClusterUnderTest, node: str, since: float) -> dict[str, str]:
    """Read enough of the end of each log on *node* to reach back to *since*."""
    size = _INITIAL_TAIL_BYTES
    while True:
        texts = files.read(cluster, node, (PACEMAKER, COROSYNC), {PACEMAKER: -size, COROSYNC: -size})
        if all(len(text.encode()) < size or _starts_before(text, since) for text in texts.values()):
            return texts
        size *= 4


def _starts_before(text: str, since: float) -> bool:
    """Return whether the first timestamp in *text* is earlier than *since*."""
    for raw in text.splitlines():
        match = _PACEMAKER_LINE.match(raw) or _COROSYNC_LINE.match(raw)
        if match:
            return parse_timestamp(match[1], since) < since
    return False
