"""Property tests: histories of a correct service are valid, and adding one violation makes them invalid.

A model generates histories with concurrent clients and lost responses. An acknowledged operation takes effect
atomically between its start and its end. An indeterminate one may also take effect later, or never.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.lab.checkers.audits import Audits
from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Checker, Verdict
from quorate.lab.checkers.catalogue import CatalogueChecker
from quorate.lab.checkers.queue import QueueChecker
from quorate.lab.checkers.recovery import Recovery
from quorate.lab.checkers.register import RegisterChecker
from quorate.lab.checkers.sets import SetChecker
from quorate.lab.checkers.tokens import TokenChecker
from quorate.lab.checkers.violations import LATE_EFFECT_WINDOW
from quorate.lab.history import AUDIT, FAIL, FAULT, INFO, OK, RECOVERED, Op
from tests.support.histories import LOAD, NODES, HistoryBuilder

SEEDS = st.integers(0, 2**32)
FEW_EXAMPLES = settings(max_examples=80)
CLIENTS = 5

Effect = Callable[[], tuple[str, Any]]
"""Applies an operation to the model and returns its outcome and result."""


class Model:
    """Schedules operations and applies their effects in time order."""

    def __init__(self, rng: Random, *, lossy: bool = True) -> None:
        self.rng = rng
        self.lossy = lossy
        self.builder = HistoryBuilder().warm().fault()
        self.free = [self.builder.now] * CLIENTS
        self._waiting: list[tuple[float, int, Effect]] = []

    def invoke(self, f: str, value: Any, effect: Effect, *, pure: bool = False) -> None:
        """Invoke *f* on the client that becomes idle first."""
        client = min(range(CLIENTS), key=self.free.__getitem__)
        began = self.free[client] + self.rng.random() * 0.1
        took = self.rng.random() * 0.3
        roll = self.rng.random() if self.lossy else 1.0
        if roll < 0.1:
            self.builder.op(FAIL, f, value, at=began, took=took, node=self.rng.choice(NODES))
        elif roll < 0.2 and not pure:
            self.builder.info(f, value, at=began, took=took, node="")
            if self.rng.random() < 0.6:
                self._at(began + self.rng.random() * 3, len(self.builder.ops) - 1, effect)
        else:
            self.builder.ok(f, value, at=began, took=took, node=self.rng.choice(NODES))
            self._at(began + self.rng.random() * took, len(self.builder.ops) - 1, effect)
        self.free[client] = began + took + 1e-4

    def _at(self, moment: float, index: int, effect: Effect) -> None:
        self._waiting.append((moment, index, effect))

    def apply_effects(self) -> HistoryBuilder:
        """Apply all effects, then advance the clock past the late-effect window."""
        for _, index, effect in sorted(self._waiting, key=lambda item: item[:2]):
            op = self.builder.ops[index]
            outcome, result = effect()
            if op.outcome == OK:
                self.builder.ops[index] = replace(op, outcome=outcome, result=result)
        self.builder.now = max(op.ended for op in self.builder.ops) + LATE_EFFECT_WINDOW + 4
        return self.builder


def alter(builder: HistoryBuilder, old: Op, **changes: Any) -> None:
    builder.ops[builder.ops.index(old)] = replace(old, **changes)


def pick(rng: Random, ops: Iterator[Op] | list[Op]) -> Op:
    return rng.choice(list(ops))


def ops_of(builder: HistoryBuilder, f: str, outcome: str = OK, final: bool | None = None) -> list[Op]:
    return [op for op in builder.ops if op.f == f and op.outcome == outcome and final in (None, op.final)]


def assert_valid(checker: Checker, builder: HistoryBuilder) -> None:
    verdict = checker.check(builder.history)
    assert verdict.value == VALID, (verdict.message, verdict.offending)


def assert_invalid(checker: Checker, builder: HistoryBuilder) -> Verdict:
    verdict = checker.check(builder.history)
    assert verdict.value == INVALID, verdict.message
    assert verdict.offending
    return verdict


# -- the set ---------------------------------------------------------------------------------------------

SET = SetChecker(LOAD, "insert", "read")


def set_history(rng: Random) -> HistoryBuilder:
    model = Model(rng)
    present = set()
    for n in range(40):
        model.invoke("insert", n, lambda n=n: (OK, present.add(n)))
    builder = model.apply_effects()
    for node in NODES:
        for start in range(0, 40, 16):
            found = sorted(n for n in present if start <= n < start + 16)
            builder.ok("read", [start, start + 16], found, node=node, final=True)
    return builder


@FEW_EXAMPLES
@given(SEEDS, st.sampled_from(["lost", "unexpected", "failed", "twice", "diverged", "unread"]))
def test_set(seed: int, violation: str) -> None:
    rng = Random(seed)
    builder = set_history(rng)
    assert_valid(SET, builder)
    read = pick(rng, ops_of(builder, "read"))
    start, end = read.value
    if violation == "unread":
        builder.ops.remove(read)
        assert SET.check(builder.history).value == UNKNOWN
        return
    if violation == "lost":
        n = rng.choice([op.value for op in ops_of(builder, "insert") if start <= op.value < end])
        changed = [m for m in read.result if m != n]
    elif violation == "unexpected":
        changed = [*read.result, 4711]
    elif violation == "twice":
        changed = [*read.result, rng.choice(read.result)]
    else:
        expected = FAIL if violation == "failed" else INFO
        candidates = [op.value for op in ops_of(builder, "insert", expected) if start <= op.value < end]
        if not candidates:
            return
        n = rng.choice(candidates)
        changed = [m for m in read.result if m != n] if n in read.result else [*read.result, n]
    alter(builder, read, result=changed)
    assert_invalid(SET, builder)


# -- the queue -------------------------------------------------------------------------------------------

QUEUE = QueueChecker(LOAD)


def queue_history(rng: Random) -> tuple[HistoryBuilder, int]:
    """Return a history and the number of confirmed messages that indeterminate consumers removed."""
    model = Model(rng)
    queue = []
    unrecorded = []

    def consume() -> tuple[str, Any]:
        return (OK, queue.pop(0)) if queue else (OK, None)

    def consume_unrecorded() -> tuple[str, Any]:
        # Delivered and acknowledged, but not recorded.
        if queue:
            unrecorded.append(queue.pop(0))
        return INFO, None

    def consume_indeterminate() -> tuple[str, Any]:
        if not queue:
            return OK, None
        n = queue.pop(0)
        if rng.random() < 0.5:
            queue.insert(rng.randrange(len(queue) + 1), n)
        return INFO, n

    for n in range(40):
        model.invoke("publish", n, lambda n=n: (OK, queue.append(n)))
        if rng.random() < 0.6:
            model.invoke(
                "consume",
                None,
                rng.choices((consume, consume_indeterminate, consume_unrecorded), (8, 1, 1))[0],
                pure=True,
            )
    builder = model.apply_effects()
    while queue:
        builder.ok("drain", None, [queue.pop(0) for _ in range(min(7, len(queue)))], final=True)
    builder.ok("drain", None, [], final=True)
    confirmed = {op.value for op in ops_of(builder, "publish")}
    return builder, len(confirmed.intersection(unrecorded) - delivered_in(builder))


@FEW_EXAMPLES
@given(SEEDS, st.sampled_from(["lost", "unexpected", "failed", "early", "undrained"]))
def test_queue(seed: int, violation: str) -> None:
    rng = Random(seed)
    builder, taken = queue_history(rng)
    verdict = QUEUE.check(builder.history)
    assert verdict.value == (UNKNOWN if taken else VALID), verdict.message
    assert verdict.metrics["uncertain"] == taken
    if violation == "lost":
        spare = sum(op.f == "consume" and op.outcome == INFO and op.result is None for op in builder.ops) - taken
        confirmed = {op.value for op in ops_of(builder, "publish")}
        delivered = [op.result for op in builder.ops if op.f == "consume"] + [
            n for op in ops_of(builder, "drain") for n in op.result
        ]
        for n in rng.sample(sorted(confirmed.intersection(delivered)), spare + 1):
            assert QUEUE.check(builder.history).value != INVALID
            erase_delivery(builder, n)
            assert QUEUE.check(builder.history).value != VALID
    elif violation == "undrained":
        builder.ops.pop()
        assert QUEUE.check(builder.history).value == UNKNOWN
        return
    elif violation == "early":
        n = rng.choice(ops_of(builder, "publish")).value
        builder.ok("consume", None, n, at=0.0)
    else:
        candidates = [4711] if violation == "unexpected" else [op.value for op in ops_of(builder, "publish", FAIL)]
        if not candidates:
            return
        builder.ok("consume", None, rng.choice(candidates), at=builder.ops[-1].began - 1)
    assert_invalid(QUEUE, builder)


def delivered_in(builder: HistoryBuilder) -> set[int]:
    return {op.result for op in builder.ops if op.f == "consume"} | {
        n for op in ops_of(builder, "drain") for n in op.result
    }


def erase_delivery(builder: HistoryBuilder, n: int) -> None:
    for op in list(builder.ops):
        if op.f == "consume" and op.result == n:
            # As if the queue had been empty.
            alter(builder, op, result=None, outcome=OK)
        elif op.f == "drain" and n in op.result:
            alter(builder, op, result=[m for m in op.result if m != n])


# -- the register ----------------------------------------------------------------------------------------

REGISTER = RegisterChecker(LOAD)


def register_history(rng: Random) -> HistoryBuilder:
    model = Model(rng)
    keys = {}
    numbers = dict.fromkeys("abc", 0)

    def write(key: str, n: int) -> tuple[str, Any]:
        keys[key] = max(n, keys.get(key, 0))
        return OK, None

    for _ in range(120):
        key = rng.choice("abc")
        if rng.random() < 0.5:
            numbers[key] += 1
            model.invoke("write", [key, numbers[key]], lambda k=key, n=numbers[key]: write(k, n))
        else:
            model.invoke("read", key, lambda k=key: (OK, keys.get(k)), pure=True)
    builder = model.apply_effects()
    for node in NODES:
        for key in "abc":
            builder.ok("read", key, keys.get(key), node=node, final=True)
    return builder


@FEW_EXAMPLES
@given(SEEDS, st.sampled_from(["stale", "backwards", "lost", "unexpected", "failed", "early", "unread"]))
def test_register(seed: int, violation: str) -> None:
    rng = Random(seed)
    builder = register_history(rng)
    assert_valid(REGISTER, builder)
    final = ops_of(builder, "read", final=True)
    read = pick(rng, final if violation in ("lost", "unread") else ops_of(builder, "read", final=False))
    written = [op for op in ops_of(builder, "write") if op.value[0] == read.value]
    if violation == "unread":
        builder.ops.remove(read)
        assert REGISTER.check(builder.history).value == UNKNOWN
        return
    if violation == "stale":
        before = [op.value[1] for op in written if op.ended < read.began]
        older = [None, *(op.value[1] for op in written if before and op.value[1] < max(before))]
        if not before:
            return
        alter(builder, read, result=rng.choice(older))
    elif violation == "backwards":
        # Return an older value than an earlier read did.
        others = [
            op for op in ops_of(builder, "read") if op.value == read.value and op.ended < read.began and op.result
        ]
        if not others:
            return
        lower = [op.value[1] for op in written if op.value[1] < max(op.result for op in others)]
        alter(builder, read, result=rng.choice([None, *lower]))
    elif violation == "lost":
        last = max(op.value[1] for op in written)
        alter(builder, read, result=rng.choice([None, *(op.value[1] for op in written if op.value[1] < last)]))
    else:
        candidates = {
            "unexpected": [4711],
            "failed": [op.value[1] for op in ops_of(builder, "write", FAIL) if op.value[0] == read.value],
            "early": [op.value[1] for op in written if op.began > read.ended],
        }[violation]
        if not candidates:
            return
        alter(builder, read, result=rng.choice(candidates))
    assert_invalid(REGISTER, builder)


# -- tokens ----------------------------------------------------------------------------------------------

TOKENS = TokenChecker(LOAD, lag=0.5)


def token_history(rng: Random) -> HistoryBuilder:
    model = Model(rng)
    issued = set()
    revoked = {}
    known: list[int] = []

    def issue(n: int) -> tuple[str, Any]:
        issued.add(n)
        return OK, None

    def revoke(n: int, now: list[float]) -> tuple[str, Any]:
        if n not in issued:
            return FAIL, None
        revoked[n] = min(now[0], revoked.get(n, now[0]))
        return OK, None

    def validate(n: int, now: list[float]) -> tuple[str, Any]:
        if n not in issued or now[0] > revoked.get(n, 1e9) + 0.4:
            return OK, "gone"
        return OK, "gone" if n in revoked and rng.random() < 0.5 else "valid"

    def when() -> list[float]:
        """Return a cell that ``stamp`` fills with the time of the effect."""
        return [0.0]

    for n in range(25):
        model.invoke("issue", n, lambda n=n: issue(n))
        known.append(n)
        for _ in range(3):
            now = when()
            which = rng.choice(known)
            if rng.random() < 0.25:
                model.invoke("revoke", which, lambda w=which, now=now: revoke(w, now))
            else:
                model.invoke("validate", which, lambda w=which, now=now: validate(w, now), pure=True)
            stamp(model, now)
    builder = model.apply_effects()
    for n in sorted(issued):
        builder.ok("validate", n, "gone" if n in revoked else "valid", final=True)
    return builder


def stamp(model: Model, now: list[float]) -> None:
    """Store the time of the last operation's effect in *now*."""
    if model._waiting and model._waiting[-1][1] == len(model.builder.ops) - 1:
        now[0] = model._waiting[-1][0]


@FEW_EXAMPLES
@given(SEEDS, st.sampled_from(["lost", "stale", "unexpected", "early"]))
def test_tokens(seed: int, violation: str) -> None:
    rng = Random(seed)
    builder = token_history(rng)
    assert_valid(TOKENS, builder)
    tried = {op.value for op in builder.ops if op.f == "revoke" and op.outcome != FAIL}
    if violation == "lost":
        issues = {op.value: op for op in ops_of(builder, "issue")}
        good = [
            op
            for op in ops_of(builder, "validate")
            if op.value not in tried and op.value in issues and issues[op.value].ended < op.began
        ]
        alter(builder, pick(rng, good), result="gone")
    elif violation == "stale":
        revoked = {op.value for op in ops_of(builder, "revoke")}
        late = [op for op in ops_of(builder, "validate", final=True) if op.value in revoked]
        if not late:
            return
        alter(builder, pick(rng, late), result="valid")
    else:
        n = 4711 if violation == "unexpected" else pick(rng, ops_of(builder, "issue")).value
        builder.ok("validate", n, "valid", at=0.0)
    assert_invalid(TOKENS, builder)


# -- catalogues ------------------------------------------------------------------------------------------

CATALOGUE = CatalogueChecker(LOAD)


def catalogue_history(rng: Random) -> HistoryBuilder:
    model = Model(rng)
    present = set()

    def delete(name: str) -> tuple[str, Any]:
        if name not in present:
            return FAIL, None
        present.remove(name)
        return OK, None

    def create(name: str) -> tuple[str, Any]:
        present.add(name)
        return OK, None

    for n in range(40):
        model.invoke("create-keypair", f"k{n}", lambda n=n: create(f"k{n}"))
        model.invoke("list-keypairs", None, lambda: (OK, sorted(present)), pure=True)
        if rng.random() < 0.7:
            name = f"k{rng.randrange(max(1, n - 3))}"
            model.invoke("delete-keypair", name, lambda name=name: delete(name))
    builder = model.apply_effects()
    for node in NODES:
        builder.ok("list-keypairs", None, sorted(present), node=node, final=True)
    return builder


@FEW_EXAMPLES
@given(SEEDS, st.sampled_from(["lost", "resurrected", "unexpected", "failed", "early", "twice", "unread"]))
def test_catalogue(seed: int, violation: str) -> None:
    rng = Random(seed)
    builder = catalogue_history(rng)
    assert_valid(CATALOGUE, builder)
    created = {op.value: op for op in ops_of(builder, "create-keypair")}
    tried = {op.value for op in builder.ops if op.f == "delete-keypair" and op.outcome != FAIL}
    listed = pick(rng, ops_of(builder, "list-keypairs", final=True if violation == "lost" else None))
    if violation == "unread":
        kept = [op for op in created.values() if op.value not in tried]
        last = max(op.ended for op in [*kept, *ops_of(builder, "delete-keypair")])
        builder.ops = [op for op in builder.ops if op.f != "list-keypairs" or op.began <= last]
        assert CATALOGUE.check(builder.history).value == UNKNOWN
        return
    if violation == "lost":
        name = rng.choice([name for name in listed.result if name in created and name not in tried])
        alter(builder, listed, result=[other for other in listed.result if other != name])
    else:
        candidates = {
            "resurrected": [op.value for op in ops_of(builder, "delete-keypair") if op.ended < listed.began],
            "unexpected": ["k4711"],
            "failed": [op.value for op in ops_of(builder, "create-keypair", FAIL)],
            "early": [name for name, op in created.items() if op.began > listed.ended],
            "twice": listed.result,
        }[violation]
        if not candidates:
            return
        alter(builder, listed, result=[*listed.result, rng.choice(candidates)])
    assert_invalid(CATALOGUE, builder)


# -- time ------------------------------------------------------------------------------------------------


@FEW_EXAMPLES
@given(SEEDS)
def test_availability_counts_failures(seed: int) -> None:
    rng = Random(seed)
    model = Model(rng)
    for n in range(100):
        model.invoke("get", n, lambda: (OK, None))
    builder = model.apply_effects()
    (fault,) = (mark for mark in builder.marks if mark.name == FAULT)
    failed = [op for op in builder.ops if op.outcome != OK and op.ended >= fault.t]
    strict = Availability(LOAD, max_failed=len(failed))
    metrics = strict.check(builder.history).metrics
    assert_valid(strict, builder)
    assert metrics["failed"] == len(failed)
    assert sum(metrics[f"ok {phase}"] for phase in ("before", "during", "after")) == len(builder.ops) - len(failed)
    alter(builder, pick(rng, [op for op in builder.ops if op.outcome == OK and op.began > fault.t]), outcome=FAIL)
    assert_invalid(strict, builder)


@given(st.integers(0, 5), st.sampled_from([INVALID, UNKNOWN]))
def test_one_bad_audit_or_missing_recovery_decides_the_verdict(index: int, value: str) -> None:
    builder = HistoryBuilder().fault().mark(RECOVERED)
    for n in range(6):
        builder.mark(AUDIT, name=f"audit {n}", value=value if n == index else VALID, message="detail")
    assert Audits().check(builder.history).value == value
    assert_valid(Recovery(), builder)
    builder.marks = [mark for mark in builder.marks if mark.name != RECOVERED]
    assert Recovery().check(builder.history).value == UNKNOWN
