"""What a deployment decides from the facts of its machines. The files come from the real renderer."""

from __future__ import annotations

import re
from contextlib import nullcontext
from dataclasses import replace
from fnmatch import fnmatch
from pathlib import Path
from typing import Any

import pytest

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.changes.rotate_fernet_keys import promote_staged_key
from quorate.admin.workstation.deploy.compare import outages, preflight
from quorate.admin.workstation.deploy.compare.corosync import needs_corosync_restart, require_quorum
from quorate.admin.workstation.deploy.differences import ClusterDiff, NodeDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.nodes.survey import CorosyncConf, Facts
from quorate.admin.workstation.deploy.site import identification
from quorate.admin.workstation.deploy.site.directory import SiteState
from quorate.admin.workstation.nodeconfig import corosync
from quorate.admin.workstation.nodeconfig.database import ACCOUNTS, DURABLE_COMMIT
from quorate.admin.workstation.nodeconfig.dns import NAMED_CONF
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from tests.support.deploy.sites import SERVICES, Built, build, nodes, topology

EXAMPLES = Path(__file__).parents[5] / "examples"
BASE = build()
SITE = SiteState(Path("site"), corosync_key="1" * 64)
STOCK = Facts(
    system="debian 12",
    hostname="n1.example.org",
    addresses=frozenset({"192.0.2.1"}),
    # Debian's package starts a cluster of one node, with a key of its own.
    runs_pacemaker=True,
    corosync=CorosyncConf.parse("nodelist {\n node {\n name: node1\n nodeid: 1\n ring0_addr: 127.0.0.1\n }\n}"),
    corosync_key="0" * 64,
)
NOVA = {"nova-api", "nova-conductor"}


def require_usable(facts: Facts) -> None:
    identification.require_described(BASE.site.topology.nodes[0], facts)
    identification.require_ours_or_unused("n1", facts, SITE)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"system": "ubuntu 24.04"}, "runs ubuntu 24.04"),
        ({"system": "debian 11"}, "runs debian 11"),
        ({"hostname": "n10"}, "calls itself n10"),
        ({"addresses": frozenset({"192.0.2.11"})}, "does not have the address 192.0.2.1;"),
        ({"corosync": BASE.facts().corosync}, "belongs to a cluster"),
        ({"data": "/var/lib/mysql/shop"}, "data of its own in /var/lib/mysql/shop"),
    ],
)
def test_machine_that_is_neither_ours_nor_unused_is_refused(changes: dict[str, Any], message: str) -> None:
    require_usable(STOCK)
    with pytest.raises(Problem, match=message):
        require_usable(replace(STOCK, **changes))


def test_unused_machine_is_new_although_it_runs_pacemaker() -> None:
    found = BASE.compare(STOCK, is_member=identification.is_member(STOCK, SITE))
    assert found.is_new
    assert not found.is_running
    assert found.needs_agents is True
    assert {"pacemaker", "mariadb-server", "haproxy", "nova-conductor"} <= set(found.packages)


def test_machine_stays_new_until_it_has_joined() -> None:
    facts = Facts(corosync_key=SITE.corosync_key, has_proxy=True, pending=frozenset({markers.PREPARE}))
    assert not identification.is_member(facts, SITE)
    assert identification.is_member(replace(facts, runs_pacemaker=True), SITE)
    assert identification.is_member(replace(facts, pending=frozenset()), SITE)


def test_second_run_has_nothing_to_do() -> None:
    again = build(BASE.secrets)
    found = tuple(again.compare(BASE.facts(name), name) for name in ("n1", "n2", "n3"))
    assert found == tuple(NodeDiff(name, is_complete=True) for name in ("n1", "n2", "n3"))
    assert not ClusterDiff(found).has_work


@pytest.mark.parametrize(
    ("sections", "restarts"),
    [
        ({"config": "{galera: {table_open_cache: 1234}}"}, {"galera"}),
        ({"config": "{rabbitmq: {net_ticktime: 20}}"}, {"rabbitmq"}),
        ({"workers": "{keystone: 7}"}, {"keystone"}),
        ({"config": "{haproxy: {maxconn: 9000}}"}, {"haproxy"}),
        ({"config": "{openstack: {keystone: {token: {expiration: 600}}}}"}, {"keystone"}),
        ({"config": "{openstack: {nova: {DEFAULT: {debug: true}}}}"}, NOVA),
        ({"config": "{corosync: {token: 3000}}"}, set()),
        ({"nodes": nodes(1, 2, 3, 4, 5)}, {"galera", "rabbitmq", "haproxy"}),
    ],
)
def test_changed_setting_restarts_only_its_readers(sections: dict[str, str], restarts: set[str]) -> None:
    found = build(BASE.secrets, None, **sections).compare(BASE.facts())
    assert found.files
    assert found.restarts == restarts


def test_service_restarts_only_on_the_nodes_that_run_it() -> None:
    split = {
        "nodes": nodes(1, 2, 3).replace("name: n1,", "name: n1, roles: [api],"),
        "services": SERVICES.replace("nova-api: {}", "nova-api: {on: [api]}"),
    }
    old = build(None, None, **split)
    new = build(old.secrets, None, config="{openstack: {nova: {DEFAULT: {debug: true}}}}", **split)
    assert [new.compare(old.facts(name), name).restarts for name in ("n1", "n2")] == [NOVA, {"nova-conductor"}]


def test_new_fernet_keys_restart_nothing() -> None:
    secrets = dict(BASE.secrets)
    promote_staged_key(secrets, {}, 0)
    assert build(secrets).compare(BASE.facts()) == NodeDiff(
        "n1", files=("/etc/keystone/fernet-keys",), replaces_keys=True, is_complete=True
    )


def test_restart_that_an_interrupted_run_owes_is_made_although_the_files_are_current() -> None:
    found = BASE.compare(replace(BASE.facts(), pending=frozenset({markers.RUN, markers.RESTART + "galera"})))
    assert found.files == ()
    assert found.restarts == {"galera"}
    assert ClusterDiff((replace(found, restarts=frozenset()),)).has_work


def test_new_agents_restart_only_the_sentinel() -> None:
    found = BASE.compare(replace(BASE.facts(), agents="older"))
    assert found.needs_agents is True
    assert found.restarts == {"sentinel"}


NEEDS_NO_RESTART = (
    # A deployment reloads or restarts Corosync, and runs the SQL files.
    "/etc/corosync/*",
    ACCOUNTS,
    DURABLE_COMMIT,
    # A deployment reloads systemd-logind.
    "/etc/systemd/logind.conf.d/*",
    # These take effect at the next boot.
    "/etc/systemd/system/corosync.service.d/*",
    "/etc/systemd/system/pacemaker.service.d/*",
    # Keystone reads these for every request, and the agents read those for every action.
    "/etc/keystone/*-keys/*",
    "/etc/quorate/*readiness*",
    "/etc/quorate/dns-alias.key",
    # apt, needrestart, logrotate and the purge read these for every run.
    "/etc/apt/*",
    "/etc/needrestart/*",
    "/etc/logrotate.d/*",
    "/etc/default/quorate-nova-purge",
    # This is for the DNS server.
    NAMED_CONF,
)


@pytest.mark.parametrize("example", sorted(path.name for path in EXAMPLES.glob("*.yaml")))
def test_every_file_that_a_service_reads_at_its_start_names_that_service(example: str) -> None:
    built = build(parsed=parse_topology((EXAMPLES / example).read_text()))
    node = built.site.topology.nodes[0].name
    files = built.files[node].values()
    unread = [file.path for file in files if not file.read_by]
    assert [path for path in unread if not any(fnmatch(path, each) for each in NEEDS_NO_RESTART)] == []
    # The sentinel has no files.
    services = set(projects.services_on(built.site, node)) - {"sentinel"}
    assert {name for file in files for name in file.read_by} == services


def test_every_library_of_the_node_package_is_installed_before_it() -> None:
    (depends,) = re.findall(r"^Depends: (.*)", (EXAMPLES.parent / "debian/control").read_text(), re.MULTILINE)
    assert set(re.findall(r"nftables|python3-[\w-]+", depends)) == set(projects.AGENT_LIBRARIES)


def test_services_stop_together_only_if_they_could_not_work_beside_unchanged_peers() -> None:
    def outage(new: Built) -> dict[str, str]:
        return outages.incompatible_services(new.site, [new.compare(BASE.facts())], {"n1": BASE.facts()})

    assert outage(build(BASE.secrets, config="{rabbitmq: {net_ticktime: 20}}")) == {}
    assert outage(build(BASE.secrets | {"erlang-cookie": b"another"})) == {"rabbitmq": "the Erlang cookie changes"}
    assert outage(build(BASE.secrets, tls="none")) == {"galera": outages.GALERA_TLS}
    without_certificates = {name: value for name, value in BASE.secrets.items() if "-tls/" not in name}
    stopped = {"dashboard", "galera", "haproxy", "keystone", "nova-api", "nova-conductor", "rabbitmq"}
    assert outage(build(without_certificates, tls="all")) == dict.fromkeys(stopped, outages.TLS)


@pytest.mark.parametrize("services", [SERVICES, "{galera: {}, keystone: {}}"])
def test_only_a_switch_of_tls_stops_the_database_and_keystone(services: str) -> None:
    def stopped(old: Built, **sections: str) -> set[str]:
        new = build(encrypted.secrets, services=services, **sections)
        return set(outages.incompatible_services(new.site, [new.compare(old.facts())], {"n1": old.facts()}))

    encrypted = build(services=services, tls="all")
    plain = build(encrypted.secrets, services=services)
    assert stopped(plain, tls="all") & stopped(encrypted) >= {"galera", "keystone"}
    assert not stopped(encrypted, tls="all", config="{galera: {table_open_cache: 1234}}")


@pytest.mark.parametrize(
    ("sections", "restarts"),
    [
        ({"config": "{corosync: {token: 3000}}"}, False),
        ({"nodes": nodes(1, 2, 3, 4, 5)}, False),
        ({"nodes": nodes(1, 3)}, False),
        ({"nodes": nodes(3, 4, 1)}, False),
        ({"nodes": nodes(1, 2, 3).replace("192.0.2.3", "192.0.2.33")}, True),
        ({"config": "{corosync: {crypto_hash: sha512}}"}, True),
        ({"cluster": "{name: other}"}, True),
    ],
)
def test_corosync_restarts_only_for_what_it_cannot_reload(sections: dict[str, str], restarts: bool) -> None:
    old, new = (each.text(corosync.CONFIGURATION) for each in (BASE, build(BASE.secrets, None, **sections)))
    assert old != new
    assert needs_corosync_restart(CorosyncConf.parse(old), CorosyncConf.parse(new)) == restarts


def test_new_node_never_gets_the_id_of_a_removed_one() -> None:
    text = build(BASE.secrets, nodes=nodes(4, 3, 1)).text(corosync.CONFIGURATION)
    ids = {name: node.id for name, node in CorosyncConf.parse(text).nodes.items()}
    assert ids == {"n1": 1, "n3": 3, "n4": 4}


@pytest.mark.parametrize(
    ("before", "after", "is_allowed"),
    [
        ("1", "1", True),
        ("123", "12345", True),
        ("12345", "123", True),
        ("123", "124", True),
        ("123", "12", True),
        ("123", "123456", False),
        ("1234", "12", False),
        ("123", "145", False),
        ("123", "1", False),
    ],
)
def test_nodes_that_stay_must_be_a_majority_before_and_after(before: str, after: str, is_allowed: bool) -> None:
    site = Site(topology(nodes=nodes(*map(int, after))))
    members = [f"n{number}" for number in before]
    if is_allowed:
        require_quorum(site, members)
    else:
        with pytest.raises(Problem, match=r"no quorum|from or to one node"):
            require_quorum(site, members)


def test_ndb_nodes_cannot_be_added() -> None:
    site = Site(parse_topology((EXAMPLES / "ndb-dns-aliases.yaml").read_text()))
    require_quorum(site, ["ctl3", "ctl2", "ctl1"])
    with pytest.raises(Problem, match="node groups"):
        require_quorum(site, ["ctl1", "ctl2"])


@pytest.mark.parametrize(
    ("address", "subnets", "is_refused"),
    [
        ("192.0.2.10/24", ["192.0.2.0/24"], False),
        ("192.0.3.10/24", ["192.0.2.0/24"], True),
        ("192.0.3.10/24", ["192.0.2.0/24", "192.0.3.0/24"], False),
        ("192.0.2.10/16", ["192.0.2.0/24"], True),
        ("192.0.3.10/24", [], False),
        ("{address: 192.0.3.10/24, interface: eth1}", ["192.0.2.0/24"], False),
    ],
)
def test_floating_address_needs_a_subnet_or_an_interface(address: str, subnets: list[str], is_refused: bool) -> None:
    described = topology(frontend=f"{{kind: virtual-ip, addresses: {{public: {address}}}}}")
    with pytest.raises(Problem, match="n1 is not on the subnet") if is_refused else nullcontext():
        facts = replace(STOCK, subnets=frozenset(subnets), interfaces=frozenset({"eth1"}))
        preflight.require_interfaces(described, "n1", facts)
