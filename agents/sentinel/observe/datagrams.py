"""The format of the sentinels' datagrams: a signature, followed by JSON.

The key derives from Corosync's, which only root on a cluster node can read. Nothing is encrypted, and the reasons are
redacted. Times are sent as ages, so the clocks need not agree. A later version may append fields to any list.
It needs a new key for a new step, path or cause, because a datagram with an unknown one is discarded.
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
    Failures,
    Finding,
    Member,
    NodeReport,
    Path,
    Probe,
    Reach,
    Report,
    StandIn,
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
        echoes: The last stamp that the sender has received from each peer.
    """

    node: str
    stamp: Stamp
    echoes: Mapping[str, Stamp]
    report: NodeReport


def encode(key: bytes, datagram: Datagram, now: float) -> bytes:
    """Return the signed *datagram*. *now* is the monotonic time."""
    report = datagram.report
    message = {
        "node": datagram.node,
        # Version 0.4.0 requires this key, and ignores its value.
        "time": 0,
        "stamp": [datagram.stamp.run, datagram.stamp.time],
        "echoes": {node: [stamp.run, stamp.time] for node, stamp in datagram.echoes.items()},
        "instances": {name: _encode_instance(instance, now) for name, instance in report.instances.items()},
        "probes": [
            [target.node, target.service, target.path, probe.reach, probe.seconds]
            for target, probe in report.probes.items()
        ],
        "loss": report.loss,
        "retransmissions": [[target.node, target.service, share] for target, share in report.retransmissions.items()],
        "holds": sorted(report.holds),
        "failures": [
            [target.node, target.service, each.port, each.through_holder, each.through_local, each.has_worked]
            for target, each in report.failures.items()
        ],
        "gateways": report.gateways,
        "stand_ins": {address: [each.node, each.holder] for address, each in report.stand_ins.items()},
        "hears": sorted(report.hears),
        "connected": sorted(report.connected),
        "starvation": round(report.starvation, 2),
        "restriction": report.restriction,
        "votes": [vars(vote) for vote in report.votes if vote.step != Step.CUT_OFF],
        "cut_offs": [vars(vote) for vote in report.votes if vote.step == Step.CUT_OFF],
        "blocks": report.blocks,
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
            stamp=_decode_stamp(message["stamp"]),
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
        retransmissions={
            Target(str(node), str(service), Path.CLUSTER): float(share)
            for node, service, share, *_ in message.get("retransmissions", ())
        },
        holds=frozenset(map(str, message.get("holds", ()))),
        failures={
            Target(str(node), str(address)): Failures(
                port=int(port),
                through_holder=int(through_holder),
                through_local=int(through_local),
                has_worked=bool(has_worked),
            )
            for node, address, port, through_holder, through_local, has_worked, *_ in message.get("failures", ())
        },
        gateways={subject: bool(answers) for subject, answers in message.get("gateways", {}).items()},
        stand_ins={
            address: StandIn(node=str(node), holder=str(holder))
            for address, (node, holder, *_) in message.get("stand_ins", {}).items()
        },
        hears=frozenset(map(str, message.get("hears", ()))),
        connected=frozenset(map(int, message.get("connected", ()))),
        starvation=float(message.get("starvation", 0)),
        restriction=str(message.get("restriction", "")),
        is_older_version="cut_offs" not in message,
        votes=tuple(map(decode_finding, (*message.get("votes", ()), *message.get("cut_offs", ())))),
        blocks=str(message.get("blocks", "")),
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
    agent, state, reason, fault, withdrawn, age, port, writer, is_steady, member, *_ = fields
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
    age = round(now - member.since, 1)
    wait = round(member.wait, 2)
    return [member.nodes, age, wait, member.leads_data, examination, member.can_be_cut_off, member.identity]


def _decode_member(fields: list[Any], now: float) -> Member:
    nodes, age, wait, leads_data, examination, *newer = fields
    # Version 0.4.0 sends neither of these.
    can_be_cut_off, identity, *_ = newer or (False, "")
    return Member(
        nodes=tuple(map(str, nodes)),
        since=now - age,
        wait=float(wait),
        leads_data=bool(leads_data),
        examination=_decode_examination(examination) if examination else None,
        can_be_cut_off=bool(can_be_cut_off),
        identity=str(identity),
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
