"""The local proxies through which the services reach RabbitMQ, because oslo.messaging does not leave a silent broker.

A controller uses its own HAProxy, and a hypervisor runs one for this purpose. ``templates/amqp.cfg.j2`` has the rules.
The ports are below 1024, so that no other account can listen there while the proxy is down, and receive the password.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import LOOPBACK, Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.lib.system.addresses import bracketed

CONFIGURATION = "/etc/quorate/amqp-proxy.cfg"
UNIT = "quorate-amqp-proxy.service"
HYPERVISOR_PORT = 573
"""The port of a hypervisor's AMQP proxy. A controller's proxy has another port, so that one host can run both."""
READINESS_PORT = 574
_CHECK_INTERVAL = 5
_CHECK_INTERVAL_WITH_SENTINELS = 30
"""Seconds between a hypervisor's checks of one broker.

A node that the majority of the sentinels withdraws resets its hypervisors' connections at once. The checks then only
back that up, and a thousand hypervisors need not open 600 connections a second for them.
"""


class Brokers(NamedTuple):
    """The brokers as *servers* (``ADDRESS:PORT`` by node name).

    On *readiness_port*, the HAProxy of each broker's node says whether to use that broker. The port is 0 if there is
    only one broker, or if the node of a broker has no HAProxy. A hypervisor asks every *check_interval* seconds.
    """

    servers: Mapping[str, str]
    readiness_port: int
    check_interval: int


def brokers(site: Site) -> Brokers:
    """Return the brokers of *site*, which must have the service ``rabbitmq``."""
    broker = site.services["rabbitmq"]
    port = broker.parameters["tls_port" if site.tls_everywhere else "port"]
    servers = {name: f"{bracketed(host.address)}:{port}" for name, host in broker.hosts.items()}
    reports_readiness = len(servers) > 1 and servers.keys() <= site.proxy_hosts.keys()
    interval = _CHECK_INTERVAL_WITH_SENTINELS if has_sentinels(site) else _CHECK_INTERVAL
    return Brokers(servers, READINESS_PORT if reports_readiness else 0, interval)


def has_sentinels(site: Site) -> bool:
    """Return whether sentinels make the hypervisors leave a hung broker. Their rule compares at least three brokers."""
    sentinel = site.services.get("sentinel")
    hosts = site.services["rabbitmq"].hosts.keys()
    return site.manages_brokers and sentinel is not None and len(hosts) >= 3 and hosts <= sentinel.hosts.keys()


def servers_for(site: Site, client: Host | None) -> list[str]:
    """Return each ``ADDRESS:PORT`` for the ``transport_url`` of *client*. None stands for a hypervisor.

    The result is the client's local proxy, or else all brokers. Adds a warning to *site* if the client connects
    directly only because its node has no HAProxy.
    """
    direct = list(brokers(site).servers.values())
    if not site.manages_brokers:
        return direct
    if client is None:
        return [f"{LOOPBACK}:{HYPERVISOR_PORT}"]
    if client.name in site.proxy_hosts:
        return [f"{LOOPBACK}:{site.proxied['rabbitmq']}"]
    if len(direct) > 1:
        site.warnings.add("frontend: services on a node without HAProxy can wait minutes for a powered-off broker")
    return direct


def hypervisor_files(site: Site) -> Iterator[ConfigFile]:
    """Yield the configuration and the unit of the hypervisors' proxy, if Quorate's agent manages the brokers."""
    if not site.manages_brokers:
        return
    content = render_template("amqp-proxy.cfg", amqp=brokers(site), bind=f"{LOOPBACK}:{HYPERVISOR_PORT}")
    warning = render_template("amqp-proxy.sh", unit=UNIT, configuration=CONFIGURATION).decode()
    yield ConfigFile(CONFIGURATION, content, precondition=warning)
    yield ConfigFile(f"/etc/systemd/system/{UNIT}", render_template("amqp-proxy.service", configuration=CONFIGURATION))
