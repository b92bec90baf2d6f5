"""Check the documentation against the code, for ``make docs``. MkDocs checks the links between the pages."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from quorate.agents.registry import CLASSES
from tests.documentation import commands
from tests.documentation.configuration import resource_mistakes, yaml_mistakes
from tests.documentation.generate import GENERATORS, regenerated
from tests.documentation.pages import GENERATED, INLINE, ROOT, anchors, pages, snippets
from tests.gate.stages import STAGES

PACKAGES = ("admin", "agents", "cib", "cli", "lab", "lib")
FOREIGN_OPTIONS = ("--allow-downgrades", "--set-gtid-purged", "--status", "--unfence", "--wsrep_sst_auth")
"""Options of other programs that the documentation mentions without the program's name, and the code not at all."""
_PROMPT = re.compile(r"^[\w@:~-]*[$#] (.*)", re.MULTILINE)
_REFERENCE = re.compile(
    r"(?<![\w/.-])(?:\.\./)*(docs/[\w./-]*[\w/]|(?:README|SECURITY|CONTRIBUTING|CHANGELOG)\.md)(?:#([\w-]+))?"
)


def _sources(*directories: str) -> Iterator[Path]:
    for directory in directories:
        for file in sorted((ROOT / directory).rglob("*")):
            if file.is_file() and not {"__pycache__", ".state", "quorate-agents"} & set(file.relative_to(ROOT).parts):
                yield file


@cache
def _names_in_code() -> set[str]:
    text = "\n".join(file.read_text(errors="replace") for file in _sources(*PACKAGES, "tests/bench"))
    return set(re.findall(r"--[a-z][\w-]*|\b[a-z]\w*-[\w-]+", text))


def _scenario_prefixes() -> set[str]:
    """Return the first words of the scenarios' names, except the services, which begin many other names too."""
    return {name.partition("-")[0] for name in commands.scenario_names()} - {name.partition("-")[0] for name in CLASSES}


def _span_mistakes(span: str) -> Iterator[str]:
    """Check inline code, which can also be an option, a subcommand or a name on its own."""
    known = commands.syntaxes()
    if option := re.match(r"--[a-z][\w-]*", span):
        if option[0] not in _names_in_code().union(FOREIGN_OPTIONS, *(syntax.options for syntax in known.values())):
            yield f"no command has {option[0]}; if it is another program's option, name the program too"
    elif re.fullmatch(r"[a-z]+(-[a-z0-9]+)+", span) and span not in _names_in_code():
        prefix = span.partition("-")[0]
        if prefix == "quorate":
            yield f"nothing in the code is called {span}"
        elif prefix in _scenario_prefixes() and span not in STAGES:
            yield from commands.scenario_mistakes([span])
    elif (short := re.match(r"(\w+)(?= --)|\w+ [\w-]+", span)) and f"quorate {short[0]}" in known:
        yield from commands.mistakes(f"quorate {span}")
    else:
        yield from commands.mistakes(span)


def comment_mistakes(text: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the message of each mistake in the code spans and the commented commands of a file."""
    for number, line in enumerate(text.splitlines(), 1):
        for command in re.findall(r"`([^`]+)`", line) + re.findall(r"^\s*#(?: {2,}| (?=quorate))(.*)", line):
            yield from ((number, mistake) for mistake in commands.mistakes(command.removesuffix("\\")))


def _snippet_mistakes(language: str, text: str) -> Iterator[str]:
    yield from resource_mistakes(text)
    if language == INLINE:
        yield from _span_mistakes(text)
        return
    yield from (mistake for _, mistake in comment_mistakes(text))
    if language in ("yaml", "yml"):
        yield from yaml_mistakes(text)
    elif language == "console" or text.startswith("$ "):
        yield from commands.mistakes("\n".join(_PROMPT.findall(text.replace("\\\n", " "))))
    elif language in ("", "sh", "bash", "shell"):
        yield from commands.mistakes(text)


def page_mistakes(markdown: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the message of each mistake in a page."""
    if markdown.count("<!-- generate:") != sum(match["name"] in GENERATORS for match in GENERATED.finditer(markdown)):
        yield 1, "a generated section has an unknown name, or lacks <!-- end generate -->"
    elif regenerated(markdown) != markdown:
        yield 1, "the generated section is stale: run `make reference`"
    written = GENERATED.sub(lambda match: "\n" * match[0].count("\n"), markdown)
    for line, language, text in snippets(written):
        yield from ((line, mistake) for mistake in _snippet_mistakes(language, text))


def reference_mistakes(text: str) -> Iterator[tuple[int, str]]:
    """Yield the line and a message for each missing page or anchor that *text* mentions."""
    for match in _REFERENCE.finditer(text):
        path, anchor = match.groups()
        line = text.count("\n", 0, match.start()) + 1
        if not (ROOT / path).exists():
            yield line, f"{path} does not exist"
        elif anchor and anchor not in anchors(ROOT / path):
            yield line, f"{path} has no heading #{anchor}"


def main() -> int:
    # The offline tests invent paths, and fail by themselves if they read a page that is gone.
    code = _sources(*PACKAGES, "examples", "debian", ".github", "tests/lab", "tests/support/lab", "tests/bench")
    examples = [*_sources("examples"), *(file for file in _sources(*PACKAGES) if file.suffix == ".yaml")]
    checks = (
        (page_mistakes, pages()),
        (comment_mistakes, examples),
        (reference_mistakes, [*pages(), *code, ROOT / "Makefile"]),
    )
    found = [
        f"{file.relative_to(ROOT)}:{line}: {mistake}"
        for check, files in checks
        for file in files
        for line, mistake in check(file.read_text(errors="replace"))
    ]
    used = {match["name"] for page in pages() for match in GENERATED.finditer(page.read_text())}
    found += [f"docs: no page has the generated section {name}" for name in GENERATORS if name not in used]
    for message in found:
        print(message, file=sys.stderr)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
