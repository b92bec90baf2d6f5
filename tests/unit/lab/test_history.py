"""The history file: concurrent writes, round trips, truncation and malformed input."""

from __future__ import annotations

import json
import threading
import time
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorate.lab.checkers.base import VALID
from quorate.lab.checkers.sets import SetChecker
from quorate.lab.history import AUDIT, FAULT, INFO, OK, HistoryLog, read_history
from quorate.lib.errors import Problem
from tests.support.histories import LOAD, NODES, HistoryBuilder


def complete() -> HistoryBuilder:
    builder = HistoryBuilder().warm().ok("insert", 1, direct_to="n2").info("insert", 2, error="reset").fault()
    for node in NODES:
        builder.ok("read", [0, 10], [1], node=node, final=True)
    return builder


def test_builder_round_trip(tmp_path: Path) -> None:
    builder = complete()
    history = read_history(builder.write(tmp_path / "h"))
    assert history.ops == builder.history.ops
    assert history.marks == builder.history.marks
    assert history.header["nodes"] == list(NODES)
    assert history.workloads == (LOAD,)
    assert history.end == builder.ops[-1].ended


def test_writer_round_trip(tmp_path: Path) -> None:
    path = tmp_path / "h"
    with HistoryLog(path, {"workloads": ["a"], "nodes": ["n1"]}) as log:
        one = log.invoke("a", 1, "put", [1, "ü"])
        two = log.invoke("b", 2, "get", None, final=True)
        log.complete(two, OK, "n1", result={"x": 1}, direct_to="n2")
        at = log.mark(FAULT, fault="kill", name="a detail of that name")
        log.complete(one, INFO, error="reset")
        log.mark(AUDIT, at=0.0, message="early")
    history = read_history(path)
    first, second = history.ops
    assert first.workload == "a"
    assert first.worker == 1
    assert first.f == "put"
    assert first.value == [1, "ü"]
    assert first.outcome == INFO
    assert first.error == "reset"
    assert second.node == "n1"
    assert second.result == {"x": 1}
    assert second.final is True
    assert first.final is False
    assert first.direct_to == ""
    assert second.direct_to == "n2"
    assert first.began <= second.began <= second.ended <= first.ended
    assert [mark.name for mark in history.marks] == [AUDIT, FAULT]
    fault = history.mark(FAULT)
    assert fault is not None
    assert fault.t == pytest.approx(at, abs=1e-6)
    assert fault.wall == pytest.approx(time.time(), abs=60)
    assert fault.detail == {"fault": "kill", "name": "a detail of that name"}
    assert history.of("b") == (second,)
    assert history.of("c") == ()
    assert history.workloads == ("a", "b")
    assert history.mark("never") is None


def test_wall_clock_time_converts_to_run_time(tmp_path: Path) -> None:
    with HistoryLog(tmp_path / "h", {}) as log:
        before = log.now()
        found = log.at_wall(time.time() - 100)
        assert before - 100 - 0.05 <= found <= log.now() - 100 + 0.05


def test_concurrent_writes_do_not_interleave(tmp_path: Path) -> None:
    with HistoryLog(tmp_path / "h", {}) as log:

        def work(worker: int) -> None:
            for n in range(200):
                log.complete(log.invoke("a", worker, "put", n), OK, "n1")

        threads = [threading.Thread(target=work, args=(worker,)) for worker in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    history = read_history(tmp_path / "h")
    assert len(history.ops) == 1600
    assert {op.index for op in history.ops} == set(range(1, 1601))


def test_records_after_close_are_discarded(tmp_path: Path) -> None:
    log = HistoryLog(tmp_path / "h", {})
    index = log.invoke("a", 1, "put", 1)
    log.close()
    log.complete(index, OK)
    log.flush()
    (op,) = read_history(tmp_path / "h").ops
    assert op.outcome == INFO


def test_operation_without_a_completion_is_indeterminate(tmp_path: Path) -> None:
    builder = complete()
    lines = list(builder.lines())
    completion = next(line for line in lines if line["type"] == OK and line["i"] == builder.ops[20].index)
    lines.remove(completion)
    path = tmp_path / "h"
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    history = read_history(path)
    (op,) = [op for op in history.ops if op.index == completion["i"]]
    assert op.outcome == INFO
    assert op.ended == builder.ops[-1].ended
    assert op.error == "did not complete before the run ended"
    # The indeterminate insert took effect, so it is neither lost nor unexpected.
    assert SetChecker(LOAD, "insert", "read").check(history).metrics["recovered"] == 1


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture], max_examples=60)
@given(st.integers(1, 3000))
def test_truncated_file_is_read_up_to_the_last_complete_line(tmp_path: Path, cut: int) -> None:
    content = complete().write(tmp_path / "complete").read_bytes()
    cut = max(len(content) - cut, content.index(b"\n") + 1)
    path = tmp_path / "cut"
    path.write_bytes(content[:cut])
    history = read_history(path)
    lines = content[:cut].count(b"\n")
    assert len(history.marks) + sum(1 if op.error.startswith("did not") else 2 for op in history.ops) == lines - 1


def test_missing_or_binary_file_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(Problem, match="cannot be read"):
        read_history(tmp_path / "none")
    path = tmp_path / "h"
    path.write_bytes(b"\xff\xfe\n")
    with pytest.raises(Problem, match="UTF-8"):
        read_history(path)


@pytest.mark.parametrize(
    "line",
    [
        "{",
        "[]",
        "{}",
        '{"type":"strange"}',
        '{"type":"ok","i":99,"t":1}',
        '{"type":"invoke","i":[],"t":1}',
        '{"type":"mark","name":"fault"}',
        '{"type":"invoke","i":7,"w":"a","p":1,"f":"x","v":1,"t":"late","wall":1}',
    ],
)
def test_malformed_line_is_reported_with_its_number(tmp_path: Path, line: str) -> None:
    path = tmp_path / "h"
    path.write_text('{"type":"run","wall":1}\n' + line + "\n")
    with pytest.raises(Problem, match=r"h:2: not"):
        read_history(path)


def test_empty_file_is_an_empty_history(tmp_path: Path) -> None:
    path = tmp_path / "h"
    path.write_text("")
    assert read_history(path).end == 0.0


def test_wall_clock_jumps_do_not_affect_the_result(tmp_path: Path) -> None:
    builder = complete()
    steps = [dict(line, wall=1e9 - 3600 * n) if "wall" in line else line for n, line in enumerate(builder.lines())]
    path = tmp_path / "h"
    path.write_text("".join(json.dumps(line) + "\n" for line in steps))
    history = read_history(path)
    assert [op.index for op in history.ops] == [op.index for op in builder.ops]
    assert SetChecker(LOAD, "insert", "read").check(history).value == VALID
