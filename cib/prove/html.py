"""A proof as one self-contained HTML page: the matrix as a picture, the counterexamples below it."""

from __future__ import annotations

from collections.abc import Iterator
from html import escape

from quorate.cib.prove.invariants import MEANING, NAMES
from quorate.cib.prove.proof import BROKEN, HELD, NOT_JUDGED, REMAINS, Counterexample, Proof, Result
from quorate.cib.prove.report import summary

_STYLE = """
:root { color-scheme: light dark; --bad: #c62828; --good: #2e7d32; --left: #9a6700; --dim: #888; }
body { font: 15px/1.45 system-ui, sans-serif; margin: 24px auto; max-width: 1232px; padding: 0 24px; }
h1 { font-size: 22px; } h2 { font-size: 17px; margin-top: 32px; }
.wide { overflow-x: auto; }
table { border-collapse: collapse; font-size: 13px; }
th, td { padding: 3px 8px; text-align: center; border: 1px solid #8884; }
th.case, td.case { text-align: left; white-space: nowrap; max-width: 420px; overflow: hidden; }
td.case { text-overflow: ellipsis; }
th.service { vertical-align: bottom; height: 120px; padding: 4px 2px; }
th.service span { writing-mode: vertical-rl; transform: rotate(180deg); }
td.all { background: #2e7d3233; } td.some { background: #f9a82544; } td.none { background: #c6282855; }
td.broken { background: var(--bad); color: #fff; font-weight: bold; }
.held { color: var(--good); } .remains { color: var(--left); }
.bad { color: var(--bad); } .unjudged { color: var(--dim); }
article { border-left: 4px solid var(--bad); padding: 2px 16px; margin: 16px 0; }
code { font-size: 13px; } ul { margin: 4px 0; }
"""

_MARK = {HELD: "held", BROKEN: "bad", REMAINS: "remains", NOT_JUDGED: "unjudged"}


def page(proof: Proof) -> str:
    """The page. Rows are cases, columns the services with the instances that are left, and the promises."""
    return "\n".join(
        [
            "<!DOCTYPE html>",
            f'<html lang="en"><head><meta charset="utf-8"><title>Proof: {escape(proof.name)}</title>',
            f"<style>{_STYLE}</style></head><body>",
            f"<h1>{escape(proof.name)}: {_title(proof)}</h1>",
            f"<p>{escape(summary(proof))}.</p>",
            *_counterexamples(proof),
            "<h2>Every case</h2>",
            "<p>Active instances after the fault, of those with nothing wrong; &times; marks a broken promise.</p>",
            '<div class="wide"><table>',
            *_head(proof),
            *(row for result in proof.results for row in _row(proof, result)),
            "</table></div>",
            *_list("Promises", [f"{name}: {MEANING[name]}" for name in NAMES if proof.promises.asks(name)]),
            *_list("Assumptions", proof.assumptions),
            *_list("Not judged", proof.not_judged),
            "</body></html>",
            "",
        ]
    )


def _title(proof: Proof) -> str:
    return "promises broken" if proof.broken else "proven" if proof.proven else "not proven"


def _head(proof: Proof) -> Iterator[str]:
    yield '<tr><th class="case">case</th><th>for</th>'
    for name, count in proof.services.items():
        yield f'<th class="service"><span>{escape(name)} ({count})</span></th>'
    for name in NAMES:
        yield f'<th class="service"><span>{name}</span></th>'
    yield "<th>fenced</th><th>verdict</th></tr>"


def _row(proof: Proof, result: Result) -> Iterator[str]:
    text = escape(str(result.case))
    yield f'<tr><td class="case" title="{text}">{text}</td><td>{result.weight}</td>'
    for name, usual in proof.services.items():
        left = result.counts.get(name)
        if left is None:
            yield "<td></td>"
            continue
        shade = "all" if left >= usual else "some" if left else "none"
        yield f'<td class="{shade}">{left}</td>'
    for name in NAMES:
        words = "; ".join(breach.message for breach in result.violations if breach.invariant == name)
        yield f'<td class="broken" title="{escape(words)}">&times;</td>' if words else "<td></td>"
    yield f"<td>{escape(' '.join(result.fenced))}</td>"
    yield f'<td class="{_MARK[result.verdict]}">{result.verdict}</td></tr>'


def _counterexamples(proof: Proof) -> Iterator[str]:
    if proof.broken:
        yield "<h2>Broken promises</h2>"
    for example in proof.broken:
        yield "<article>"
        broken = f"<b>{escape(example.breach.invariant)}</b>: {escape(example.breach.message)}"
        yield f"<p>{broken}<br>{escape(origin(example))}</p>"
        yield from _list("", example.because)
        if example.scores:
            yield f"<p>Scores: {escape('; '.join(example.scores))}</p>"
        if example.actions:
            yield "<details><summary>What the scheduler does</summary>"
            yield from _list("", [str(action) for action in example.actions])
            yield "</details>"
        yield "</article>"


def origin(example: Counterexample) -> str:
    """Where a counterexample comes from, and how often it is met."""
    if example.case is None:
        return "with nothing wrong"
    times = f"{example.cases} such case{'s' if example.cases != 1 else ''}"
    return f"{'when all is healed again, ' if example.healing else ''}after {example.case} ({times})"


def _list(title: str, lines: tuple[str, ...] | list[str]) -> Iterator[str]:
    if lines:
        if title:
            yield f"<h2>{title}</h2>"
        yield f"<ul>{''.join(f'<li>{escape(line)}</li>' for line in lines)}</ul>"
