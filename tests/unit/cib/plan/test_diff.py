"""Configuration differences, secret redaction, reloadable parameters and risks."""

from __future__ import annotations

import json

import pytest

from quorate.cib.canonical.normalize import normalize
from quorate.cib.plan.diff import ADDED, CHANGED, REMOVED, Change, Side, annotate_leftovers, differences
from quorate.cib.plan.predict import PredictedAction, PredictedInstance, Prediction
from quorate.cib.plan.reloading import annotate_reloadable, builtin_reloadable_parameters, read_reloadable_parameters
from quorate.cib.plan.risk import risks
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.redact import REDACTED
from tests.support.cib.fakecluster import SMALL, changed
from tests.support.remote import FakeRemote

NO_CONSTRAINTS = "<constraints/>"
BAN = '<constraints><rsc_location id="{name}" rsc="d" node="n1" score="-INFINITY"/></constraints>'
MONITOR = '<op id="d-monitor" name="monitor" interval="10s" timeout="20s"/>'
N2 = '<node id="12" uname="n2"/>'


def add_section(extra: str) -> tuple[str, str]:
    """Return a replacement that inserts *extra* after the constraints section."""
    return NO_CONSTRAINTS, NO_CONSTRAINTS + extra


def diff(*pairs: tuple[str, str]) -> tuple[Change, ...]:
    return differences(normalize(SMALL), normalize(changed(*pairs)))


def standby(value: str) -> tuple[str, str]:
    inside = f'<instance_attributes id="i"><nvpair id="s" name="standby" value="{value}"/></instance_attributes>'
    return N2, f'<node id="12" uname="n2">{inside}</node>'


CASES = {
    "parameter": (
        ('id="d-fake" name="fake" value="one"', 'id="d-fake" name="fake" value="two"'),
        Change("parameter", CHANGED, "d", name="fake", old="one", new="two"),
    ),
    "meta": (
        ('name="interleave" value="true"', 'name="interleave" value="no"'),
        Change("meta", REMOVED, "web-clone", name="interleave", old="true"),
    ),
    "interval": (
        ('interval="10s"', 'interval="11s"'),
        Change("operation", CHANGED, "d", name="monitor", old="10s timeout=20s", new="11s timeout=20s"),
    ),
    "timeout": (
        ('timeout="20s"', 'timeout="30s"'),
        Change("operation option", CHANGED, "d", name="monitor 10s timeout", old="20s", new="30s"),
    ),
    "operation gone": ((MONITOR, ""), Change("operation", REMOVED, "d", name="monitor 10s", old="timeout=20s")),
    "constraint": (
        (NO_CONSTRAINTS, '<constraints><rsc_order id="o" first="d" then="web-clone"/></constraints>'),
        Change("constraint", ADDED, "o", new="order d then web-clone (kind=Mandatory)"),
    ),
    "property": (
        ('name="stonith-enabled" value="false"', 'name="stonith-enabled" value="true"'),
        Change("property", CHANGED, "", name="stonith-enabled", old="false", new="true (by default)"),
    ),
    "node": (('<node id="13" uname="n3"/>', ""), Change("node", REMOVED, "n3", old="member")),
    "node attribute": (standby("on"), Change("node attribute", ADDED, "n2", "standby", new="on")),
    "tag": (add_section('<tags><tag id="t"><obj_ref id="d"/></tag></tags>'), Change("tag", ADDED, "t", new="d")),
    "resource default": (
        add_section(
            '<rsc_defaults><meta_attributes id="m"><nvpair id="v" name="priority" value="7"/></meta_attributes>'
            "</rsc_defaults>"
        ),
        Change("resource default", ADDED, "", "priority", new="7"),
    ),
    "level": (
        add_section(
            '<fencing-topology><fencing-level id="l" target="n1" index="1" devices="a, b"/></fencing-topology>'
        ),
        Change("fencing level", ADDED, "n1 1", new="a,b"),
    ),
    "alert": (
        add_section('<alerts><alert id="a" path="/x"><recipient id="r" value="me"/></alert></alerts>'),
        Change("alert", ADDED, "a", new="/x", details=("recipient me",)),
    ),
    "acl": (
        add_section('<acls><acl_role id="r"><acl_permission id="p" kind="read" xpath="/cib"/></acl_role></acls>'),
        Change("acl", ADDED, "role r", new="acl_permission (kind=read, xpath=/cib)"),
    ),
    "type": (
        (
            '<primitive id="d" class="ocf" provider="pacemaker" type="Dummy">',
            '<primitive id="d" class="ocf" provider="x" type="Y">',
        ),
        Change("resource", CHANGED, "d", old="ocf:pacemaker:Dummy", new="ocf:x:Y"),
    ),
}


@pytest.mark.parametrize(("pair", "expected"), CASES.values(), ids=CASES)
def test_each_kind_of_change(pair: tuple[str, str], expected: Change) -> None:
    assert diff(pair) == (expected,)
    data = json.loads(json.dumps(expected.as_json()))
    assert data["label"] == expected.label
    reverse = differences(normalize(changed(pair)), normalize(SMALL))
    assert [(each.subject, each.old, each.new) for each in reverse] == [(expected.subject, expected.new, expected.old)]


def test_added_resource_is_one_change() -> None:
    more = '<primitive id="e" class="ocf" provider="p" type="T">'
    more += '<operations><op id="e1" name="stop" timeout="9"/></operations>'
    more += '<instance_attributes id="ei"><nvpair id="ep" name="a" value="b"/></instance_attributes></primitive>'
    change = Change("resource", ADDED, "e", new="ocf:p:T", details=("operation stop timeout=9s", "parameter a=b"))
    assert diff(('<clone id="web-clone">', f'{more}<clone id="web-clone">')) == (change,)


def test_constraint_score_change_is_one_change_and_id_change_is_ignored() -> None:
    one, other = (changed((NO_CONSTRAINTS, BAN.format(name=name))) for name in ("x", "y"))
    assert differences(normalize(one), normalize(other)) == ()
    stronger = normalize(one.replace("-INFINITY", "-5"))
    change = Change(
        "constraint", CHANGED, "x", old="location d on n1 (score=-INFINITY)", new="location d on n1 (score=-5)"
    )
    assert differences(normalize(one), stronger) == (change,)


def test_leftovers_are_marked_only_on_the_live_side() -> None:
    drifted = normalize(changed((NO_CONSTRAINTS, BAN.format(name="cli-ban-d-on-n1")), standby("on")))
    found = annotate_leftovers(differences(normalize(SMALL), drifted), Side.NEW)
    assert ["crm resource ban" in found[0].note, "crm node standby" in found[1].note] == [True, True]
    reverse = annotate_leftovers(differences(drifted, normalize(SMALL)), Side.OLD)
    assert all(each.note for each in reverse)
    assert not any(each.note for each in annotate_leftovers(differences(normalize(SMALL), drifted), Side.OLD))


@pytest.mark.parametrize(
    "pair",
    [
        ('id="d-fake" name="fake" value="one"', 'id="d-fake" name="passwd" value="hunter2"'),
        ('id="d-fake" name="fake" value="one"', 'id="d-fake" name="url" value="http://me:hunter2@x/"'),
        add_section(
            '<alerts><alert id="a" path="/x"><instance_attributes id="ai"><nvpair id="t" name="token" value="hunter2"/>'
            "</instance_attributes></alert></alerts>"
        ),
        (
            '<clone id="web-clone">',
            '<primitive id="z" class="stonith" type="t"><instance_attributes id="zi"><nvpair id="zp" name="password" '
            'value="hunter2"/></instance_attributes></primitive><clone id="web-clone">',
        ),
        (
            '<clone id="web-clone">',
            '<bundle id="z"><podman image="i" options="-e DB_PASSWORD=hunter2"/></bundle><clone id="web-clone">',
        ),
        (
            '<clone id="web-clone">',
            '<future id="z"><nvpair id="zp" name="password" value="hunter2"/></future><clone id="web-clone">',
        ),
    ],
)
def test_secrets_are_redacted(pair: tuple[str, str]) -> None:
    data = json.dumps([change.as_json() for change in diff(pair)])
    assert REDACTED in data
    assert "hunter2" not in data


def test_a_changed_secret_is_a_change() -> None:
    one, other = (
        normalize(changed(('id="d-fake" name="fake" value="one"', f'id="d-fake" name="password" value="{value}"')))
        for value in ("a", "b")
    )
    assert differences(one, other) == (Change("parameter", CHANGED, "d", name="password", old=REDACTED, new=REDACTED),)


# -- reloadable parameters -------------------------------------------------------------------------------------

METADATA = """<?xml version="1.0"?><resource-agent name="x"><parameters>
<parameter name="a" reloadable="1"/><parameter name="b" reloadable="0"/></parameters>
<actions><action name="start"/>{more}</actions></resource-agent>"""


def test_reloadable_parameters_come_from_the_metadata() -> None:
    def reloadable(metadata: str) -> frozenset[str] | None:
        cluster = Gateway(FakeRemote().on("crm_resource --show-metadata ocf:test:x", metadata), "n1")
        return read_reloadable_parameters(cluster)("ocf:test:x")

    assert reloadable(METADATA.format(more='<action name="reload-agent"/>')) == {"a"}
    assert reloadable(METADATA.format(more='<action name="reload"/>')) == frozenset()
    assert reloadable("not XML") is None


def test_builtin_agents_need_no_cluster_query() -> None:
    assert "peers" not in (builtin_reloadable_parameters("ocf:quorate:dashboard") or ())
    assert builtin_reloadable_parameters("ocf:quorate:dashboard")
    assert builtin_reloadable_parameters("ocf:heartbeat:IPaddr2") is None


@pytest.mark.parametrize(("parameters", "message"), [({"fake"}, "can reload"), (set(), "needs a restart"), (None, "")])
def test_parameter_change_notes_whether_it_is_reloadable(parameters: set[str] | None, message: str) -> None:
    pair = CASES["parameter"][0]
    old = normalize(SMALL)
    new = normalize(changed(pair))
    data = annotate_reloadable(
        diff(pair), old, new, lambda agent: None if parameters is None else frozenset(parameters)
    )
    assert [message in change.note for change in data] == [True]
    assert bool(data[0].note) is bool(message)


# -- risks -----------------------------------------------------------------------------------------------------

NODES = ("n1", "n2", "n3")
WEB = tuple(PredictedInstance("web", node, "Started") for node in NODES)


def codes(
    old: str,
    new: str,
    *effects: PredictedAction,
    before: tuple[PredictedInstance, ...] = WEB,
    after: tuple[PredictedInstance, ...] = WEB,
) -> list[str]:
    first = normalize(old)
    then = normalize(new)
    found = risks(differences(first, then), Prediction(effects, before, after), first, then)
    return [risk.code for risk in found]


def test_outage_risk_requires_all_instances_to_be_interrupted() -> None:
    at_once = tuple(PredictedAction("restart", "web", node) for node in NODES)
    assert codes(SMALL, SMALL, *at_once) == ["restart-all"]
    assert codes(SMALL, SMALL, *at_once[:2]) == []
    assert codes(SMALL, SMALL, *at_once[:2], PredictedAction("stop", "web", "n3"), after=WEB[:2]) == ["restart-all"]
    assert codes(SMALL, SMALL, *(PredictedAction("restart", "web", node, already_pending=True) for node in NODES)) == []
    alone = (PredictedInstance("d", "n1", "Started"),)
    assert codes(SMALL, SMALL, PredictedAction("move", "d", "n1", "n2"), before=alone, after=alone) == ["restart-only"]


def test_fencing_last_instance_and_blocked_risks() -> None:
    assert codes(SMALL, SMALL, PredictedAction("fence", "", "n1")) == ["fencing"]
    stops = tuple(PredictedAction("stop", "web", node) for node in NODES)
    assert codes(SMALL, SMALL, *stops, after=()) == ["last-instance"]
    assert codes(SMALL, SMALL, *stops[:2], after=WEB[2:]) == []
    assert codes(SMALL, SMALL, PredictedAction("stop", "web", "n1", blocked=True)) == ["blocked"]


@pytest.mark.parametrize(
    ("name", "value", "code"),
    [
        ("stonith-enabled", "false", "stonith-off"),
        ("no-quorum-policy", "ignore", "quorum-off"),
        ("maintenance-mode", "yes", "maintenance"),
        ("stop-all-resources", "true", "stop-all"),
    ],
)
def test_disabling_a_safeguard_is_a_risk(name: str, value: str, code: str) -> None:
    fence = changed(('name="stonith-enabled" value="false"', 'name="stonith-enabled" value="true"'))
    nvpair = '<nvpair id="o-fencing" name="stonith-enabled" value="true"/>'
    new = fence.replace(nvpair, f'<nvpair id="o-x" name="{name}" value="{value}"/>')
    assert codes(fence, new) == [code]
    assert codes(new, new) == []


def test_removing_a_stateful_service_or_fencing_device_is_a_risk() -> None:
    device = '<primitive id="f" class="stonith" type="fence_x"/><clone id="web-clone">'
    database = '<primitive id="g" class="ocf" provider="heartbeat" type="galera"/><clone id="web-clone">'
    with_device = changed(
        ('<clone id="web-clone">', device),
        ('name="stonith-enabled" value="false"', 'name="stonith-enabled" value="true"'),
    )
    without = with_device.replace(device, '<clone id="web-clone">')
    assert codes(with_device, without) == ["fencing-device", "no-device"]
    assert codes(changed(('<clone id="web-clone">', database)), SMALL) == ["removes-data-service"]
    promotable = changed(
        ('<nvpair id="web-interleave"', '<nvpair id="p" name="promotable" value="true"/><nvpair id="web-interleave"')
    )
    removed = promotable[: promotable.index("<clone ")] + promotable[promotable.index("</clone>") + 8 :]
    assert codes(promotable, removed) == ["removes-data-service"]
