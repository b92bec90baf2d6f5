"""Check command lines against the parsers' declarations, the scenarios and the Makefile, without running them.

Arguments may be missing, because a sentence often names only a command or an option.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cache

import click

from quorate.admin.commands import COMMANDS, load_command
from quorate.agents.registry import AGENTS
from quorate.cli.main import quorate_command
from quorate.lab.chaos import composed, scenarios, schedule
from quorate.lib.errors import Problem
from tests.bench.command import bench
from tests.documentation.pages import ROOT
from tests.gate.stages import NIGHTLY, STAGES

PLACEHOLDER = re.compile(r"[A-Z]{2}|^[A-Z]$|[$<*{…]|\.\.\.")
_WORD = re.compile(r"""\#.*|\d?[<>]+&?\s*[^\s;|)]*|[|&;()]|(?:"[^"]*"|'[^']*'|[^\s|&;()<>])+""")
_WRAPPERS = ("sudo", "ssh", "time", "timeout", "watch", "env", "exec", "docker", "do", "then", "if", "until", "while")


@dataclass
class Syntax:
    """A command's *options* with the number of their values, and the *choices* by option or argument position."""

    options: dict[str, int] = field(default_factory=lambda: {"-h": 0, "--help": 0})
    choices: dict[str | int, Collection[str]] = field(default_factory=dict)
    is_group: bool = False


def _click_syntaxes(name: str, command: click.Command) -> Iterator[tuple[str, Syntax]]:
    syntax = Syntax(is_group=isinstance(command, click.Group))
    arguments = [parameter for parameter in command.params if isinstance(parameter, click.Argument)]
    for parameter in command.params:
        choices = [str(choice) for choice in getattr(parameter.type, "choices", ())]
        if parameter in arguments:
            syntax.choices[arguments.index(parameter)] = choices
            continue
        for option in (*parameter.opts, *parameter.secondary_opts):
            syntax.options[option] = 0 if parameter.is_flag or parameter.count else parameter.nargs
            syntax.choices[option] = choices
    yield name, syntax
    if isinstance(command, click.Group):
        context = click.Context(command)
        for word in command.list_commands(context):
            yield from _click_syntaxes(f"{name} {word}", command.get_command(context, word))


def _argparse_syntax(parser: argparse.ArgumentParser) -> Syntax:
    actions = parser._option_string_actions
    return Syntax(
        {option: 0 if action.nargs == 0 else 1 for option, action in actions.items()},
        {key: action.choices or () for key, action in (*actions.items(), *enumerate(parser._get_positional_actions()))},
    )


@cache
def syntaxes() -> dict[str, Syntax]:
    """Return the syntax of every command and group, by its full name."""
    found = dict(_click_syntaxes("quorate", quorate_command))
    found |= {name: _argparse_syntax(load_command(name).argument_parser()) for name in COMMANDS}
    for agent in AGENTS:
        found["quorate agent run"].options |= {
            f"--{parameter.name.replace('_', '-')}": 1 for parameter in agent.parameters
        }
    for name in ("quorate agent run", "quorate agent show"):
        found[name].choices[0] = [agent.name for agent in AGENTS]
    # This command is a generated shell script, so its actions are the labels of its case statements.
    script = (ROOT / "admin/workstation/nodeconfig/templates/compute.sh.j2").read_text()
    labels = re.findall(r"^ *([a-z |-]+)\)", script, re.MULTILINE)
    found["quorate-compute"] = Syntax(choices={0: re.findall("[a-z-]+", " ".join(labels))})
    return found


@cache
def scenario_names() -> set[str]:
    """Return everything that ``quorate chaos run`` accepts, except composed names."""
    return {
        schedule.NAME,
        *composed.SERIES,
        *scenarios.GROUPS,
        *(scenario.name for scenario in scenarios.select(list(scenarios.GROUPS))),
    }


def scenario_mistakes(names: list[str]) -> Iterator[str]:
    """Yield a message for each name that matches no scenario. A word in capitals matches anything."""
    for name in names:
        pattern = re.sub(r"[A-Z]+|\$.*|\.\.\.", "*", name)
        if any(fnmatchcase(known, pattern) for known in scenario_names()):
            continue
        try:
            if composed.find(name) is None:
                yield f"there is no scenario {name}"
        except Problem as problem:
            yield str(problem)


def _unknown(values: list[str], known: Collection[str], message: str) -> Iterator[str]:
    yield from (
        f"{message} {value}" for value in values if known and value not in known and not PLACEHOLDER.search(value)
    )


def _command_mistakes(name: str, words: list[str], known: dict[str, Syntax]) -> Iterator[str]:
    if name not in known:
        yield from _unknown([name], known, "there is no command")
        return
    syntax = known[name]
    arguments = []
    while words and (word := words.pop(0)) != "--":
        option, equals, value = word.partition("=")
        if option in syntax.options:
            count = 0 if equals else syntax.options[option]
            values = [value] if equals else words[:count]
            words = words[count:]
            yield from _unknown(values, syntax.choices.get(option, ()), f"{name} {option} does not accept")
        elif re.match("--?[a-zA-Z]", word):
            yield f"{name} has no {option}"
            return
        elif syntax.is_group:
            yield from _command_mistakes(f"{name} {word}", words, known)
            return
        else:
            yield from _unknown([word], syntax.choices.get(len(arguments), ()), f"{name} does not accept")
            arguments.append(word)
    if name == "quorate chaos run":
        yield from scenario_mistakes(arguments)
    yield from _simple_command_mistakes(words)


def _make_mistakes(words: list[str]) -> Iterator[str]:
    makefile = (ROOT / "Makefile").read_text()
    targets = re.findall(r"^([a-z][\w-]*):", makefile, re.MULTILINE)
    yield from _unknown([word for word in words if re.fullmatch(r"[a-z][^=]*", word)], targets, "make has no target")
    for variable, value in (word.split("=", 1) for word in words if re.match(r"\w+=", word)):
        if f"$({variable})" not in makefile and not variable.startswith("QUORATE_"):
            yield f"make has no variable {variable}"
        elif variable == "SCENARIOS":
            yield from mistakes(f"quorate chaos run {value}")
        elif variable in ("DB", "PROFILE", "RELEASE"):
            yield from mistakes(f"quorate lab up --{variable.lower()} {value}")
        elif variable == "JOB":
            yield from _unknown(value.split(), NIGHTLY, "there is no nightly job")
        elif variable == "STAGE":
            yield from _unknown(value.split(), STAGES, "there is no stage")
        elif variable == "ARGS" and "bench" in words:
            yield from _command_mistakes("bench", value.split(), dict(_click_syntaxes("bench", bench)))


def _simple_command_mistakes(words: list[str]) -> Iterator[str]:
    wrapped = False
    for index, word in enumerate(words):
        program = re.sub(r"^\S*bin/", "", word)
        rest = words[index + 1 :]
        if program == "make":
            yield from _make_mistakes(rest)
            return
        # After a wrapper, an unknown name can also be that of a container, a package or a unit.
        if program in syntaxes() or (rest and not wrapped and re.fullmatch("quorate-[a-z-]+", program)):
            yield from _command_mistakes(program, rest, syntaxes())
            return
        if wrapped and " " in word:
            yield from mistakes(word)
        wrapped = wrapped or program in _WRAPPERS
        if not wrapped and not re.match(r"\w+=", word):
            return


def mistakes(script: str) -> Iterator[str]:
    """Yield a message for each mistake in the calls of Quorate's commands and of make in the shell *script*."""
    for line in script.replace("\\\n", " ").splitlines():
        words: list[str] = []
        for word in (*_WORD.findall(line), ";"):
            if word in ("|", "&", ";", "(", ")"):
                yield from _simple_command_mistakes(words)
                words = []
            elif not re.match(r"#|\d?[<>]", word):
                words.append(re.sub("['\"]", "", word).strip("[]"))
