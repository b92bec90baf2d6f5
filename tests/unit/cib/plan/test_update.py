"""Merging a topology into a cluster's configuration. tests/lab/test_safe_load.py loads the result with crmsh."""

from __future__ import annotations

import pytest

from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.canonical.normalize import normalize
from quorate.cib.plan.crmsh_update import render_update
from quorate.cib.plan.update import Update, update
from quorate.cib.sources.document import document_of_text, parse_document
from quorate.lib.errors import Problem

NODES = "node 7: n1\n"
TOPOLOGY = """\
nodes: [{name: n1, address: 192.0.2.1}]
fencing: none
services: {galera: {}, keystone: {}}
"""
KEYSTONE = "primitive keystone ocf:quorate:keystone"


def updated(cluster: str, stated: str = TOPOLOGY) -> Update:
    new = document_of_text(stated, "new")
    result = update(parse_document(NODES + cluster, "live").root, new.root, new.implied)
    assert render_update(result.cib, update(result.cib, new.root, new.implied).cib) == "", "not idempotent"
    return result


def settings(cluster: str, stated: str = TOPOLOGY) -> dict[SettingKey, str]:
    return dict(normalize(updated(cluster, stated).cib).settings)


def test_only_a_stated_value_replaces_the_operators() -> None:
    cluster = "property no-quorum-policy=freeze\nrsc_defaults other: resource-stickiness=7"
    keys = SettingKey(Section.PROPERTY, "no-quorum-policy"), SettingKey(Section.RESOURCE_DEFAULT, "resource-stickiness")
    assert list(map(settings(cluster).get, keys)) == ["freeze", "7"]
    stated = "cluster: {options: {no-quorum-policy: stop}, resource-defaults: {resource-stickiness: 100}}"
    assert list(map(settings(cluster, TOPOLOGY + stated).get, keys)) == [None, "100"]


def test_fatal_start_failures_are_kept_with_a_warning() -> None:
    result = updated("property start-failure-is-fatal=true")
    assert result.cib.xpath("//nvpair[@name='start-failure-is-fatal']/@value") == ["true"]
    assert len(result.warnings) == 1


def test_a_node_id_is_never_guessed() -> None:
    result = updated("", TOPOLOGY.replace("}]", "}, {name: n2, address: 192.0.2.2}]"))
    assert result.cib.xpath("//node/@id") == ["7"]
    assert "n2" in result.warnings[0]


def test_the_definition_is_replaced_and_other_meta_attributes_stay() -> None:
    after = settings(f"{KEYSTONE} params port=1\nclone keystone-clone keystone meta clone-max=1 priority=3")
    assert SettingKey(Section.RESOURCE, "keystone", SettingKind.PARAMETER, "port") not in after
    assert SettingKey(Section.RESOURCE, "keystone-clone", SettingKind.META, "clone-max") not in after
    assert after[SettingKey(Section.RESOURCE, "keystone-clone", SettingKind.META, "priority")] == "3"


def test_a_shared_set_is_not_changed() -> None:
    cluster = "primitive a Dummy meta $id=shared priority=1\nprimitive b Dummy meta $id-ref=shared"
    after = settings(cluster, "primitive b Dummy meta priority=2")
    assert [after[SettingKey(Section.RESOURCE, name, SettingKind.META, "priority")] for name in "ab"] == ["1", "2"]


@pytest.mark.parametrize(
    ("stated", "expected"), [("", "a x b"), ("group g a b", "a x b"), ("group g b a", "b a x"), ("group g a", "a x")]
)
def test_other_group_members_stay(stated: str, expected: str) -> None:
    primitives = "primitive a Dummy\nprimitive b Dummy\n"
    after = settings(f"{primitives}primitive x Dummy\ngroup g a x b", primitives + stated)
    assert after[SettingKey(Section.RESOURCE, "g", SettingKind.MEMBERS)] == expected


def test_an_equivalent_constraint_is_not_added() -> None:
    primitives = "primitive a Dummy\nprimitive b Dummy\n"
    result = updated(f"{primitives}order theirs Mandatory: a:start b:start", f"{primitives}order ours Mandatory: a b")
    assert result.cib.xpath("//rsc_order/@id") == ["theirs"]


@pytest.mark.parametrize(
    ("cluster", "named"),
    [
        ("primitive galera ocf:heartbeat:galera\nms galera-clone galera", "ocf:heartbeat:galera"),
        (KEYSTONE, "keystone would move"),
        (f"{KEYSTONE}\nclone identity keystone", "clone identity"),
        ("primitive x Dummy\nclone keystone-clone x", "clone keystone-clone"),
        ("primitive x Dummy\ngroup keystone x", "keystone is a group"),
        ("primitive galera-then-keystone Dummy", "galera-then-keystone"),
    ],
)
def test_a_load_that_would_replace_a_resource_is_refused(cluster: str, named: str) -> None:
    with pytest.raises(Problem, match=named):
        render_update(parse_document(NODES + cluster, "live").root, updated(cluster).cib)
