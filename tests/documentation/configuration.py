"""Check the topologies and the resource definitions in the documentation."""

from __future__ import annotations

import re
import shlex
import tempfile
from collections.abc import Iterator
from pathlib import Path

import yaml

from quorate.agents import registry
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import read_topology
from quorate.lib.errors import Problem
from quorate.lib.ocf.params import problem_with
from tests.documentation.commands import PLACEHOLDER
from tests.documentation.pages import ROOT

CONTEXTS = Path(__file__).with_name("contexts.yaml").read_text().split("\n---\n")
_RESOURCE = re.compile(r"\b(?:primitive|resource create) +\S+ +ocf:quorate:([a-z0-9-]+)(.*)")
_SECTIONS = ("params", "op", "meta", "utilization", "operations", "clone", "promotable")


def yaml_mistakes(text: str) -> Iterator[str]:
    """Yield why *text* is neither a topology nor a fragment of one. Of an Ansible play, only the syntax is checked."""
    try:
        document = yaml.safe_load(text)
    except yaml.YAMLError as error:
        yield "invalid YAML: " + " ".join(str(error).split())
        return
    if isinstance(document, list) and all("hosts" in play for play in document):
        return
    is_complete = isinstance(document, dict) and {"nodes", "services"} <= document.keys() and "base" not in document
    problems = []
    with tempfile.TemporaryDirectory() as directory:
        block = Path(directory, "block")
        context = Path(directory, "context")
        block.write_text(re.sub(r"(?m)^base:.*", "", text))
        for overlay in CONTEXTS:
            context.write_text(overlay)
            try:
                build(
                    read_topology(block)
                    if is_complete
                    else read_topology(ROOT / "examples/minimal.yaml", [context, block])
                )
            except Problem as problem:
                problems.append(str(problem).replace(f"{directory}/", ""))
            else:
                return
    yield "the topology does not load: " + "; in another context: ".join(dict.fromkeys(problems))


def _parameter_mistakes(agent: str, words: list[str]) -> Iterator[str]:
    declared = {parameter.name: parameter for parameter in registry.load(agent).parameters}
    section = "params"
    given = set()
    for word in words:
        name, equals, value = word.partition("=")
        if word in _SECTIONS:
            section = word
        elif equals and section == "params":
            given.add(name)
            if name not in declared:
                yield f"{agent} has no parameter {name}"
            elif not PLACEHOLDER.search(value) and (problem := problem_with(declared[name], value)):
                yield f"{agent}: {name}: {problem}"
    if "..." not in words:
        yield from (
            f"{agent} needs the parameter {name}" for name in declared if declared[name].required and name not in given
        )


def resource_mistakes(text: str) -> Iterator[str]:
    """Yield the unknown agents in *text*, and the mistakes in the parameters that crmsh or pcs commands give ours."""
    for agent in re.findall(r"ocf:quorate:([a-z0-9-]+)(?![\w*-])", text):
        if agent not in registry.CLASSES:
            yield f"there is no agent {agent}"
    for agent, rest in _RESOURCE.findall(text.replace("\\\n", " ")):
        if agent in registry.CLASSES:
            try:
                yield from _parameter_mistakes(agent, shlex.split(rest, comments=True))
            except ValueError as error:
                yield f"{agent}: {error}"
