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
