"""Render reports with the Jinja2 templates in ``templates/``. Pages need no scripts, network or other files."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache
from pathlib import Path

import jinja2

from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import MAX_QUOTED
from quorate.lab.checkers.failover import SLOW
from quorate.lab.history import History
from quorate.lab.report import conclusion, formatting, summary
from quorate.lab.report.comparison import Comparison
from quorate.lab.report.model import Entry, Report
from quorate.lab.report.overview import overview
from quorate.lab.report.timeline import timeline

_FORBIDDEN = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\ud800-\udfff\ufffe\uffff]")
"""Control characters and lone surrogates. They occur in logs, but are not allowed in HTML."""


def render_report(report: Report, history_of: Callable[[Entry], History | None]) -> str:
    """Return the page of a chaos run.

    *history_of* is called for one scenario at a time, so that the histories need not all fit in memory. If it returns
    None, the scenario has no timeline.
    """
    return _render(
        "report.html",
        report=report,
        history_of=history_of,
        overview=overview,
        slow=SLOW,
        timeline=timeline,
        summary=summary,
        conclusion=conclusion,
        availability_checkers={Availability(workload).name for workload in report.workloads},
        max_quoted=MAX_QUOTED,
    )


def render_comparison(comparison: Comparison) -> str:
    """Return the page that compares two runs."""
    return _render("comparison.html", comparison=comparison)


def _render(template: str, **context: object) -> str:
    return _FORBIDDEN.sub("\ufffd", _environment().get_template(template).render(context))


@cache
def _environment() -> jinja2.Environment:
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(Path(__file__).with_name("templates")),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters.update(
        seconds=formatting.seconds,
        duration=formatting.duration,
        latency=formatting.latency,
        since=formatting.since,
        counted=formatting.count,
        metrics=formatting.metrics,
        number=lambda value: formatting.NONE if value is None else f"{value:,}",
        slug=lambda name: re.sub("[^a-z0-9]+", "-", name.lower()).strip("-"),
    )
    return environment
