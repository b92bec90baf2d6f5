"""The node-side CIB reader must agree with Pacemaker. The expected results come from crm_simulate 2.1.5."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree

import pytest

from quorate.lib.system.cib import fencing_enabled, primitive_and_parents, unmanaged_reason

CASES = Path(__file__).parents[3] / "support/cib/cases"


@pytest.mark.parametrize(("case", "expected"), [("bootstrap.xml", False), ("score.xml", True), ("idref.xml", True)])
def test_property_set_precedence(case: str, expected: bool) -> None:
    text = (CASES / case).read_text()
    assert fencing_enabled(ElementTree.fromstring(text)) == expected
    cib = ElementTree.fromstring(text.replace("stonith-enabled", "maintenance-mode"))
    assert bool(unmanaged_reason(cib, "a", "n1")) == expected


def test_resource_with_referenced_operations_is_found_and_managed() -> None:
    cib = ElementTree.parse(CASES / "idref.xml").getroot()
    configuration = cib.find("configuration")
    assert configuration is not None
    assert [element.get("id") for element in primitive_and_parents(configuration, "b")] == ["b"]
    assert unmanaged_reason(cib, "b", "n1") == ""


@pytest.mark.parametrize(
    ("version", "first", "second", "expected"),
    [
        ("3.0.2-abc", "fencing-enabled=false", "", False),
        ("", "fencing-enabled=off", "", False),
        ("3.0.2", "stonith-enabled=false", "", False),
        ("3.0.10", "stonith-enabled=true", "fencing-enabled=false", False),
        ("3.0.2", "stonith-enabled=false", "fencing-enabled=true", True),
        ("3.0.2", "stonith-enabled=false fencing-enabled=invalid", "", True),
        ("3.0.1", "fencing-enabled=false", "", True),
        ("2.1.5-a3f44794f94", "stonith-enabled=false fencing-enabled=true", "", False),
    ],
)
def test_new_name_of_stonith_enabled_wins_if_the_dc_knows_it(
    version: str, first: str, second: str, expected: bool
) -> None:
    """These results follow from lib/common/options.c of Pacemaker 3.0.2."""
    cib = ElementTree.fromstring("<cib><configuration><crm_config/></configuration></cib>")
    for identifier, pairs in (("cib-bootstrap-options", f"dc-version={version} {first}"), ("other", second)):
        properties = ElementTree.SubElement(cib[0][0], "cluster_property_set", id=identifier)
        for name, _, value in (pair.partition("=") for pair in pairs.split()):
            ElementTree.SubElement(properties, "nvpair", name=name, value=value)
    assert fencing_enabled(cib) == expected
