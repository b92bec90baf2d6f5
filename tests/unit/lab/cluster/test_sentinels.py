"""Parsing the sentinel's status, and switching between the sentinel and polling."""

from __future__ import annotations

import json
from typing import Any

import pytest

from quorate.admin.workstation.cluster_health import clones_of
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.host import Result
from tests.support.lab import sentinels
from tests.support.lab.fake_cluster import answer_healthy, crm_mon_xml, fake_cluster
from tests.support.lab.sentinels import FailureReport, Watch
from tests.support.remote import Call, FakeRemote

WATCHED = {
    "instance": "keystone",
    "agent": "keystone",
    "pid": 123,
    "state": "alive",
    "failed_checks": 0,
    "detail": "",
    "last_check": 0.4,
    "reports": 1,
}
STATUS: dict[str, Any] = {
    "version": 1,
    "pid": 99,
    "node": "n1",
    "since": 1790000000.5,
    "stalls": 2,
    "watched": [WATCHED, {**WATCHED, "instance": "haproxy", "agent": "", "last_check": None, "reports": 0}],
    "reports": [{"at": 1790000100.25, "instance": "keystone", "reason": "the process ended", "outcome": "reported"}],
    "reported": 1,
}


def primitive(name: str, provider: str, kind: str = "") -> str:
    return f'<primitive id="{name}" class="ocf" provider="{provider}" type="{kind or name}"/>'


def cib(*primitives: str) -> str:
    clones = "".join(f'<clone id="{text.split(chr(34))[1]}-clone">{text}</clone>' for text in primitives)
    return f"<cib><configuration><resources>{clones}</resources></configuration><status/></cib>"


POLLING_CIB = cib(primitive("keystone", "quorate"), primitive("haproxy", "heartbeat", "anything"))
SENTINEL_CIB = cib(
    primitive("keystone", "quorate"), primitive("haproxy", "heartbeat", "anything"), primitive("sentinel", "quorate")
)


# -- the status ------------------------------------------------------------------------------------------------------


def test_status_is_parsed() -> None:
    status = sentinels.parse_status(json.dumps(STATUS))
    assert status.node == "n1"
    assert status.pid == 99
    assert status.since == 1790000000.5
    assert status.stalls == 2
    assert status.reported == 1
    assert status.of("keystone") == Watch(
        instance="keystone",
        agent="keystone",
        pid=123,
        state="alive",
        failed_checks=0,
        detail="",
        last_check=0.4,
        reports=1,
    )
    assert status.of("haproxy") == Watch(
        instance="haproxy", agent="", pid=123, state="alive", failed_checks=0, detail="", last_check=None, reports=0
    )
    assert status.of("galera") is None
    assert status.reports == (FailureReport(1790000100.25, "keystone", "the process ended", "reported"),)


@pytest.mark.parametrize(
    "text", ["", "[]", "null", "pong", "{}", json.dumps({**STATUS, "watched": [1]}), json.dumps({**STATUS, "pid": "x"})]
)
def test_malformed_status_raises(text: str) -> None:
    with pytest.raises(Failed, match="invalid sentinel status"):
        sentinels.parse_status(text)


def test_unwatched_and_suspect_instances_are_reported() -> None:
    suspect = {**WATCHED, "state": "suspect", "detail": "connection refused"}
    status = sentinels.parse_status(json.dumps({**STATUS, "watched": [suspect]}))
    assert sentinels.unwatched(status, ["keystone", "galera"]) == [
        "node n1: the sentinel reports keystone as suspect (connection refused)",
        "node n1: the sentinel does not watch galera",
    ]
    assert sentinels.unwatched(sentinels.parse_status(json.dumps(STATUS)), ["keystone", "haproxy"]) == []


# -- switching --------------------------------------------------------------------------------------------------------


class Pacemaker:
    """The answers of three nodes whose sentinels watch everything as soon as the CIB contains them."""

    def __init__(self, xml: str = POLLING_CIB) -> None:
        self.xml = xml
        self.loaded: list[str] = []
        self.watching = True
        self.orphan_polls = 0
        self.remote = (
            answer_healthy(FakeRemote()).on("test").on("crm_mon", self._status).on([sentinels.PROGRAM], self._sentinel)
        )
        self.remote.on("cibadmin --query", lambda call: self.xml).on("cibadmin --replace", self._replace)
        self.cluster = fake_cluster(self.remote)

    def _replace(self, call: Call) -> str:
        self.xml = f"<cib>{(call.stdin or b'').decode()}<status/></cib>"
        self.loaded.append(self.xml)
        return ""

    def _status(self, call: Call) -> str:
        """After its removal from the CIB, the sentinel stays active for ``orphan_polls`` calls."""
        started = [(clone, node) for clone in clones_of(self.xml) for node in self.remote.nodes]
        if sentinels.CLONE not in self.xml and self.orphan_polls:
            self.orphan_polls -= 1
            started.append((sentinels.CLONE, "n1"))
        return crm_mon_xml(self.remote.nodes, started)

    def _sentinel(self, call: Call) -> Result:
        if sentinels.CLONE not in self.xml or not self.watching:
            return Result(1, "", "there is no sentinel here\n")
        return Result(0, json.dumps({**STATUS, "node": call.node}), "")


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sentinels, "_POLL_INTERVAL", 0.01)
    monkeypatch.setattr(sentinels, "_SETTLE_DELAY", 0.0)
    monkeypatch.setattr(sentinels, "cib_xml", lambda lab, sentinel: SENTINEL_CIB if sentinel else POLLING_CIB)


def test_loaded_adds_the_sentinel_and_restores_the_cib() -> None:
    pacemaker = Pacemaker()
    pacemaker.orphan_polls = 2
    with sentinels.loaded(pacemaker.cluster):
        assert pacemaker.xml == SENTINEL_CIB
    assert pacemaker.loaded == [SENTINEL_CIB, POLLING_CIB]
    assert pacemaker.orphan_polls == 0, "must wait until the sentinel has stopped"
    changes = [call.argv[1] for call in pacemaker.remote.calls if {"--replace", "--cleanup"} & set(call.argv)]
    assert changes == ["--replace", "--cleanup", "--replace", "--cleanup"]


def test_cib_is_restored_after_an_exception() -> None:
    pacemaker = Pacemaker()
    with pytest.raises(ZeroDivisionError), sentinels.loaded(pacemaker.cluster):
        raise ZeroDivisionError
    assert pacemaker.xml == POLLING_CIB


def test_cib_is_restored_if_the_sentinel_does_not_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sentinels, "_WATCH_TIMEOUT", 0.05)
    pacemaker = Pacemaker()
    pacemaker.watching = False
    with (
        pytest.raises(Failed, match=r"node n1: cannot read the sentinel status: there is no sentinel here"),
        sentinels.loaded(pacemaker.cluster),
    ):
        pytest.fail("the block must not run")
    assert pacemaker.xml == POLLING_CIB


def test_loaded_changes_nothing_if_the_sentinel_is_configured() -> None:
    pacemaker = Pacemaker(SENTINEL_CIB)
    with sentinels.loaded(pacemaker.cluster):
        pass
    assert pacemaker.loaded == []


def test_other_agents_are_not_replaced() -> None:
    xml = cib(primitive("keystone", "heartbeat", "anything"), primitive("web", "heartbeat", "apache"))
    assert sentinels.conflicts(POLLING_CIB, SENTINEL_CIB) == []
    assert sentinels.conflicts(xml, SENTINEL_CIB) == [
        "keystone is run by ocf:heartbeat:anything, not by ocf:quorate:keystone",
        "web is run by ocf:heartbeat:apache, but is missing from the new CIB",
    ]
    pacemaker = Pacemaker(xml)
    with pytest.raises(Problem, match="cannot switch the sentinel"), sentinels.loaded(pacemaker.cluster):
        pytest.fail("it must not get here")
    assert pacemaker.loaded == []


def test_nodes_without_the_sentinel_program_are_rejected() -> None:
    pacemaker = Pacemaker()
    pacemaker.remote.on("test", Result(1, "", ""))
    with (
        pytest.raises(Problem, match=r"node n1 has no /usr/sbin/quorate-sentinel: run `quorate lab up"),
        sentinels.loaded(pacemaker.cluster),
    ):
        pytest.fail("it must not get here")
    assert pacemaker.loaded == []


@pytest.mark.parametrize(("initial", "loads"), [(SENTINEL_CIB, [POLLING_CIB, SENTINEL_CIB]), (POLLING_CIB, [])])
def test_polling_removes_the_sentinel_and_restores_the_cib(initial: str, loads: list[str]) -> None:
    pacemaker = Pacemaker(initial)
    with sentinels.polling(pacemaker.cluster):
        assert pacemaker.xml == POLLING_CIB
    assert pacemaker.loaded == loads
