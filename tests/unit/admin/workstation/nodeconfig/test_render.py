"""Which node gets which settings. tests/lab/test_rendered_config.py gives the files to the real services."""

from __future__ import annotations

import json
import re

import pytest

from quorate.admin.node.updates import APT_FILE, NEEDRESTART_FILE
from quorate.admin.workstation.nodeconfig import corosync
from quorate.admin.workstation.nodeconfig.database import ACCOUNTS, DURABLE_COMMIT, GALERA_OPTIONS
from quorate.admin.workstation.nodeconfig.mysql_check import CHECKS
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.errors import Problem
from tests.support.rendered_files import HAPROXY, NODES, NOVA, SPLIT, files, rendered


def test_nodes_get_only_the_files_and_peers_of_their_services() -> None:
    database = files("b")
    api = files("c")
    shared = {"/etc/corosync/corosync.conf", "/etc/corosync/authkey", HAPROXY, APT_FILE, NEEDRESTART_FILE, CA_FILE}
    shared |= {corosync.UNIT_DROP_IN, corosync.PACEMAKER_DROP_IN}
    assert database.keys() & api.keys() == shared
    assert "gcomm://192.0.2.1:4567,192.0.2.2:4567\n" in database[GALERA_OPTIONS]
    assert "'haproxy'@'192.0.2.3'" in database[ACCOUNTS]
    assert re.findall(r"server \w ([\d.]+):5671", api[HAPROXY]) == ["192.0.2.1", "192.0.2.2"]
    for each in (database, api):
        assert (
            re.findall(r"server (\w) \S+:3306 check.*?(backup)?\n", each[HAPROXY]) == [("a", ""), ("b", "backup")] * 2
        )


def test_database_is_on_the_internal_address_only_if_a_client_has_no_proxy() -> None:
    frontend = "{kind: virtual-ip, addresses: {internal: 192.0.2.10, public: 203.0.113.10}, on: [%s]}"
    for role, expected in (("members", ["127.0.0.1"]), ("db", ["127.0.0.1", "192.0.2.10"])):
        assert re.findall(r"bind (\S+):3307", files("a", frontend=frontend % role)[HAPROXY]) == expected
        assert f"@{expected[-1]}:3307/" in files("c", frontend=frontend % role)[NOVA]


def test_listeners_together_cannot_exceed_the_connection_limit() -> None:
    frontend = "{kind: virtual-ip, addresses: {internal: 192.0.2.10, public: 203.0.113.10}, on: [db]}"
    proxy = files("a", frontend=frontend, config="{haproxy: {maxconn: 1200}}")[HAPROXY]
    assert re.findall(r"  bind \S+ maxconn (\d+)", proxy) == ["150", "150", "259", "37", "300", "150", "150"]
    assert proxy.count("  bind ") == 7


def test_only_a_service_that_serves_floating_addresses_listens_on_them() -> None:
    frontend = "{kind: virtual-ip, addresses: {public: 203.0.113.10}, haproxy: false, serves: [keystone]}"
    node = files("c", frontend=frontend, services="{keystone: {}, nova-api: {}}")
    assert "-socket 0.0.0.0:5000," in node["/etc/default/keystone"]
    assert "-socket 192.0.2.3:8774," in node["/etc/default/nova-api"]


def test_connection_without_failover_causes_a_warning() -> None:
    assert len(set(rendered(frontend="").warnings) - set(rendered().warnings)) == 2
    assert not any("fail over" in each for each in rendered().warnings)
    assert "@192.0.2.1:3306/nova_api" in files("c", frontend="")[NOVA]


def test_clients_use_quorum_queues_if_the_broker_does() -> None:
    services = "{rabbitmq: {parameters: {mirror: none, default_queue_type: quorum}}, nova-api: {}}"
    assert "rabbit_quorum_queue = true" in files("c", services=services)[NOVA]
    assert "rabbit_quorum_queue" not in files("c")[NOVA]


def test_classic_queues_are_durable_unless_they_have_no_mirrors() -> None:
    assert "amqp_durable_queues = true" in files("c")[NOVA]
    assert "amqp_durable_queues" not in files("c", config="{queues: transient}")[NOVA]
    services = "{rabbitmq: {parameters: {mirror: none}}, nova-api: {}}"
    assert "amqp_durable_queues" not in files("c", services=services)[NOVA]


def test_services_that_share_a_fragment_number_their_queues_separately() -> None:
    node = files(
        "c", services="{rabbitmq: {}, keystone: {}, nova-api: {}, nova-metadata: {}}", config="{queues: quorum}"
    )
    names = re.findall(r"PROCESSNAME=(\S+)", "".join(node.values()))
    assert sorted(names) == ["nova-api", "nova-metadata"]
    assert "use_queue_manager" not in node[NOVA]


def test_queues_that_nothing_replicates_cause_a_warning() -> None:
    services = "{rabbitmq: {parameters: {mirror: none}}, nova-api: {}}"
    for config, expected in (("", True), ("{queues: quorum}", False)):
        assert any("mirror=none" in each for each in rendered(services=services, config=config).warnings) == expected
    with pytest.raises(Problem, match="mirrored or quorum"):
        rendered(config="{queues: classic}")


@pytest.mark.parametrize("commits", ["replicated", "durable"])
def test_every_connection_to_ndb_commits_as_stated(commits: str) -> None:
    apis = (
        "keystone",
        "nova-api",
        "nova-conductor",
        "placement",
        "glance-api",
        "neutron-api",
        "cinder-api",
        "heat-api",
    )
    names = ("ndb-mgmd", "ndb-data", "ndb-sql", "rabbitmq", *apis)
    node = files(
        "a", services="{" + ", ".join(f"{name}: {{}}" for name in names) + "}", config=f"{{ndb-commits: {commits}}}"
    )
    urls = re.findall(r"pymysql://(\w+):\S+/(\w+)\?(\S+)", "".join(node.values()))
    assert {url[1] for url in urls} == {"nova_api", *(name.partition("-")[0] for name in apis)}
    for user, _, options in urls:
        assert f"plugin=quorate_ndb_{commits}" in options.split("&")
        assert f"GRANT EXECUTE ON quorate.* TO '{user}'" in node[DURABLE_COMMIT]


def test_a_connection_to_ndb_that_is_not_durable_is_reported() -> None:
    result = rendered(
        services="{ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}, nova-api: {}}",
        config="{ndb-commits: durable, openstack: {nova: {api_database: {connection: 'mysql+pymysql://db/nova_api'}}}}",
    )
    assert any("nova.api_database.connection: without plugin" in warning for warning in result.warnings)


def test_ndb_gets_durable_commits_and_no_galera_options() -> None:
    node = files(
        "a", services="{ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}, nova-api: {}}", config="{ndb-commits: durable}"
    )
    assert GALERA_OPTIONS not in node
    assert "nova" in node[DURABLE_COMMIT]
    assert "plugin=quorate_ndb_durable" in node[NOVA]
    assert CHECKS["ndb-sql"].row in node[HAPROXY]


@pytest.mark.parametrize(("code", "passes"), [(1045, True), (1820, True), (4151, True), (1040, False), (1047, False)])
def test_only_an_error_that_clients_get_too_fails_the_proxys_check(code: int, passes: bool) -> None:
    reply = b"\x09\0\0\2\xff" + code.to_bytes(2, "little") + b"#HY000"
    assert bool(re.search(CHECKS["galera"].no_verdict, reply.hex().upper())) == passes


def test_ndb_check_requires_a_ready_data_node() -> None:
    """The packet formats were captured from MySQL 9.7."""
    check = CHECKS["ndb-sql"]
    assert check.login[4 + 32 :] == b"haproxy\0\0caching_sha2_password\0"
    rows = (b"\x1eNdb_number_of_ready_data_nodes" + value for value in (b"\x010", b"\x013", b"\x0210"))
    assert [bool(re.search(check.row, row.hex().upper())) for row in rows] == [False, True, True]


@pytest.mark.parametrize(("fencing", "expected"), [("none", False), ("[{name: power, agent: fence_xvm}]", True)])
def test_two_node_quorum_requires_fencing(fencing: str, expected: bool) -> None:
    nodes = "[{name: a, address: 192.0.2.1}, {name: b, address: 192.0.2.2}]"
    node = files("a", nodes=nodes, services="{}", fencing=fencing)
    assert ("two_node: 1" in node["/etc/corosync/corosync.conf"]) == expected


@pytest.mark.parametrize(
    ("options", "second_link", "timeouts"),
    [
        ("{}", False, ["1450"]),
        ("{token: 3000, token_coefficient: 0}", False, ["2800"]),
        ("{transport: udpu}", False, []),
        ("{}", True, []),
    ],
)
def test_corosyncs_only_link_stays_up_until_just_before_the_token_times_out(
    options: str, second_link: bool, timeouts: list[str]
) -> None:
    nodes = [{"name": f"n{number}", "address": f"192.0.2.{number}"} for number in (1, 2, 3)]
    if second_link:
        nodes = [node | {"ring1-address": node["address"].replace("192.0.2", "198.51.100")} for node in nodes]
    node = files("n1", nodes=json.dumps(nodes), services="{}", config=f"{{corosync: {options}}}")
    assert re.findall(r"knet_ping_timeout: (\d+)", node["/etc/corosync/corosync.conf"]) == timeouts


def test_https_service_is_never_offered_without_tls() -> None:
    with pytest.raises(Problem, match="certificate"):
        rendered(
            tls="sst",
            services="{keystone: {parameters: {tls: true}}}",
            frontend="{kind: virtual-ip, addresses: {a: '::a'}}",
        )


def test_remote_nodes_get_only_the_files_for_pacemaker() -> None:
    assert list(files("r2", remotes="[{name: 'r[1-2]'}]")) == ["/etc/pacemaker/authkey", APT_FILE, NEEDRESTART_FILE]


@pytest.mark.parametrize(
    ("section", "text", "place"),
    [
        ("nodes", re.sub(r"name: (.)", r"\g<0>, ring1-address: '::\1'", NODES).replace("::c", "10.0.0.3"), "a and c"),
        ("services", "{keystone: {parameters: {port: 5001, unit: apache2}}}", "frontend.ports.keystone"),
        ("services", "{keystone: {parameters: {bind: 127.0.0.1}}}", "services.keystone.parameters.bind"),
        ("nodes", NODES.replace("name: a", "name: a.example.test"), "nodes: RabbitMQ"),
        ("nodes", NODES.replace("name: a", "name: a, ring1-address: 10.0.0.1"), "nodes[1]"),
        ("frontend", "{kind: local, ports: {galera: 3306}}", "frontend.ports.galera"),
        ("frontend", "{kind: local, ports: {nova-api: 3307}}", "frontend.ports.nova-api"),
        ("services", "{rabbitmq: {parameters: {credentials_file: /../../../x}}}", "/../../../x"),
        ("config", "{haproxy: {maxconn: many}}", "config.haproxy.maxconn"),
        ("config", "{openstack: {nuva: {api: {x: 1}}}}", "nuva"),
        ("config", "{openstack: {nova: {neutron: {password: sesame}}}}", "config.openstack.nova.neutron"),
        ("config", "{rabbitmq: {default_pass: sesame}}", "config.rabbitmq"),
        ("config", "{galera: {wsrep_sst_auth: 'sst:sesame'}}", "config.galera"),
        ("config", '{galera: {x: "1\\ny"}}', "config.galera.x"),
    ],
)
def test_unworkable_topology_is_refused(section: str, text: str, place: str) -> None:
    with pytest.raises(Problem, match=re.escape(place)) as refused:
        rendered(**{section: text})
    assert "sesame" not in str(refused.value)


@pytest.mark.parametrize("services", [SPLIT, "{ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}}"], ids=["galera", "ndb"])
def test_readiness_account_is_local_and_may_only_use_its_own_table(services: str) -> None:
    node = {file.path: file for file in rendered(services=services, config="{ndb-commits: replicated}").files["a"]}
    login = node["/etc/quorate/readiness.cnf"]
    accounts = node[ACCOUNTS].content.decode()
    (password,) = re.findall(r'password = "(.+)"', login.content.decode())
    assert login.mode == 0o400
    assert f"'quorate_readiness'@'localhost' IDENTIFIED BY '{password}'" in accounts
    assert re.findall(r"GRANT (.*) TO 'quorate_readiness'", accounts) == [
        "SELECT, INSERT, UPDATE ON quorate_readiness.writes"
    ]
    assert ("NOT NULL) ENGINE=InnoDB;" in accounts) == (services == SPLIT)


@pytest.mark.parametrize(
    ("options", "seconds"),
    [("{token: 5000}", 16), ("{token: 30000, token_coefficient: 0}", 69), ("{token: 1000, consensus: 9000}", 14)],
)
def test_corosync_starts_only_after_the_peers_have_dropped_a_rebooted_node(options: str, seconds: int) -> None:
    assert f" -lt {seconds} ]" in files("a", config=f"{{corosync: {options}}}")[corosync.UNIT_DROP_IN]
