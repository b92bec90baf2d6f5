"""Nodes that the cluster has lost: which they are, and that connections to no other are closed."""

from __future__ import annotations

import ctypes
import shlex
import time
from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree

import pytest

from quorate.lib.sentinel import membership
from quorate.lib.sentinel.isolation import Isolation
from quorate.lib.sentinel.lost_nodes import Lost
from quorate.lib.sentinel.membership import View, views
from quorate.lib.sentinel.pacemaker import Cluster, crashed
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.sentinel_node import STARTED, cib

PEERS = {"n1": "10.0.0.1", "n2": "10.0.0.2"}
CLOSED = "ESTAB 0 0 10.0.0.1:25672 10.0.0.2:38000\nESTAB 0 0 10.0.0.1:33000 10.0.0.2:3306\n"
LOOK = ["ss", "--tcp", "--no-header"]

# What the CIB says of n2 at the moment, as Pacemaker 2.1.5 wrote it on the lab.
MEMBER = (
    '<node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member">'
    '<lrm id="2"><lrm_resources/></lrm></node_state>'
)
LOST = MEMBER.replace("online", "offline")
SHUT_DOWN = LOST.replace("true", "false").replace("member", "down")
FENCED = '<node_state id="2" uname="n2" in_ccm="false" crmd="offline" join="down" expected="down"/>'


def written(state: str, properties: str = "") -> str:
    """A CIB with *state* of n2."""
    text = cib(("keystone", STARTED), properties=properties)
    assert MEMBER in text
    return text.replace(MEMBER, state)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (written(MEMBER), ["n2"]),
        (written(LOST), ["n2"]),
        (written(FENCED), ["n2"]),
        (written(SHUT_DOWN), []),
        (written(LOST, "stonith-enabled=false"), []),
        (written(LOST, "stonith-enabled=true"), ["n2"]),
        ("<cib/>", []),
    ],
    ids=["not noticed yet", "lost", "fenced", "shut down", "no fencing", "fencing", "no cib"],
)
def test_who_left_without_a_plan(text: str, expected: list[str]) -> None:
    assert crashed(ElementTree.fromstring(text), {2, 3}) == expected


class Answers(Cluster):
    """Pacemaker's commands and ``ss``, which find what they are told to."""

    __slots__ = ("left", "ran", "rules", "rules_at_closing", "text", "trouble")

    def __init__(self, text: str) -> None:
        super().__init__()
        self.text = text
        self.left = Result(0, "", "")
        self.ran: list[list[str]] = []
        self.rules = [["-j", "ours"]]
        self.rules_at_closing: list[list[str]] = []
        self.trouble = Result(0, "", "")

    def run(self, argv: list[str], timeout: float) -> Result:
        if argv[0] == "cibadmin":
            return Result(0, self.text, "") if self.text else Result(102, "", "Connection refused")
        if "tables" in argv[0]:
            return self.filter(argv)
        self.ran.append(argv)
        if "--kill" in argv:
            self.rules_at_closing = list(self.rules)
        return Result(0, CLOSED, "") if "--kill" in argv else self.left

    def filter(self, argv: list[str]) -> Result:
        """The packet filter of this host, where it has one."""
        if self.trouble.rc:
            return self.trouble
        verb, chain, *rule = argv[3:]
        if verb == "-I":
            self.rules.insert(int(rule[0]) - 1, rule[1:])
        elif verb == "-D":
            self.rules.remove(rule)
        else:
            return Result(0, "".join(f"-A {chain} {shlex.join(each)}\n" for each in self.rules), "")
        return Result(0, "", "")


def view(*nodes: int, quorate: bool = True) -> View:
    return View(frozenset(nodes), quorate=quorate)


def follow(cluster: Answers, *seen: View, peers: dict[str, str] = PEERS, ports: str = "") -> list[str]:
    log = RecordingLog()
    Lost(peers, Isolation(ports, cluster, log), cluster, log).follow(lambda: iter(seen))
    return log.lines


def test_connections_stay_open_in_maintenance_mode() -> None:
    cluster = Answers(written(LOST, "maintenance-mode=true"))
    follow(cluster, view(1, 2), view(1), ports="25672")
    assert (cluster.ran, cluster.rules) == ([], [["-j", "ours"]])


def test_connections_to_a_lost_node_are_closed() -> None:
    cluster = Answers(written(LOST))
    assert follow(cluster, view(1, 2), view(1)) == ["INFO: 2 connections to n2, which was lost, are closed"]
    assert cluster.ran == [[*LOOK, "--kill", "dst", "10.0.0.2"], [*LOOK, "state", "established", "dst", "10.0.0.2"]]


@pytest.mark.parametrize(
    "seen",
    [
        [view(1), view(1, 2)],
        [view(1, 2), view(1, 2)],
        # Cut off itself, it is the one that will be fenced.
        [view(1, 2), view(1, quorate=False)],
        [view(1, 2), view(1, quorate=False), view(1, 2)],
    ],
    ids=["joined", "stays", "alone", "back"],
)
def test_no_other_connection_is(seen: list[View]) -> None:
    cluster = Answers(written(LOST))
    assert follow(cluster, *seen) == []
    assert cluster.ran == []


def test_who_has_no_address_keeps_them() -> None:
    cluster = Answers(written(LOST))
    assert follow(cluster, view(1, 2), view(1), peers={"n1": "10.0.0.1"}) == []
    assert cluster.ran == []


@pytest.mark.parametrize(
    ("left", "why"),
    [
        (Result(127, "", "ss: no such file or directory"), "ss: no such file or directory"),
        (Result(0, CLOSED, ""), "the kernel does not do it (CONFIG_INET_DIAG_DESTROY)"),
    ],
    ids=["no ss", "the kernel's own"],
)
def test_connections_that_stay_are_a_warning(left: Result, why: str) -> None:
    cluster = Answers(written(LOST))
    cluster.left = left
    said = follow(cluster, view(1, 2), view(1))
    assert said == [f"WARNING: the connections to n2 (10.0.0.2), which was lost, are not closed: {why}"]


def test_a_loss_that_could_not_be_dealt_with_is_when_corosync_tells_again() -> None:
    cluster, log = Answers(""), RecordingLog()
    lost = Lost(PEERS, Isolation("", cluster, log), cluster, log)
    lost.follow(lambda: iter([view(1, 2), view(1)]))
    lost.follow(lambda: iter([view(1)]))
    assert log.lines == ["ERROR: lost and returned nodes are not dealt with, and tried again: Connection refused"], (
        "said once"
    )
    cluster.text = written(LOST)
    lost.follow(lambda: iter([view(1)]))
    assert log.lines[1:] == ["INFO: 2 connections to n2, which was lost, are closed"]


def test_a_lost_node_is_kept_out_before_its_connections_are_closed_until_it_is_back() -> None:
    cluster = Answers(written(LOST))
    follow(cluster, view(1, 2), view(1), view(1, 2), ports="25672")
    refused, dropped, ours = cluster.rules_at_closing
    assert (refused[1], refused[-1]) == ("10.0.0.2", "tcp-reset")
    assert (dropped[1], dropped[-1]) == ("10.0.0.2", "DROP")
    assert cluster.rules == [ours]


@pytest.mark.parametrize(("back", "left"), [((1, 2), 1), ((1,), 3), ((1, 3), 3)])
def test_what_an_earlier_sentinel_has_left_goes_with_the_return_of_that_node(back: tuple[int, ...], left: int) -> None:
    cluster = Answers(written(LOST))
    follow(cluster, view(1, 2), view(1), ports="25672")
    follow(cluster, view(*back), ports="25672")
    assert len(cluster.rules) == left


def test_an_end_leaves_nothing_behind() -> None:
    cluster, log = Answers(written(LOST)), RecordingLog()
    lost = Lost(PEERS, Isolation("25672", cluster, log), cluster, log)
    lost.follow(lambda: iter([view(1, 2), view(1)]))
    lost.close()
    assert cluster.rules == [["-j", "ours"]]


def test_connections_are_closed_where_there_is_no_packet_filter() -> None:
    cluster = Answers(written(LOST))
    cluster.trouble = Result(127, "", "iptables: no such file or directory")
    assert follow(cluster, view(1, 2), view(1), ports="25672") == [
        "INFO: n2, which was lost, is not kept out of ports 25672: iptables: no such file or directory",
        "INFO: 2 connections to n2, which was lost, are closed",
    ]


def test_connections_are_closed_where_the_packet_filter_cannot_be_used() -> None:
    cluster = Answers(written(LOST))
    cluster.trouble = Result(4, "", "Permission denied")
    assert follow(cluster, view(1, 2), view(1), view(1, 2), view(1), ports="25672") == [
        "WARNING: returned nodes may be kept out for up to 60 s: Permission denied",
        *2
        * [
            "INFO: n2, which was lost, is not kept out of ports 25672: Permission denied",
            "INFO: 2 connections to n2, which was lost, are closed",
        ],
    ]


def test_a_return_that_could_not_be_dealt_with_is_a_little_later(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.lib.sentinel.lost_nodes.AGAIN", 0.05)
    cluster, log = Answers(written(LOST)), RecordingLog()
    lost = Lost(PEERS, Isolation("25672", cluster, log), cluster, log)
    lost.follow(lambda: iter([view(1, 2), view(1)]))
    cluster.trouble = Result(4, "", "Another app is currently holding the xtables lock")
    lost.follow(lambda: iter([view(1, 2)]))
    assert len(cluster.rules) == 3
    cluster.trouble = Result(0, "", "")
    until = time.monotonic() + 10
    while len(cluster.rules) > 1:
        assert time.monotonic() < until
        time.sleep(0.01)
    assert cluster.rules == [["-j", "ours"]]


def test_a_return_that_could_not_be_dealt_with_is_when_corosync_tells_again() -> None:
    cluster, log = Answers(written(LOST)), RecordingLog()
    lost = Lost(PEERS, Isolation("25672", cluster, log), cluster, log)
    lost.follow(lambda: iter([view(1, 2), view(1)]))
    cluster.trouble = Result(4, "", "Another app is currently holding the xtables lock")
    lost.follow(lambda: iter([view(1, 2)]))
    assert len(cluster.rules) == 3
    cluster.trouble = Result(0, "", "")
    lost.follow(lambda: iter([view(1, 2)]))
    assert cluster.rules == [["-j", "ours"]]


class Library:
    """Corosync's, which tells of *told* and ends then."""

    def __init__(self, *told: View) -> None:
        self.told = list(told)
        self.finalized = False

    def quorum_initialize(self, handle: Any, callbacks: Any, kind: Any) -> int:
        self.notify = callbacks._obj.notify
        return membership.OK

    def quorum_trackstart(self, handle: Any, flags: int) -> int:
        return membership.OK

    def quorum_dispatch(self, handle: Any, kind: int) -> int:
        if not self.told:
            return 2
        now = self.told.pop(0)
        self.notify(0, now.quorate, 7, len(now.nodes), (ctypes.c_uint32 * len(now.nodes))(*now.nodes))
        return membership.OK

    def quorum_finalize(self, handle: Any) -> int:
        self.finalized = True
        return membership.OK


def test_corosync_tells_of_every_change_until_it_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    library = Library(view(1, 2), view(2, quorate=False))
    monkeypatch.setattr(ctypes, "CDLL", lambda name: library)
    told: Iterator[View] = views()
    assert [(now.nodes, now.quorate) for now in (next(told), next(told))] == [({1, 2}, True), ({2}, False)]
    with pytest.raises(OSError, match="Corosync does not tell its members"):
        next(told)
    assert library.finalized


def test_a_machine_without_corosync_is_one_sentence() -> None:
    """Whether it has the library or not."""
    with pytest.raises(OSError, match=r"Corosync does not tell|libquorum"):
        next(views())
