"""Settings that depend on one node are named, and nothing else is."""

from __future__ import annotations

import json

import pytest

from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.lab import paths
from quorate.lab.cluster import config, secrets
from quorate.lab.drill.cluster import RealCluster
from quorate.lab.layout import read_topology
from tests.support.drill_cluster import NODES, real
from tests.support.remote import Call

NOVA = "/etc/nova/nova.conf"
HAPROXY = "/etc/haproxy/haproxy.cfg"
HORIZON = "/etc/openstack-dashboard/local_settings"
NAMES = {"db.example": ["10.1.0.1"], "ctl1": ["192.0.2.11"], "all.example": ["192.0.2.11", "192.0.2.15"]}
PROXY = "listen rabbitmq\n bind 127.0.0.1:5672\n server n1 192.0.2.11:5672\n server n3 192.0.2.15:5672 backup\n"


def with_files(files: dict[str, str], cells: str = "") -> RealCluster:
    """n2 has *files*. n1 has further addresses, among them the floating one."""

    def resolve(call: Call) -> str:
        assert b"hunter" not in call.stdin
        return json.dumps({name: NAMES.get(name, []) for name in json.loads(call.stdin)})

    cluster, remote = real(cloud=False)
    remote.on("ip", "2: a inet 10.1.0.1/24\n2: a inet6 2001:db8::1/64\n2: a inet 192.0.2.10/24\n", node="n1")
    remote.on("/usr/bin/python3 -I -S -c", resolve).on("mariadb", cells)
    cluster.floating_addresses = {"vip": "192.0.2.10"}
    cluster.services["nova-api"] = "cl_compute"
    cluster._policies["/"] = []
    cluster._files = {node: {} for node in NODES} | {"n2": {"/etc/hosts": "192.0.2.11 ctl1", **files}}
    return cluster


def messages(files: dict[str, str], code: str = "setting-on-one-node", cells: str = "") -> list[str]:
    return [weakness.message for weakness in with_files(files, cells).weaknesses if weakness.code == code]


@pytest.mark.parametrize(
    "option",
    [
        "auth_url = http://N1:5000/v3",
        "connection = mysql+pymysql://nova:hunter,2/@hunter@db.example/nova?charset=utf8",
        "memcached_servers = inet6:[2001:DB8:0::1]:11211",
        "ovn_nb_connection = tcp:10.1.0.1:6641",
        "metadata_host = db.example",
        "anything = ctl1",
        "anything = 2001:db8::1",
        "anything = n1:1, 10.1.0.1:2",
    ],
)
def test_any_option_that_leads_to_one_other_node_is_named(option: str) -> None:
    (message,) = messages({"/etc/neutron/plugins/x.ini": f"[any]\n{option}"})
    assert message.startswith(
        f"[any] {option.split(maxsplit=1)[0]} in /etc/neutron/plugins/x.ini on n2 leads only to n1,"
    )
    assert "hunter" not in message


@pytest.mark.parametrize(
    "option",
    [
        "my_ip = 192.0.2.13",
        "host = n1",
        "auth_url = http://127.0.0.1:5001/n1",
        "auth_url = http://192.0.2.10/v3",
        "auth_url = http://all.example/v3",
        "servers = n1:11211,\n  n3:11211",
        "url = rabbit://u:hunter@n1,u:hunter@n3/",
        "backend_url = redis://n1:26379?password=hunter&sentinel_fallback=n3:26379",
        "password = n1",
        "salt = hunter",
        "#auth_url = http://n1",
    ],
)
def test_other_options_are_not(option: str) -> None:
    assert messages({NOVA: f"[DEFAULT]\n{option}"}) == []


@pytest.mark.parametrize(("peer", "named"), [("n3", 0), ("127.0.0.1", 1)])
def test_a_url_may_name_its_own_node_only_if_the_peers_do_the_same(peer: str, named: int) -> None:
    cluster = with_files({NOVA: "[a]\nurl = http://n2"})
    cluster._files["n3"] = {NOVA: f"[a]\nurl = http://{peer}"}
    assert len(cluster.weaknesses) == named


def test_the_rendered_files_have_no_weak_point() -> None:
    topology = config.with_lab_settings(read_topology(paths.LAB / "topologies" / "vip.yaml"))
    rendered = render(topology, Secrets(secrets.generate().files))
    cluster = with_files({})
    cluster.topology = topology
    for node in NODES:
        cluster._files[node] = {file.path: file.content.decode(errors="replace") for file in rendered.files[node]}
    # The fake broker has no policies.
    assert [weakness.code for weakness in cluster.weaknesses] == ["unreplicated-queues"]
    assert sorted(endpoint.node for endpoint in cluster.endpoints("rabbitmq")) == list(NODES)


def test_only_effective_values_count() -> None:
    pinned = "[a]\nurl = http://n1"
    assert not messages({NOVA: pinned, f"{NOVA}.d/1.conf": "[a]\nurl =", f"{NOVA}.dpkg-old": pinned})
    horizon = {f"{HORIZON}.py": 'OPENSTACK_HOST = "n1"\nALLOWED_HOSTS = ["n1"]\nA_URL = "http://%s/" % OPENSTACK_HOST'}
    assert [message.split()[0] for message in messages(horizon)] == ["A_URL"]
    assert not messages(horizon | {f"{HORIZON}.d/_1.py": 'A_URL = "http://127.0.0.1"'})


def test_a_cell_mapping_counts_as_a_setting() -> None:
    files = {NOVA: "[api_database]\nconnection = mysql://u:p@127.0.0.1/nova_api"}
    cells = "cell1\trabbit://u:p@n1,u:p@n2/\tmysql://u:p@n1/nova\n"
    assert "database_connection in Nova's cell cell1 on n1, n2, n3" in messages(files, cells=cells)[0]
    assert messages(files, "rpc-without-proxy", cells)


def test_a_backend_needs_servers_on_two_nodes() -> None:
    assert not messages({HAPROXY: PROXY + "backend unused\n server a n1:1"}, "backend-on-one-node")
    assert messages({HAPROXY: PROXY.replace("backup", "disabled")}, "backend-on-one-node")
    assert messages({HAPROXY: "frontend f\n default_backend b\nbackend b\n server a ctl1"}, "backend-on-one-node")


@pytest.mark.parametrize(
    ("servers", "proxy", "is_direct"),
    [
        ("n1,n2,n3", PROXY, True),
        ("all.example", PROXY, True),
        ("n2", PROXY, True),
        ("localhost", "", True),
        ("localhost", PROXY, False),
        ("192.0.2.10", "", False),
    ],
)
def test_rpc_needs_a_proxy(servers: str, proxy: str, is_direct: bool) -> None:
    files = {NOVA: f"[DEFAULT]\ntransport_url = rabbit://{servers}/", HAPROXY: proxy}
    assert bool(messages(files, "rpc-without-proxy")) == is_direct


def test_the_brokers_are_found_behind_the_local_proxy() -> None:
    cluster = with_files({NOVA: "[DEFAULT]\ntransport_url = rabbit://u:p@127.0.0.1:5672/", HAPROXY: PROXY})
    assert [endpoint.node for endpoint in cluster.endpoints("rabbitmq")] == ["n1", "n3"]


def test_a_reference_to_an_option_in_another_file_is_followed() -> None:
    files = {NOVA: "[a]\nurl = http://${peer}:5000", f"{NOVA}.d/1.conf": "[DEFAULT]\npeer = n1"}
    assert any(message.startswith(f"[a] url in {NOVA} on n2 leads only to n1") for message in messages(files))


def test_the_brokers_address_may_be_a_reference() -> None:
    cluster = with_files({NOVA: "[DEFAULT]\nmy_ip = 127.0.0.1\ntransport_url = rabbit://u:p@$my_ip/", HAPROXY: PROXY})
    assert [endpoint.node for endpoint in cluster.endpoints("rabbitmq")] == ["n1", "n3"]


@pytest.mark.parametrize(
    "code",
    [
        'A_URL: str = f"http://{OPENSTACK_HOST}:5000"',
        'A_URL = "http://{}:5000".format(OPENSTACK_HOST)',
        'A_URL = "http://"\nA_URL += OPENSTACK_HOST\nA_URL += ":5000"',
    ],
)
def test_a_url_of_horizon_may_be_built_from_its_host(code: str) -> None:
    (message,) = messages({f"{HORIZON}.py": f'OPENSTACK_HOST = "n1"\n{code}'})
    assert message.startswith("A_URL ")
