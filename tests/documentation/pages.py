"""Find the pages of the documentation, and the code and the anchors in them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from pathlib import Path

from markdown.extensions.toc import slugify, unique
from markdown_it import MarkdownIt

ROOT = Path(__file__).resolve().parents[2]
GENERATED = re.compile(
    r"(?P<start><!-- generate: (?P<name>\S+) -->)(?:(?!<!-- generate:).)*?(?P<end><!-- end generate -->)", re.DOTALL
)
INLINE = "inline"
_PARSER = MarkdownIt().enable("table")


def pages() -> list[Path]:
    """Return the Markdown files, except the changelog, which also names what no longer exists."""
    found = {*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md"), ROOT / "agents/README.md"}
    return sorted(found - {ROOT / "CHANGELOG.md"})


def snippets(markdown: str) -> Iterator[tuple[int, str, str]]:
    """Yield the line, language and text of all code. A span has the language INLINE and its paragraph's line."""
    line = 1
    for token in _PARSER.parse(markdown):
        if token.map:
            line = token.map[0] + 1
        if token.type in ("fence", "code_block"):
            yield line, token.info, token.content
        yield from ((line, INLINE, child.content) for child in token.children or () if child.type == "code_inline")


@cache
def anchors(page: Path) -> set[str]:
    """Return the anchors that MkDocs gives the headings of *page*."""
    found: set[str] = set()
    for opening, heading in pairwise(_PARSER.parse(page.read_text())):
        if opening.type == "heading_open":
            found.add(unique(slugify("".join(child.content for child in heading.children), "-"), found))
    return found
