"""The Jinja2 environment for the files in ``templates/``."""

from __future__ import annotations

import shlex
from pathlib import Path

import jinja2

from quorate.lib.system.addresses import bracketed

_ENVIRONMENT = jinja2.Environment(
    loader=jinja2.FileSystemLoader(Path(__file__).with_name("templates")),
    undefined=jinja2.StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
    keep_trailing_newline=True,
    auto_reload=False,
)
_ENVIRONMENT.filters.update(bracketed=bracketed, shell=shlex.quote)
_ENVIRONMENT.globals["notice"] = "Written by `quorate config render`. Change the topology instead of this file."


def render_template(template: str, /, **variables: object) -> bytes:
    """Render ``templates/TEMPLATE.j2`` as UTF-8. Nothing is escaped, except by the filters that the template uses."""
    return _ENVIRONMENT.get_template(f"{template}.j2").render(variables).encode()
