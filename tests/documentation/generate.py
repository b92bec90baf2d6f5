"""Update the generated sections of the documentation: ``make reference``.

A section starts with ``<!-- generate: NAME -->``, ends with ``<!-- end generate -->``, and can be on any page.
It has the Markdown blocks that ``GENERATORS[NAME]`` yields. They must not depend on the machine or Python's version.
"""

from __future__ import annotations

import argparse
import html
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

import click

from quorate.admin.commands import COMMANDS, load_command
from quorate.admin.workstation.ndb_schema import rules as ndb_rules
from quorate.admin.workstation.ndb_schema.behaviour import DIFFERENCES
from quorate.admin.workstation.nodeconfig import lint_rules
from quorate.agents.declared_state import declarations
from quorate.agents.registry import AGENTS
from quorate.cib.lint.report import as_markdown
from quorate.cib.lint.rules import THEMES
from quorate.cib.topology import keys, shape
from quorate.cib.topology.declaration_keys import FACTS
from quorate.cli.main import quorate_command
from quorate.lab.chaos.known_failures import KNOWN_FAILURES
from quorate.lib.ocf.declare import RUN_DIR, NodeAttribute, Parameter, ServiceFile, State, StateFile
from tests.documentation.pages import GENERATED, ROOT, pages

HELP_WIDTH = 110
# The headings of the state reference, by the package that declares the state.
STATE_OWNERS = {
    "ocf": "Every daemon",
    "sentinel": "Sentinel",
    "common": "Galera, NDB and RabbitMQ",
    "galera": "Galera",
    "ndb": "NDB",
    "rabbitmq": "RabbitMQ",
    "openstack": "OpenStack services",
    "network": "DNS alias",
    "compute": "Hypervisor settings",
}
STATE_TYPES = {NodeAttribute: "Node attribute", StateFile: "State file", ServiceFile: "Service file"}


def _escape(text: str) -> str:
    """Escape plain text for a Markdown paragraph or table cell, keeping its code spans."""
    parts = " ".join(text.split()).split("`")
    parts[::2] = [re.sub(r"[\\*_|\[]", r"\\\g<0>", html.escape(part, quote=False)) for part in parts[::2]]
    return "`".join(parts)


def _table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    return "\n".join(
        "| " + " | ".join("" if cell is None else _escape(str(cell)) for cell in row) + " |"
        for row in (header, ["---"] * len(header), *rows)
    )


def _parameter_row(parameter: Parameter) -> tuple[str, ...]:
    default = f"`{parameter.default}`" if parameter.default else ""
    return (
        f"`{parameter.name}`",
        ", ".join(f"`{choice}`" for choice in parameter.choices) or parameter.type,
        "required" if parameter.required else default,
        parameter.longdesc + (" Reloadable." if parameter.reloadable else ""),
    )


def _agents() -> Iterator[str]:
    for agent in AGENTS:
        yield f"## {agent.name}"
        yield _escape(agent.longdesc)
        if agent.starts_after:
            yield "Starts after " + ", ".join(f"[{name}](#{name})" for name in agent.starts_after) + "."
        yield _table(("Parameter", "Type", "Default", "Description"), map(_parameter_row, agent.parameters))
        yield _table(
            ("Action", "Depth", "Timeout (s)", "Interval (s)"),
            ((action.name, action.depth, action.timeout, action.interval) for action in agent.actions),
        )


def _agent_index() -> Iterator[str]:
    lines = [_table(("Agent", "File", "Purpose"), ())]
    for agent in sorted(AGENTS, key=lambda agent: agent.name):
        path = agent.__module__.removeprefix("quorate.agents.").replace(".", "/") + ".py"
        lines.append(f"| `ocf:quorate:{agent.name}` | [`{path}`]({path}) | {_escape(agent.shortdesc)} |")
    yield "\n".join(lines)


def _command(command: click.Command, name: str, parent: click.Context | None = None) -> Iterator[str]:
    context = click.Context(command, parent, name, terminal_width=HELP_WIDTH, **command.context_settings)
    heading = "###" if parent and parent.parent else "##"
    yield f"{heading} {context.command_path}"
    yield f"```text\n{context.get_help()}\n```"
    if isinstance(command, click.Group):
        for child in command.list_commands(context):
            yield from _command(command.get_command(context, child), child, context)


def _argument_row(action: argparse.Action) -> tuple[str, str]:
    name = action.dest.upper() if action.option_strings else action.dest
    value = action.metavar or ("{" + ",".join(map(str, action.choices)) + "}" if action.choices else name)
    value = {0: "", "?": f"[{value}]", "*": f"[{value} ...]", "+": f"{value} ..."}.get(action.nargs, value)
    usage = f"{', '.join(action.option_strings)} {value}".strip()
    return f"`{usage}`", (action.help or "") % vars(action)


def _node_command(parser: argparse.ArgumentParser) -> Iterator[str]:
    # The layout of format_help() depends on the terminal and on Python's version.
    yield _escape(parser.description or "")
    shown = [action for action in parser._actions if action.help != argparse.SUPPRESS]
    yield _table(("Argument", "Description"), map(_argument_row, shown))
    for group in parser._mutually_exclusive_groups:
        yield (
            "Use at most one of " + ", ".join(f"`{action.option_strings[-1]}`" for action in group._group_actions) + "."
        )
    if parser.epilog:
        yield f"```text\n{parser.epilog.strip()}\n```" if "\n" in parser.epilog else _escape(parser.epilog)


def _cli() -> Iterator[str]:
    yield from _command(quorate_command, "quorate")
    for name in COMMANDS:
        yield f"## {name}"
        yield from _node_command(load_command(name).argument_parser())


def _lint_rules() -> Iterator[str]:
    yield as_markdown((*THEMES, ("Topology files", lint_rules.RULES))).replace("<", "&lt;")


def _ndb_rules() -> Iterator[str]:
    yield "## Schema restrictions"
    yield _table(
        ("Rule", "Severity", "Error", "Evidence", "Finding"),
        ((f"`{rule.id}`", rule.severity, rule.error, rule.evidence, rule.summary) for rule in ndb_rules.RULES),
    )
    yield "## Runtime differences from InnoDB"
    yield _table(
        ("Difference", "Error", "Evidence", "Workaround"),
        (
            (difference.description, difference.error, difference.evidence, difference.workaround)
            for difference in DIFFERENCES
        ),
    )


def _state_row(state: State) -> tuple[str, ...]:
    name = re.sub(r"\{(\w+)\}", lambda match: RUN_DIR if match[1] == "run" else match[1].upper(), state.pattern)
    return f"`{name}`", state.purpose, state.lifetime, state.if_lost


def _state() -> Iterator[str]:
    by_heading = defaultdict(list)
    for module, _, state in declarations():
        by_heading[STATE_OWNERS[module.split(".")[2]]].append(state)
    for heading in STATE_OWNERS.values():
        yield f"## {heading}"
        for kind, title in STATE_TYPES.items():
            if rows := [_state_row(state) for state in by_heading[heading] if type(state) is kind]:
                yield _table((title, "Purpose", "Lifetime", "If it is lost"), rows)


def _alternatives(value: shape.Shape) -> Sequence[shape.Shape]:
    return value.shapes if isinstance(value, shape.Either) else (value,)


def _nested_keys(value: shape.Shape, prefix: str = "") -> dict[str, shape.Key]:
    """Return the keys below *value* by their paths, without tables of Pacemaker's options, which have no text."""
    found: dict[str, shape.Key] = {}
    for alternative in _alternatives(value):
        if isinstance(alternative, shape.Sequence):
            found |= _nested_keys(alternative.item, prefix)
        elif isinstance(alternative, shape.Table):
            found |= _nested_keys(alternative.item, f"{prefix}NAME." if prefix else "")
        elif isinstance(alternative, shape.Record) and any(key.description for key in alternative.keys.values()):
            for name, key in alternative.keys.items():
                found[prefix + name] = key
                found |= _nested_keys(key.shape, f"{prefix}{name}.")
    return found


def _key_table(by_path: Mapping[str, shape.Key]) -> str:
    rows = []
    for path, key in by_path.items():
        choices = key.shape.choices if isinstance(key.shape, shape.Scalar) else ()
        values = "One of " + ", ".join(f"`{choice}`" for choice in choices) + "." if choices else ""
        rows.append((f"`{path}`", "yes" if key.required else "", f"{key.description} {values}"))
    return _table(("Key", "Required", "Description"), rows)


def _topology_keys() -> Iterator[str]:
    yield _key_table(keys.TOPOLOGY.keys)
    for name, key in keys.TOPOLOGY.keys.items():
        # All services have the same keys, and the reference of the agents has their parameters.
        if nested := _nested_keys(keys.SERVICE if name == "services" else key.shape):
            yield f"## {name}"
            yield _key_table(nested)
    yield "## Declared services"
    for agent, facts in FACTS.items():
        yield f"### {agent}"
        yield _key_table(facts)


def _known_failures() -> Iterator[str]:
    yield _table(("Scenario", "What the clients see"), ((f"`{name}`", text) for name, text in KNOWN_FAILURES.items()))


GENERATORS = {
    "agent-index": _agent_index,
    "agents": _agents,
    "cli": _cli,
    "known-failures": _known_failures,
    "lint-rules": _lint_rules,
    "ndb-rules": _ndb_rules,
    "state": _state,
    "topology-keys": _topology_keys,
}


def regenerated(markdown: str) -> str:
    """Return the page *markdown* with up-to-date generated sections. Raises KeyError for an unknown section."""
    return GENERATED.sub(
        lambda match: "\n\n".join((match["start"], *map(str.strip, GENERATORS[match["name"]]()), match["end"])),
        markdown,
    )


def main() -> None:
    for page in pages():
        text = page.read_text()
        if (updated := regenerated(text)) != text:
            page.write_text(updated)
            print(f"updated {page.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
