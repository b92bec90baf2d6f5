"""What is wrong with a RabbitMQ cluster, by what its own tools say in JSON. Pure: answers in, phrases out.

A phrase is for the operator, and names the first of many: Pacemaker shows some 130 characters of a reason.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    Row = Mapping[str, object]

COLUMNS = ("name", "type", "state", "policy", "members", "online", "leader")
# Only of releases that have mirrored queues: later ones refuse the question for them.
MIRROR_COLUMNS = ("slave_pids", "synchronised_slave_pids")
# A classic queue that is not busy with its mirrors; "flow" slows its publishers.
IDLE = ("running", "flow", "idle")
DOWN = ("down", "crashed", "stopped", "minority", "terminated", "noproc", "timeout")
LEADERLESS, CRITICAL, SHORT, UNSYNCHRONISED, UNMIRRORED = (
    "without a leader",
    "that stop when one more node is lost",
    "with fewer members than there are nodes",
    "with a mirror that is not synchronised",
    "that lack a mirror",
)
IS_DOWN = "that are down"
# The worst first.
KINDS = (IS_DOWN, LEADERLESS, CRITICAL, SHORT, UNMIRRORED, UNSYNCHRONISED)


def serving(status: Row) -> list[str]:
    """What cluster_status says against this node's own service: partitions and alarms."""
    problems = []
    if status.get("partitions"):
        problems.append(f"partitions: {status['partitions']}")
    if status.get("alarms"):
        problems.append(f"alarms: {status['alarms']}")
    return problems


def divided(status: Row, me: str) -> list[str]:
    """The brokers that *me*, which says *status*, has been divided from: it does not take them back by itself."""
    partitions = status.get("partitions")
    return _names(partitions.get(me)) if isinstance(partitions, dict) else []


def outvoting(me: str, status: Row, theirs: Row) -> list[str]:
    """The members that go on without *me*, which says *status*, if they are the majority; *theirs* is what one says.

    None while another broker is outside as well. All that come back have to be stopped before the first of them starts:
    Mnesia would bring what is outside into the cluster together with the one that joins.
    """
    members = {me, *_names(status.get("disk_nodes")), *_names(status.get("ram_nodes"))}
    running = _names(theirs.get("running_nodes"))
    alive = {*_names(status.get("running_nodes")), *divided(status, me)} - {me}
    return sorted(running) if me not in running and 2 * len(running) > len(members) and alive <= {*running} else []


def maintained(status: Row) -> list[str]:
    """Nodes that an operator has drained, which serve no client until they are revived."""
    states = status.get("maintenance_status")
    normal = ("not under maintenance", "regular", "unknown")
    drained = (
        [name for name, state in sorted(states.items()) if state not in normal] if isinstance(states, dict) else []
    )
    return [f"{', '.join(drained)} is in maintenance mode"] if drained else []


def away(status: Row, expected: Sequence[str]) -> list[str]:
    """Members that do not run, and *expected* brokers that are no members. Their own node reports the failure."""
    running, members = _names(status.get("running_nodes")), _names(status.get("disk_nodes"))
    members += _names(status.get("ram_nodes"))
    gone = [name for name in members if name not in running]
    strange = [name for name in expected if name not in members]
    found = [f"members not running: {', '.join(sorted(gone))}"] if gone else []
    return found + ([f"not members of the cluster: {', '.join(strange)}"] if strange else [])


def judge(row: Row, nodes: int, running: Collection[str], wanted: int = 1) -> str:
    """What is wrong with one queue (a row of list_queues), one of ``KINDS`` or the empty string.

    *nodes* is how many brokers the cluster shall have, *running* are those that do, and *wanted* is how many mirrors a
    mirrored queue shall have.
    """
    if row.get("type") == "quorum":
        members, online = _names(row.get("members")), _names(row.get("online"))
        leader = str(row.get("leader") or "")
        if leader not in online:
            return LEADERLESS
        if row.get("state") in DOWN:
            return IS_DOWN
        if len(members) < min(3, nodes):
            return SHORT
        # More than half of the members decide.
        return CRITICAL if len(online) <= len(members) // 2 + 1 and nodes > 1 else ""
    if row.get("state") in DOWN:
        return IS_DOWN
    mirrors, synchronised = row.get("slave_pids"), row.get("synchronised_slave_pids")
    if isinstance(mirrors, list):
        if len(mirrors) < wanted and len(running) > 1 and row.get("policy"):
            return UNMIRRORED
        if len(mirrors) > len(_names(synchronised)):
            return UNSYNCHRONISED
    return ""


def doubtful(row: Row, nodes: int) -> bool:
    """Whether a quorum queue's members should be asked what they hold: a dead one can look alive in the list."""
    if row.get("type") != "quorum":
        return False
    leader, online = str(row.get("leader") or ""), _names(row.get("online"))
    return len(_names(row.get("members"))) < min(3, nodes) or leader not in online or row.get("state") in DOWN


def stopped_at(row: Row, broker: str) -> bool:
    """Whether a quorum queue's member at *broker* is down, while most of the others are up and have a leader."""
    if row.get("type") != "quorum":
        return False
    members, online = _names(row.get("members")), _names(row.get("online"))
    missing = broker in members and broker not in online
    return missing and str(row.get("leader") or "") in online and 2 * len(online) > len(members)


def summary(found: Iterable[tuple[str, str]]) -> list[str]:
    """One phrase for each kind of finding, from pairs of a kind and the queue's name."""
    names: dict[str, list[str]] = {}
    for kind, name in found:
        names.setdefault(kind, []).append(name)
    phrases = []
    for kind in KINDS:
        if kind in names:
            many = len(names[kind])
            more = f" and {many - 1} more" if many > 1 else ""
            phrases.append(f"queues {kind}: {names[kind][0]}{more}")
    return phrases


def members_say(name: str, rows: Sequence[Row]) -> list[str]:
    """What the members of the quorum queue *name* say of themselves (quorum_status)."""
    states = {str(row.get("Node Name")): str(row.get("Raft State")) for row in rows}
    if not states or "leader" in states.values():
        return []
    empty = all(_index(row) == 0 for row in rows if row.get("Raft State") == "follower")
    if "follower" in states.values() and empty:
        # It answers, has no message and no leader, and every publisher to it waits for ever.
        return [f"queue {name} is dead: its members {', '.join(sorted(states))} have never held anything (index 0)"]
    said = ", ".join(f"{node} {state}" for node, state in sorted(states.items()))
    return [f"queue {name} has no leader: {said}"]


def expiring(answer: str) -> list[str]:
    """Certificates that check_certificate_expiration, having failed, names in its JSON; empty if it names none."""
    import json

    try:
        said = json.loads(answer)
    except ValueError:
        return []
    listeners = said.get("expired", ()) if isinstance(said, dict) else ()
    found = []
    for listener in listeners:
        for file in ("certfile", "cacertfile"):
            dates = _names(listener.get(f"{file}_expires_on"))
            if dates:
                found.append(f"the certificate {listener.get(file)} expires on {min(dates)}")
    return list(dict.fromkeys(found))


def _index(row: Row) -> int:
    for key in ("Log Index", "Last Log Index", "Commit Index"):
        text = str(row.get(key, ""))
        if text.isdecimal():
            return int(text)
    return 0


def _names(value: object) -> list[str]:
    return [str(each) for each in value] if isinstance(value, list | tuple) else []
