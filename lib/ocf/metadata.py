"""Render the XML for the ``meta-data`` action, as OCF 1.1 or, for older tools, OCF 1.0."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import Agent
    from quorate.lib.ocf.declare import Parameter

# The OCF 1.0 DTD rejects these action names.
ACTIONS_SINCE_1_1 = ("reload-agent",)


def escape(text: str) -> str:
    """Escape *text* for XML character data or a double-quoted attribute value."""
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace('"', "&quot;")


def render(agent: type[Agent], version: str, api: str = "1.1") -> str:
    """Return the metadata of *agent* for OCF resource agent API version *api* ("1.1" or "1.0")."""
    legacy = api == "1.0"
    # No encoding here: crmsh parses the document from a decoded string, and lxml refuses one that names its encoding.
    lines = ['<?xml version="1.0"?>']
    if legacy:
        lines.append('<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">')
    lines += [
        f'<resource-agent name="{escape(agent.name)}" version="{escape(version)}">',
        f"<version>{api}</version>",
        f'<longdesc lang="en">{escape(agent.longdesc)}</longdesc>',
        f'<shortdesc lang="en">{escape(agent.shortdesc)}</shortdesc>',
        "<parameters>",
    ]
    for parameter in agent.parameters:
        lines += _parameter(parameter, legacy)
    lines += ["</parameters>", "<actions>"]
    for action in agent.actions:
        if legacy and action.name in ACTIONS_SINCE_1_1:
            continue
        attributes = f'name="{action.name}" timeout="{action.timeout}s"'
        if action.interval is not None:
            attributes += f' interval="{action.interval}s"'
        if action.depth is not None:
            attributes += f' depth="{action.depth}"'
        if action.role:
            attributes += f' role="{action.role}"'
        lines.append(f"<action {attributes}/>")
    lines += ["</actions>", "</resource-agent>", ""]
    return "\n".join(lines)


def _parameter(parameter: Parameter, legacy: bool) -> list[str]:
    attributes = f'name="{escape(parameter.name)}" required="{int(parameter.required)}"'
    if legacy:
        attributes += f' unique="{int(bool(parameter.unique_group))}"'
    else:
        if parameter.unique_group:
            attributes += f' unique-group="{escape(parameter.unique_group)}"'
        attributes += f' reloadable="{int(parameter.reloadable)}"'
    # OCF 1.1 has no "time" type, and OCF 1.0 has no "select" type.
    kind = parameter.type
    if (kind == "time" and not legacy) or (kind == "select" and legacy):
        kind = "string"
    content = f'type="{kind}"'
    if parameter.default is not None:
        content += f' default="{escape(parameter.default)}"'
    options = "".join(f'<option value="{escape(choice)}"/>' for choice in parameter.choices)
    return [
        f"<parameter {attributes}>",
        f'<longdesc lang="en">{escape(parameter.longdesc)}</longdesc>',
        f'<shortdesc lang="en">{escape(parameter.shortdesc)}</shortdesc>',
        f"<content {content}>{options}</content>" if kind == "select" else f"<content {content}/>",
        "</parameter>",
    ]
