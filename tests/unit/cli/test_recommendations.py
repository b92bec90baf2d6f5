"""Every command and option that a message or a help text recommends exists."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import click
import pytest

from quorate.cli.main import quorate_command
from tests.documentation.commands import syntaxes

ROOT = Path(__file__).parents[3]
OPTION = re.compile(r"(?<![\w-])--[a-z][a-z0-9-]*")
# A command extends to the punctuation that ends it, or to the next command.
INVOCATION = re.compile(
    r"(?<![\w/.:=-])(?<!--lab )(?<!--confirm )(quorate(?:-[a-z-]+)?)(?![\w/.:=-])"
    r"((?:(?![.,:] | (?<!--lab )quorate| -- )[^`'\";|()\n])*)"
)
RECOMMENDING = re.compile(r"(?:`|\b(?:[Rr]un|[Uu]se|[Ss]ee|with):? '?|^ +)$", re.MULTILINE)
OTHER_PROGRAM = re.compile(
    r"\b(?:crm\w*|cibadmin|stonith_admin|attrd_updater|pcs|rabbitmq(?:ctl|-\w+)|systemctl|journalctl|systemd-run"
    r"|mariadb[\w-]*|mysql\w*|ndb\w*_\w+|ip6?tables[\w-]*|apt-get|dpkg[\w-]*|docker|\w+-manage|openstack"
    r"|sh|curl|ss) [^`;\n]*"
)
FOREIGN_OPTIONS = {
    "admin/workstation/deploy/": ("--no-upgrade", "--with-new-pkgs"),
    "admin/node/doctor/client.py": ("--version",),
    "agents/galera/": ("--pid-file",),
    "agents/ndb/": ("--initial", "--initial-start", "--nowait-nodes", "--ndb-connectstring"),
    "lab/faults/": ("--base64url", "--pidfile"),
    "lib/ocf/supervisors/": ("--wsrep-new-cluster",),
}
"""Options of other programs that occur without the program's name, by the prefix of the file."""

CLUSTER_CHANGES = ("quorate deploy", "quorate rotate", "quorate restart")
SHOWN_BY = {
    "admin/workstation/deploy/": CLUSTER_CHANGES,
    "cli/deploy.py": CLUSTER_CHANGES,
    "admin/node/doctor/": ("quorate doctor",),
    "admin/node/status/": ("quorate status",),
    "admin/node/rabbitmq/": ("quorate rabbitmq",),
    "admin/workstation/bundle.py": ("quorate collect",),
    "admin/node/recover/": ("quorate-recover",),
    "admin/installer/": ("quorate agent",),
    "admin/workstation/ndb_schema/": ("quorate ndb",),
    "agents/": ("quorate-recover", "quorate-sentinel"),
    "admin/workstation/nodeconfig/": ("quorate config",),
    "cib/": ("quorate cib",),
    "cli/cib/": ("quorate cib",),
    "cli/drill.py": ("quorate chaos",),
    "lab/drill/": ("quorate chaos",),
    "lab/": ("quorate lab", "quorate chaos"),
    **{f"cli/{name}": (f"quorate {name}",) for name in quorate_command.list_commands(click.Context(quorate_command))},
    "": ("quorate",),
}
"""The commands to which an option refers if its message names none, by the first matching prefix of the file."""


@cache
def commands() -> dict[str, set[str]]:
    """Return the options of every command and group, by its full name."""
    return {name: set(syntax.options) for name, syntax in syntaxes().items()}


def texts(node: ast.AST, *, docstrings: bool) -> Iterator[tuple[int, str]]:
    """Yield the line and the text of each string, with VALUE for what an f-string inserts."""
    if isinstance(node, ast.JoinedStr):
        yield (
            node.lineno,
            "".join(str(part.value) if isinstance(part, ast.Constant) else "VALUE" for part in node.values),
        )
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.lineno, node.value
    elif docstrings or not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from texts(child, docstrings=docstrings)


def command_mistakes(text: str) -> Iterator[str]:
    for match in INVOCATION.finditer(text):
        name = match[1]
        words = match[2].rstrip(".").split()
        while words and f"{name} {words[0]}" in commands():
            name += f" {words.pop(0)}"
        options = OPTION.findall(match[2])
        # The word is also an adjective, and begins the names of packages, accounts and node attributes.
        is_command = options or " " in name or RECOMMENDING.search(text[: match.start()].rpartition("\n")[2])
        is_group = any(other.startswith(f"{name} ") for other in commands())
        if not is_command:
            continue
        if name not in commands():
            yield f"there is no command {name}"
        elif is_group and words and re.fullmatch("[a-z][a-z-]*", words[0]):
            yield f"there is no command {name} {words[0]}"
        else:
            yield from (f"{name} has no {option}" for option in options if option not in commands()[name])


def mistakes(text: str, path: str) -> Iterator[str]:
    yield from command_mistakes(text)
    if not OPTION.search(text):
        return
    named = tuple(name for name in commands() if name != "quorate" and name in text)
    shown_by = next(names for prefix, names in SHOWN_BY.items() if path.startswith(prefix))
    known = {option for name, options in commands().items() if name.startswith(shown_by + named) for option in options}
    known.update(*(options for prefix, options in FOREIGN_OPTIONS.items() if path.startswith(prefix)))
    for line in OTHER_PROGRAM.sub("", INVOCATION.sub("", text)).splitlines():
        # Three words in a row tell a sentence from the arguments of a program.
        if re.search(r"(?<![\w-])[A-Za-z]+ [a-z]+ [a-z]+|\b(?:add|use|with|needs) --", line):
            yield from (f"{shown_by[0]} has no {option}" for option in OPTION.findall(line) if option not in known)


@pytest.mark.parametrize("package", ["admin", "agents", "cib", "cli", "lab", "lib"])
def test_recommended_commands_and_options_exist(package: str) -> None:
    found = []
    for file in sorted((ROOT / package).rglob("*")):
        path = str(file.relative_to(ROOT))
        if file.suffix == ".py":
            # In the command line's modules, the docstrings are the help texts.
            for line, text in texts(ast.parse(file.read_text()), docstrings=package == "cli"):
                found += [f"{path}:{line}: {mistake}" for mistake in mistakes(text, path)]
        elif file.suffix in (".j2", ".sh", ".yaml"):
            found += [f"{path}: {mistake}" for mistake in command_mistakes(file.read_text())]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    ("text", "mistake"),
    [
        ("if that is intended, add --prune", "quorate deploy has no --prune"),
        ("run `quorate status --dry-run` first", "quorate status has no --dry-run"),
        ("then run: quorate-recover VALUE --clean", "quorate-recover has no --clean"),
        ("see quorate cib explain", "there is no command quorate cib explain"),
        ("run quorate-repair there", "there is no command quorate-repair"),
    ],
)
def test_a_wrong_recommendation_is_found(text: str, mistake: str) -> None:
    assert list(mistakes(text, "admin/workstation/deploy/steps.py")) == [mistake]


def test_deploy_has_the_options_that_the_installer_recommends() -> None:
    """Deploy shows the installer's errors. Advice that is only for a manual run belongs in ``by_hand``."""
    templates = "".join(file.read_text() for file in (ROOT / "admin/workstation/nodeconfig/templates").glob("*.sh.j2"))
    templates = re.sub(r"\$\(by_hand '[^']*'\)", "", templates)
    assert set(re.findall(r"\b(?:[Pp]ass|[Aa]dd) (--[a-z-]+)", templates)) <= commands()["quorate deploy"]
