"""The starter topologies that ``quorate cib init`` prints."""

from __future__ import annotations

from importlib import resources


def starter() -> str:
    """Return the YAML text of the example topology, which is valid without changes."""
    return resources.files(__package__).joinpath("starter.yaml").read_text(encoding="utf-8")


def cloud_starter(database: str, frontend: str) -> str:
    """Return the YAML text of a topology that boots servers.

    *database* is ``galera`` or ``ndb``. *frontend* is ``address`` for one floating address, or ``dns`` for aliases.
    """
    import jinja2  # noqa: PLC0415 (slow to import, and every `quorate cib` command imports this module)

    text = resources.files(__package__).joinpath("cloud.yaml.j2").read_text(encoding="utf-8")
    template: jinja2.Template = jinja2.Template(text, trim_blocks=True, keep_trailing_newline=True)
    return template.render(database=database, frontend=frontend)
