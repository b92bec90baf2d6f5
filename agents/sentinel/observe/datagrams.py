"""The format of the sentinels' datagrams: a signature, followed by JSON, which may be compressed with zlib.

The signing key is derived from Corosync's key, which only root on a cluster node can read. Nothing is encrypted, and
the reasons are redacted. Times are sent as ages, so the clocks need not agree. A later version may append fields to any
list. A new step or request needs a new JSON key, because a sentinel discards a datagram with an unknown step or
request.
"""

from __future__ import annotations

import hmac
import json
import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorate.agents.common.engine import Confirmation, Request
from quorate.agents.sentinel.decide.reports import (
    NEVER,
    NOT_READY,
    READY,
    UNKNOWN,
    EscalationStep,
    InstanceReport,
    Lateness,
    MajorityFinding,
    Member,
    NodeReport,
    Penalty,
    ReadinessVerdict,
    StandIn,
    Target,
)

MAX_REASON = 240
"""The maximum length of a reason, in characters."""
_SIGNATURE_SIZE = 32


@dataclass(frozen=True)
class Stamp:
    """Identifies a datagram.

    *run* is a random name for the sending process, and *time* is the sender's monotonic time.
    """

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


def encode(key: bytes, datagram: Datagram, now: float, *, compress: bool = True) -> bytes:
    """Return the signed *datagram*. *now* is the monotonic time.

    An uncompressed datagram needs several IP fragments, and is lost if a link or a firewall drops one of them.
    """
    report = datagram.report
    message = {
        "node": datagram.node,
        # A sentinel of version 0.4.0 requires these two keys in a datagram.
        "time": 0,
        "votes": [],
        "stamp": [datagram.stamp.run, datagram.stamp.time],
        "echoes": {node: [stamp.run, stamp.time] for node, stamp in datagram.echoes.items()},
        "instances": {name: _encode_instance(instance, now) for name, instance in report.instances.items()},
        "lateness": [
            [node, service, request.name, address, *lateness]
            for (node, service, request, address), lateness in report.lateness.items()
        ],
        "hears": sorted(report.hears),
        "restriction": report.restriction,
        "steps": [_encode_finding(vote) for vote in report.votes],
        "penalties": [
            [_encode_finding(each.finding), each.length, round(each.until - now, 1)] for each in report.penalties
        ],
        "blocks": sorted(report.blocks),
        "pardons": sorted(report.pardons),
        "holds": sorted(report.holds),
        "stand_ins": {address: [each.node, each.holder] for address, each in report.stand_ins.items()},
        "connected": sorted(report.connected),
    }
    body = json.dumps(message, separators=(",", ":")).encode()
    if compress:
        body = zlib.compress(body)
    return _sign(key, body) + body


def decode(key: bytes, data: bytes, now: float) -> Datagram:
    """Return the datagram in *data*. Raises ValueError if it is forged or malformed, or *key* is empty."""
    if not key:
        raise ValueError("without a key, anyone can sign")
    body = data[_SIGNATURE_SIZE:]
    if not hmac.compare_digest(data[:_SIGNATURE_SIZE], _sign(key, body)):
        raise ValueError("wrong signature")
    try:
        message = json.loads(body if body.startswith(b"{") else zlib.decompress(body))
        return Datagram(
            node=str(message["node"]),
            stamp=_decode_stamp(message["stamp"]),
            echoes={node: _decode_stamp(stamp) for node, stamp in message.get("echoes", {}).items()},
            report=_decode_report(message, now),
        )
    except (AttributeError, LookupError, OverflowError, TypeError, RecursionError, zlib.error):
        raise ValueError("malformed") from None


def _sign(key: bytes, body: bytes) -> bytes:
    return hmac.digest(hmac.digest(key, b"quorate readiness", "sha256"), body, "sha256")


def _decode_stamp(fields: list[Any]) -> Stamp:
    run, time, *_ = fields
    return Stamp(str(run), float(time))


def _decode_report(message: Mapping[str, Any], now: float) -> NodeReport:
    return NodeReport(
        instances={name: _decode_instance(fields, now) for name, fields in message["instances"].items()},
        lateness={
            Target(str(node), str(service), Request[request], str(address)): Lateness(
                float(seconds), bool(is_current), float(alone)
            )
            for node, service, request, address, seconds, is_current, alone, *_ in message.get("lateness", ())
        },
        hears=frozenset(map(str, message["hears"])),
        restriction=str(message["restriction"]),
        votes=tuple(map(_decode_finding, message.get("steps", ()))),
        penalties=tuple(
            Penalty(finding=_decode_finding(finding), length=float(length), until=now + remaining, confirmed_at=now)
            for finding, length, remaining, *_ in message.get("penalties", ())
        ),
        blocks=frozenset(map(str, message.get("blocks", ()))),
        pardons=frozenset(map(str, message.get("pardons", ()))),
        holds=frozenset(map(str, message.get("holds", ()))),
        stand_ins={
            address: StandIn(node=str(node), holder=str(holder))
            for address, (node, holder, *_) in message.get("stand_ins", {}).items()
        },
        connected=frozenset(map(int, message["connected"])),
        is_older_version="lateness" not in message,
    )


def _encode_finding(finding: MajorityFinding) -> list[Any]:
    evidence = finding.evidence[: 2 * MAX_REASON]
    return [finding.node, finding.service, finding.step, finding.cause, evidence, finding.witnesses]


def _decode_finding(fields: list[Any]) -> MajorityFinding:
    node, service, step, cause, evidence, witnesses, *_ = fields
    return MajorityFinding(
        node=str(node),
        service=str(service),
        step=EscalationStep(step),
        cause=str(cause),
        evidence=str(evidence),
        witnesses=tuple(map(str, witnesses)),
    )


def _encode_instance(report: InstanceReport, now: float) -> list[Any]:
    return [
        report.agent,
        report.verdict.state,
        report.verdict.reason[:MAX_REASON],
        report.verdict.is_broken,
        report.withdrawn,
        None if report.ready_at == NEVER else round(now - report.ready_at, 3),
        report.port,
        report.writer,
        # Placeholders for two fields that a sentinel of version 0.4.0 still reads.
        False,
        None,
        report.scheme,
        _encode_member(report.member, now) if report.member else None,
    ]


def _decode_instance(fields: list[Any], now: float) -> InstanceReport:
    agent, state, reason, is_broken, withdrawn, age, port, writer, _, _, *newer = fields
    scheme, member, *_ = newer or ("", None)
    return InstanceReport(
        str(agent),
        ReadinessVerdict(state if state in (READY, NOT_READY) else UNKNOWN, str(reason), is_broken=bool(is_broken)),
        withdrawn=bool(withdrawn),
        ready_at=NEVER if age is None else now - age,
        port=port if isinstance(port, int) and port in range(65536) else 0,
        writer=writer if isinstance(writer, str) else None,
        scheme=str(scheme),
        member=_decode_member(member, now) if member else None,
    )


def _encode_member(member: Member, now: float) -> list[Any]:
    state = member.confirmation
    confirmation = state and [
        state.is_current,
        state.identity,
        state.task,
        state.clients_wait,
        state.detail[:MAX_REASON],
    ]
    age = round(now - member.since, 1)
    return [member.nodes, age, member.client_service, member.test_queue, confirmation, member.clients]


def _decode_member(fields: list[Any], now: float) -> Member:
    nodes, age, client_service, test_queue, confirmation, clients, *_ = fields
    return Member(
        nodes=tuple(map(str, nodes)),
        since=now - age,
        client_service=str(client_service),
        test_queue=str(test_queue),
        clients=int(clients),
        confirmation=_decode_confirmation(confirmation) if confirmation else None,
    )


def _decode_confirmation(fields: list[Any]) -> Confirmation:
    is_current, identity, task, clients_wait, detail, *_ = fields
    return Confirmation(
        is_current=bool(is_current),
        identity=str(identity),
        task=str(task),
        clients_wait=bool(clients_wait),
        detail=str(detail),
    )
