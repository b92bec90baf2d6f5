"""The doctor's check of the installed programs, agents, units and modules."""

from __future__ import annotations

import pytest

from quorate.admin.node.doctor.model import Severity
from quorate.admin.node.doctor.packages import OCF_AGENTS, PACKAGES, PYTHON
from quorate.admin.node.doctor.resources import Resource
from quorate.lib.system.host import Result
from tests.support.doctor_node import GALERA, RABBITMQ, FakeNode, examine, summary

CONDUCTOR = Resource("conductor", "ocf:quorate:nova-conductor")
DIRECT_CONDUCTOR = Resource("conductor", "ocf:quorate:nova-conductor", {"supervisor": "direct"})
WITH_ACCOUNT = Resource("db", "ocf:quorate:galera", {"credentials_file": "/etc/monitor.cnf"})
NOVA_API = Resource("api", "ocf:quorate:nova-api")
WITH_METRICS = Resource("sentinel", "ocf:quorate:sentinel", {"metrics_port": "9477"})
VIP = Resource("vip", "ocf:heartbeat:IPaddr2")
INSTALLED = (
    *(f"/usr/bin/{each}" for each in ("corosync", "pacemakerd", "fence_xvm", "nova-conductor")),
    *(f"/usr/bin/{each}" for each in ("iptables", "nft", "ss")),
    *(f"{OCF_AGENTS}/quorate/{each}" for each in ("galera", "rabbitmq", "nova-conductor", "dashboard")),
    f"{OCF_AGENTS}/heartbeat/IPaddr2",
    f"{OCF_AGENTS}/quorate/nova-api",
    f"{OCF_AGENTS}/quorate/sentinel",
    "/usr/sbin/quorate-sentinel",
    "/usr/sbin/mariadbd",
    "/usr/sbin/rabbitmqctl",
    "/usr/lib/rabbitmq/bin/rabbitmq-server",
    "/etc/nova/nova.conf",
    "/etc/apache2/apache2.conf",
    "/etc/monitor.cnf",
)


def node_without(absent: str, *resources: Resource, name: str = "n1") -> FakeNode:
    """Return a node that has everything except the file, directory, unit or Python module *absent*."""
    node = FakeNode(*resources, name=name)
    node.install(*(path for path in INSTALLED if f"/{absent}/" not in f"{path}/"))
    node.properties[absent] = {"LoadState": "not-found"}
    node.host.commands[PYTHON] = lambda argv: Result(0, f"{argv[-1] != absent}\n", "")
    return node


@pytest.mark.parametrize(
    ("resource", "absent", "subject", "fix"),
    [
        (VIP, "corosync", "corosync", "install corosync"),
        (VIP, "pacemakerd", "pacemakerd", "install pacemaker"),
        (VIP, "heartbeat", f"{OCF_AGENTS}/heartbeat", "install resource-agents"),
        (Resource("power", "stonith:fence_xvm"), "fence_xvm", "fence_xvm", "fence-agents"),
        (Resource("proxy", "systemd:haproxy"), "haproxy.service", "haproxy.service", "install haproxy"),
        (GALERA, "quorate", f"{OCF_AGENTS}/quorate", "install quorate-agents"),
        (GALERA, "galera", "ocf:quorate:galera", "install quorate-agents"),
        (GALERA, "mariadb.service", "mariadb.service", "install mariadb-server"),
        (GALERA, "mariadbd", "/usr/sbin/mariadbd", "parameter binary"),
        (GALERA, "iptables", "iptables", "install iptables"),
        (Resource("sentinel", "ocf:quorate:sentinel"), "nft", "nft", "install nftables"),
        (GALERA, "ss", "ss", "install iproute2"),
        (WITH_ACCOUNT, "monitor.cnf", "/etc/monitor.cnf", "parameter credentials_file"),
        (RABBITMQ, "rabbitmqctl", "/usr/sbin/rabbitmqctl", "install rabbitmq-server"),
        (CONDUCTOR, "nova.conf", "/etc/nova/nova.conf", "parameter config"),
        (GALERA, "pymysql", "pymysql", "install python3-pymysql"),
        (RABBITMQ, "pika", "pika", "install python3-pika"),
        (NOVA_API, "keystoneauth1", "keystoneauth1", "install python3-keystoneauth1"),
        (WITH_METRICS, "prometheus_client", "prometheus_client", "install python3-prometheus-client"),
        (WITH_METRICS, "cryptography", "cryptography", "install python3-cryptography"),
        (CONDUCTOR, "pika", "pika", "install python3-pika"),
        (CONDUCTOR, "pymysql", "pymysql", "install python3-pymysql"),
        (DIRECT_CONDUCTOR, "bin/nova-conductor", "/usr/bin/nova-conductor", "parameter binary"),
    ],
)
def test_something_that_is_needed_is_missing(resource: Resource, absent: str, subject: str, fix: str) -> None:
    assert examine(PACKAGES, node_without("nothing", resource)) == []
    (finding,) = examine(PACKAGES, node_without(absent, resource))
    assert finding.subject == subject
    assert finding.severity == Severity.ERROR
    assert fix in finding.fix


@pytest.mark.parametrize(
    ("resource", "absent"),
    [
        (VIP, "iptables"),
        (GALERA, "pika"),
        (Resource("sentinel", "ocf:quorate:sentinel"), "prometheus_client"),
        (CONDUCTOR, "bin/nova-conductor"),
        (DIRECT_CONDUCTOR, "nova-conductor.service"),
        (Resource("web", "ocf:quorate:dashboard", {"supervisor": "direct"}), "sbin/apache2"),
        (Resource("vip", "ocf:heartbeat:IPaddr2", optional=True), "heartbeat"),
        (Resource("proxy", "systemd:haproxy", optional=True), "haproxy.service"),
    ],
)
def test_something_that_is_not_needed_is_missing(resource: Resource, absent: str) -> None:
    assert examine(PACKAGES, node_without(absent, resource)) == []


def test_a_remote_node_needs_only_pacemaker_remote() -> None:
    assert summary(examine(PACKAGES, node_without("corosync", name="r1"))) == [("pacemaker-remoted", Severity.ERROR)]


def test_missing_agents_are_a_warning_before_a_migration() -> None:
    node = node_without("quorate", Resource("db", "systemd:mariadb"))
    assert summary(examine(PACKAGES, node)) == [(f"{OCF_AGENTS}/quorate", Severity.WARNING)]


def test_without_python_the_modules_are_not_checked() -> None:
    node = node_without("nothing", CONDUCTOR)
    del node.host.commands[PYTHON]
    assert summary(examine(PACKAGES, node)) == [("packages", Severity.UNKNOWN)]
