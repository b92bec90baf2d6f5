"""Generate manual pages, in man(7) format, from the agents' declarations and the commands' parsers."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from quorate import __version__
from quorate.admin.commands import COMMANDS, load_command
from quorate.agents.registry import CLASSES, load
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import Parameter


def pages() -> dict[str, str]:
    """Return each page by its path, such as ``man7/ocf_quorate_galera.7``, named as in resource-agents."""
    by_path = {}
    for agent in map(load, CLASSES):
        name = f"ocf_quorate_{agent.name}"
        by_path[f"man7/{name}.7"] = _page(name, 7, agent.shortdesc, _agent_sections(agent))
    for name, (_, summary) in COMMANDS.items():
        by_path[f"man8/{name}.8"] = _page(name, 8, summary, _command_sections(load_command(name).argument_parser()))
    return by_path


def _page(name: str, section: int, summary: str, body: Iterator[str]) -> str:
    lines = [f'.TH {name.upper()} {section} "" "Quorate {__version__}"', ".nh", ".ad l"]
    lines += [".SH NAME", _text(f"{name} - {summary}"), *body, ".SH SEE ALSO"]
    lines += [f".BR {_text(other)} (8)," for other in COMMANDS if other != name]
    return "\n".join([*lines, ".BR crm_mon (8)", ""])


def _text(text: str) -> str:
    """Escape *text* as one line that roff does not interpret."""
    line = " ".join(text.split()).replace("\\", r"\e").replace("-", r"\-").replace("'", r"\(aq").replace("`", r"\(ga")
    return r"\&" + line if line.startswith(".") else line


def _item(term: str, description: str) -> str:
    return f".TP\n\\fB{_text(term)}\\fR\n{_text(description)}"


def _agent_sections(agent: type[Agent]) -> Iterator[str]:
    yield from (".SH SYNOPSIS", _text(f"ocf:quorate:{agent.name}"), ".SH DESCRIPTION", _text(agent.longdesc))
    yield ".SH PARAMETERS"
    for parameter in agent.parameters:
        yield from (_item(parameter.name, parameter.longdesc), ".br", _text(_properties(parameter)))
    yield ".SH ACTIONS"
    for action in agent.actions:
        recurring = f" Interval: {action.interval} s. OCF_CHECK_LEVEL: {action.depth or 0}." if action.interval else ""
        yield _item(action.name, f"Minimum timeout: {action.timeout} s.{recurring}")


def _properties(parameter: Parameter) -> str:
    properties = [" | ".join(parameter.choices) or parameter.type]
    properties += ["required"] if parameter.required else []
    properties += ["reloadable"] if parameter.reloadable else []
    properties += [f"default: {parameter.default}"] if parameter.default else []
    return f"({', '.join(properties)})"


def _command_sections(parser: argparse.ArgumentParser) -> Iterator[str]:
    yield from (".SH SYNOPSIS", _text(parser.format_usage().removeprefix("usage: ")))
    yield from (".SH DESCRIPTION", _text(parser.description or ""), ".PP", _text(parser.epilog or ""), ".SH OPTIONS")
    for action in parser._actions:  # argparse has no public way to list them
        if action.help and action.help != argparse.SUPPRESS:
            value = action.metavar or (action.dest.upper() if action.option_strings else action.dest)
            term = f"{', '.join(action.option_strings)} {'' if action.nargs == 0 else value}"
            yield _item(term, action.help % {**vars(action), "prog": parser.prog})
