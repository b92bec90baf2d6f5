"""MkDocs hooks: include the top-level Markdown files. Pages link to each other by their paths in the repository."""

from __future__ import annotations

from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[1]
TOP_LEVEL_PAGES = ("README.md", "SECURITY.md", "CONTRIBUTING.md", "CHANGELOG.md")


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the top-level pages to the root of the site."""
    for name in TOP_LEVEL_PAGES:
        files.append(File.generated(config, name, abs_src_path=str(ROOT / name)))
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Adjust the links from and to the top-level pages."""
    if page.file.src_uri in TOP_LEVEL_PAGES:
        return markdown.replace("](docs/", "](")
    for name in TOP_LEVEL_PAGES:
        markdown = markdown.replace(f"../{name}", name)
    return markdown
