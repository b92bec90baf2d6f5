"""Disconnecting and blocking nodes that leave the cluster unexpectedly."""

from __future__ import annotations

import ctypes
import threading
from collections.abc import Iterator
from typing import Any
from unittest.mock import Mock
from xml.etree import ElementTree

import pytest

from quorate.agents.sentinel.act import aliases, lost_nodes
from quorate.agents.sentinel.act.lost_nodes import LostNodeHandler
from quorate.agents.sentinel.observe import membership
from quorate.agents.sentinel.observe.membership import MembershipView, views
from quorate.agents.sentinel.pacemaker import Cluster, unclean_nodes
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.sentinel_node import STARTED, cib

PEERS = {"n1": "10.0.0.1", "n2": "10.0.0.2"}
CLOSED = "ESTAB 0 0 10.0.0.1:25672 10.0.0.2:38000\nESTAB 0 0 10.0.0.1:33000 10.0.0.2:3306\n"
BLOCKED = frozenset({("10.0.0.2", 25672)})
SS = ["ss", "--tcp", "--no-header"]
ALIAS = '<primitive id="api" provider="quorate" type="dns-alias"/>'

# States of n2 as recorded by Pacemaker 2.1.5 in the lab.
MEMBER = (
    '<node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member">'
    '<lrm id="2"><lrm_resources/></lrm></node_state>'
)
LOST = MEMBER.replace("online", "offline")
SHUT_DOWN = LOST.replace("true", "false").replace("member", "down")
FENCED = '<node_state id="2" uname="n2" in_ccm="false" crmd="offline" join="down" expected="down"/>'


def cib_with_state(state: str, properties: str = "") -> str:
    """A CIB with *state* of n2."""
    text = cib(("keystone", STARTED), properties=properties)
    assert MEMBER in text
    return text.replace(MEMBER, state)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (cib_with_state(MEMBER), ["n2"]),
        (cib_with_state(LOST), ["n2"]),
        (cib_with_state(FENCED), ["n2"]),
        (cib_with_state(SHUT_DOWN), []),
        (cib_with_state(LOST, "stonith-enabled=false"), []),
        (cib_with_state(LOST, "stonith-enabled=true"), ["n2"]),
        ("<cib/>", []),
    ],
    ids=["not noticed yet", "lost", "fenced", "shut down", "no fencing", "fencing", "no cib"],
)
def test_unclean_nodes(text: str, expected: list[str]) -> None:
    assert unclean_nodes(ElementTree.fromstring(text), {2, 3}) == expected


class FakeCluster(Cluster):
    """Simulates cibadmin and ss."""

    __slots__ = ("ran", "remaining", "text")

    def __init__(self, text: str) -> None:
        super().__init__()
        self.text = text
        self.remaining = Result(0, "", "")
        self.ran: list[list[str]] = []

    def run(self, argv: list[str], timeout: float) -> Result:
        if argv[0] == "cibadmin":
            return Result(0, self.text, "") if self.text else Result(102, "", "Connection refused")
        self.ran.append(argv)
        if "--kill" in argv:
            return Result(0, "" if self.remaining.out else CLOSED, "")
        return self.remaining


def view(*nodes: int, quorate: bool = True) -> MembershipView:
    return MembershipView(frozenset(nodes), quorate=quorate)


def follow(cluster: FakeCluster, *memberships: MembershipView, peers: dict[str, str] = PEERS) -> list[str]:
    log = RecordingLog()
    LostNodeHandler(peers, [25672], cluster, log).follow(memberships)
    return log.lines


@pytest.mark.parametrize("last", [view(1, 2, 3), view(1, quorate=False)], ids=["returns", "quorum lost"])
def test_proxy_avoids_a_lost_node_only_while_the_majority_misses_it(last: MembershipView) -> None:
    cluster = FakeCluster(cib_with_state(LOST))
    log = RecordingLog()
    avoided: list[object] = []

    def memberships() -> Iterator[MembershipView]:
        yield from (view(1, 2, 3), view(1, 3), last)
        assert avoided == [["n2"], []]

    LostNodeHandler(PEERS, (), cluster, log, avoid=avoided.append).follow(memberships())


def test_a_dead_node_counts_as_lost_before_its_absence_ends_its_withdrawal() -> None:
    calls = []
    LostNodeHandler(
        PEERS,
        (),
        FakeCluster(cib_with_state(LOST)),
        RecordingLog(),
        avoid=lambda nodes: calls.append(("lost", nodes)),
        on_absence=lambda nodes: calls.append(("absent", nodes)),
    ).follow((view(1, 2, 3), view(1, 3)))
    assert [kind for kind, nodes in calls if nodes == ["n2"]] == ["lost", "absent"]


def test_connections_are_closed_only_after_all_sentinels_have_blocked_the_node() -> None:
    cluster = FakeCluster(cib_with_state(LOST))
    log = RecordingLog()
    awaited = []

    def await_blocks(node_ids: frozenset[int]) -> None:
        assert handler.blocks() == BLOCKED
        assert handler.connected(frozenset()) == {1, 2, 3}
        assert handler.connected(BLOCKED) == {1, 3}
        assert not cluster.ran
        awaited.append(node_ids)

    handler = LostNodeHandler(PEERS, [25672], cluster, log, await_blocks=await_blocks)
    handler.follow((view(1, 2, 3), view(1, 3)))
    assert awaited == [{2}]
    assert cluster.ran[0] == [*SS, "--kill", "dst", "10.0.0.2"]


def test_peer_that_was_added_later_is_disconnected() -> None:
    cluster = FakeCluster(cib_with_state(LOST))
    log = RecordingLog()
    handler = LostNodeHandler({"n1": PEERS["n1"]}, (), cluster, log)
    handler.set_peers(PEERS)
    handler.follow((view(1, 2), view(1)))
    assert cluster.ran[0] == [*SS, "--kill", "dst", "10.0.0.2"]


def test_connections_stay_open_in_maintenance_mode() -> None:
    cluster = FakeCluster(cib_with_state(LOST, "maintenance-mode=true"))
    handler = LostNodeHandler(PEERS, [25672], cluster, RecordingLog())
    handler.follow([view(1, 2), view(1)])
    assert cluster.ran == []
    assert not handler.blocks()


def test_lost_node_is_disconnected_although_no_thread_can_update_the_aliases(monkeypatch: pytest.MonkeyPatch) -> None:
    start = Mock(side_effect=RuntimeError("can't start new thread"))
    monkeypatch.setattr(threading.Thread, "start", start)
    monkeypatch.setattr(FakeCluster, "known_node", "n1")
    cluster = FakeCluster(cib_with_state(LOST).replace("</resources>", f"{ALIAS}</resources>"))
    assert follow(cluster, view(1, 2), view(1)) == ["INFO: Closed 2 connections to lost node n2"]
    assert start.called


def test_connections_to_a_lost_node_are_closed() -> None:
    cluster = FakeCluster(cib_with_state(LOST))
    assert follow(cluster, view(1, 2), view(1)) == ["INFO: Closed 2 connections to lost node n2"]
    assert cluster.ran == [[*SS, "--kill", "dst", "10.0.0.2"], [*SS, "state", "established", "dst", "10.0.0.2"]]


@pytest.mark.parametrize(
    "memberships",
    [
        [view(1), view(1, 2)],
        [view(1, 2), view(1, 2)],
        # Without quorum, this node is the one that will be fenced.
        [view(1, 2), view(1, quorate=False)],
        [view(1, 2), view(1, quorate=False), view(1, 2)],
    ],
    ids=["joined", "stays", "alone", "back"],
)
def test_other_membership_changes_close_no_connections(memberships: list[MembershipView]) -> None:
    cluster = FakeCluster(cib_with_state(LOST))
    assert follow(cluster, *memberships) == []
    assert cluster.ran == []


def test_node_without_a_configured_address_is_ignored() -> None:
    cluster = FakeCluster(cib_with_state(LOST))
    assert follow(cluster, view(1, 2), view(1), peers={"n1": "10.0.0.1"}) == []
    assert cluster.ran == []


@pytest.mark.parametrize(
    ("remaining", "reason"),
    [
        (Result(127, "", "ss: no such file or directory"), "ss: no such file or directory"),
        (Result(0, CLOSED, ""), "ss --kill needs a kernel with CONFIG_INET_DIAG_DESTROY"),
    ],
    ids=["no ss", "no kernel support"],
)
def test_remaining_connections_are_logged_as_a_warning(remaining: Result, reason: str) -> None:
    cluster = FakeCluster(cib_with_state(LOST))
    cluster.remaining = remaining
    logged = follow(cluster, view(1, 2), view(1))
    assert logged == [f"WARNING: Cannot close connections to lost node n2 (10.0.0.2): {reason}"]


def test_loss_is_handled_at_the_next_membership_after_an_error() -> None:
    cluster = FakeCluster("")
    log = RecordingLog()
    lost = LostNodeHandler(PEERS, (), cluster, log)
    lost.follow([view(1, 2), view(1)])
    lost.follow([view(1)])
    assert log.lines == ["ERROR: Cannot handle membership changes, will retry: Connection refused"], "logged once"
    cluster.text = cib_with_state(LOST)
    lost.follow([view(1)])
    assert log.lines[1:] == ["INFO: Closed 2 connections to lost node n2"]


@pytest.mark.parametrize(
    ("last", "is_blocked"),
    [(view(1, 2), False), (view(1, 3), True), (view(1, quorate=False), True)],
    ids=["rejoins", "another joins", "quorum lost"],
)
def test_lost_node_is_blocked_until_it_rejoins(last: MembershipView, is_blocked: bool) -> None:
    handler = LostNodeHandler(PEERS, [25672], FakeCluster(cib_with_state(LOST)), RecordingLog())
    handler.follow([view(1, 2), view(1), last])
    assert handler.blocks() == (BLOCKED if is_blocked else set())


def test_block_of_a_lost_node_ends_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lost_nodes, "LOST_NODE_BLOCK", 0.0)
    handler = LostNodeHandler(PEERS, [25672], FakeCluster(cib_with_state(LOST)), RecordingLog())
    handler.follow([view(1, 2), view(1)])
    assert not handler.blocks()
    assert handler.connected(frozenset()) == {1}


class FakeLibquorum:
    """Delivers the *pending* memberships, then fails as if Corosync had exited."""

    def __init__(self, *pending: MembershipView) -> None:
        self.pending = list(pending)
        self.finalized = False

    def quorum_initialize(self, handle: Any, callbacks: Any, kind: Any) -> int:
        self.notify = callbacks._obj.notify
        return membership.OK

    def quorum_trackstart(self, handle: Any, flags: int) -> int:
        return membership.OK

    def quorum_dispatch(self, handle: Any, kind: int) -> int:
        if not self.pending:
            return 2
        now = self.pending.pop(0)
        self.notify(0, now.quorate, 7, len(now.nodes), (ctypes.c_uint32 * len(now.nodes))(*now.nodes))
        return membership.OK

    def quorum_finalize(self, handle: Any) -> int:
        self.finalized = True
        return membership.OK


def test_memberships_are_yielded_until_corosync_exits(monkeypatch: pytest.MonkeyPatch) -> None:
    library = FakeLibquorum(view(1, 2), view(2, quorate=False))
    monkeypatch.setattr(ctypes, "CDLL", lambda name: library)
    pending: Iterator[MembershipView] = views()
    assert [(now.nodes, now.quorate) for now in (next(pending), next(pending))] == [({1, 2}, True), ({2}, False)]
    with pytest.raises(OSError, match="cannot get the membership from Corosync"):
        next(pending)
    assert library.finalized


def test_missing_corosync_raises_oserror() -> None:
    """This holds whether or not libquorum is installed."""
    with pytest.raises(OSError, match=r"cannot get the membership|libquorum"):
        next(views())


@pytest.mark.parametrize(
    ("properties", "quorate", "notified"),
    [
        ("", True, True),
        ("stonith-enabled=false", True, True),
        ("maintenance-mode=true", True, False),
        ("", False, False),
    ],
)
def test_aliases_learn_of_a_loss_before_fencing(
    monkeypatch: pytest.MonkeyPatch, properties: str, quorate: bool, notified: bool
) -> None:
    started = []

    def record(cluster: Cluster, alias: str, action: str, parameters: dict[str, str], delay: float) -> None:
        started.append((alias, action, parameters["CRM_meta_notify_stop_uname"], delay))

    monkeypatch.setattr(aliases, "start_action", record)
    monkeypatch.setattr(FakeCluster, "known_node", "n1")
    cluster = FakeCluster(cib_with_state(MEMBER, properties).replace("</resources>", f"{ALIAS}</resources>"))
    log = RecordingLog()
    memberships = [
        MembershipView(frozenset({1, 2, 3}), quorate=True),
        MembershipView(frozenset({1, 3}), quorate=quorate),
    ]
    LostNodeHandler(PEERS, (), cluster, log).follow(memberships)
    assert started == ([("api", "notify", "n2", 0.0)] if notified else [])
