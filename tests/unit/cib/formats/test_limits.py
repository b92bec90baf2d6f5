"""Input beyond a limit of size or nesting is refused before it is parsed."""

from __future__ import annotations

import bz2
import io
import sys
import tracemalloc

import pytest

from quorate.cib.formats.input_formats import MAX_INPUT_MIB
from quorate.cib.formats.safe_xml import MAX_DEPTH
from quorate.cib.sources.document import MAX_ATTRIBUTES_PER_ELEMENT, MAX_XML_ATTRIBUTES, MAX_XML_ELEMENTS
from quorate.cib.topology import fencing
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.builders import cib
from tests.support.cib.commands import run_cib
from tests.support.cib.fixture_types import Write
from tests.support.cib.topologies import LAB


def nested_rules(levels: int) -> str:
    rules = "".join(f'<rule id="r{level}" score="1">' for level in range(levels))
    expression = '<expression id="e" attribute="#uname" operation="defined"/>'
    return cib(constraints=f'<rsc_location id="l" rsc="p">{rules}{expression}{"</rule>" * levels}</rsc_location>')


@pytest.mark.parametrize("command", ["lint", "verify", "generate", "import", "apply", "rollback"])
def test_endless_file_is_refused(command: str) -> None:
    assert run_cib(command, "/dev/zero") == (2, f"quorate: /dev/zero: is larger than {MAX_INPUT_MIB} MiB\n")


def test_endless_standard_input_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with open("/dev/zero", "rb") as zeros:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(zeros))
        assert run_cib("lint", "-") == (2, f"quorate: standard input: is larger than {MAX_INPUT_MIB} MiB\n")


def test_large_pe_input_is_refused(write: Write) -> None:
    data = bz2.compress(b"<cib>") + bz2.compress(b"<lrm/>  " * (1 << 17), 1) * (MAX_INPUT_MIB + 1)
    code, output = run_cib("lint", write(data, "pe-input-7.bz2"))
    assert code == 2
    assert f"is larger than {MAX_INPUT_MIB} MiB when decompressed" in output


@pytest.mark.parametrize(
    ("part", "count", "name"), [("<a/>", MAX_XML_ELEMENTS, "elements"), ('a="" ', MAX_XML_ATTRIBUTES, "attributes")]
)
def test_dense_xml_is_refused_without_being_parsed(write: Write, part: str, count: int, name: str) -> None:
    code, output = run_cib("lint", write("<cib " + part * (count + 1)))
    assert code == 2
    assert f"more than {count} XML {name}" in output


@pytest.mark.parametrize("levels", [MAX_DEPTH, 50_000])
@pytest.mark.parametrize("command", ["lint", "verify", "prove", "import"])
def test_deep_xml_is_refused(write: Write, command: str, levels: int) -> None:
    code, output = run_cib(command, write(nested_rules(levels)))
    assert code != 0
    assert f"nested too deeply; the limit is {MAX_DEPTH} levels" in output


def test_xml_at_the_depth_limit_is_read(write: Write) -> None:
    path = write(nested_rules(MAX_DEPTH - 5))
    assert run_cib("verify", path).code == 0
    assert run_cib("diff", path, path).code == 0
    assert "0 errors" in run_cib("lint", path, "--ignore", "fencing-off").output


@pytest.mark.parametrize("pattern", ["c" + "[1-9999]" * 500, f"c[{','.join(['1-9999'] * 500)}]"], ids=["many", "long"])
def test_ranges_are_refused_before_they_are_expanded(pattern: str) -> None:
    parse_topology(LAB)  # Loads the agents.
    tracemalloc.start()
    try:
        with pytest.raises(Problem, match="20000"):
            parse_topology(f"{LAB}remotes: [{{name: '{pattern}'}}]\n")
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 20 << 20


def test_devices_are_counted_after_their_ranges_are_expanded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fencing, "MAX_DEVICES", 5)
    devices = "".join(f"  - {{name: {name}, template: ipmi, hosts: {{'n[1-3]': '{name}[1-3]'}}}}\n" for name in "abc")
    with pytest.raises(Problem, match=r"fencing\[1\]: exceeds the limit of 5 fencing devices"):
        parse_topology(LAB.replace("fencing:\n", f"fencing:\n{devices}"))


def test_attributes_of_one_element_are_limited(write: Write) -> None:
    def with_attributes(count: int) -> str:
        attributes = " ".join(f'a{number}="b=c"' for number in range(count))
        return cib().replace("</status>", f"<node_state {attributes}/></status>")

    assert run_cib("verify", write(with_attributes(MAX_ATTRIBUTES_PER_ELEMENT))).code == 0
    code, output = run_cib("verify", write(with_attributes(MAX_ATTRIBUTES_PER_ELEMENT + 1)))
    assert code == 2
    assert f":6: the element has more than {MAX_ATTRIBUTES_PER_ELEMENT} attributes" in output
