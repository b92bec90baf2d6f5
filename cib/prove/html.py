"""Render a proof as a self-contained HTML page."""

from __future__ import annotations

from jinja2 import Environment, PackageLoader, StrictUndefined

from quorate.cib.prove.invariants import DESCRIPTIONS
from quorate.cib.prove.proof import Proof
from quorate.cib.prove.report import summary


def render_html(proof: Proof) -> str:
    """Return a page with the counterexamples and a table of all cases."""
    environment = Environment(
        loader=PackageLoader("quorate.cib.prove"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    return environment.get_template("proof.html").render(proof=proof, summary=summary(proof), descriptions=DESCRIPTIONS)
