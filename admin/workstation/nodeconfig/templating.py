"""The Jinja2 environment for the files in ``templates/``."""

from __future__ import annotations

from pathlib import Path

import jinja2

from quorate.admin.workstation.nodeconfig import quoting
from quorate.lib.system.addresses import bracketed

_ENVIRONMENT = jinja2.Environment(
    loader=jinja2.FileSystemLoader(Path(__file__).with_name("templates")),
    undefined=jinja2.StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
    keep_trailing_newline=True,
    auto_reload=False,
)
_ENVIRONMENT.filters.update({write.__name__: write for write in quoting.FILTERS}, bracketed=bracketed)
_ENVIRONMENT.globals["notice"] = "Written by `quorate config render`. Change the topology instead of this file."


def render_template(template: str, /, **variables: object) -> bytes:
    """Render ``templates/TEMPLATE.j2`` as UTF-8. The template passes each free text through a filter of quoting.py.

    Raises:
        Unquotable: A filter refuses a text. :mod:`.free_text` finds a topology's texts earlier, and names their place.
    """
    try:
        return _ENVIRONMENT.get_template(f"{template}.j2").render(variables).encode()
    except quoting.Unquotable as reason:
        raise quoting.Unquotable(f"a value for {template} {reason}") from None
