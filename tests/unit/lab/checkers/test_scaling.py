"""Reading and checking a history takes roughly linear time."""

from __future__ import annotations

import json
import time
import timeit
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import VALID, Checker, run_checker
from quorate.lab.checkers.catalogue import CatalogueChecker
from quorate.lab.checkers.queue import QueueChecker
from quorate.lab.checkers.recovery import Recovery
from quorate.lab.checkers.register import RegisterChecker
from quorate.lab.checkers.sets import SetChecker
from quorate.lab.checkers.tokens import TokenChecker
from quorate.lab.history import FAULT, FINAL, INJECTED, RECOVERED, read_history
from tests.support.histories import NODES

CHECKERS: tuple[Checker, ...] = (
    SetChecker("set", "insert", "read"),
    QueueChecker("queue"),
    RegisterChecker("register"),
    TokenChecker("token"),
    CatalogueChecker("catalogue"),
)
KEPT = 8


def calls(rounds: int) -> Iterator[tuple[str, str, Any, Any]]:
    """Yield ``(workload, function, value, result)``, about ten per round."""
    numbers = dict.fromkeys(range(12), 0)
    for n in range(rounds):
        yield "set", "insert", n, None
        yield "queue", "publish", n, None
        yield "queue", "consume", None, n - 100 if n >= 100 else None
        key = n % 12
        numbers[key] += 1
        yield "register", "write", [key, numbers[key]], None
        yield "register", "read", key, numbers[key]
        yield "token", "issue", n, None
        yield "token", "validate", n, "valid"
        yield "catalogue", "create-keypair", f"k{n}", None
        yield "catalogue", "list-keypairs", None, [f"k{m}" for m in range(max(0, n - KEPT), n + 1)]
        if n >= KEPT:
            yield "catalogue", "delete-keypair", f"k{n - KEPT}", None


def write(path: Path, operations: int) -> int:
    """Write a valid history of about *operations* operations and return the exact number."""
    rounds = operations // 10
    index = 0
    t = 0.0
    lines = [{"type": "run", "nodes": list(NODES), "workloads": [c.name for c in CHECKERS]}]

    def add(workload: str, f: str, value: Any, result: Any, *, node: str = "n1", final: bool = False) -> None:
        nonlocal index, t
        index += 1
        t = round(t + 0.001, 6)
        first = {"type": "invoke", "i": index, "w": workload, "p": 1, "f": f, "v": value, "t": t, "wall": 1e9 + t}
        lines.append({**first, "final": True} if final else first)
        t = round(t + 0.001, 6)
        lines.append({"type": "ok", "i": index, "t": t, "n": node, **({} if result is None else {"r": result})})

    def mark(name: str, **detail: Any) -> None:
        lines.append({"type": "mark", "name": name, "t": t, "wall": 1e9 + t, "detail": detail})

    for n, call in enumerate(calls(rounds)):
        if n == 500:
            mark(FAULT)
            mark(INJECTED, nodes=["n1"])
        elif n == 1000:
            mark(RECOVERED)
        add(*call)
    mark(FINAL)
    for start in range(max(0, rounds - 100), rounds, 200):
        add("queue", "drain", None, list(range(start, rounds)), final=True)
    add("queue", "drain", None, [], final=True)
    for node in NODES:
        for start in range(0, rounds, 5000):
            add(
                "set",
                "read",
                [start, start + 5000],
                list(range(start, min(rounds, start + 5000))),
                node=node,
                final=True,
            )
        for key in range(12):
            add("register", "read", key, len(range(key, rounds, 12)), node=node, final=True)
        add("catalogue", "list-keypairs", None, [f"k{m}" for m in range(rounds - KEPT, rounds)], node=node, final=True)
    path.write_text("".join(json.dumps(line) + "\n" for line in lines), encoding="utf-8")
    return index


def slowdown(check: Callable[[Path], None], small: Path, large: Path) -> float:
    """Return the ratio of the CPU times that *check* needs for the two histories.

    On a shared host, the same run can take three times as long as the one before. So this compares the fastest of
    several alternating runs, during which timeit turns the garbage collector off.
    """
    timers = [timeit.Timer(partial(check, path), timer=time.process_time) for path in (small, large)]
    few, many = map(min, zip(*([timer.timeit(1) for timer in timers] for _ in range(3)), strict=True))
    return float(many / few)


def check_valid(path: Path) -> None:
    history = read_history(path)
    verdicts = [run_checker(checker, history) for checker in CHECKERS]
    verdicts += [run_checker(Availability(checker.name), history) for checker in CHECKERS]
    verdicts.append(run_checker(Recovery(), history))
    assert [(v.checker, v.message) for v in verdicts if v.value != VALID] == []


def check_invalid(path: Path) -> None:
    history = read_history(path)
    assert [checker.name for checker in CHECKERS if run_checker(checker, history).value == VALID] == []


@pytest.mark.slow
def test_time_is_linear_for_a_valid_history(tmp_path: Path) -> None:
    write(tmp_path / "small", 20_000)
    assert write(tmp_path / "large", 100_000) > 95_000
    # At five times the length, a quadratic algorithm would take 25 times as long.
    assert slowdown(check_valid, tmp_path / "small", tmp_path / "large") < 12


@pytest.mark.slow
def test_time_is_linear_for_a_history_full_of_violations(tmp_path: Path) -> None:
    for operations in (10_000, 50_000):
        path = tmp_path / str(operations)
        write(path, operations)
        text = path.read_text().replace('"f": "insert"', '"f": "forgot"').replace('"f": "publish"', '"f": "sent"')
        text = text.replace('"r": "valid"', '"r": "gone"').replace('"f": "create-keypair"', '"f": "made"')
        path.write_text(text.replace('"f": "write"', '"f": "wrote"'))
    assert slowdown(check_invalid, tmp_path / "10000", tmp_path / "50000") < 12
