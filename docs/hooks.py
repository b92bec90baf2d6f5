"""MkDocs hooks: include the top-level Markdown files, and generate the reference pages from the code.

Pages link to each other by their paths in the repository. ``<!-- generate: NAME -->`` is replaced with the Markdown
blocks that ``GENERATORS[NAME]`` yields.
"""

from __future__ import annotations

import html
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import click
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

from quorate.admin.commands import COMMANDS, load_command
from quorate.admin.workstation.ndb_schema import rules as ndb_rules
from quorate.admin.workstation.ndb_schema.behaviour import DIFFERENCES
from quorate.admin.workstation.nodeconfig import lint_rules
from quorate.agents.declared_state import declarations
from quorate.agents.registry import AGENTS
from quorate.cib.lint.report import as_markdown
from quorate.cib.lint.rules import THEMES
from quorate.cli.main import quorate_command
from quorate.lib.ocf.declare import RUN_DIR, NodeAttribute, Parameter, ServiceFile, State, StateFile

ROOT = Path(__file__).resolve().parents[1]
TOP_LEVEL_PAGES = ("README.md", "SECURITY.md", "CONTRIBUTING.md", "CHANGELOG.md")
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


def _command(command: click.Command, name: str, parent: click.Context | None = None) -> Iterator[str]:
    context = click.Context(command, parent, name, terminal_width=HELP_WIDTH, **command.context_settings)
    heading = "###" if parent and parent.parent else "##"
    yield f"{heading} {context.command_path}"
    yield f"```text\n{context.get_help()}\n```"
    if isinstance(command, click.Group):
        for child in command.list_commands(context):
            yield from _command(command.get_command(context, child), child, context)


def _cli() -> Iterator[str]:
    yield from _command(quorate_command, "quorate")
    for name in COMMANDS:
        yield f"## {name}"
        yield f"```text\n{load_command(name).argument_parser().format_help()}```"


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


GENERATORS = {"agents": _agents, "cli": _cli, "lint-rules": _lint_rules, "ndb-rules": _ndb_rules, "state": _state}


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the top-level pages to the root of the site."""
    for name in TOP_LEVEL_PAGES:
        files.append(File.generated(config, name, abs_src_path=str(ROOT / name)))
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Adjust the links from and to the top-level pages, and insert the generated sections."""
    if page.file.src_uri in TOP_LEVEL_PAGES:
        return markdown.replace("](docs/", "](")
    for name in TOP_LEVEL_PAGES:
        markdown = markdown.replace(f"../{name}", name)
    return re.sub(r"<!-- generate: (\S+) -->", lambda match: "\n\n".join(GENERATORS[match[1]]()), markdown)
