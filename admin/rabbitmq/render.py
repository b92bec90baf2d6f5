"""Render a migration plan as text. Prose is wrapped at :data:`WIDTH` characters; commands are never wrapped."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator

from quorate.admin.rabbitmq.plan import Plan
from quorate.admin.rabbitmq.preflight import BLOCK
from quorate.admin.rabbitmq.steps import Step

WIDTH = 110


def render(plan: Plan) -> str:
    """Return the plan as text that ends with a newline."""
    return "\n".join([*_head(plan), *_findings(plan), *_steps(plan)]) + "\n"


def _head(plan: Plan) -> Iterator[str]:
    yield f"RabbitMQ {plan.version or '(unknown version)'} on {', '.join(plan.nodes)}; oslo.messaging {plan.oslo}"
    for vhost in plan.vhosts:
        yield (
            f"  vhost {vhost.name}: {vhost.mirrored} mirrored, {vhost.classic} other classic, {vhost.quorum} quorum "
            f"queues, {vhost.streams} streams; {vhost.messages} messages, {vhost.clients} connections"
        )
        if (vhost.quorum_after, vhost.streams_after) != (vhost.quorum, vhost.streams):
            yield f"      after migration: {vhost.quorum_after} quorum queues, {vhost.streams_after} streams"


def _findings(plan: Plan) -> Iterator[str]:
    blocking = sum(1 for finding in plan.findings if finding.level == BLOCK)
    if plan.findings:
        yield ""
        yield f"Findings ({blocking} blocking)"
    for finding in plan.findings:
        yield from _wrapped(f"{finding.where}: {finding.message}", f"  {finding.level:<5}  ", 9)
        if finding.remedy:
            yield from _wrapped(finding.remedy, "         -> ", 12)


def _steps(plan: Plan) -> Iterator[str]:
    yield ""
    if not plan.steps:
        yield "Nothing to migrate: there are no classic oslo.messaging queues and no mirroring policies."
        return
    yield f"Steps (strategy {plan.strategy})" + (": resolve the blocking findings first" if plan.blocked else "")
    for number, step in enumerate(plan.steps, 1):
        yield ""
        yield from _wrapped(step.title, f"{number:>2}. ", 4)
        yield from _step(step)


def _step(step: Step) -> Iterator[str]:
    yield from _wrapped(step.reason, "    ", 4)
    yield from _wrapped(step.where, "    on: ", 8)
    section = ""
    for setting in step.settings:
        if setting.section != section:
            section = setting.section
            yield f"      [{section}]"
        yield from _wrapped(setting.reason, f"      {setting.line():<44}  # ", 54)
    yield from (f"      {line}" for line in step.commands)
    yield from _wrapped(step.impact, "    impact: ", 8)
    if step.duration:
        yield from _wrapped(step.duration, "    duration: ", 8)
    for title, lines in (("check", step.check), ("rollback", step.rollback)):
        for line in lines:
            yield f"    {title}: {line}"
            title = " " * len(title)


def _wrapped(text: str, first: str, indent: int) -> list[str]:
    return textwrap.wrap(
        text,
        WIDTH,
        initial_indent=first,
        subsequent_indent=" " * indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
