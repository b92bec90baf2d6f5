"""Every rule finds what it is there for, and leaves the CIB beside it alone."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.agent_metadata import BuiltinCatalogue, Metadata, parse_metadata
from quorate.cib.document import document_of_text, parse_document
from quorate.cib.lint.report import as_markdown
from quorate.cib.lint.rules import BY_ID, RULES, THEMES
from quorate.cib.lint.run import Finding, lint
from quorate.cib.topology.starter import starter
from tests.support.cib.lint_cases import N3, PAIRS, A, B, xml

_ACTIONS = "".join(f'<action name="{name}" timeout="40s"/>' for name in ("start", "stop", "monitor"))
_MORE = "".join(f'<action name="{name}" timeout="9s"/>' for name in ("promote", "demote", "notify", "migrate_to"))
_PARAMETERS = """
<parameter name="file" required="1" unique-group="file"><content type="string"/></parameter>
<parameter name="size"><content type="integer"/></parameter>
<parameter name="old"><deprecated/><content type="string"/></parameter>
<parameter name="mode"><content type="select"><option value="a"/><option value="b"/></content></parameter>
<parameter name="on"><content type="boolean"/></parameter>
"""


class Known(BuiltinCatalogue):
    """Our own agents, and two of the provider test."""

    def provides(self, provider: str) -> bool:
        return provider == "test" or super().provides(provider)

    def find(self, standard: str, provider: str, type: str) -> Metadata | None:
        actions = {"plain": _ACTIONS, "db": _ACTIONS + _MORE}.get(type)
        if provider != "test" or actions is None:
            return super().find(standard, provider, type)
        text = f"<resource-agent><parameters>{_PARAMETERS}</parameters><actions>{actions}</actions></resource-agent>"
        return parse_metadata(etree.fromstring(text))


def found(text: str, *rules: str) -> list[Finding]:
    return lint(parse_document(text, "cib"), [BY_ID[name] for name in rules] or RULES, Known())


@pytest.mark.parametrize("name", list(PAIRS))
def test_the_rule_finds_its_mistake_and_nothing_beside_it(name: str) -> None:
    broken, good = PAIRS[name]
    hits = found(broken, name)
    assert hits
    assert all(hit.message and not hit.message.endswith(".") for hit in hits)
    assert all(hit.line is not None for hit in hits)
    assert found(good, name) == []


@pytest.mark.parametrize(
    ("rule", "text"),
    [
        ("quorum-ignored", f"node 1: n1\n{A}property no-quorum-policy=ignore\n"),
        ("on-fail-ignored", "primitive a Dummy op monitor interval=10s on-fail=ignore enabled=false"),
        ("on-fail-block", "primitive a Dummy op stop on-fail=block\nproperty stonith-enabled=false"),
    ],
)
def test_what_changes_nothing_is_no_mistake(rule: str, text: str) -> None:
    """One node cannot be split, a disabled monitor cannot fail, and without fencing a failed stop blocks anyhow."""
    assert found(text, rule) == []


def test_every_rule_has_a_pair_and_its_own_id() -> None:
    assert len(RULES) >= 150
    assert [rule.id for rule in RULES] == list(dict.fromkeys(rule.id for rule in RULES))
    assert {rule.id for rule in RULES} == set(PAIRS)


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.id)
def test_a_rule_is_declared_for_people(rule) -> None:  # type: ignore[no-untyped-def]
    assert re.fullmatch(r"[a-z]+(-[a-z]+)+", rule.id)
    assert rule.why.endswith(".")
    assert not rule.title.endswith(".")
    assert not rule.fix.endswith(".")


def mendable() -> set[str]:
    return {name for name, (broken, _) in PAIRS.items() if any(hit.repairs for hit in found(broken, name))}


def test_the_documentation_is_what_the_rules_say() -> None:
    page = (Path(__file__).parents[4] / "docs" / "lint.md").read_text()
    assert page.endswith(as_markdown(THEMES, mendable()))


def test_a_rule_changes_nothing() -> None:
    for broken, _ in PAIRS.values():
        document = parse_document(broken, "cib")
        before = document.xml()
        lint(document, RULES, Known())
        assert document.xml() == before


def test_the_starter_topology_has_no_error_and_no_warning() -> None:
    findings = lint(document_of_text(starter(), "topology.yaml"))
    assert [hit.rule.id for hit in findings if hit.rule.severity.rank] == []


def test_a_template_operation_is_replaced_by_one_of_its_name_and_role() -> None:
    template = "rsc_template t Dummy op monitor interval=10s timeout=0 op start timeout=0\n"
    assert len(found(template + "primitive a @t", "timeout-zero")) == 2
    assert len(found(template + "primitive a @t op monitor interval=20s", "timeout-zero")) == 1
    assert len(found(template + "primitive a @t op monitor interval=20s role=Promoted", "timeout-zero")) == 2


def test_meta_attributes_come_from_template_container_and_defaults() -> None:
    asked = "failure-timeout-missing"
    plain = "primitive a Dummy meta migration-threshold=3\n"
    assert found(plain, asked)
    assert not found(plain + "rsc_defaults failure-timeout=60s", asked)
    assert not found(plain + "group g a meta failure-timeout=60s", asked)
    template = "rsc_template t Dummy meta failure-timeout=60s\n"
    assert not found(template + "primitive a @t meta migration-threshold=3", asked)


def test_sets_relate_what_two_by_two_would() -> None:
    assert found(f"{A}{B}order o a b\norder p ( b ) ( a )", "order-cycle")
    many = [f"r{number}" for number in range(6)]
    text = "".join(f"primitive {name} Dummy\n" for name in many)
    cycle = f"order o ( {' '.join(many[:3])} ) ( {' '.join(many[3:])} )\norder p r5 r0"
    hits = found(text + cycle, "order-cycle")
    assert [hit.message for hit in hits] == ["circle: r0 -> r5 -> r0"]


@pytest.mark.parametrize(
    "constraint",
    [
        "order o Optional: ac bc",
        "order o Serialize: ac bc",
        "order o ac bc symmetrical=false",
        "order o [ ac ] bc",
    ],
)
def test_an_order_that_restarts_nobody_needs_no_interleave(constraint: str) -> None:
    text = f"{N3}{A}{B}clone ac a\nclone bc b\n{constraint}"
    assert found(text, "clone-order-without-interleave") == []


@pytest.mark.parametrize("limit", ["", "location l bc -inf: n1", "location l ac 1: n1", "location l /a.*/ 1: n1"])
def test_interleave_is_set_only_where_both_clones_run_everywhere(limit: str) -> None:
    """On a node without the other clone's instance, one would never start."""
    (hit,) = found(f"{N3}{A}{B}clone ac a\nclone bc b\norder o ac bc\n{limit}", "clone-order-without-interleave")
    assert bool(hit.repairs) is (limit == "")


def test_a_monitor_for_instances_that_are_just_started_watches_no_promotable_one() -> None:
    text = "primitive a ocf:pacemaker:Stateful op monitor interval=10s role=Started\nclone ac a meta promotable=true"
    hits = found(text, "monitor-missing-role")
    assert [hit.message.rpartition(" ")[2] for hit in hits] == ["Promoted", "Unpromoted"]


def test_whom_a_device_can_fence_is_unknown_without_a_list() -> None:
    device = "primitive f stonith:fence_x op monitor interval=60s\n"
    rules = ("fencing-node-unreachable", "fencing-device-for-nobody", "fencing-on-its-victim")
    assert found(N3 + device, *rules) == []
    mapped = device.replace("fence_x", "fence_x params pcmk_host_map='n1:1;n2:2;n3:3'")
    assert found(N3 + mapped, *rules) == []
    checked = device.replace("fence_x", "fence_x params pcmk_host_list=n1 pcmk_host_check=dynamic-list")
    assert found(N3 + checked, *rules) == []


def test_an_unknown_name_comes_with_a_likely_one() -> None:
    (hit,) = found(f"{A}order o a aa", "constraint-unknown-resource")
    assert hit.message == "o speaks of aa, which is not there; did you mean 'a'?"


def test_the_schema_objects_at_the_place() -> None:
    (hit,) = found(xml('<primitive\nid="a" class="ocf"/>'), "schema-invalid")
    assert (hit.id, hit.line) == ("a", 2)
