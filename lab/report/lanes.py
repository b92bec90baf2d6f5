"""A workload's lane in the timeline: successes above the baseline, errors below, latency and the failover time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import log10
from statistics import median

from quorate.lab.history import FAIL, OK, Op
from quorate.lab.report import svg
from quorate.lab.report.axis import Axis
from quorate.lab.report.formatting import failover, latency, since
from quorate.lab.report.model import WorkloadStats
from quorate.lab.report.svg import SvgShape, num

# Maximum bar height in pixels above and below the baseline.
UP = 34.0
DOWN = 18.0
HEIGHT = UP + DOWN + 14.0
_MIN_BUCKET_WIDTH = 4.0
_MIN_ERROR_HEIGHT = 3.0
"""The minimum height of an error bar in pixels, so that a single error is visible."""
# Range of the logarithmic latency scale in seconds.
_FASTEST = 0.001
_SLOWEST = 30.0


@dataclass
class Bucket:
    """The operations that completed in one time interval."""

    start: float
    end: float
    ok: int = 0
    failed: int = 0
    unknown: int = 0
    slowest: float = 0.0
    messages: Counter[str] = field(default_factory=Counter)

    @property
    def errors(self) -> int:
        return self.failed + self.unknown


def _bucketize(ops: Sequence[Op], axis: Axis) -> list[Bucket]:
    """Group *ops* into intervals aligned to the fault, including empty ones."""
    step = axis.step(_MIN_BUCKET_WIDTH)
    first = int((axis.start - axis.zero) // step)
    last = int((axis.end - axis.zero) // step)
    buckets = [Bucket(axis.zero + n * step, axis.zero + (n + 1) * step) for n in range(first, last + 1)]
    for op in ops:
        if not axis.start <= op.ended <= axis.end:
            continue
        bucket = buckets[int((op.ended - axis.zero) // step) - first]
        bucket.slowest = max(bucket.slowest, op.seconds)
        if op.outcome == OK:
            bucket.ok += 1
            continue
        if op.outcome == FAIL:
            bucket.failed += 1
        else:
            bucket.unknown += 1
        bucket.messages[op.error] += 1
    return buckets


def lane(stats: WorkloadStats, ops: Sequence[Op], axis: Axis, top: float, *, fault_at: float) -> Iterator[SvgShape]:
    """Draw the lane of one workload, starting *top* px from the top. The fault took effect at run time *fault_at*."""
    base = top + UP + 4
    buckets = _bucketize(ops, axis)
    busy = [bucket.ok + bucket.errors for bucket in buckets if bucket.ok + bucket.errors]
    scale = UP / max(1.0, min(max(busy, default=1), 1.6 * median(busy or [1])))
    yield svg.text("name", stats.workload, axis.left - 10, base - 12)
    if errors := stats.errors + stats.failed_before_fault:
        yield svg.text("errors", f"errors: {errors:,} of {stats.requests:,}", axis.left - 10, base + 3)
    else:
        yield svg.text("small", f"{stats.requests:,} requests, all ok", axis.left - 10, base + 3)
    yield svg.path("base", f"M{num(axis.left)} {num(base)}H{num(axis.right)}")
    yield from _bars(buckets, axis, base, scale)
    yield from _latency(buckets, axis, base)
    yield from _failover(stats, fault_at, axis, base)
    for burst in _error_bursts(buckets):
        left = axis.x(burst[0].start) - 1
        right = axis.x(burst[-1].end) + 1
        yield svg.rect(
            "tip",
            x=left,
            y=base - UP,
            width=right - left,
            height=UP + DOWN + 2,
            tooltip=_describe_burst(burst, axis.zero),
        )


def _bars(buckets: Sequence[Bucket], axis: Axis, base: float, scale: float) -> Iterator[SvgShape]:
    ok = []
    failed = []
    unknown = []
    for bucket in buckets:
        left = axis.x(bucket.start)
        right = axis.x(bucket.end)
        width = max(right - left - 0.6, 0.8)
        if bucket.ok:
            height = min(bucket.ok * scale, UP)
            ok.append(svg.bar(left, base - height, width, height))
        if bucket.errors:
            height = min(
                max(bucket.errors * scale, _MIN_ERROR_HEIGHT * ((bucket.failed > 0) + (bucket.unknown > 0))), DOWN
            )
            share = height * bucket.failed / bucket.errors
            if bucket.failed:
                failed.append(svg.bar(left, base + 1, width, share))
            if bucket.unknown:
                unknown.append(svg.bar(left, base + 1 + share, width, height - share))
    for style, parts in (("ok", ok), ("failed", failed), ("unknown", unknown)):
        if parts:
            yield svg.path(style, "".join(parts))


def _latency(buckets: Sequence[Bucket], axis: Axis, base: float) -> Iterator[SvgShape]:
    """Draw the highest latency of each bucket as a line, interrupted at empty buckets."""
    parts: list[str] = []
    pen_down = False
    for bucket in buckets:
        if bucket.ok + bucket.errors == 0:
            pen_down = False
            continue
        slow = min(max(bucket.slowest, _FASTEST), _SLOWEST)
        height = UP * log10(slow / _FASTEST) / log10(_SLOWEST / _FASTEST)
        middle = (axis.x(bucket.start) + axis.x(bucket.end)) / 2
        parts.append(f"{'L' if pen_down else 'M'}{num(middle)} {num(base - height)}{'' if pen_down else 'h.1'}")
        pen_down = True
    slowest = max((bucket.slowest for bucket in buckets), default=0.0)
    if parts:
        yield svg.path("latency", "".join(parts))
        yield svg.text("side", "slowest", axis.right + 6, base - 12)
        yield svg.text("side", latency(slowest), axis.right + 6, base + 2)


def _failover(stats: WorkloadStats, fault_at: float, axis: Axis, base: float) -> Iterator[SvgShape]:
    """Draw a labelled bracket over the failover time."""
    left = axis.x(fault_at)
    right = axis.x(fault_at + stats.failover_time)
    if not stats.judged or right - left < 3:
        return
    y = base - UP - 1
    yield svg.path("bracket", f"M{num(left)} {num(y + 4)}v-4H{num(right)}v4")
    label = failover(stats.failover_time)
    width = 6.2 * len(label)
    if right - left > width + 8:
        yield svg.text("gap middle", label, (left + right) / 2, y + 11)
    elif right + width + 6 < axis.right:
        yield svg.text("gap", label, right + 5, y + 7)
    else:
        yield svg.text("gap end", label, left - 5, y + 7)


def _error_bursts(buckets: Sequence[Bucket]) -> Iterator[list[Bucket]]:
    """Group buckets with errors that are separated by at most two error-free buckets."""
    burst: list[Bucket] = []
    quiet = 0
    for bucket in buckets:
        if bucket.errors:
            burst.append(bucket)
            quiet = 0
        elif burst:
            quiet += 1
            if quiet > 2:
                yield burst
                burst = []
                quiet = 0
    if burst:
        yield burst


def _describe_burst(burst: Sequence[Bucket], zero: float) -> str:
    errors: Counter[str] = Counter()
    for bucket in burst:
        errors.update(bucket.messages)
    failed = sum(b.failed for b in burst)
    unknown = sum(b.unknown for b in burst)
    lines = [
        f"{since(burst[0].start - zero)} to {since(burst[-1].end - zero)}: {failed} failed, {unknown} indeterminate"
    ]
    lines += [f"{number} \u00d7 {error[:160] or 'no reason given'}" for error, number in errors.most_common(3)]
    return "\n".join(lines)
