"""Decide which nodes the floating addresses must leave, because their clients fail there.

Nobody can send a request through an address on a node that no longer has it. So that node is banned for a time.

Invariants:
    1. A ban needs a majority: either its requests fail through the holder and not through its own proxies, or it
       reaches the gateway that the banned node has lost.
    2. If requests have not worked on the next holder for FIRST_BAN, the cause is shared or follows the clients. That
       node is not banned before the first ban has ended.
    3. A ban that closely follows another lasts twice as long. So a lasting cause moves the address ever more rarely.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from quorate.agents.sentinel.decide.evidence import CONTRAST, is_majority
from quorate.agents.sentinel.decide.reports import Failures, Finding, Situation, Step, Target
from quorate.lib.ocf.symptoms import Cause

REQUEST_INTERVAL = 0.25
"""Seconds between two requests through one address while they fail. Otherwise it is twice that."""
WINDOW = 8.0
"""Seconds for which a request counts."""
BAD_REQUESTS = 6
"""The number of failed requests within WINDOW from which a listener stands out."""
FIRST_BAN = 30.0
"""Seconds. This is also the time after a ban within which the next one is a relapse."""
LONGEST_BAN = 3600.0


@dataclass(frozen=True, kw_only=True)
class Ban:
    """The *finding* holds for *length* seconds after its last evidence, which is *until* that monotonic time."""

    finding: Finding
    length: float
    until: float


def updated(situation: Situation, previous: Mapping[str, Ban]) -> dict[str, Ban]:
    """Return the last ban for each address, and for each node's gateway."""
    now = situation.now
    bans = {subject: ban for subject, ban in previous.items() if now < ban.until + FIRST_BAN}
    for finding, has_worked in _failing_holders(situation):
        bans[finding.service] = _next_ban(bans.get(finding.service), finding, now, has_worked=has_worked)
    for finding in _lost_gateways(situation):
        subject = f"{finding.service} on {finding.node}"
        bans[subject] = _next_ban(bans.get(subject), finding, now, has_worked=True)
    return bans


def _next_ban(last: Ban | None, finding: Finding, now: float, *, has_worked: bool) -> Ban:
    if last is None:
        return Ban(finding=finding, length=FIRST_BAN, until=now + FIRST_BAN)
    if now < last.until and last.finding.node == finding.node:
        return replace(last, until=now + last.length)
    if now < last.until and not has_worked:
        return last
    length = min(2 * last.length, LONGEST_BAN)
    return Ban(finding=finding, length=length, until=now + length)


def findings(bans: Mapping[str, Ban], now: float) -> list[Finding]:
    """Return the findings of the *bans* that are in force."""
    return [ban.finding for ban in bans.values() if now < ban.until]


def holder_of(situation: Situation, address: str) -> str:
    """Return the node that has *address*, or "" unless there is exactly one. A silent node may since have lost it."""
    holders = [node for node, report in situation.reports.items() if address in report.holds]
    holders = holders or [node for node, report in situation.silent.items() if address in report.holds]
    return holders[0] if len(holders) == 1 else ""


def _failing_holders(situation: Situation) -> Iterator[tuple[Finding, bool]]:
    """Yield each finding, and whether requests had worked on that holder before."""
    witnessed: dict[Target, dict[str, Failures]] = {}
    for witness, report in situation.reports.items():
        for target, failures in report.failures.items():
            if witness != target.node and failures.through_holder >= max(
                BAD_REQUESTS, CONTRAST * failures.through_local
            ):
                witnessed.setdefault(target, {})[witness] = failures
    for target, witnesses in sorted(witnessed.items()):
        if is_majority(witnesses, situation.nodes):
            ports = " and ".join(map(str, sorted({each.port for each in witnesses.values()})))
            evidence = f"Requests to port {ports} fail or are late, but not those through the other nodes' proxies"
            yield _finding(target, evidence, tuple(witnesses)), all(each.has_worked for each in witnesses.values())


def _lost_gateways(situation: Situation) -> Iterator[Finding]:
    for node, report in sorted(situation.reports.items()):
        for subject, answers in report.gateways.items():
            witnesses = tuple(name for name, other in situation.reports.items() if other.gateways.get(subject))
            if not answers and is_majority(witnesses, situation.nodes):
                yield _finding(Target(node, subject), f"It alone cannot reach the {subject}", witnesses)


def _finding(target: Target, evidence: str, witnesses: tuple[str, ...]) -> Finding:
    return Finding(
        node=target.node,
        service=target.service,
        step=Step.WITHDRAW,
        cause=Cause.UNREACHABLE,
        evidence=evidence,
        witnesses=tuple(sorted(witnesses)),
    )
