"""Say in plain words whether a cluster passed, and what probably made a scenario fail."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence

from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.checkers.failover import GOAL
from quorate.lab.checkers.recovery import FencingChecker, Recovery
from quorate.lab.logs.events import FAILED, FENCING
from quorate.lab.report.formatting import count, duration, listed, seconds
from quorate.lab.report.model import PLACEMENT, Entry, Report, Weakness, WorkloadStats
from quorate.lab.workloads.rpc import STOCK_RPC

_SERVICES = {"queue": "rabbitmq", "rpc": "rabbitmq", "sql": "galera"}
"""The service of each workload, by the prefix of the workload's name.

The other workloads are named after their service.
"""
_VIOLATIONS = {
    "rabbitmq": "The queue had no synchronised replica, or a broker confirmed messages while it was cut off. Check "
    "the queue type, the ha-mode policy and cluster_partition_handling.",
    "galera": "With Galera, a server accepted writes outside the cluster, or the cluster started again from a server "
    "that did not have the newest data. Check how the resource agent chooses the bootstrap node. With NDB, a failure "
    "of most data nodes loses the commits since the last global checkpoint, unless ndb-commits is durable.",
    "keystone": "The nodes have different Fernet keys, clocks or caches.",
    "nova-api": "The API servers read from database servers that have different data.",
}


def conclusion(report: Report) -> str:
    """Return a few lines: whether the cluster passed, why it did not, and the worst effects on its clients."""
    entries = report.entries
    reasons = []
    failed = [
        entry.name for entry in entries if not entry.expected and (entry.value == INVALID or _failed_fencing(entry))
    ]
    known = [entry.name for entry in entries if entry.known_failure]
    if new := [name for name in failed if name not in known]:
        reasons.append(f"It failed {listed(new)}.")
    if known:
        reasons.append(f"It has {count(len(known), 'known failure')}: {listed(known)}.")
    if unproven := [entry.name for entry in entries if not entry.expected and entry.name not in failed]:
        reasons.append(f"Inconclusive: {listed(unproven)}.")
    if report.weaknesses:
        reasons.append(f"Its configuration has {count(len(report.weaknesses), 'weak point')}.")
    if report.unfinished:
        reasons.append(f"The run ended early, with {count(len(report.unfinished), 'scenario')} still to go.")
    verdict = "The cluster passed."
    if reasons:
        verdict = "The cluster did not pass." if failed or report.weaknesses else "The result is unknown."
    sentences = [" ".join([verdict, *reasons]), _recoveries(entries)]
    # A scenario with an unknown verdict may not have checked its writes.
    checked = count(sum(entry.written for entry in entries if entry.value != UNKNOWN), "acknowledged write")
    if any(entry.lost is not None and entry.value != UNKNOWN for entry in entries):
        sentences.append(f"Of {checked} that were checked, it lost {sum(entry.lost or 0 for entry in entries):,}.")
    sentences += _failover_times(entries)
    if with_reboots := [entry.name for entry in entries if entry.rebooted]:
        reboots = count(sum(entry.reboots or 0 for entry in entries), "reboot")
        sentences.append(f"It had {reboots} of a node, in {listed(with_reboots)}.")
    if report.skipped:
        sentences.append(f"This does not cover the {count(len(report.skipped), 'skipped scenario')}.")
    return "\n".join(filter(None, [*sentences, report.header.peer_note]))


def _failover_times(entries: Sequence[Entry]) -> Iterator[str]:
    """Yield one line about the failover times for each time limit that the scenarios have.

    Then yield lines about the goal, return times and stray errors.
    """
    measured = [entry for entry in entries if entry.judged]
    for limit in sorted({entry.limit for entry in measured}, key=lambda limit: limit or math.inf):
        yield _within_limit([entry for entry in measured if entry.limit == limit], limit)
    if above := [f"{entry.name} ({duration(entry.failover_time)})" for entry in measured if entry.misses_goal]:
        yield f"Within the limit, but above the goal of {GOAL:g} s: {listed(above)}."
    workloads = [(stats, entry) for entry in measured for stats in entry.judged]
    if returns := [(stats.return_time, stats.workload, entry.name) for stats, entry in workloads if stats.return_time]:
        longest, workload, name = max(returns)
        if math.isinf(longest):
            yield f"Requests were still bad at the end of {name} ({workload})."
        else:
            yield f"The longest return time was {duration(longest)} ({workload} after {name})."
    elif workloads:
        yield "No return of a node or an instance interrupted the clients."
    if strays := sum(stats.stray for stats, _ in workloads):
        yield f"It had {count(strays, 'stray error')}."
    stock = [stats for entry in entries for stats in entry.workloads if stats.workload == STOCK_RPC and stats.judged]
    if stock:
        longest = max(stats.failover_time for stats in stock)
        result = "did not fail over" if math.isinf(longest) else f"needed up to {duration(longest)}"
        yield f"RPC clients with stock settings {result}."


def _within_limit(entries: Sequence[Entry], limit: float | None) -> str:
    """Describe the failover times of *entries*, which have the same *limit* in seconds."""
    sentences = []
    if never := [entry.name for entry in entries if entry.failover_time == math.inf]:
        sentences.append(f"Clients did not fail over in {listed(never)}.")
    times = [
        (stats.failover_time, stats.workload, entry.name)
        for entry in entries
        if entry.name not in never
        for stats in entry.judged
    ]
    if times:
        longest, workload, name = max(times)
        where = f" ({workload} during {name})" if longest else ""
        sentences.append(f"The longest {'other ' if never else ''}failover time was {duration(longest)}{where}.")
    if limit is None:
        sentences.append(f"That is for {count(len(entries), 'fault')} without a limit.")
    else:
        sentences.append(f"The limit is {limit:g} s.")
    return " ".join(sentences)


def _recoveries(entries: Sequence[Entry]) -> str:
    """Return sentences that say from how many faults the cluster recovered.

    A run that ended before the recovery's timeout, as after Ctrl-C, does not count as a failed recovery.
    """
    injected = [entry for entry in entries if entry.injected]
    unknown = [entry.name for entry in injected if entry.all_recovered_s is None and entry.value == UNKNOWN]
    sentences = []
    if judged := len(injected) - len(unknown):
        recovered = sum(entry.all_recovered_s is not None for entry in injected)
        sentences.append(f"It recovered from {recovered} of {count(judged, 'fault')}.")
    if unknown:
        sentences.append(f"It is unknown whether it recovered from {listed(unknown)}.")
    return " ".join(sentences) or "No fault was injected."


def by_reason(skipped: Mapping[str, str]) -> dict[str, str]:
    """Map each reason in *skipped* to the list of its scenarios."""
    return {reason: listed([name for name in skipped if skipped[name] == reason]) for reason in skipped.values()}


def likely_cause(entry: Entry, weaknesses: Sequence[Weakness] = (), peer: str = "") -> str:
    """Return the best explanation of an unexpected verdict. Direct evidence comes before guesses."""
    if fencing := _failed_fencing(entry):
        return f"A fence device does not work: {fencing[-1]}. Test it with `stonith_admin --reboot NODE`."
    if not entry.injected:
        return f"The fault was not injected: {entry.error or 'no reason is recorded'}."
    if peer:
        return f"This is how the peer with {peer} behaves. Pacemaker is in maintenance mode while the fault lasts."
    return _cause_in_cluster(entry, weaknesses)


def _cause_in_cluster(entry: Entry, weaknesses: Sequence[Weakness]) -> str:
    bad = {verdict.checker: verdict for verdict in entry.verdicts if verdict.value != VALID}
    invalid = {name for name, verdict in bad.items() if verdict.value == INVALID}
    failures = [event for event in entry.events if event.kind == FAILED]
    workloads = [stats.workload for stats in entry.workloads]
    violated = [_service(name) for name in workloads if name in invalid]
    unavailable = [stats for stats in entry.workloads if Availability(stats.workload).name in invalid]
    interrupted = [_service(stats.workload) for stats in unavailable]
    subjects = {*violated, *interrupted, *(["fencing"] if FencingChecker().name in invalid else [])}
    if interrupted:
        subjects.add(PLACEMENT)
    if known := [weakness.message for weakness in weaknesses if weakness.subject in subjects]:
        return " ".join(known)
    if entry.known_failure:
        return entry.known_failure
    if guesses := [_VIOLATIONS[name] for name in dict.fromkeys(violated) if name in _VIOLATIONS]:
        return " ".join(guesses)
    if Recovery().name in invalid and entry.all_recovered_s is None:
        if failures:
            return (
                f"Pacemaker did not bring a resource back. The last failure was on {failures[-1].node}: "
                f"{failures[-1].text}. Check that service's log, and the resource's migration-threshold."
            )
        return "Pacemaker logged no failed action. A resource may lack a monitor, or a node does not rejoin at boot."
    if interrupted or Recovery().name in invalid:
        cause = _why_too_slow(entry, unavailable)
        if failing := [stats.workload for stats in unavailable if stats.failed_before_fault]:
            return f"Requests of {listed(failing)} already failed before the fault. Check the load first. {cause}"
        return cause
    return entry.error or "; ".join(verdict.message for verdict in bad.values()) or "No check failed."


def _why_too_slow(entry: Entry, unavailable: Sequence[WorkloadStats]) -> str:
    limit = entry.limit or math.inf
    if unavailable and all(stats.failover_time <= limit < stats.return_time for stats in unavailable):
        return (
            "The clients failed over in time, but were interrupted while the node or instance returned. Check whether "
            "the CPUs were saturated then, and whether an instance got clients before it was ready."
        )
    noticed = "did not notice the fault"
    if entry.detected_s is not None:
        noticed = f"noticed the fault after {seconds(entry.detected_s)}"
    return (
        f"The failover is slower than the limit allows. Pacemaker {noticed}. Check the "
        "intervals and timeouts of the resource's monitor and of the load balancer's health checks."
    )


def _failed_fencing(entry: Entry) -> list[str]:
    if entry.fault.startswith(("pull-plug", "remove-machine")):
        return []  # failed fencing is part of these faults
    return [event.text for event in entry.events if event.kind == FAILED and event.text.startswith(FENCING)]


def _service(workload: str) -> str:
    return _SERVICES.get(workload.partition("-")[0], workload.removeprefix("ping-"))
