"""Synthetic chaos runs, with histories and outcomes, for testing reports."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from quorate.lab.chaos.runner import Outcome, availability
from quorate.lab.chaos.scenario import Scenario, failover
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.faults.base import Injected
from quorate.lab.history import AUDIT, EVENT, FAIL, INFO, OK, History, Mark, Op, read_history
from quorate.lab.report.model import Header, Machine, Report
from quorate.lab.report.write import ReportWriter

WALL = 1_790_000_000.0
NODES = ("n1", "n2", "n3")
LOADS = {
    "keystone": 0.022,
    "nova-api": 0.045,
    "dashboard": 0.060,
    "queue-mirrored": 0.006,
    "queue-quorum": 0.009,
    "sql-set": 0.004,
    "sql-register": 0.007,
}
"""Workloads and their usual latency (s)."""
HOSTILE_TEXT = "<script>alert('&\"')</script>\x1b[31m\x00"
HEADER = Header(
    date="2026-11-22T16:20:00Z",
    quorate="0.1.0",
    commit="4ad4261fe012",
    machine=Machine(2, 23.5, "6.1.0-41-cloud-amd64", "20.10.24+dfsg1"),
    versions={
        "pacemaker": "2.1.5-1+deb12u1",
        "corosync": "3.1.7-1",
        "RabbitMQ": "3.10.8-1.1+deb12u1",
        "MariaDB": "1:10.11.14-0+deb12u2",
        "keystone": "2:22.0.2-0+deb12u1",
        "nova": "2:26.2.2-1~deb12u3",
        "resource-agents": "1:4.12.0-2",
    },
    topology="quorate",
    agents={
        "galera": "ocf:quorate:galera",
        "rabbitmq": "ocf:quorate:rabbitmq",
        "keystone": "ocf:quorate:keystone",
        "nova-api": "ocf:quorate:nova-api",
        "dashboard": "ocf:quorate:dashboard",
    },
    seed=7,
)


@dataclass(frozen=True)
class FakeFault:
    """A fault that does nothing."""

    name: str
    description: str = "something breaks"

    def unavailable_reason(self, lab: object) -> str:
        return ""

    @contextmanager
    def inject(self, lab: object, rng: random.Random) -> Iterator[Injected]:
        yield Injected((), "")


@dataclass(frozen=True)
class Plan:
    """The parameters of a synthetic run.

    *outages* maps workloads to their seconds without a success after the fault. *events* are ``(seconds since the
    fault, kind, node, text)``. *error* is the text of failed requests.
    """

    name: str
    description: str
    injected: str
    outages: Mapping[str, float] = field(default_factory=dict)
    hold: float = 0.0
    all_recovered_s: float | None = 12.0
    events: Sequence[tuple[float, str, str, str]] = ()
    error: str = "n2: connection refused"
    rate: float = 20.0
    verdicts: tuple[Verdict, ...] = ()
    run_error: str = ""
    nodes: tuple[str, ...] = ("n2",)
    expect: str = VALID


KILL = Plan(
    "kill-galera",
    "kill -9 of galera on one node",
    "SIGKILL: n2: 1 process",
    {"sql-set": 5.4, "sql-register": 5.2, "keystone": 0.9},
    all_recovered_s=14.3,
    events=(
        (3.9, "failed", "n2", "monitor of galera: not running (the process of galera is gone)"),
        (4.1, "stop", "n2", "stop of galera"),
        (4.6, "stopped", "n2", "galera"),
        (4.8, "start", "n2", "start of galera"),
        (12.7, "started", "n2", "galera"),
    ),
)
POWER = Plan(
    "power-off",
    "the power of one node is cut",
    "power: n2 is off",
    {"keystone": 1.4, "nova-api": 3.2, "queue-mirrored": 5.8, "queue-quorum": 7.4, "sql-set": 6.3, "sql-register": 6.1},
    hold=6.0,
    all_recovered_s=48.7,
    events=(
        (3.6, "membership-lost", "n2", "n2 left, n1 and n3 remain"),
        (3.7, "quorum", "n1", "n1 has quorum"),
        (3.7, "dc", "n1", "n1 is the DC"),
        (3.9, "fencing", "n2", "fencing (reboot) of n2 requested: peer is no longer part of the cluster"),
        (5.8, "fenced", "n2", "n2 was fenced (reboot) by n1"),
        (11.2, "membership-joined", "n2", "n2 joined"),
        *((13.0 + i * 0.2, "start", "n2", f"start of {s}") for i, s in enumerate(("galera", "rabbitmq", "dashboard"))),
        (13.9, "started", "n2", "dashboard"),
        (19.6, "started", "n2", "galera"),
        (28.2, "started", "n2", "rabbitmq"),
        (28.4, "start", "n2", "start of keystone"),
        (40.6, "started", "n2", "keystone"),
        (40.7, "start", "n2", "start of nova-api"),
        (48.0, "started", "n2", "nova-api"),
    ),
)
SICK = Plan(
    "sick-node",
    "one node cannot do its work",
    "n2 is sick",
    {"nova-api": 45.0},
    hold=45.0,
    all_recovered_s=50.0,
    rate=4.0,
)
"""A fault that is held for long enough, and from which one workload does not fail over."""


def history(plan: Plan, seed: int = 7) -> History:
    """Generate the history of *plan*, deterministically for a given *seed*."""
    rng = random.Random(seed)
    fault = 7.2
    end = fault + max(plan.hold, plan.all_recovered_s if plan.all_recovered_s is not None else 60.0) + 5.0
    ops: list[Op] = []
    for workload, typical_latency in LOADS.items():
        outage_end = fault + plan.outages.get(workload, 0.0)
        t = 0.3
        number = 0
        while t < end:
            began = t
            took = typical_latency * rng.lognormvariate(0.0, 0.35) * (3 if fault < began < fault + 9 else 1)
            outcome = OK
            error = ""
            node = NODES[number % 3]
            if fault < began + took < outage_end:
                kind = rng.random()
                if kind < 0.25:
                    outcome = FAIL
                    error = plan.error
                    took = 0.02 + rng.random() / 5
                elif kind < 0.4:
                    outcome = INFO
                    error = "OperationalError: (2013, 'Lost connection')"
                    took = rng.random()
                else:
                    took = outage_end - began + rng.random() / 3
            ops.append(
                Op(
                    index=0,
                    workload=workload,
                    worker=number % 6 + 1,
                    f="insert",
                    value=number,
                    began=began,
                    ended=began + took,
                    outcome=outcome,
                    node=node,
                    result=None,
                    error=error,
                    wall=WALL + began,
                )
            )
            number += 1
            t += 1 / plan.rate
    ops.sort(key=lambda op: op.began)
    numbered = [replace(op, index=index) for index, op in enumerate(ops, 1)]
    marks = [("fault", fault, {"fault": plan.name})]
    marks.append(("injected", fault + 0.11, {"nodes": list(plan.nodes), "message": plan.injected, "facts": {}}))
    if plan.hold:
        marks.append(("healing", fault + plan.hold, {}))
    marks.append(("healed", fault + plan.hold + 0.2, {}))
    if plan.all_recovered_s is not None:
        marks.append(("recovered", fault + plan.all_recovered_s, {}))
    marks.append(("final", end, {}))
    marks += [(AUDIT, end + 1, {"name": "resources", "value": "valid", "message": "all active everywhere"})]
    marks += [(EVENT, fault + t, {"kind": kind, "node": node, "text": text}) for t, kind, node, text in plan.events]
    marks.append(("end", end + 2, {}))
    header = {"type": "run", "wall": WALL, "scenario": plan.name, "seed": seed, "workloads": list(LOADS)}
    header["nodes"] = list(NODES)
    recorded = sorted((Mark(name, t, WALL + t, detail) for name, t, detail in marks), key=lambda mark: mark.t)
    return History(header, tuple(numbered), tuple(recorded))


def dump(recorded: History, path: Path) -> None:
    """Write a history in the runner's file format."""
    lines: list[tuple[float, dict[str, Any]]] = [(-1.0, dict(recorded.header))]
    for op in recorded.ops:
        invoked = {"type": "invoke", "i": op.index, "w": op.workload, "p": op.worker, "f": op.f, "v": op.value}
        lines.append((op.began, {**invoked, "t": op.began, "wall": op.wall}))
        lines.append((op.ended, {"type": op.outcome, "i": op.index, "t": op.ended, "n": op.node, "e": op.error}))
    for mark in recorded.marks:
        record = {"type": "mark", "name": mark.name, "t": mark.t, "wall": mark.wall, "detail": dict(mark.detail)}
        lines.append((mark.t, record))
    lines.sort(key=lambda pair: pair[0])
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(json.dumps(line) + "\n" for _, line in lines), encoding="utf-8")


def outcome(plan: Plan, folder: Path, seed: int = 7, *, subfolder: str = "") -> Outcome:
    """Write the history of *plan* and return an outcome with typical verdicts."""
    directory = folder / (subfolder or plan.name)
    dump(history(plan, seed), directory / "history.jsonl")
    recorded = read_history(directory / "history.jsonl")
    acknowledged = len([op for op in recorded.of("sql-set") if op.outcome == OK])
    message = f"all {acknowledged} acknowledged elements are on each of 3 nodes"
    recovery = "the cluster did not recover" if plan.all_recovered_s is None else "fully recovered"
    verdicts = plan.verdicts or (
        Verdict("recovery", VALID if plan.all_recovered_s is not None else UNKNOWN, recovery),
        Verdict("audits", VALID, "11 audits passed", {"audits": 11}),
        Verdict("sql-set", VALID, message, {"attempted": acknowledged + 3, "lost": 0, "unexpected": 0, "recovered": 2}),
        Verdict("queue-quorum", VALID, "all 800 messages arrived", {"published": 800, "lost": 0, "duplicated": 1}),
    )
    scenario = Scenario(
        plan.name,
        description=plan.description,
        fault=FakeFault(plan.name),
        workloads=tuple(LOADS),
        hold=plan.hold,
        expect=plan.expect,
    )  # type: ignore[arg-type]
    return Outcome(scenario, seed=seed, folder=directory, history=recorded, verdicts=verdicts, error=plan.run_error)


def judged(plan: Plan, folder: Path) -> Outcome:
    """Like :func:`outcome`, for a fault of one controller, with the real verdicts on the failover time."""
    typical = outcome(plan, folder)
    scenario = failover(typical.scenario, clients=())
    verdicts = (availability(scenario, workload).check(typical.history) for workload in LOADS)
    return replace(typical, scenario=scenario, verdicts=(*typical.verdicts, *verdicts))


def save(folder: Path, outcomes: Sequence[Outcome], header: Header = HEADER) -> Report:
    """Write the complete report of *outcomes* to *folder*."""
    no_lab: Any = None  # never queried, because the header is given
    with ReportWriter(folder, no_lab, header) as writer:
        for each in outcomes:
            report = writer.add(each)
    return report


LOST = Verdict(
    "queue-quorum",
    INVALID,
    "12 acknowledged messages lost",
    metrics={"published": 800, "lost": 12, "duplicated": 4},
    offending=(
        f"#1201 queue-quorum publish 511 at n2, 9.120-9.140 s: ok ({HOSTILE_TEXT})",
        "#1203 queue-quorum publish 512 at n3, 9.170-9.181 s: ok",
    ),
)


def thirty(folder: Path, rate: float = 20.0) -> list[Outcome]:
    """Return thirty varied outcomes."""
    recorded = []
    for number in range(30):
        base = POWER if number % 3 == 1 else KILL
        rng = random.Random(number)
        outages = {name: value * rng.uniform(0.1, 3) for name, value in base.outages.items() if rng.random() < 0.7}
        plan = Plan(
            f"{base.name}-{number:02d}",
            description=base.description,
            injected=base.injected,
            outages=outages,
            hold=base.hold,
            all_recovered_s=base.all_recovered_s,
            events=base.events,
            expect=UNKNOWN if number == 11 else VALID,
        )
        if number == 4:
            plan = Plan(
                "two-nodes-off",
                description=plan.description,
                injected=plan.injected,
                outages=outages,
                hold=20.0,
                all_recovered_s=80.0,
                events=base.events,
                verdicts=(LOST,),
            )
        if number == 9:
            plan = Plan(
                "isolate-one",
                description="one node is cut off from the others",
                injected="partition: n2 | n1 n3",
                outages={"keystone": 62.0, "nova-api": 62.0, "sql-set": 70.0},
                hold=30.0,
                all_recovered_s=None,
                events=base.events[:4],
                run_error="the cluster did not recover within 180 s: rabbitmq on n2: not active; keystone on n2 "
                "does not answer (timed out)",
                verdicts=(Verdict("recovery", INVALID, "the cluster did not recover within 180 s"),),
            )
        recorded.append(outcome(replace(plan, rate=rate), folder, number))
    return recorded
