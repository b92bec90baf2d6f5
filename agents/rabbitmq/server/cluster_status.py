"""Pure functions that interpret the JSON output of RabbitMQ's CLI tools.

Messages name only the first of several queues, because crm_mon shows about 130 characters of an exit reason.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    Row = Mapping[str, object]
    # The output of ``rabbitmqctl cluster_status``.
    Status = Mapping[str, object]

COLUMNS = ("name", "type", "state", "policy", "members", "online", "leader", "messages_ready")
MIRRORING_REMOVED_IN = (4, 0)
PROBE_PREFIX = "quorate-probe-"
# Versions without mirroring reject these list_queues columns.
MIRROR_COLUMNS = ("slave_pids", "synchronised_slave_pids")
NOT_SYNCING_STATES = ("running", "flow", "idle")
DOWN_STATES = ("down", "crashed", "stopped", "minority", "terminated", "noproc", "timeout")

# The first part of the names of OpenStack's request and notification queues.
_TOPICS = (
    *("compute", "conductor", "scheduler", "cinder-backup", "cinder-scheduler", "cinder-volume", "engine"),
    *("q-plugin", "q-l3-plugin", "q-reports-plugin", "q-server-resource-versions", "dhcp_agent", "l3_agent"),
    *("notifications", "versioned_notifications"),
)

# The codes of queue problems. They are no enum, because a probe loads this module and must stay cheap.
DOWN = "down"
LEADERLESS = "leaderless"
QUORUM_CRITICAL = "quorum-critical"
TOO_FEW_MEMBERS = "too-few-members"
MISSING_MIRRORS = "missing-mirrors"
UNSYNCHRONISED = "unsynchronised"
# The wording of each problem, the most severe first.
_WORDING = {
    DOWN: "queues that are down",
    LEADERLESS: "queues without a leader",
    QUORUM_CRITICAL: "queues that lose quorum if one more node fails",
    TOO_FEW_MEMBERS: "queues with too few members",
    MISSING_MIRRORS: "queues with missing mirrors",
    UNSYNCHRONISED: "queues with unsynchronised mirrors",
}


def version_of(status: Status, broker: str) -> tuple[int, int]:
    """Return the (major, minor) RabbitMQ version of *broker*, or (0, 0) if it is unknown."""
    versions = status.get("versions")
    entry = versions.get(broker) if isinstance(versions, dict) else None
    text = str(entry.get("rabbitmq_version", "")) if isinstance(entry, dict) else ""
    major, _, rest = text.partition(".")
    minor = rest.partition(".")[0]
    return (int(major), int(minor)) if major.isdecimal() and minor.isdecimal() else (0, 0)


def members_of(status: Status) -> list[str]:
    return string_list(status.get("disk_nodes")) + string_list(status.get("ram_nodes"))


def service_problems(status: Status) -> list[str]:
    """Describe any partitions and alarms."""
    problems = []
    if status.get("partitions"):
        problems.append(f"partitions: {status['partitions']}")
    if status.get("alarms"):
        problems.append(f"alarms: {status['alarms']}")
    return problems


def partitioned_from(status: Status, me: str) -> list[str]:
    """Return the brokers from which broker *me* is partitioned."""
    partitions = status.get("partitions")
    return string_list(partitions.get(me)) if isinstance(partitions, dict) else []


def majority_without(me: str, status: Status, peer_status: Status) -> list[str]:
    """Return the brokers that run as a majority without *me*, given our status and one from the other side.

    The result is empty if another live broker is also outside that majority. All minority brokers must stop before any
    restarts. Otherwise, when one rejoins, Mnesia also reconnects the minority brokers that have not restarted.
    """
    members = {me, *members_of(status)}
    running = string_list(peer_status.get("running_nodes"))
    alive = {*string_list(status.get("running_nodes")), *partitioned_from(status, me)} - {me}
    return sorted(running) if me not in running and 2 * len(running) > len(members) and alive <= {*running} else []


def drained_brokers(status: Status) -> list[str]:
    """Return the brokers that an operator has drained. They serve no clients until they are revived."""
    states = status.get("maintenance_status")
    normal = ("not under maintenance", "regular", "unknown")
    return [name for name, state in sorted(states.items()) if state not in normal] if isinstance(states, dict) else []


def maintenance_problems(status: Status) -> list[str]:
    """Describe the drained brokers."""
    drained = drained_brokers(status)
    return [f"{', '.join(drained)} is in RabbitMQ maintenance mode"] if drained else []


def missing_members(status: Status, expected: Sequence[str]) -> list[str]:
    """Describe the members that are not running, and the *expected* brokers that are not members."""
    running = string_list(status.get("running_nodes"))
    members = members_of(status)
    stopped = [name for name in members if name not in running]
    non_members = [name for name in expected if name not in members]
    messages = [f"members not running: {', '.join(sorted(stopped))}"] if stopped else []
    return messages + ([f"not members of the cluster: {', '.join(non_members)}"] if non_members else [])


def queue_columns(*, has_mirroring: bool) -> tuple[str, ...]:
    """Return the columns of ``list_queues`` that the functions of this module read."""
    return COLUMNS + MIRROR_COLUMNS if has_mirroring else COLUMNS


def is_mirrored(row: Row) -> bool:
    """Return whether a policy mirrors the queue in a ``list_queues`` row, even if it has no mirror now."""
    return isinstance(row.get("slave_pids"), list)


def count_replicas(row: Row) -> tuple[int, int]:
    """Return how many replicas a ``list_queues`` row has, and how many are online or synchronised, with the leader."""
    if is_mirrored(row):
        return 1 + len(string_list(row.get("slave_pids"))), 1 + len(string_list(row.get("synchronised_slave_pids")))
    # RabbitMQ 4 lists the one member of a classic queue, but never as online.
    if row.get("type") == "classic":
        return 1, 1
    return len(string_list(row.get("members"))), len(string_list(row.get("online")))


def queue_problem(row: Row, cluster_size: int, running: Collection[str] = (), expected_mirrors: int = 1) -> str:
    """Classify a ``list_queues`` row, given the *running* brokers. Return the code of its problem, or ""."""
    is_quorum_queue = row.get("type") == "quorum"
    if is_quorum_queue and not _has_leader(row):
        return LEADERLESS
    if row.get("state") in DOWN_STATES:
        return DOWN
    replicas, usable = count_replicas(row)
    if is_quorum_queue:
        if replicas < min(3, cluster_size):
            return TOO_FEW_MEMBERS
        quorum = replicas // 2 + 1
        return QUORUM_CRITICAL if usable <= quorum and cluster_size > 1 else ""
    if is_mirrored(row):
        if replicas - 1 < expected_mirrors and len(running) > 1 and row.get("policy"):
            return MISSING_MIRRORS
        if usable < replicas:
            return UNSYNCHRONISED
    return ""


def _has_leader(row: Row) -> bool:
    return row.get("leader") in string_list(row.get("online"))


def lacks_replicas(row: Row) -> bool:
    """Return whether a ``list_queues`` row has an offline member, or mirrors of which none is synchronised."""
    replicas, usable = count_replicas(row)
    needed = 2 if is_mirrored(row) else replicas
    return replicas > 1 and usable < needed and not is_probe_queue(row.get("name"))


def is_probe_queue(name: object) -> bool:
    """Return whether queue *name* belongs to a readiness check.

    The check replaces its queue when needed, so losing that queue does no harm.
    """
    return str(name).startswith(PROBE_PREFIX)


def is_service_queue(name: str) -> bool:
    """Return whether OpenStack sends requests, replies or notifications through queue *name*. Fanouts do not count."""
    return (name.startswith("reply_") or name.partition(".")[0] in _TOPICS) and "_fanout" not in name


def has_one_replica(row: Row) -> bool:
    """Return whether a ``list_queues`` row is a queue that is set up without replicas, rather than waiting for them."""
    replicas, _ = count_replicas(row)
    return replicas == 1 and not is_mirrored(row) and row.get("state") not in DOWN_STATES


def has_two_members(row: Row) -> bool:
    """Return whether a ``list_queues`` row is a quorum queue that stops if either of its two members fails."""
    replicas, _ = count_replicas(row)
    return row.get("type") == "quorum" and replicas == 2 and not is_probe_queue(row.get("name"))


def is_stream_without(row: Row, broker: str) -> bool:
    """Return whether a ``list_queues`` row is a fanout stream of oslo.messaging that has no replica on *broker*.

    Other streams do not count, because their owner may have chosen fewer replicas.
    """
    members = string_list(row.get("members"))
    is_fanout = row.get("type") == "stream" and str(row.get("name")).endswith("_fanout")
    return is_fanout and bool(members) and broker not in members


def needs_raft_check(row: Row, cluster_size: int) -> bool:
    """Return whether a quorum queue may be unavailable, which ``list_queues`` alone cannot show reliably."""
    return row.get("type") == "quorum" and queue_problem(row, cluster_size) in (LEADERLESS, DOWN, TOO_FEW_MEMBERS)


def has_replaceable_member(row: Row, broker: str) -> bool:
    """Return whether a quorum queue's member on *broker* is down while a majority is online and has a leader."""
    if row.get("type") != "quorum":
        return False
    members = string_list(row.get("members"))
    online = string_list(row.get("online"))
    missing = broker in members and broker not in online
    return missing and _has_leader(row) and 2 * len(online) > len(members)


def exists_only_on(row: Row, broker: str) -> bool:
    """Return whether the stopped *broker* has the only copy of a queue, given another broker's ``list_queues`` row."""
    if is_probe_queue(row.get("name")):
        return False
    if members := string_list(row.get("members")):
        return members == [broker]
    # A classic queue is down unless a mirror has taken over. The JSON output does not name the queue's node, so the
    # queue may belong to another stopped broker.
    return row.get("state") == "down"


def summarise(problems: Iterable[tuple[str, str]]) -> list[str]:
    """Turn (problem, queue name) pairs into one message per problem, the most severe first."""
    names: dict[str, list[str]] = {}
    for problem, name in problems:
        names.setdefault(problem, []).append(name)
    return [f"{wording}: {abbreviate(names[problem])}" for problem, wording in _WORDING.items() if problem in names]


def abbreviate(names: Sequence[str]) -> str:
    return names[0] + (f" and {len(names) - 1} more" if len(names) > 1 else "")


def raft_problems(name: str, rows: Sequence[Row]) -> list[str]:
    """Describe why quorum queue *name* is unavailable, if it is, given its ``quorum_status`` rows."""
    states = {str(row.get("Node Name")): str(row.get("Raft State")) for row in rows}
    if not states or "leader" in states.values():
        return []
    empty = all(_log_index(row) == 0 for row in rows if row.get("Raft State") == "follower")
    if "follower" in states.values() and empty:
        # The members respond but never elect a leader, so publishers wait forever.
        return [f"queue {name} is unavailable: no leader and empty Raft logs on {', '.join(sorted(states))}"]
    details = ", ".join(f"{node} {state}" for node, state in sorted(states.items()))
    return [f"queue {name} has no leader: {details}"]


def backlog(row: Row) -> int:
    """Return the messages of a queue that wait for a consumer.

    A stream counts as empty, because it keeps messages that were read.
    """
    ready = row.get("messages_ready")
    return ready if isinstance(ready, int) and row.get("type") != "stream" else 0


def _log_index(row: Row) -> int:
    for key in ("Log Index", "Last Log Index", "Commit Index"):
        text = str(row.get(key, ""))
        if text.isdecimal():
            return int(text)
    return 0


def string_list(value: object) -> list[str]:
    return [str(item) for item in value] if isinstance(value, (list, tuple)) else []
