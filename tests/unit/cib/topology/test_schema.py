"""The JSON Schema and the topology reader accept and reject the same input."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jsonschema
import pytest
import yaml

from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.schema import topology_schema
from quorate.cib.topology.starter import starter
from quorate.lib.errors import Problem
from tests.support.cib.full_topology import FULL_TOPOLOGY, ROUND_ROBIN, document
from tests.support.cib.topologies import LAB, VIP

LABS = Path(__file__).parents[4] / "lab"
EXAMPLES = {
    "starter": starter(),
    "lab": LAB + VIP,
    "full": FULL_TOPOLOGY,
    "round-robin": LAB + ROUND_ROBIN,
    **{file.stem: file.read_text() for file in (LABS / "topology.yaml", LABS / "topologies" / "heartbeat.yaml")},
}
VALIDATOR = jsonschema.Draft202012Validator(topology_schema())


@pytest.mark.slow
def test_schema_is_valid_json_schema() -> None:
    jsonschema.Draft202012Validator.check_schema(topology_schema())


@pytest.mark.parametrize("name", EXAMPLES)
def test_every_example_validates(name: str) -> None:
    VALIDATOR.validate(document(EXAMPLES[name]))


# Mappings with user-defined keys, which the schema cannot check.
FREE_FORM = (
    "attributes",
    "hosts",
    "parameters",
    "prefers",
    "addresses",
    "active",
    "resources",
    "operations",
)


def records(value: Any, path: tuple[str | int, ...] = ()) -> Iterator[tuple[str | int, ...]]:
    """The path of every mapping in a document whose keys are declared."""
    if isinstance(value, dict):
        if not path or path[-1] not in FREE_FORM:
            yield path
        for key, item in value.items():
            yield from records(item, (*path, key))
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from records(item, (*path, index))


def lookup(value: Any, path: tuple[str | int, ...]) -> Any:
    for step in path:
        value = value[step]
    return value


@pytest.mark.parametrize("name", ["full", "round-robin"])
def test_an_unknown_key_fails_in_both(name: str) -> None:
    valid = document(EXAMPLES[name])
    # One path per record type is enough, because all elements of a list share a reader.
    paths = {tuple(step for step in path if isinstance(step, str)): path for path in records(valid)}.values()
    assert len(paths) > 10
    for path in paths:
        bad = copy.deepcopy(valid)
        lookup(bad, path)["no-such-key"] = 1
        assert not VALIDATOR.is_valid(bad), path
        with pytest.raises(Problem, match="no-such-key"):
            parse_topology(yaml.safe_dump(bad))


def test_a_missing_key_fails_in_both() -> None:
    valid = document(FULL_TOPOLOGY)
    for path in [
        ("nodes",),
        ("nodes", 0, "address"),
        ("remotes", 0, "name"),
        ("fencing", 0, "name"),
        ("levels", 0, "devices"),
        ("frontend", "kind"),
        ("frontend", "addresses"),
        ("resources", "web", "group", 0, "name"),
    ]:
        bad = copy.deepcopy(valid)
        del lookup(bad, path[:-1])[path[-1]]
        assert not VALIDATOR.is_valid(bad), path
        with pytest.raises(Problem, match=f"the key '{path[-1]}' is missing"):
            parse_topology(yaml.safe_dump(bad))


@pytest.mark.parametrize(
    ("path", "value"),
    [
        (("nodes",), "n1"),
        (("nodes", 0, "roles"), "controller"),
        (("cluster", "options", "placement-strategy"), "fair"),
        (("fencing", 0, "template"), "ipmy"),
        (("ordering",), "perhaps"),
        (("invariants", "recovery"), "perhaps"),
        (("resources", "db", "operations", "monitor", "interval"), "soon"),
        (("resources", "web", "group"), {}),
    ],
)
def test_a_wrong_value_fails_in_both(path: tuple[str | int, ...], value: object) -> None:
    bad = document(FULL_TOPOLOGY)
    lookup(bad, path[:-1])[path[-1]] = value
    assert not VALIDATOR.is_valid(bad)
    with pytest.raises(Problem):
        parse_topology(yaml.safe_dump(bad))
