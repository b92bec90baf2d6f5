"""A service that the topology declares is treated like a built-in one, and a bad declaration is refused."""

from __future__ import annotations

from pathlib import Path

import jsonschema
import pytest
from lxml import etree

from quorate.cib.generate.xml import render_cib
from quorate.cib.migrate.importer import import_cib
from quorate.cib.plan.crmsh_update import refuse_replacements
from quorate.cib.topology.build import build
from quorate.cib.topology.declaration_keys import FACTS
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.schema import topology_schema
from quorate.lab import paths
from quorate.lib.errors import Problem
from tests.support.cib.commands import run_cib
from tests.support.cib.full_topology import document

BASE = """\
nodes: [{name: n1, address: 192.0.2.1}, {name: n2, address: 192.0.2.2}, {name: n3, address: 192.0.2.3}]
fencing: [{name: dog, template: watchdog, timeout: 15s}]
services:
  keystone: {}
"""
DECLARED = (
    BASE
    + """\
  acme-api:
    agent: openstack-api
    project: acme
    packages: [acme-api]
    port: 9400
    protected_path: /v1/things?limit=1
    migrations: [acme-manage db sync]
    catalog_type: things
    settings: {"service:api": {base: "{public_url}"}}
  acme-engine:
    agent: openstack-daemon
    project: acme
    packages: [acme-engine]
    database_sections: ["storage:sqlalchemy"]
    topic: engine
workers: {acme-api: 3}
frontend:
  kind: round-robin
  addresses: {n1: 192.0.2.11, n2: 192.0.2.12, n3: 192.0.2.13}
  ports: {acme-api: 9401}
  dns: {server: 192.0.2.53, zone: cloud.test, aliases: {things: acme-api}}
"""
)


def cib_of(text: str) -> etree._Element:
    return etree.fromstring(render_cib(build(parse_topology(text))).encode())


def parameters(cib: etree._Element, name: str) -> dict[str, str]:
    pairs = cib.xpath("//clone/primitive[@id=$name]/instance_attributes/nvpair", name=name)
    return {pair.get("name"): pair.get("value") for pair in pairs}


def test_it_gets_a_clone_an_order_a_proxy_port_and_an_alias() -> None:
    cib = cib_of(DECLARED + "tls: sst\n")
    assert cib.xpath("//primitive[starts-with(@id, 'acme')]/@type") == ["openstack-api", "openstack-daemon"]
    assert parameters(cib, "acme-api") == {
        "project": "acme",
        "unit": "acme-api.service",
        "port": "9400",
        "protected_path": "v1/things?limit=1",
    }
    assert cib.xpath("//rsc_order[@then='acme-engine-clone']/@first") == ["keystone-clone", "haproxy-clone"]
    assert parameters(cib, "dns-things")["service_port"] == "9401"


def test_equal_declarations_give_equal_topologies() -> None:
    assert parse_topology(DECLARED) == parse_topology(DECLARED)
    assert parse_topology(DECLARED) != parse_topology(DECLARED.replace("db sync", "upgrade"))


def test_a_service_of_a_built_in_project_needs_no_migration() -> None:
    text = BASE + "  cinder-backup: {agent: openstack-daemon, project: cinder, packages: [cinder-backup]}\n"
    assert parameters(cib_of(text), "cinder-backup")["project"] == "cinder"


@pytest.mark.parametrize("command", ["lint", pytest.param("prove", marks=pytest.mark.slow)])
def test_the_analyses_pass(command: str, tmp_path: Path) -> None:
    (tmp_path / "topology.yaml").write_text(DECLARED)
    code, output = run_cib(command, tmp_path / "topology.yaml")
    assert code == 0, output


def test_the_schema_knows_declarations() -> None:
    validator = jsonschema.Draft202012Validator(topology_schema())
    validator.validate(document(DECLARED))
    assert not validator.is_valid(document(DECLARED.replace("    port: 9400\n", "")))
    assert not validator.is_valid(document(DECLARED.replace("keystone", "keystoen")))


def test_the_reference_has_every_key() -> None:
    page = (paths.PROJECT / "docs/reference/topology-keys.md").read_text()
    section = page.partition("## Declared services")[2].partition("\n## ")[0]
    assert [key for facts in FACTS.values() for key in facts if f"`{key}`" not in section] == []


@pytest.mark.parametrize("layout", ["{}", "{unit: apache2, wsgi_scripts: '*/acme'}", "{binary: /opt/acme-api}"])
def test_import_keeps_the_resources_and_says_what_a_cib_lacks(layout: str) -> None:
    cib = cib_of(DECLARED.replace("port: 9400", f"port: 9400\n    parameters: {layout}"))
    imported = import_cib(cib, {}, lambda node: f"192.0.2.{node[1]}")
    for name in ("acme-api", "acme-engine"):
        assert parameters(cib_of(imported.text), name) == parameters(cib, name)
        assert f"{name}: a CIB does not show its packages" in imported.text


def test_a_unit_that_pacemaker_already_runs_gets_no_second_resource() -> None:
    old = "resources: {old: {agent: 'systemd:acme-engine', clone: {}}}\n"
    with pytest.raises(Problem, match="old already runs the unit acme-engine"):
        refuse_replacements(cib_of(BASE + old), cib_of(DECLARED + old))


@pytest.mark.parametrize(
    ("line", "text", "reported", "message"),
    [
        (4, "keystoen: {}", 4, "did you mean 'keystone'"),
        (5, "nova-api:", 6, "has an agent of its own"),
        (5, "haproxy:", 5, "is reserved"),
        (5, "galera-writer:", 5, "is reserved"),
        (5, "../acme:", 5, "not a valid name"),
        (6, "", 5, "'agent' is missing"),
        (6, "agent: keystone", 6, "must be openstack-api or openstack-daemon"),
        (7, "", 5, "'project' is missing"),
        (7, "project: root", 7, "needs its own account"),
        (7, "project: a`; DROP DATABASE nova", 7, "lower-case letters"),
        (7, "project: nova", 11, "are built in"),
        (8, "", 5, "'packages' is missing"),
        (8, "packages: [-oAPT::Update::Pre-Invoke=x]", 8, "Debian package"),
        # For apt, this suffix removes a package.
        (8, "packages: [pacemaker-]", 8, "Debian package"),
        (9, "", 5, "'port' is missing"),
        (9, "port: 80", 9, "from 1024 to 65535"),
        (9, "port: 5000", 9, "used by keystone"),
        (9, "port: 5001", 9, "used by HAProxy for keystone"),
        (10, "health_path: /a b", 10, "must be a path"),
        (10, "binary: /usr/bin/acme-api", 5, "'listen_options' is missing"),
        (10, "workers_option: api.workers", 10, "no effect under uWSGI"),
        (10, "unit: apache2", 10, "under Apache, write"),
        (10, "parameters: {port: 9500}", 10, "belongs to the declaration"),
        (10, "parameters: {user: root}", 10, "must not be root"),
        (10, "id: other", 10, "whose id is its name"),
        (10, "topic: api", 10, "unknown key 'topic'"),
        (11, "", 5, "'migrations' is missing"),
        (11, "migrations: [acme-manage; reboot]", 11, "shell syntax"),
        (12, "", 5, "'catalog_type' is missing"),
        (12, "catalog_type: identity", 12, "the type of keystone"),
        (13, r'settings: {a: {b: "c\n[database]"}}', 13, "one line"),
        (13, "settings: {a: {password: hunter22}}", 13, "is a secret"),
        (13, "settings: {a: {b: '{adress}'}}", 13, "did you mean '{address}'"),
        (13, "settings: {default: {debug: true}}", 13, "write DEFAULT"),
        (16, "project: acm", 16, "did you mean 'acme'"),
        (18, "uses_broker: false", 19, "requires a broker"),
        (19, "config_name: ../shadow", 19, "without a directory"),
        (19, "unit: acme-api.service", 19, "belongs to acme-api"),
        (19, "unit: nova-conductor", 19, "the built-in service nova-conductor"),
        (19, "parameters: {unit: corosync}", 19, "belongs to the system"),
        (19, "parameters: {user: other}", 19, "differs from acme-api"),
        (19, "migrations: [acme-dbsync]", 19, "differs from acme-api"),
        (19, "settings: {'service:api': {base: other}}", 19, "differs from acme-api"),
        (20, "workers: {acme-engine: 3}", 20, "unknown service with workers"),
        (24, "ports: {acme-api: 5001}", 24, "used by HAProxy for keystone"),
        (24, "ports: {acme-engine: 9401}", 24, "unknown proxied service"),
        (25, "dns: {server: 192.0.2.53, zone: cloud.test, aliases: {a: acme-engine}}", 25, "name its API"),
    ],
)
def test_a_mistake_is_refused_with_its_line(line: int, text: str, reported: int, message: str) -> None:
    lines = DECLARED.splitlines()
    lines[line - 1] = lines[line - 1].replace(lines[line - 1].strip(), text)
    with pytest.raises(Problem) as caught:
        parse_topology("\n".join(lines))
    assert str(caught.value).startswith(f"topology:{reported}: ")
    assert message in str(caught.value)
