"""Each rule reports its violating example and accepts the similar valid one."""

from __future__ import annotations

import re

import pytest
from lxml import etree

from quorate.cib.lint.check import COLD_START, check_change
from quorate.cib.lint.report import as_markdown
from quorate.cib.lint.rules import BY_ID, RULES, THEMES
from quorate.cib.lint.run import LintFinding, lint
from quorate.cib.pacemaker.agent_metadata import BuiltinCatalogue, Metadata, parse_metadata
from quorate.cib.sources.document import parse_document
from tests.support.cib.lint_cases import ADDRESS, FENCE, N3, PAIRS, A, B, xml

_ACTIONS = "".join(f'<action name="{name}" timeout="40s"/>' for name in ("start", "stop", "monitor"))
_OPTIONAL_ACTIONS = "".join(
    f'<action name="{name}" timeout="9s"/>' for name in ("promote", "demote", "notify", "migrate_to")
)
_PARAMETERS = """
<parameter name="file" required="1" unique-group="file"><content type="string"/></parameter>
<parameter name="size"><content type="integer"/></parameter>
<parameter name="mode"><content type="select"><option value="a"/><option value="b"/></content></parameter>
<parameter name="on"><content type="boolean"/></parameter>
"""


class FakeCatalogue(BuiltinCatalogue):
    """The built-in agents plus ocf:test:plain and ocf:test:db."""

    def provides(self, provider: str) -> bool:
        return provider == "test" or super().provides(provider)

    def find_fence_agent(self, type: str) -> Metadata | None:
        return self.find("ocf", "test", "plain")

    def find(self, standard: str, provider: str, type: str) -> Metadata | None:
        actions = {"plain": _ACTIONS, "db": _ACTIONS + _OPTIONAL_ACTIONS}.get(type)
        if provider != "test" or actions is None:
            return super().find(standard, provider, type)
        text = f"<resource-agent><parameters>{_PARAMETERS}</parameters><actions>{actions}</actions></resource-agent>"
        return parse_metadata(etree.fromstring(text))


def run_rules(text: str, *rules: str) -> list[LintFinding]:
    return lint(parse_document(text, "cib"), [BY_ID[name] for name in rules] or RULES, FakeCatalogue())


@pytest.mark.parametrize("name", list(PAIRS))
def test_rule_reports_only_the_violating_example(name: str) -> None:
    broken, good = PAIRS[name]
    findings = run_rules(broken, name)
    assert findings
    assert all(finding.message and not finding.message.endswith(".") for finding in findings)
    assert all(finding.line is not None for finding in findings)
    assert run_rules(good, name) == []


@pytest.mark.parametrize(
    ("rule", "text"),
    [
        ("quorum-ignored", f"node 1: n1\n{A}property no-quorum-policy=ignore\n"),
        ("on-fail-ignored", "primitive a Dummy op monitor interval=10s on-fail=ignore enabled=false"),
        ("on-fail-block", "primitive a Dummy op stop on-fail=block\nproperty stonith-enabled=false"),
    ],
)
def test_settings_without_effect_are_not_reported(rule: str, text: str) -> None:
    """One node cannot be partitioned, a disabled monitor cannot fail, and without fencing a failed stop blocks."""
    assert run_rules(text, rule) == []


@pytest.mark.parametrize(
    ("check", "location", "is_reported"),
    [
        ("ethmonitor params interface=eth1", "vip rule -inf: ethmonitor-eth1 ne 1", False),
        ("ethmonitor params interface=eth1", "ac rule -inf: ethmonitor-eth1 ne 1", False),
        ("ethmonitor params interface=eth1", "vip 100: n1", True),
        ("ethmonitor params interface=eth0", "vip rule -inf: ethmonitor-eth0 ne 1", True),
        ("ocf:pacemaker:ping params host_list=192.0.2.1", "vip rule -inf: pingd lt 1", False),
        ("ocf:quorate:carrier params addresses=::2", "vip rule 200: not_defined quorate-no-carrier-192.0.2.9", True),
    ],
)
def test_link_check_must_cover_the_address(check: str, location: str, is_reported: bool) -> None:
    text = f"{ADDRESS} nic=eth1\nprimitive link {check}\nclone links link\nlocation l {location}"
    assert bool(run_rules(text, "address-without-link-check")) == is_reported


def test_every_rule_has_examples_and_a_unique_id() -> None:
    assert [rule.id for rule in RULES] == list(dict.fromkeys(rule.id for rule in RULES))
    assert {rule.id for rule in RULES} == set(PAIRS)


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.id)
def test_rule_texts_follow_the_conventions(rule) -> None:  # type: ignore[no-untyped-def]
    assert re.fullmatch(r"[a-z]+(-[a-z]+)+", rule.id)
    assert rule.why.endswith(".")
    assert not rule.title.endswith(".")
    assert not rule.fix.endswith(".")


def test_reference_lists_every_rule() -> None:
    page = as_markdown(THEMES)
    assert re.findall(r"^### (.+)", page, re.MULTILINE) == [rule.id for rule in RULES]


def test_rules_do_not_modify_the_document() -> None:
    for name, (broken, _) in PAIRS.items():
        document = parse_document(broken, "cib")
        before = document.xml()
        lint(document, [BY_ID[name]], FakeCatalogue())
        assert document.xml() == before


def test_template_operation_is_overridden_by_name_and_role() -> None:
    template = "rsc_template t Dummy op monitor interval=10s timeout=0 op start timeout=0\n"
    assert len(run_rules(template + "primitive a @t", "timeout-zero")) == 2
    assert len(run_rules(template + "primitive a @t op monitor interval=20s", "timeout-zero")) == 1
    assert len(run_rules(template + "primitive a @t op monitor interval=20s role=Promoted", "timeout-zero")) == 2


def test_meta_attributes_come_from_template_container_and_defaults() -> None:
    rule_id = "failure-timeout-missing"
    plain = "primitive a Dummy meta migration-threshold=3\n"
    assert run_rules(plain, rule_id)
    assert not run_rules(plain + "rsc_defaults failure-timeout=60s", rule_id)
    assert not run_rules(plain + "group g a meta failure-timeout=60s", rule_id)
    template = "rsc_template t Dummy meta failure-timeout=60s\n"
    assert not run_rules(template + "primitive a @t meta migration-threshold=3", rule_id)


def test_order_cycle_is_found_through_resource_sets() -> None:
    assert run_rules(f"{A}{B}order o a b\norder p ( b ) ( a )", "order-cycle")
    many = [f"r{number}" for number in range(6)]
    text = "".join(f"primitive {name} Dummy\n" for name in many)
    cycle = f"order o ( {' '.join(many[:3])} ) ( {' '.join(many[3:])} )\norder p r5 r0"
    findings = run_rules(text + cycle, "order-cycle")
    assert [finding.message for finding in findings] == ["ordering cycle: r0 -> r5 -> r0"]


@pytest.mark.parametrize(
    "constraint",
    [
        "order o Optional: ac bc",
        "order o Serialize: ac bc",
        "order o ac bc symmetrical=false",
        "order o [ ac ] bc",
    ],
)
def test_order_that_causes_no_restart_needs_no_interleave(constraint: str) -> None:
    text = f"{N3}{A}{B}clone ac a\nclone bc b\n{constraint}"
    assert run_rules(text, "clone-order-without-interleave") == []


@pytest.mark.parametrize("limit", ["", "location l bc -inf: n1", "location l ac 1: n1", "location l /a.*/ 1: n1"])
def test_interleave_is_advised_with_a_caveat_unless_both_clones_run_everywhere(limit: str) -> None:
    """An interleaved instance would never start on a node that has no instance of the other clone."""
    (finding,) = run_rules(
        f"{N3}{A}{B}clone ac a\nclone bc b\norder o ac bc\n{limit}", "clone-order-without-interleave"
    )
    assert ("starts only on" in finding.message) is (limit != "")


def test_started_monitor_covers_neither_promotable_role() -> None:
    text = "primitive a ocf:pacemaker:Stateful op monitor interval=10s role=Started\nclone ac a meta promotable=true"
    findings = run_rules(text, "monitor-missing-role")
    assert [finding.message.rpartition(" ")[2] for finding in findings] == ["Promoted", "Unpromoted"]


def test_dynamic_or_mapped_fencing_targets_are_accepted() -> None:
    device = "primitive f stonith:fence_x op monitor interval=60s\n"
    rules = ("fencing-node-unreachable", "fencing-device-for-nobody")
    assert run_rules(N3 + device, *rules) == []
    mapped = device.replace("fence_x", "fence_x params pcmk_host_map='n1:1;n2:2;n3:3'")
    assert run_rules(N3 + mapped, *rules) == []
    checked = device.replace("fence_x", "fence_x params pcmk_host_list=n1 pcmk_host_check=dynamic-list")
    assert run_rules(N3 + checked, *rules) == []


def test_schema_error_points_to_the_invalid_element() -> None:
    (finding,) = run_rules(xml('<primitive\nid="a" class="ocf"/>'), "crm-verify-error")
    assert finding.id == "a"
    assert finding.line == 2


@pytest.mark.parametrize(("defaults", "reported"), [("op_defaults timeout=300s\n", True), ("", False)])
def test_start_without_an_operation_has_the_default_timeout(defaults: str, reported: bool) -> None:
    text = f"{N3}{A}rsc_defaults failure-timeout=120s\n{defaults}"
    assert bool(run_rules(text, "failure-timeout-in-start")) is reported


@pytest.mark.parametrize(
    ("text", "culprit"),
    [
        ("order o a missing", "missing"),
        ("primitive p @missing", "missing"),
        ("primitive p Dummy params $id-ref=missing", "missing"),
        ("primitive p Dummy op monitor interval=10s op monitor interval=10", "p-monitor-10"),
        ("primitive p Dummy op start interval=10s", "p-start-10s"),
        (f"{B}clone c a\norder inner a b", "inner"),
        ("property no-quorum-policy=ignor", "no-quorum-policy"),
    ],
)
def test_crm_verify_names_the_mistakes_that_have_no_rule_of_their_own(text: str, culprit: str) -> None:
    (finding,) = run_rules(N3 + FENCE + A + text, "crm-verify-error")
    assert culprit in finding.message


def test_a_new_cluster_is_warned_of_a_misspelled_fencing_parameter() -> None:
    broken, good = (
        "".join(check_change(None, parse_document(text, "cib").root, [COLD_START], FakeCatalogue()))
        for text in PAIRS["fencing-parameter-unknown"]
    )
    assert "has no parameter sise" in broken
    assert "has no parameter" not in good
