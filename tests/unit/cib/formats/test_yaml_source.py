"""Merge keys, and the limits of a YAML file."""

from __future__ import annotations

import pytest
import yaml

from quorate.cib.formats import yaml_source
from quorate.cib.formats.yaml_source import MAX_DEPTH, MAX_ENTRIES, Entry, parse
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.topologies import LAB


def plain(entry: Entry) -> object:
    if entry.kind == "map":
        return {key: plain(item) for key, item in entry.items.items()}
    return [plain(element) for element in entry.elements] if entry.kind == "seq" else entry.text


@pytest.mark.parametrize(
    "merge",
    [
        "{<<: *a, z: own}",
        "{x: own, <<: *a}",
        "{<<: [*a, *b]}",
        "{<<: [*b, *a], y: own}",
        "{<<: {<<: *b, x: inline}}",
        "{'<<': *a}",
        "{<<: []}",
    ],
)
def test_merge_keys_are_read_as_pyyaml_reads_them(merge: str) -> None:
    text = f"a: &a {{x: ax, y: ay}}\nb: &b {{y: by, z: [bz]}}\nc: {merge}\n"
    assert plain(parse(text, "t.yaml")) == yaml.safe_load(text)


def test_topology_shares_settings_through_a_merge_key() -> None:
    text = LAB.replace("keystone: {}", "keystone: &api {meta: {priority: 7}}")
    topology = parse_topology(text.replace("nova-api: {}", "nova-api: {<<: *api, id: nova}"))
    (nova,) = (service for service in topology.services if service.id == "nova")
    assert ("priority", "7") in nova.meta


def test_merged_entry_has_the_line_of_its_text_and_the_key_of_its_use() -> None:
    root = parse("a: &a\n  x: 1\nb:\n  <<: *a\n", "t.yaml")
    assert str(root.items["b"].items["x"].place) == "t.yaml:2: b.x"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a: {<<: name}", "t.yaml:1: a: the merge key << needs a mapping"),
        ("a: {<<: [[{}]]}", "t.yaml:1: a: the merge key << needs a mapping"),
        ("a: &a {<<: *a}", "an alias refers to the value that contains it"),
        ("a: {<<: {}, <<: {}}", r"write <<: \[\*first, \*second\]"),
    ],
)
def test_bad_merge_key_is_named(text: str, message: str) -> None:
    with pytest.raises(Problem, match=message):
        parse(text, "t.yaml")


def test_special_words_of_yaml_are_text_as_values() -> None:
    assert plain(parse("a: =\nb: <<\n", "t.yaml")) == {"a": "=", "b": "<<"}


def test_limits_end_parsing_before_the_rest_is_read() -> None:
    # Each text ends with a syntax error, which a parser that went on would report.
    with pytest.raises(Problem, match=f"more than {MAX_ENTRIES} entries"):
        parse("- a\n" * (MAX_ENTRIES + 5) + "}", "t.yaml")
    with pytest.raises(Problem, match=f"the limit is {MAX_DEPTH} levels"):
        parse("- " * (MAX_DEPTH + 5) + "a\n}", "t.yaml")
    assert parse("[" * MAX_DEPTH + "]" * MAX_DEPTH, "t.yaml").kind == "seq"


def test_limits_apply_to_expanded_aliases(monkeypatch: pytest.MonkeyPatch) -> None:
    nested = "".join(f"- &a{level + 1} [*a{level}]\n" for level in range(MAX_DEPTH))
    with pytest.raises(Problem, match=f"the limit is {MAX_DEPTH} levels"):
        parse(f"- &a0 x\n{nested}", "t.yaml")
    merges = "".join(f"- &a{level + 1} {{<<: [*a{level}, *a{level}]}}\n" for level in range(40))
    with pytest.raises(Problem, match=f"more than {MAX_ENTRIES} entries"):
        parse(f"- &a0 {{}}\n{merges}", "t.yaml")
    monkeypatch.setattr(yaml_source, "MAX_TEXT_MIB", 1)
    with pytest.raises(Problem, match="larger than 1 MiB when its aliases are expanded"):
        parse(f"- &a {'x' * 100_000}\n" + "- *a\n" * 11, "t.yaml")
