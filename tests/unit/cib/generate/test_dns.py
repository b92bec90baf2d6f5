"""DNS aliases: their parameters, their files, and their place in the scheduler's transitions."""

from __future__ import annotations

import re
from pathlib import Path

import jsonschema
import pytest
import yaml

from quorate.admin.workstation.nodeconfig.dns import NAMED_CONF
from quorate.admin.workstation.nodeconfig.output import render_to
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.result import Simulation
from quorate.cib.scheduler.runner import node_fail, node_up, op_failed, quorum, settle, simulate, steady_state
from quorate.cib.scheduler.verify import verify
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.schema import topology_schema
from quorate.lib.errors import Problem
from tests.support.cib.commands import run_cib
from tests.support.matrix import slow_except

BASE = """\
nodes: [{name: a, address: 192.0.2.11}, {name: b, address: 192.0.2.12}, {name: c, address: 192.0.2.13}]
fencing: [{name: power, agent: fence_xvm}]
services: {galera: {}, keystone: {}}
resources: {glance: {agent: "systemd:glance-api", clone: true}}
"""
LOCAL = "kind: local"
PROXIED = "kind: round-robin, addresses: {a: [192.0.2.21, '2001:db8::21'], b: 192.0.2.22, c: 192.0.2.23}"
DIRECT = f"{PROXIED}, haproxy: false, serves: [keystone]"
OWN = "a=192.0.2.11 b=192.0.2.12 c=192.0.2.13"
FLOATING = "a=192.0.2.21 a=2001:db8::21 b=192.0.2.22 c=192.0.2.23"


def text(frontend: str, aliases: str = "id: keystone", server: str = "192.0.2.53") -> str:
    return f"{BASE}frontend: {{{frontend}, dns: {{server: {server}, zone: Cloud.test., aliases: {{{aliases}}}}}}}"


def steps(transition: Simulation, node: str) -> list[tuple[str, str]]:
    """The starts and stops on *node*, in order."""
    found = (step for step in transition.steps if step.node == node and step.task in ("start", "stop"))
    return [(step.resource.partition(":")[0], step.task) for step in found]


@pytest.mark.parametrize(
    ("frontend", "service", "follows", "addresses", "port"),
    [
        (LOCAL, "keystone", "keystone", OWN, "5000"),
        (LOCAL, "galera", "galera", OWN, "0"),
        (LOCAL, "{service: glance, port: 9292}", "glance", OWN, "9292"),
        (PROXIED, "keystone", "haproxy", FLOATING, "5001"),
        (f"{PROXIED}, ports: {{keystone: 443}}", "keystone", "haproxy", FLOATING, "443"),
        (PROXIED, "{service: glance, port: 9293}", "haproxy", FLOATING, "9293"),
        (DIRECT, "keystone", "keystone", FLOATING, "5000"),
    ],
)
def test_alias_follows_the_server(frontend: str, service: str, follows: str, addresses: str, port: str) -> None:
    source = text(frontend, f"id: {service}")
    jsonschema.Draft202012Validator(topology_schema()).validate(yaml.safe_load(source))
    topology = parse_topology(source)
    alias = topology.resources[-1]
    assert alias.top_id == "dns-id-clone"
    assert alias.colocated_with == ((follows, ""),)
    assert dict(alias.primitives[0].parameters) == {
        "name": "id.cloud.test",
        "zone": "cloud.test",
        "server": "192.0.2.53",
        "addresses": addresses,
        "service_port": port,
    }
    assert topology.frontend.names == ("id.cloud.test",)


@pytest.mark.parametrize(
    ("frontend", "server"),
    slow_except([(LOCAL, "keystone"), (PROXIED, "haproxy"), (DIRECT, "keystone")], (PROXIED, "haproxy")),
)
def test_record_exists_only_while_the_server_runs(frontend: str, server: str) -> None:
    running = steady_state(render_cib(build(parse_topology(text(frontend)))))
    restart = simulate(running.after, [op_failed(server, "monitor", "a", interval=10_000)])
    assert steps(restart, "a") == [("dns-id", "stop"), (server, "stop"), (server, "start"), ("dns-id", "start")]
    assert steps(restart, "b") == []

    lost = settle(running.after, [node_fail("a")])[-1]
    assert steps(simulate(lost.after, [node_up("a")]), "a")[-1] == ("dns-id", "start")

    for failure in (op_failed("dns-id", "monitor", "a", interval=10_000), op_failed("dns-id", "stop", "a")):
        for transition in settle(running.after, [failure]):
            assert not transition.fenced
            assert {name for node in "abc" for name, _ in steps(transition, node)} <= {"dns-id"}


def banned(cib: str, resource: str) -> str:
    ban = f'<rsc_location id="ban" rsc="{resource}-clone" node="a" score="-INFINITY"/>'
    return cib.replace("</constraints>", f"{ban}</constraints>")


@pytest.mark.parametrize(
    ("frontend", "server"),
    slow_except([(LOCAL, "keystone"), (PROXIED, "haproxy"), (DIRECT, "keystone")], (LOCAL, "keystone")),
)
def test_alias_stops_first_but_never_blocks_the_server(frontend: str, server: str) -> None:
    running = steady_state(render_cib(build(parse_topology(text(frontend))))).after
    pair = '<instance_attributes id="new"><nvpair id="new-value" name="new" value="1"/></instance_attributes>'
    reconfigured = re.sub(f'<primitive id="{server}"[^>]*>', rf"\g<0>{pair}", running)
    for planned in (banned(running, server), reconfigured):
        order = steps(simulate(planned), "a")
        assert order.index(("dns-id", "stop")) < order.index((server, "stop"))

    without_alias = simulate(banned(running, "dns-id")).after
    isolated = settle(without_alias, [node_fail("b"), node_fail("c"), quorum(False)])[-1]
    assert [instance.resource for instance in isolated.active if instance.node == "a"] == []


@pytest.mark.slow
def test_prove_finds_the_stall_that_a_plain_mandatory_order_causes(tmp_path: Path) -> None:
    cib = render_cib(build(parse_topology(text(LOCAL))))
    order = '<rsc_order id="plain" first="keystone-clone" then="dns-id-clone"/>'
    plain = re.sub('<rsc_order id="dns-id-stops-before-keystone"[^>]*>', order, cib)
    for version, stalls in ((cib, False), (plain, True)):
        (tmp_path / "cib.xml").write_text(version)
        code, output = run_cib("prove", "--only", "split b c | a", tmp_path / "cib.xml")
        assert code == int(stalls), output
        assert ("after an interrupted transition" in output) == stalls, output


@pytest.mark.slow
@pytest.mark.parametrize("frontend", [LOCAL, PROXIED, DIRECT])
def test_lints_and_proves_clean(frontend: str, tmp_path: Path) -> None:
    (tmp_path / "t.yaml").write_text(text(frontend))
    for command in (["lint"], ["prove", "--samples", "2"]):
        code, output = run_cib(*command, tmp_path / "t.yaml")
        assert code == 0, output


def test_subset_drops_the_aliases_of_removed_services() -> None:
    topology = parse_topology(text(PROXIED)).only(["galera"])
    assert not any(each.alias_of for each in topology.resources)
    verify(render_cib(build(topology)))


@pytest.mark.parametrize(
    ("source", "place"),
    [
        (text("kind: virtual-ip, addresses: {a: 192.0.2.10}"), "dns"),
        (text(LOCAL, server="ns.cloud.test"), "dns.server"),
        (text(LOCAL, server="192.0.2.53, ttl: 48h"), "dns.ttl"),
        (text(LOCAL, ""), "dns.aliases"),
        (text(LOCAL, "id: nova-api"), "dns.aliases.id"),
        (text(LOCAL, "'a b': keystone"), "dns.aliases.a b"),
        (text(LOCAL, "id.other.: keystone"), "dns.aliases.id.other."),
        (text(LOCAL, "id: keystone, id.cloud.test: galera"), "dns.aliases.id.cloud.test"),
        (text(LOCAL, "id: {service: keystone, port: 65536}"), "dns.aliases.id.port"),
        (text(PROXIED, "id: galera"), "dns.aliases.id"),
        (text(DIRECT, "id: galera"), "dns.aliases.id"),
        (text("kind: round-robin, addresses: {a: 192.0.2.21}"), "dns.aliases.id"),
        (text("kind: round-robin, addresses: {a: []}"), "addresses.a"),
    ],
    ids=lambda value: value.removeprefix(BASE),
)
def test_invalid_alias_is_refused(source: str, place: str) -> None:
    with pytest.raises(Problem, match=f"topology:5: frontend.{place}: "):
        parse_topology(source)


def test_alias_is_not_a_service() -> None:
    with pytest.raises(Problem, match="unknown service 'dns-alias'"):
        parse_topology(BASE.replace("galera", "dns-alias"))


def rendered(topology: Topology, directory: Path) -> dict[str, tuple[bytes, int]]:
    return {file.path: (file.content, file.mode) for file in render_to(topology, directory)[0].files["b"]}


def test_key_is_generated_once_and_an_existing_one_is_used(tmp_path: Path) -> None:
    topology = parse_topology(text(PROXIED))
    path = tmp_path / "secrets/dns-alias.key"
    files = rendered(topology, tmp_path)
    assert files["/etc/quorate/dns-alias.key"] == (path.read_bytes(), 0o600)
    assert path.stat().st_mode & 0o777 == 0o600
    assert rendered(topology, tmp_path) == files

    path.write_text('key "ours" { algorithm hmac-sha512; secret "c2VjcmV0"; };')
    snippet, _ = rendered(topology, tmp_path)[NAMED_CONF]
    assert b'grant "ours" name id.cloud.test. A AAAA;' in snippet
    assert b"c2VjcmV0" not in snippet

    path.write_text("c2VjcmV0")
    with pytest.raises(Problem, match=r"dns-alias\.key must contain one key statement"):
        render_to(topology, tmp_path)
