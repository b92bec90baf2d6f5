"""Show how the nodes' files differ from the rendered ones, without secrets. This is ``quorate deploy --diff``."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterator

from quorate.admin.workstation import node_files
from quorate.admin.workstation.bundle import mask, secrets_in
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes.survey import fingerprint
from quorate.admin.workstation.deploy.steps import grouped
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.lib.cluster.parallel import call_each
from quorate.lib.untrusted import printable

HIDDEN = "The content differs. It is not shown, because it is a key, a certificate or a password."
_MAX_FILE = 1 << 20


def describe_files(context: Context) -> list[str]:
    """Return a heading and a unified diff for each file that changes on a member. Raises Failed.

    Nodes with the same difference share it. A new machine gets all files, which ``quorate config render`` shows.
    """
    members = [node for node in context.diff.nodes if node.files and not node.is_new]
    by_node = call_each(lambda node: list(_differences(context, node)), members)
    lines = []
    pairs = ((node.name, text) for node, texts in by_node.items() for text in texts)
    for text, names in grouped(pairs).items():
        path, *details = text.split("\n")
        lines += ["", f"{path} on {names}:", *(f"  {printable(line)}" for line in details)]
    return lines


def _differences(context: Context, node: NodeDiff) -> Iterator[str]:
    """Yield the path and the lines of each difference, as one text."""
    session = context.session
    changing = context.files.changing(node)
    for key_store in dict.fromkeys(file.key_store for file in changing if file.key_store):
        yield f"{key_store}\n{HIDDEN}"
    files = [file for file in changing if not file.key_store]
    present = node_files.read(session.cluster.remote, node.name, [file.path for file in files], each=_MAX_FILE)
    known = {value.decode(errors="replace").strip() for value in session.secrets.values.values()}
    for file in files:
        old_access = session.facts[node.name].files.get(file.path, "").partition(" ")[2]
        new_access = fingerprint(file).partition(" ")[2]
        lines = [file.path]
        if not old_access:
            lines.append("The file is new.")
        elif old_access != new_access:
            lines.append(f"Its owner, group and mode change from {old_access} to {new_access}.")
        yield "\n".join([*lines, *content_difference(present.get(file.path, ""), file, known)])


def content_difference(old: str, file: ConfigFile, known: Collection[str]) -> list[str]:
    """Return the unified diff from the text *old* to *file*, without the *known* secrets and those of either version.

    Lines are compared before they are redacted, so a changed password shows as a changed line.
    """
    new = file.content.decode(errors="replace")
    if old == new:
        return []
    if file.key_store or any(map(_is_only_a_secret, (old, new))):
        return [HIDDEN]
    secrets = {*known, *secrets_in(old), *secrets_in(new)}
    _, _, *lines = [*difflib.unified_diff(old.splitlines(), new.splitlines(), n=1, lineterm="")] or ["", ""]
    return [line[0] + mask(line[1:], secrets) for line in lines] or ["Only the ends of lines differ."]


def _is_only_a_secret(text: str) -> bool:
    return len(text.split()) == 1 or "-----BEGIN " in text or "\N{REPLACEMENT CHARACTER}" in text or "\0" in text
