"""The sentinel's status as a table and as metrics."""

from __future__ import annotations

from quorate.agents.capacity import Kind, Reading, Unmeasured
from quorate.agents.sentinel.metrics import Metrics
from quorate.agents.sentinel.status import table

GALERA = {"agent": "galera", "state": "ready", "reason": "", "withdrawn": False}
READINESS = {
    "n1": {
        "a": {"agent": "keystone", "state": "not ready", "reason": "answered 500", "withdrawn": True, "gauges": {}},
        "b": {**GALERA, "gauges": {"galera_cluster_size": 3}},
    },
    "n2": {"b": GALERA},
}


def watched(instance: str, agent: str, pid: int, state: str, **fields: object) -> dict[str, object]:
    defaults = {"failed_checks": 0, "detail": "", "last_check": 2.5, "reports": 0}
    return {"instance": instance, "agent": agent, "pid": pid, "state": state} | defaults | fields


def sample_status() -> dict[str, object]:
    return {
        "version": 1,
        "pid": 77,
        "node": "n1",
        "since": 900.0,
        "stalls": 0,
        "watched": [
            watched("a", "keystone", 100, "suspect", failed_checks=1, detail="answered 500"),
            watched("b", "galera", 200, "failed", last_check=None, reports=1),
            watched("proxy", "", 300, "alive"),
        ],
        "reports": [{"at": 1000.0, "instance": "b", "reason": "main process exited", "outcome": "reported"}],
        "reported": 1,
        "readiness": READINESS,
    }


def test_the_table() -> None:
    lines = table(sample_status()).splitlines()
    assert lines[0].startswith("sentinel on n1: pid 77, since ")
    assert lines[0].endswith(", 1 failures reported, 0 stalls")
    assert " ".join(lines[1].split()) == "INSTANCE AGENT PID STATE FAILED CHECKS LAST CHECK REPORTS DETAIL"
    assert lines[2].split() == ["a", "keystone", "100", "suspect", "1", "2.5", "s", "ago", "0", "answered", "500"]
    assert lines[4].split()[:2] == ["proxy", "-"]
    assert lines[6:10] == [
        "INSTANCE  NODE  READINESS  TRAFFIC     REASON",
        "a         n1    not ready  withdrawn   answered 500",
        "b         n1    ready      in service",
        "b         n2    ready      in service",
    ]
    assert lines[11].endswith("b: main process exited (reported)")


def test_empty_table() -> None:
    text = table(sample_status() | {"node": "", "watched": [], "reports": [], "readiness": {}})
    assert "(unknown node)" in text
    assert text.endswith("\nno resources are being watched\n")


def test_the_metrics() -> None:
    shared = Reading(Kind.CERTIFICATE, 1900000000.0, "/etc/a.pem")
    readings = [shared, shared, Reading(Kind.BACKUP, 5), Unmeasured(Kind.DISK, "b", "gone")]
    text = Metrics(
        status=sample_status(), report_counts={"a": 0, "b": 1, "gone": 4, "proxy": 0}, readings=readings
    ).render()
    samples = [line for line in text.splitlines() if not line.startswith(("#", "quorate_cause"))]
    assert samples == [
        'quorate_sentinel_watched{resource="a",state="suspect"} 1.0',
        'quorate_sentinel_watched{resource="b",state="failed"} 1.0',
        'quorate_sentinel_watched{resource="proxy",state="alive"} 1.0',
        'quorate_sentinel_reports_total{resource="a"} 0.0',
        'quorate_sentinel_reports_total{resource="b"} 1.0',
        'quorate_sentinel_reports_total{resource="gone"} 4.0',
        'quorate_sentinel_reports_total{resource="proxy"} 0.0',
        "quorate_sentinel_stalls_total 0.0",
        'quorate_sentinel_last_check_seconds{resource="a"} 2.5',
        'quorate_sentinel_last_check_seconds{resource="proxy"} 2.5',
        'quorate_sentinel_readiness{resource="a",state="not ready"} 1.0',
        'quorate_sentinel_readiness{resource="b",state="ready"} 1.0',
        'quorate_sentinel_withdrawn{resource="a"} 1.0',
        'quorate_sentinel_withdrawn{resource="b"} 0.0',
        'quorate_galera_cluster_size{resource="b"} 3.0',
        'quorate_certificate_expiry_timestamp_seconds{path="/etc/a.pem"} 1.9e+09',
        "quorate_last_backup_timestamp_seconds 5.0",
        'quorate_unmeasured{kind="disk",resource="b"} 1.0',
    ]
    assert text.endswith("\n")


def test_labels_are_escaped() -> None:
    status = {**sample_status(), "watched": []}
    assert 'resource="a\\"b\\\\c\\n"' in Metrics(status=status, report_counts={'a"b\\c\n': 1}, readings=[]).render()


def test_a_peers_reason_can_neither_drive_the_terminal_nor_add_a_line() -> None:
    status = {**sample_status(), "readiness": {"n2": {"b": {**GALERA, "reason": "a\x1b[2Jb\nc\ud800d"}}}}
    assert "in service  a [2Jb c d\n" in table(status)


def test_table_shows_findings_and_decisions() -> None:
    stop = {"node": "n3", "service": "galera", "step": "stop", "evidence": "Slow", "witnesses": ["n1", "n2"]}
    eviction = stop | {"service": "", "step": "evict", "at": 0, "undo": "Reboot it"}
    majority = {
        "findings": [stop | {"obstacle": "n2 is sick too"}],
        "decisions": [eviction | {"is_open": False}, eviction | {"is_open": True}],
    }
    text = table(sample_status() | {"majority": majority})
    assert "due: stop galera on n3, by n1 and n2: Slow. Only reported, because n2 is sick too\n" in text
    assert "evict n3, by n1 and n2: Slow. It is back\n" in text
    assert "evict n3, by n1 and n2: Slow. Reboot it\n" in text
