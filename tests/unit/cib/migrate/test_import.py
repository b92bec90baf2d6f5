"""Importing a CIB, and the configuration after a switch. tests/lab/test_migration*.py switch real services."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from quorate.cib.canonical.normalize import normalize
from quorate.cib.migrate import importer
from quorate.cib.migrate.importer import Imported, import_cib
from quorate.cib.migrate.target import find_switches, switched
from quorate.cib.plan.crmsh_update import render_update
from quorate.cib.plan.update import update
from quorate.cib.query.cluster import read_cib
from quorate.cib.sources.document import document_of, document_of_text, parse_document
from quorate.lab import paths
from quorate.lib.errors import Problem
from tests.support.cib.topologies import changed

NODES = "node 1: n1\nnode 2: n2\nnode 3: n3\n"
HOSTS = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3", "db1": "10.1.0.1"}
GALERA = """\
primitive db ocf:heartbeat:galera params wsrep_cluster_address="gcomm://db1:4444,10.1.0.2:4444" \
    cluster_host_map="n1:db1;n2:10.1.0.2" pid=/run/db.pid check_passwd=hunter2 two_node_mode=true op promote timeout=900
ms db-master db meta master-max=2 target-role=Master priority=5 migration-threshold=1
"""


def imported(cluster: str) -> Imported:
    return import_cib(parse_document(NODES + cluster, "cib").root, {}, lambda host: HOSTS.get(host, ""))


def topology(cluster: str) -> Any:
    return yaml.safe_load(imported(cluster).text)


def test_galera() -> None:
    result = imported(GALERA)
    parsed = yaml.safe_load(result.text)
    assert parsed["services"]["galera"] == {
        "id": "db",
        "clone_id": "db-master",
        "on": ["galera"],
        "parameters": {"pid_file": "/run/db.pid", "group_port": "4444", "packet_filter": "false"},
        "meta": {"priority": "5"},
        "operations": {"start": {"timeout": "900s"}},
    }
    assert [node["address"] for node in parsed["nodes"]] == ["10.1.0.1", "10.1.0.2", "10.0.0.3"]
    assert "two_node_mode" in result.text
    assert "hunter2" not in result.text


@pytest.mark.parametrize(
    ("definition", "service", "parameters"),
    [
        ("systemd:mysqld", "galera", {"unit": "mysqld.service", "packet_filter": "false"}),
        ("systemd:rabbitmq-server.service", "rabbitmq", {"mirror": "none", "packet_filter": "false"}),
        ("systemd:openstack-keystone", "keystone", {"unit": "openstack-keystone.service"}),
        ("ocf:openstack:nova-api params os_password=hunter2", "nova-api", {"binary": "/usr/bin/nova-api"}),
        ("ocf:openstack:keystone params config=/etc/k.conf", "keystone", {"config": "/etc/k.conf"}),
        ("ocf:openstack:glance-api", "glance-api", {}),
        ("ocf:openstack:cinder-api", "cinder-api", {"binary": "/usr/bin/cinder-api"}),
        ("ocf:openstack:cinder-schedule params additional_parameters=-d", "cinder-scheduler", {"options": "-d"}),
        ("ocf:openstack:heat-engine params amqp_server_port=5672", "heat-engine", {}),
        ("ocf:openstack:nova-scheduler params user=n", "nova-scheduler", {"user": "n"}),
        ("ocf:openstack:nova-novnc params console_port=6081", "nova-novncproxy", {"port": "6081"}),
        (
            "ocf:openstack:neutron-server",
            "neutron-api",
            {"binary": "/usr/bin/neutron-server", "unit": "neutron-server.service"},
        ),
        ("apache params statusurl=http://localhost:5000/v3", "keystone", {"unit": "apache2.service"}),
        (
            """rabbitmq-cluster params set_policy='ha ^q {"ha-mode":"exactly","ha-params":3}'""",
            "rabbitmq",
            {
                "mirror": "exactly",
                "mirror_pattern": "^q",
                "mirror_sync": "manual",
                "mirror_count": "3",
                "packet_filter": "false",
            },
        ),
    ],
)
def test_agents(definition: str, service: str, parameters: dict[str, str]) -> None:
    services = topology(f"primitive p {definition}\nclone p-clone p")["services"]
    assert services == {service: {"id": "p", **({"parameters": parameters} if parameters else {})}}


@pytest.mark.parametrize(
    "cluster",
    [
        "primitive other ocf:openstack:glance-registry",
        "primitive other systemd:mariadb",
        "primitive other galera\nbundle b docker image=i primitive other",
        "primitive other systemd:apache2\nprimitive horizon apache",
    ],
)
def test_what_cannot_be_mapped_is_listed(cluster: str) -> None:
    result = imported(cluster)
    assert "other" not in str(yaml.safe_load(result.text))
    assert any("resource other" in note for note in result.notes)


MQ = "primitive p rabbitmq-cluster\nclone c p"
API = "primitive p systemd:glance-api\n"
OTHER = "primitive d Dummy\nclone dc d\nlocation l dc -inf: n3\n"


@pytest.mark.parametrize(
    ("cluster", "reason"),
    [
        (f"{API}clone c p\nprimitive hv ocf:pacemaker:remote", "remote node hv"),
        (f"{API}clone c p\n{OTHER}order o dc c", "only beside dc"),
        (f"{API}primitive fs Filesystem\ncolocation k inf: p fs", "storage fs moves"),
        (f"{API}primitive fs Filesystem\ncolocation k inf: fs p", "storage fs moves"),
        (f"{API}primitive fs Filesystem\nprimitive v IPaddr2\ngroup g fs v\ncolocation k inf: p v", "storage fs moves"),
        (f"{API}primitive vip IPaddr2\ngroup g vip p", "group g"),
        ("primitive p systemd:rabbitmq-server", "single server"),
        (f"{MQ} meta clone-max=2", "runs 2 server(s)"),
        (f"{MQ}\n{OTHER}colocation k inf: c dc", "member on n3"),
        (f"{MQ}\nlocation l c rule -inf: not_defined set-at-boot", "member on n1"),
        ("primitive p galera\nms c p meta master-max=2", "runs 2 server(s)"),
        ("primitive p galera params config=/etc/second.cnf\nms c p meta master-max=3", "/etc/second.cnf"),
        ("primitive p galera params wsrep_cluster_address=gcomm://n1,n2,n3,far\nms c p meta master-max=3", "n3, far"),
    ],
)
def test_a_service_that_would_get_other_nodes_instances_or_storage_is_refused(cluster: str, reason: str) -> None:
    result = imported(cluster)
    assert yaml.safe_load(result.text)["services"] == {}
    assert result.notes[0].startswith("p: cannot become")
    assert reason in result.notes[0]


@pytest.mark.parametrize(
    "agent", ["systemd:keystone", "ocf:openstack:ceilometer-agent-central", "ocf:openstack:cinder-volume"]
)
def test_a_resource_that_is_not_cloned_keeps_its_one_instance(agent: str) -> None:
    (service,) = topology(f"primitive p {agent}")["services"].values()
    assert service["meta"] == {"clone-max": "1"}


def test_storage_that_only_follows_a_clone_is_not_its_storage() -> None:
    assert topology(f"{API}clone c p\nprimitive fs Filesystem\ncolocation k inf: fs c")["services"]


def test_a_connectivity_rule_does_not_restrict_a_service() -> None:
    ping = "primitive ping ocf:pacemaker:ping params host_list=gateway\nclone ping-clone ping\n"
    services = topology(f"{MQ}\n{ping}location l c rule -inf: not_defined pingd")["services"]
    assert "on" not in services["rabbitmq"]


def test_only_permanent_constraints_restrict_a_service() -> None:
    nodes = topology("primitive k systemd:keystone\nlocation l k -inf: n3\nlocation cli-ban-k k -inf: n2")["nodes"]
    assert [node["name"] for node in nodes if "roles" in node] == ["n1", "n2"]


@pytest.mark.parametrize("hosts", ['pcmk_host_list="n1 n2 n3"', 'pcmk_host_list="n1 n2 n3 compute"', ""])
def test_loading_the_import_keeps_fencing_and_its_password(hosts: str) -> None:
    cluster = f"primitive f stonith:fence_apc params password=hunter2 {hosts} op monitor interval=1h timeout=30"
    text = imported(cluster).text
    current = parse_document(NODES + cluster, "cib").root
    new = document_of_text(text, "topology")
    assert normalize(current).settings.items() <= normalize(update(current, new.root, new.implied).cib).settings.items()
    assert "hunter2" not in text


def test_addresses_are_not_invented() -> None:
    result = imported("node 4: unresolvable")
    assert result.without_address == ("unresolvable",)
    with pytest.raises(Problem, match="address"):
        document_of_text(result.text, "topology")


def test_every_service_of_the_heartbeat_lab_is_switched() -> None:
    current = document_of(str(paths.HEARTBEAT_TOPOLOGY)).root
    source = document_of_text(import_cib(current, {}, HOSTS.__getitem__).text, "topology").root
    assert len(find_switches(read_cib(current), read_cib(source))) == 5


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("colocation c inf: s-clone:Master db-master:Master", "colocation c inf: s-clone:Master db-master:Started"),
        (
            'xml <rsc_order id="o" first="db-master" first-action="promote" then="s-clone"/>',
            "order o Mandatory: db-master:start s-clone:promote",
        ),
        ("order o Mandatory: db-master:promote ( s-clone v )", "order o Mandatory: db-master:start ( s-clone v )"),
    ],
)
def test_constraints_on_the_promoted_role_are_rewritten_and_restored(before: str, after: str) -> None:
    resources = f"{NODES}{GALERA}primitive v Dummy\nprimitive s Stateful\nms s-clone s\n"
    old = read_cib(parse_document(resources + before, "cib").root)
    source = read_cib(document_of_text(imported(GALERA).text, "topology").root)
    new = switched(old.root, source, find_switches(old, source))
    assert normalize(new).constraint_ids == normalize(parse_document(resources + after, "cib").root).constraint_ids
    assert normalize(switched(new, old, find_switches(read_cib(new), old))) == normalize(old.root)


def test_a_resource_that_is_not_cloned_is_not_switched() -> None:
    cluster = "primitive k systemd:keystone"
    source = document_of_text(imported(cluster).text, "topology").root
    with pytest.raises(Problem, match="k must be"):
        find_switches(read_cib(parse_document(cluster, "cib").root), read_cib(source))


def test_a_load_does_not_add_a_second_resource_for_a_service() -> None:
    current = parse_document(NODES + GALERA, "cib").root
    with pytest.raises(Problem, match="db already"):
        render_update(current, update(current, document_of(str(paths.DEFAULT_TOPOLOGY)).root).cib)


@pytest.mark.parametrize(("meta", "expected"), [("", "3"), ("meta clone-max=2", "2")])
def test_active_active_cinder_volume_keeps_its_instances(meta: str, expected: str) -> None:
    services = topology(f"primitive cinder-volume systemd:cinder-volume\nclone c cinder-volume {meta}\n")["services"]
    assert services["cinder-volume"]["meta"] == {"clone-max": expected}


BMCS = {"name": "ipmi", "template": "ipmi", "hosts": {"n[1-3]": "10.9.0.[1-3]"}, "parameters": {"username": "fence"}}


def test_generated_fence_devices_are_imported_unchanged() -> None:
    current = document_of_text(changed(fencing=[BMCS], levels=[{"devices": [["ipmi-{node}"]]}]), "topology").root
    text = import_cib(current, {}, HOSTS.__getitem__).text
    assert [device["name"] for device in yaml.safe_load(text)["fencing"]] == ["ipmi-n1", "ipmi-n2", "ipmi-n3"]
    new = document_of_text(text, "topology")
    assert normalize(current).settings.items() <= normalize(update(current, new.root, new.implied).cib).settings.items()


def test_the_note_says_why_a_fence_device_is_not_imported() -> None:
    result = imported("primitive f stonith:fence_apc params pcmk_host_list=n1 op monitor interval=1h on-fail=stop")
    assert "the monitor operation of f" in result.notes[0]


def test_many_remote_nodes_enlarge_neither_the_simulation_nor_the_notes(monkeypatch: pytest.MonkeyPatch) -> None:
    simulated = []
    cold_start = importer.cold_start
    monkeypatch.setattr(importer, "cold_start", lambda root: simulated.append(read_cib(root)) or cold_start(root))
    remote_bmcs = {"name": "bmc", "template": "ipmi", "hosts": {"c[1-99]": "198.51.100.[1-99]"}}
    text = changed(fencing=[BMCS, remote_bmcs], remotes=[{"name": "c[1-99]"}])
    result = import_cib(document_of_text(text, "topology").root, {}, HOSTS.__getitem__)
    assert "galera" in yaml.safe_load(result.text)["services"]
    assert [(len(cib.remotes), len(cib.devices)) for cib in simulated] == [(3, 6)]
    assert len(result.notes) < 10
    assert max(map(len, result.text.splitlines())) <= 120
