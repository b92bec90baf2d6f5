"""Names and meta attributes mean what they mean to Pacemaker."""

from __future__ import annotations

import pytest

from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.cib.topologies import LAB


@pytest.mark.parametrize(
    ("text", "place"),
    [
        (LAB.replace("n2", "N1"), r"nodes\[1\].name"),
        (LAB + "remotes: [{name: N3}]", r"remotes\[0\].name"),
        (LAB + "remotes: [{name: 'c[1-3]'}, {name: C2}]", r"remotes\[1\].name"),
        (LAB + "remotes: [{name: a, address: h.example}, {name: b, address: H.example}]", r"remotes\[1\].address"),
    ],
    ids=["members", "member and remote", "remotes", "host names"],
)
def test_names_that_differ_only_in_case_are_refused(text: str, place: str) -> None:
    with pytest.raises(Problem, match=f"{place}: duplicate node .* only in case"):
        parse_topology(text)


def test_remote_node_may_state_its_name_as_its_address_in_another_case() -> None:
    text = LAB.replace("n1, n2, n3", "n1, n2, n3, Edge") + "remotes: [{name: Edge, address: edge}]"
    assert parse_topology(text).remotes[0].address == "edge"


def with_meta(meta: str) -> str:
    return LAB.replace("keystone: {}", f"keystone: {{meta: {{{meta}}}}}")


def test_service_may_state_what_its_clone_always_has() -> None:
    assert render_cib(build(parse_topology(with_meta("interleave: yes")))) == render_cib(build(parse_topology(LAB)))
    assert 'name="globally-unique" value="false"' in render_cib(build(parse_topology(with_meta("globally-unique: no"))))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (with_meta("interleave: false"), "interleave: must be true, because"),
        (with_meta("globally-unique: true"), "globally-unique: must be false, because"),
        (with_meta("promoted-max: 3"), "applies only to a promotable clone"),
        (with_meta("allow-migrate: true"), "set it with crmsh or pcs"),
        (LAB + "resources: {a: {agent: 'systemd:a', meta: {interleave: true}}}", "under a resource's 'clone'"),
        (LAB.replace("dc-deadtime", "node-pending-timeout"), "is a Pacemaker cluster option"),
        (with_meta("interleaf: true"), "unknown meta attribute 'interleaf'; did you mean 'interleave'"),
    ],
    ids=lambda value: "text" if "\n" in value else value,
)
def test_option_that_pacemaker_knows_is_refused_with_its_reason(text: str, cause: str) -> None:
    with pytest.raises(Problem, match=cause):
        parse_topology(text)
