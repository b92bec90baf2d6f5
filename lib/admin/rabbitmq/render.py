"""A plan as text for a person, in lines of at most :data:`WIDTH` characters; commands are never broken."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator

from quorate.lib.admin.rabbitmq.plan import Plan
from quorate.lib.admin.rabbitmq.preflight import BLOCK
from quorate.lib.admin.rabbitmq.steps import Step

WIDTH = 110


def render(plan: Plan) -> str:
    """The whole plan; ends with a newline."""
    return "\n".join([*_head(plan), *_findings(plan), *_steps(plan)]) + "\n"


def _head(plan: Plan) -> Iterator[str]:
    yield f"RabbitMQ {plan.version or '(unknown version)'} on {', '.join(plan.nodes)}; oslo.messaging {plan.oslo}"
    for vhost in plan.vhosts:
        yield (
            f"  vhost {vhost.name}: {vhost.mirrored} mirrored, {vhost.classic} other classic, {vhost.quorum} quorum "
            f"queues, {vhost.streams} streams; {vhost.messages} messages, {vhost.clients} connections"
        )
        if (vhost.quorum_after, vhost.streams_after) != (vhost.quorum, vhost.streams):
            yield f"      afterwards: {vhost.quorum_after} quorum queues, {vhost.streams_after} streams"


def _findings(plan: Plan) -> Iterator[str]:
    blocking = sum(1 for one in plan.findings if one.level == BLOCK)
    if plan.findings:
        yield ""
        yield f"Findings ({blocking} that block)" if blocking else "Findings (none blocks)"
    for one in plan.findings:
        yield from _wrapped(f"{one.where}: {one.what}", f"  {one.level:<5}  ", 9)
        if one.do:
            yield from _wrapped(one.do, "         -> ", 12)


def _steps(plan: Plan) -> Iterator[str]:
    yield ""
    if not plan.steps:
        yield "Nothing to move: no classic queue of oslo.messaging, and no policy that mirrors."
        return
    yield f"Steps (strategy {plan.strategy})" + (": not before what blocks is settled" if plan.blocked else "")
    for number, step in enumerate(plan.steps, 1):
        yield ""
        yield from _wrapped(step.title, f"{number:>2}. ", 4)
        yield from _step(step)


def _step(step: Step) -> Iterator[str]:
    yield from _wrapped(step.why, "    ", 4)
    yield from _wrapped(step.where, "    on: ", 8)
    section = ""
    for setting in step.settings:
        if setting.section != section:
            section = setting.section
            yield f"      [{section}]"
        yield from _wrapped(setting.why, f"      {setting.line():<44}  # ", 54)
    yield from (f"      {line}" for line in step.commands)
    yield from _wrapped(step.interrupts, "    interrupts: ", 8)
    if step.lasts:
        yield from _wrapped(step.lasts, "    lasts: ", 8)
    for title, lines in (("check", step.check), ("back", step.back)):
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
