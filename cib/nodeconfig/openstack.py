"""Configuration fragments for the OpenStack services and Horizon, derived from their agents' declarations."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from urllib.parse import quote

from quorate.cib.nodeconfig import database, rabbitmq
from quorate.cib.nodeconfig.model import ConfigFile
from quorate.cib.nodeconfig.secrets import Secrets
from quorate.cib.nodeconfig.site import LOOPBACK, Deployed, Host, Site
from quorate.cib.nodeconfig.templating import render_template
from quorate.lib.system.addresses import bracketed

_KEY_REPOSITORIES = {"fernet_tokens": "fernet-keys", "credential": "credential-keys"}


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield the files of *host*. The services of one project share a fragment."""
    projects = defaultdict(list)
    for service in site.services.values():
        if service.project and host.name in service.hosts:
            projects[service.project].append(service)
            if service.is_http:
                address = host.address if site.shares_port(service) else "::" if site.ipv6 else ""
                content = render_template("uwsgi.default", address=address, port=service.port)
                yield ConfigFile(f"/etc/default/{service.name}", content)
    for project, services in projects.items():
        parameters = services[0].parameters
        sections = _sections(site, host, services, secrets)
        content = render_template("oslo.conf", sections=sections)
        yield ConfigFile(f"{parameters['config']}.d/60-quorate.conf", content, "root", parameters["user"], 0o640)
        if project == "keystone":
            for section, name in _KEY_REPOSITORIES.items():
                directory, user = sections[section]["key_repository"].rstrip("/"), parameters["user"]
                for index, key in secrets.key_repository(name).items():
                    yield ConfigFile(f"{directory}/{index}", key, user, user, 0o600, key_store=directory)
    if dashboard := site.on(host, "dashboard"):
        yield from _dashboard_files(site, host, dashboard, secrets)


def _sections(site: Site, host: Host, services: list[Deployed], secrets: Secrets) -> dict[str, dict[str, str]]:
    project = services[0].project
    sections: dict[str, dict[str, str]] = defaultdict(dict, DEFAULT={})
    for service in services:
        sections.update(_database_sections(site, host, service, secrets))
    if site.proxy_hosts:
        # Links in responses must have the scheme that the client used, not the one that HAProxy used.
        sections["oslo_middleware"]["enable_proxy_headers_parsing"] = "true"
    if project == "keystone":
        sections["token"]["provider"] = "fernet"
        for section, name in _KEY_REPOSITORIES.items():
            sections[section]["key_repository"] = f"/etc/keystone/{name}"
    else:
        sections["DEFAULT"]["my_ip"] = host.address
        if broker := site.services.get("rabbitmq"):
            sections["DEFAULT"]["transport_url"] = rabbitmq.transport_url(broker, secrets)
            sections["oslo_messaging_rabbit"]["kombu_reconnect_delay"] = "0.5"
            if broker.parameters["default_queue_type"] == "quorum":
                sections["oslo_messaging_rabbit"]["rabbit_quorum_queue"] = "true"
        if "keystone" in site.services:
            sections["keystone_authtoken"] = _authtoken(site, host, project, secrets)
    for section, options in site.config.sections("openstack", project).items():
        sections[section].update(options)
    return sections


def _database_sections(site: Site, host: Host, service: Deployed, secrets: Secrets) -> dict[str, dict[str, str]]:
    if site.database is None or not service.databases:
        return {}
    login = f"{service.project}:{quote(database.password(secrets, service.project), safe='')}"
    server, _ = site.endpoint(site.database, host)
    plugin = "&plugin=quorate_ndb_durable" if site.database.name == "ndb-sql" else ""
    return {
        section: {
            "connection": f"mysql+pymysql://{login}@{server}/{name}?charset=utf8&connect_timeout=5{plugin}",
            # Pooled connections return to the active server within this time after a failback.
            "connection_recycle_time": "300",
            # By default, a worker is blocked for 100 s while the database is down.
            "max_retries": "2",
            "retry_interval": "1",
        }
        for section, name in service.databases.items()
    }


def _keystone(site: Site, host: Host) -> tuple[str, str]:
    """Return Keystone's URL for clients on *host*, and the CA file that verifies it. Either may be empty."""
    keystone = site.services.get("keystone")
    if keystone is None:
        return "", ""
    server, tls = site.endpoint(keystone, host)
    return (f"https://{server}/v3", keystone.parameters.get("ca_file", "")) if tls else (f"http://{server}/v3", "")


def _authtoken(site: Site, host: Host, project: str, secrets: Secrets) -> dict[str, str]:
    url, ca_file = _keystone(site, host)
    # oslo.config substitutes $name, also after a backslash, and removes quotes at either end.
    password = secrets.password(f"{project}-service-password", forbidden="\\\"'").replace("$", "$$")
    return {
        "www_authenticate_uri": url,
        "auth_url": url,
        **({"cafile": ca_file} if ca_file else {}),
        "auth_type": "password",
        "project_domain_name": "Default",
        "user_domain_name": "Default",
        "project_name": "service",
        "username": project,
        "password": password,
        # Without a timeout, a hung Keystone blocks the worker and the request is never retried on another one.
        "http_connect_timeout": "6",
        "http_request_max_retries": "3",
    }


def _dashboard_files(site: Site, host: Host, dashboard: Deployed, secrets: Secrets) -> Iterator[ConfigFile]:
    addresses = (LOOPBACK, "::1", host.address, *dict(site.frontend.addresses).values())
    names = ("localhost", host.name, dashboard.parameters.get("host_header"), *site.frontend.names)
    url, ca_file = _keystone(site, host)
    content = render_template(
        "horizon.py",
        allowed_hosts=[*filter(None, names), *map(bracketed, addresses)],
        secret_key=secrets.password("horizon-secret-key"),
        keystone_url=url,
        ca_file=ca_file,
        behind_tls=bool(site.frontend.certificate),
    )
    yield ConfigFile("/etc/openstack-dashboard/local_settings.d/_6000_quorate.py", content, "root", "www-data", 0o640)
    yield ConfigFile("/etc/apache2/conf-enabled/quorate-horizon.conf", render_template("apache.conf"))
    # Debian's ports.conf takes ports 80 and 443 on every address.
    if site.proxied.get(dashboard.name) in (dashboard.port, 80, 443):
        content = render_template("apache-ports.conf", address=host.address, port=dashboard.port)
        yield ConfigFile("/etc/apache2/ports.conf", content)
