"""The format of the sentinels' datagrams: a signature, followed by JSON.

The key derives from Corosync's, which only root on a cluster node can read. Nothing is encrypted, and the reasons are
redacted. Times are sent as ages, so the clocks need not agree. A later version may append fields to any list.
"""

from __future__ import annotations

import hmac
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorate.agents.sentinel.decide.reports import (
    NEVER,
    NOT_READY,
    READY,
    UNKNOWN,
    Finding,
    Member,
    NodeReport,
    Path,
    Probe,
    Reach,
    Report,
    Step,
    Target,
    Verdict,
)
from quorate.lib.ocf.symptoms import Cause, Examination, Symptom

MAX_REASON = 240
"""Characters."""
_SIGNATURE_SIZE = 32


@dataclass(frozen=True)
class Stamp:
    """Identifies a datagram by a random name for the *run* of its sentinel, and by that node's monotonic *time*."""

    run: str
    time: float


@dataclass(frozen=True, kw_only=True)
class Datagram:
    """The *report* of *node*.

    Attributes:
        unix_time: When it was sent. Version 0.3 has only this against a replay.
        stamp: None from version 0.3.
        echoes: The last stamp that the sender has received from each peer.
    """

    node: str
    unix_time: float
    stamp: Stamp | None
    echoes: Mapping[str, Stamp]
    report: NodeReport


def encode(key: bytes, datagram: Datagram, now: float) -> bytes:
    """Return the signed *datagram*. *now* is the monotonic time."""
    report = datagram.report
    message = {
        "node": datagram.node,
        "time": datagram.unix_time,
        "stamp": [datagram.stamp.run, datagram.stamp.time] if datagram.stamp else None,
        "echoes": {node: [stamp.run, stamp.time] for node, stamp in datagram.echoes.items()},
        "instances": {name: _encode_instance(instance, now) for name, instance in report.instances.items()},
        "probes": [
            [target.node, target.service, target.path, probe.reach, probe.seconds]
            for target, probe in report.probes.items()
        ],
        "loss": report.loss,
        "hears": sorted(report.hears),
        "connected": sorted(report.connected),
        "starvation": round(report.starvation, 2),
        "restriction": report.restriction,
        "votes": [vars(vote) for vote in report.votes],
        "exclusion": vars(report.exclusion) if report.exclusion else None,
    }
    body = json.dumps(message, separators=(",", ":")).encode()
    return _sign(key, body) + body


def decode(key: bytes, data: bytes, now: float) -> Datagram:
    """Return the datagram in *data*. Raises ValueError if it is forged or malformed."""
    body = data[_SIGNATURE_SIZE:]
    if not hmac.compare_digest(data[:_SIGNATURE_SIZE], _sign(key, body)):
        raise ValueError("wrong signature")
    try:
        message = json.loads(body)
        return Datagram(
            node=str(message["node"]),
            unix_time=float(message["time"]),
            stamp=_decode_stamp(message["stamp"]) if message.get("stamp") else None,
            echoes={node: _decode_stamp(stamp) for node, stamp in message.get("echoes", {}).items()},
            report=_decode_report(message, now),
        )
    except (AttributeError, LookupError, OverflowError, TypeError, RecursionError):
        raise ValueError("malformed") from None


def decode_finding(fields: Mapping[str, Any]) -> Finding:
    """Return the finding with these JSON *fields*. Raises KeyError, TypeError or ValueError."""
    return Finding(
        node=str(fields["node"]),
        service=str(fields["service"]),
        step=Step(fields["step"]),
        cause=Cause(fields["cause"]),
        evidence=str(fields["evidence"]),
        witnesses=tuple(map(str, fields["witnesses"])),
    )


def _sign(key: bytes, body: bytes) -> bytes:
    return hmac.digest(hmac.digest(key, b"quorate readiness", "sha256"), body, "sha256")


def _decode_stamp(fields: list[Any]) -> Stamp:
    run, time, *_ = fields
    return Stamp(str(run), float(time))


def _decode_report(message: Mapping[str, Any], now: float) -> NodeReport:
    probes = {}
    for node, service, path, reach, seconds, *_ in message.get("probes", ()):
        target = Target(str(node), str(service), Path(path))
        probes[target] = Probe(Reach(reach), None if seconds is None else float(seconds))
    return NodeReport(
        instances={name: _decode_instance(fields, now) for name, fields in message["instances"].items()},
        probes=probes,
        loss={node: float(share) for node, share in message.get("loss", {}).items()},
        hears=frozenset(map(str, message.get("hears", ()))),
        connected=frozenset(map(int, message.get("connected", ()))),
        starvation=float(message.get("starvation", 0)),
        restriction=str(message.get("restriction", "")),
        is_older_version="votes" not in message,
        votes=tuple(map(decode_finding, message.get("votes", ()))),
        exclusion=decode_finding(message["exclusion"]) if message.get("exclusion") else None,
    )


def _encode_instance(report: Report, now: float) -> list[Any]:
    return [
        report.agent,
        report.verdict.state,
        report.verdict.reason[:MAX_REASON],
        Cause.BROKEN if report.verdict.is_broken else "",
        report.withdrawn,
        None if report.ready_at == NEVER else round(now - report.ready_at, 3),
        report.port,
        report.writer,
        report.is_steady,
        _encode_member(report.member, now) if report.member else None,
    ]


def _decode_instance(fields: list[Any], now: float) -> Report:
    agent, state, reason, fault, withdrawn, age, port, writer, *newer = fields
    # Version 0.3 sends neither of these.
    is_steady, member, *_ = (*newer, None, None)
    return Report(
        str(agent),
        Verdict(state if state in (READY, NOT_READY) else UNKNOWN, str(reason), is_broken=bool(fault)),
        withdrawn=bool(withdrawn),
        ready_at=NEVER if age is None else now - age,
        port=port if isinstance(port, int) and port in range(65536) else 0,
        writer=writer if isinstance(writer, str) else None,
        is_steady=bool(is_steady),
        member=_decode_member(member, now) if member else None,
    )


def _encode_member(member: Member, now: float) -> list[Any]:
    examination = _encode_examination(member.examination) if member.examination else None
    return [member.nodes, round(now - member.since, 1), round(member.wait, 2), member.leads_data, examination]


def _decode_member(fields: list[Any], now: float) -> Member:
    nodes, age, wait, leads_data, examination, *_ = fields
    return Member(
        nodes=tuple(map(str, nodes)),
        since=now - age,
        wait=float(wait),
        leads_data=bool(leads_data),
        examination=_decode_examination(examination) if examination else None,
    )


def _encode_examination(examination: Examination) -> list[Any]:
    symptoms = [[each.cause, each.evidence[:MAX_REASON], round(each.severity, 2)] for each in examination.symptoms]
    return [examination.is_current, examination.task, symptoms]


def _decode_examination(fields: list[Any]) -> Examination:
    is_current, task, symptoms, *_ = fields
    return Examination(
        is_current=bool(is_current),
        task=str(task),
        symptoms=tuple(Symptom(Cause(cause), str(text), float(severity)) for cause, text, severity, *_ in symptoms),
    )
