"""Parsing the sentinel's status, and switching between the sentinel and polling."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import pytest

from quorate.admin.cluster_health import Health
from quorate.lab.cluster import sentinels
from quorate.lab.cluster.sentinels import FailureReport, Watch
from quorate.lab.services import SERVICES
from quorate.lib.cluster.crm_mon import Instance
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.host import Result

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
    assert (status.node, status.pid, status.since, status.stalls, status.reported) == ("n1", 99, 1790000000.5, 2, 1)
    assert status.of("keystone") == Watch("keystone", "keystone", 123, "alive", 0, "", 0.4, 1)
    assert status.of("haproxy") == Watch("haproxy", "", 123, "alive", 0, "", None, 0)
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


class Layout:
    subnet = "172.30.77.0/24"


class FakeLab:
    """A three-node lab whose sentinels watch everything as soon as the CIB contains them."""

    name = "double"
    nodes = ("n1", "n2", "n3")
    layout = Layout()

    def __init__(self, xml: str = POLLING_CIB) -> None:
        self.xml = xml
        self.loaded: list[str] = []
        self.cleaned = 0
        self.calls: list[str] = []
        self.program = True
        self.watching = True
        self.orphan_polls = 0

    def cib(self) -> str:
        return self.xml

    def reset_cib(self, xml: str) -> None:
        self.xml = xml
        self.loaded.append(xml)
        self.calls.append("load")

    def clones(self) -> dict[str, int]:
        return {service.clone: 0 for service in SERVICES if f'"{service.clone}"' in self.xml}

    def cleanup(self) -> None:
        self.cleaned += 1
        self.calls.append("cleanup")

    def wait_healthy(self, deadline: float) -> float:
        return 0.0

    def health(self) -> Health:
        """Report an orphaned sentinel for the next ``orphan_polls`` calls."""
        self.orphan_polls -= 1
        orphans = (Instance("sentinel", "", "n1", "Started", False, False, ""),) if self.orphan_polls >= 0 else ()
        return Health("n1", True, (), orphans, ())

    def exec(self, node: str, argv: Sequence[str], *, timeout: float, check: bool) -> Result:
        if argv[0] == "test":
            return Result(0 if self.program else 1, "", "")
        if '"sentinel-clone"' not in self.xml or not self.watching:
            return Result(1, "", "there is no sentinel here\n")
        return Result(0, json.dumps({**STATUS, "node": node}), "")


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sentinels, "_POLL_INTERVAL", 0.01)
    monkeypatch.setattr(sentinels, "_SETTLE_DELAY", 0.0)
    monkeypatch.setattr(sentinels, "cib_xml", lambda lab, sentinel: SENTINEL_CIB if sentinel else POLLING_CIB)


@contextmanager
def loaded(lab: FakeLab) -> Iterator[None]:
    with sentinels.loaded(lab):  # type: ignore[arg-type]
        yield


def test_loaded_adds_the_sentinel_and_restores_the_cib() -> None:
    lab = FakeLab()
    lab.orphan_polls = 2
    with loaded(lab):
        assert lab.xml == SENTINEL_CIB
    assert lab.loaded == [SENTINEL_CIB, POLLING_CIB]
    assert lab.orphan_polls < 0, "must wait until the sentinel has stopped"
    assert lab.cleaned == 2
    assert lab.calls == ["load", "cleanup", "load", "cleanup"]


def test_cib_is_restored_after_an_exception() -> None:
    lab = FakeLab()
    with pytest.raises(ZeroDivisionError), loaded(lab):
        raise ZeroDivisionError
    assert lab.xml == POLLING_CIB


def test_cib_is_restored_if_the_sentinel_does_not_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sentinels, "_WATCH_TIMEOUT", 0.05)
    lab = FakeLab()
    lab.watching = False
    with (
        pytest.raises(Failed, match=r"node n1: cannot read the sentinel status: there is no sentinel here"),
        loaded(lab),
    ):
        pytest.fail("the block must not run")
    assert lab.xml == POLLING_CIB


def test_loaded_changes_nothing_if_the_sentinel_is_configured() -> None:
    lab = FakeLab(SENTINEL_CIB)
    with loaded(lab):
        pass
    assert lab.loaded == []


def test_other_agents_are_not_replaced() -> None:
    xml = cib(primitive("keystone", "heartbeat", "anything"), primitive("web", "heartbeat", "apache"))
    assert sentinels.conflicts(POLLING_CIB, SENTINEL_CIB) == []
    assert sentinels.conflicts(xml, SENTINEL_CIB) == [
        "keystone is run by ocf:heartbeat:anything, not by ocf:quorate:keystone",
        "web is run by ocf:heartbeat:apache, but is missing from the new CIB",
    ]
    lab = FakeLab(xml)
    with pytest.raises(Problem, match="cannot switch the sentinel"), loaded(lab):
        pytest.fail("it must not get here")
    assert lab.loaded == []


def test_nodes_without_the_sentinel_program_are_rejected() -> None:
    lab = FakeLab()
    lab.program = False
    with pytest.raises(Problem, match=r"node n1 has no /usr/sbin/quorate-sentinel: run `quorate lab up"), loaded(lab):
        pytest.fail("it must not get here")
    assert lab.loaded == []


@pytest.mark.parametrize(("initial", "loads"), [(SENTINEL_CIB, [POLLING_CIB, SENTINEL_CIB]), (POLLING_CIB, [])])
def test_polling_removes_the_sentinel_and_restores_the_cib(initial: str, loads: list[str]) -> None:
    lab = FakeLab(initial)
    with sentinels.polling(lab):  # type: ignore[arg-type]
        assert lab.xml == POLLING_CIB
    assert lab.loaded == loads
