"""Rules that report what ``quorate config render`` and ``quorate deploy`` refuse, by running their code."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.render import render, require_deployable
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.lint.rule import ERROR, NOTE, Context, Violation, rule
from quorate.lib.errors import Problem


@rule(
    "topology-not-renderable",
    ERROR,
    "the nodes' configuration files cannot be generated from the topology",
    why="`quorate config render` and `quorate deploy` refuse the topology. Like them, this rule stops at the first "
    "mistake. Ignore it if you generate only the CIB from the topology.",
    fix="correct this before you run `quorate deploy` or `quorate config render`",
)
def topology_not_renderable(context: Context) -> Iterator[Violation]:
    if context.topology is None:
        return
    try:
        for host, files in render(context.topology, Secrets({})).files.items():
            install_script(host, files)
    except Problem as problem:
        yield Violation(context.cib.root, str(problem))


@rule(
    "topology-not-deployable",
    NOTE,
    "`quorate deploy` does not support the topology",
    why="`quorate deploy` refuses the topology, although `quorate config render` and `quorate cib generate` accept it.",
    fix="`quorate deploy` refuses the topology until you change this",
)
def topology_not_deployable(context: Context) -> Iterator[Violation]:
    if context.topology is None:
        return
    try:
        site = Site(context.topology)
    except Problem:
        return  # topology-not-renderable reports this.
    try:
        require_deployable(site)
    except Problem as problem:
        yield Violation(context.cib.root, str(problem))


RULES = (topology_not_renderable, topology_not_deployable)
