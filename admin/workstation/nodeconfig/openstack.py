"""Configuration fragments for the OpenStack services and Horizon, derived from their agents' declarations."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from urllib.parse import quote

from quorate.admin.workstation.nodeconfig import (
    amqp_proxy,
    database,
    declarations,
    glance,
    memcached,
    policies,
    rabbitmq,
    sizing,
    tls,
)
from quorate.admin.workstation.nodeconfig.model import ConfigFile, read_by
from quorate.admin.workstation.nodeconfig.quoting import oslo_literal
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import LOOPBACK, Deployed, Host, Location, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.rpc import RpcService
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.errors import Problem
from quorate.lib.scripts import read_script
from quorate.lib.system.addresses import bracketed

Sections = dict[str, dict[str, str]]
Locate = Callable[[Deployed], Location]
"""Returns where one client reaches a service."""

METADATA_SECRET_FILE = "metadata-proxy-secret"
FRAGMENT = "60-quorate.conf"
KEY_REPOSITORIES = {"fernet_tokens": "fernet-keys", "credential": "credential-keys"}
HYPERVISOR_ACCOUNT = "hypervisor"
"""Takes the place of a project's name in the hypervisors' login to Keystone."""
TRUSTEES = ("heat",)
"""The projects whose Keystone user cannot be replaced, because the users' trusts refer to it."""
# The key lengths with which heat-engine starts (heat.common.config.startup_sanity_check).
_HEAT_KEY_LENGTHS = (16, 24, 32)
_HORIZON_OVERRIDES = "openstack_dashboard.local.quorate_overrides"
# The options for quorum queues. Debian 12's oslo.messaging knows only the first and the last, and ignores the others.
_QUORUM_QUEUES = {
    "rabbit_quorum_queue": "true",
    "rabbit_transient_quorum_queue": "true",
    "rabbit_stream_fanout": "true",
    # RabbitMQ refuses a consumer of a stream without this limit.
    "rabbit_qos_prefetch_count": "10",
}
# Retry Nova's calls to other services. A failover breaks the requests in progress, and Nova would otherwise put the
# affected servers in ERROR.
_RETRIES = {"connect_retries": "4", "status_code_retries": "4", "timeout": "30"}
# Nova repeats a call to Neutron after its own timeout too, even a call that creates a port. So wait for longer than the
# proxy does, whose status 504 is not repeated.
_NEUTRON_RETRIES = {"http_retries": "4", "timeout": "80"}
_RECYCLE_TIME = "30"
_AUTH_PLUGIN = "quorate_password"
"""See :mod:`quorate.admin.installer.auth_plugin`."""
_TLS_PLUGIN = "quorate_tls"
"""See :mod:`quorate.admin.installer.tls_plugin`."""
_SERVICE_USER = {"send_service_user_token": "true", "timeout": "30"}
"""The options for sending a service token.

Without a service token, Cinder refuses to detach a volume (CVE-2023-2088), and a user's token expires in long tasks.
"""
_DEFAULT_OPTIONS: dict[str, Sections] = {
    "ceilometer": {"service_credentials": {"interface": "internalURL"}},
    # Give each network two DHCP agents, because Debian 12 has no service that moves a network off a dead agent.
    "neutron": {"DEFAULT": {"dhcp_agents_per_network": "2"}, "nova": {"endpoint_type": "internal"}},
}


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield the OpenStack configuration files of *host*. The services of one project share a fragment."""
    projects = defaultdict(list)
    for service in site.services.values():
        if issubclass(service.agent, (ApiService, RpcService)) and host.name in service.hosts:
            projects[service.project].append(service)
            _warn_about_dependencies(site, service)
            _warn_about_missing_alias(site, service)
            yield from read_by([service.name], [_default_file(site, host, service, service.agent, secrets)])
            if service.agent.lacks_unit:
                yield _unit_file(service, service.agent.default_unit)
    for project, services in projects.items():
        sections = _sections(site, host, services, secrets)
        if project == "glance" and site.tls_everywhere and services[0].serves_our_certificate:
            yield from glance.tls_files(services[0], sections["paste_deploy"], _tls_directory(project))
            sections["paste_deploy"]["config_file"] = glance.PASTE_FILE
        yield from policies.files(site, services)
        content = render_template("oslo.conf", sections=sections)
        names = tuple(service.name for service in services)
        for config, user in {service.parameters["config"]: service.parameters["user"] for service in services}.items():
            path = f"{config}.d/{FRAGMENT}"
            yield ConfigFile(
                path,
                content,
                owner="root",
                group=user,
                mode=0o640,
                precondition=_fragment_checks(site, project, sections, config=config, user=user),
                overrides=config,
                read_by=names,
            )
        if site.tls_everywhere:
            yield from read_by(names, _tls_files(site, host, services, secrets))
        if project == "keystone":
            for section in KEY_REPOSITORIES:
                yield from key_repository(site, section, secrets)
    if dashboard := site.on(host, "dashboard"):
        yield from read_by(["dashboard"], _dashboard_files(site, host, dashboard, secrets))


def _fragment_checks(site: Site, project: str, sections: Sections, *, config: str, user: str) -> str:
    """Return the shell code with which install.sh checks that the fragment for *config* suits the node."""
    path = f"{config}.d/{FRAGMENT}"
    check = render_template("heat-key.sh", config=config, path=path, user=user) if project == "heat" else b""
    for (section, option), secret in declarations.shared_secrets(site, project).items():
        check += render_template(
            "shared-secret.sh", config=config, path=path, user=user, section=section, option=option, secret=secret
        )
    if sections.get("keystone_authtoken", {}).get("auth_type") == _AUTH_PLUGIN:
        check += render_template("plugin.sh", path=path, plugin=_AUTH_PLUGIN, distribution="quorate-auth")
    if any(f"plugin={_TLS_PLUGIN}" in options.get("connection", "") for options in sections.values()):
        check += render_template("plugin.sh", path=path, plugin=_TLS_PLUGIN, distribution="quorate-tls")
    return check.decode()


def key_repository(site: Site, section: str, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield the keys for a *section* in KEY_REPOSITORIES. Keystone reads them for every request.

    A rotation adds a higher index, which tells newer keys from older.
    """
    name = KEY_REPOSITORIES[section]
    user = site.services["keystone"].parameters["user"]
    options = site.config.options("openstack", "keystone", section)
    directory = options.get("key_repository", f"/etc/keystone/{name}").rstrip("/")
    keys = secrets.key_repository(name)
    primary = max(keys, key=int)
    check = render_template("newer-keys.sh", directory=directory, primary=int(primary)).decode()
    for index, key in keys.items():
        precondition = check if index == primary else ""
        yield ConfigFile(
            f"{directory}/{index}",
            key,
            owner=user,
            group=user,
            mode=0o600,
            key_store=directory,
            precondition=precondition,
        )


def hypervisor_files(site: Site, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield the files with which nova-compute and Neutron's agents fail over, if the topology has their services."""
    if site.tls_everywhere and site.services.keys() & {"nova-conductor", "neutron-rpc-server"}:
        yield tls.ca_file(secrets)
    if "nova-conductor" in site.services:
        sections = hypervisor_messaging(site, secrets) | _console_sections(site)
        if "keystone" in site.services:
            login = _login(site, HYPERVISOR_ACCOUNT, site.external_endpoint, secrets)
            sections |= _nova_clients(site, login, site.external_endpoint)
        directory = "/etc/nova/nova.conf.d"
        yield ConfigFile(
            f"{directory}/{FRAGMENT}",
            render_template("oslo.conf", sections=sections),
            owner="root",
            group="nova",
            mode=0o640,
        )
        yield ConfigFile("/etc/default/nova-compute", render_template("daemon.default", directory=directory))
    if "neutron-rpc-server" in site.services:
        sections = hypervisor_messaging(site, secrets)
        if "nova-metadata" in site.services:
            sections.setdefault("DEFAULT", {}).update(_metadata_secret(secrets))
            if site.tls_everywhere and (metadata := site.external_endpoint(site.services["nova-metadata"])).tls:
                sections["DEFAULT"]["nova_metadata_protocol"] = "https"
                sections["DEFAULT"] |= {"auth_ca_cert": oslo_literal(metadata.ca_file)} if metadata.ca_file else {}
        content = render_template("oslo.conf", sections=sections)
        yield ConfigFile(f"/etc/neutron/agent.conf.d/{FRAGMENT}", content, owner="root", group="neutron", mode=0o640)


def _console_sections(site: Site) -> Sections:
    """Return the options with which the console proxy reaches a hypervisor's instances. The default is 127.0.0.1."""
    proxy = site.services.get("nova-novncproxy")
    if proxy is None:
        return {}
    # Users reach the console proxy at its public address, and never at the internal one.
    location = site.catalog_endpoints(proxy)["public"] if site.frontend.addresses else site.external_endpoint(proxy)
    vnc = {
        "enabled": "true",
        "server_listen": "$my_ip",
        "server_proxyclient_address": "$my_ip",
        # Nova hands this URL to the user's browser.
        "novncproxy_base_url": f"{location.url}/vnc_lite.html",
    }
    # Disable SPICE. Debian's file opens a SPICE console for each instance, without a password and on every address.
    return {"vnc": vnc, "spice": {"enabled": "false"}}


def _tls_directory(project: str) -> str:
    return f"/etc/{project}/quorate-tls"


def _tls_files(site: Site, host: Host, services: list[Deployed], secrets: Secrets) -> Iterator[ConfigFile]:
    directory = _tls_directory(services[0].project)
    if users := {service.parameters["user"] for service in services if service.serves_our_certificate}:
        for user in sorted(users):
            yield from tls.server_files(site, host, secrets, directory, user)
    else:
        yield tls.ca_file(secrets, f"{directory}/ca.pem")


def _unit_file(service: Deployed, script: str) -> ConfigFile:
    content = render_template("daemon.service", script=script, user=service.parameters["user"], project=service.project)
    return ConfigFile(f"/etc/systemd/system/{script}.service", content, read_by=(service.name,))


def _default_file(
    site: Site, host: Host, service: Deployed, agent: type[ApiService | RpcService], secrets: Secrets
) -> ConfigFile:
    path = f"/etc/default/{agent.default_file or agent.default_unit}"
    directory = f"{service.parameters['config']}.d"
    stable_names = b""
    if agent.uses_broker and rabbitmq.uses_quorum_queues(site, secrets):
        stable_names = render_template("queue-manager.default", name=service.name, project=service.project)
    if not agent.runs_under_uwsgi():
        return ConfigFile(path, render_template("daemon.default", directory=directory) + stable_names)
    address = site.listen_address(service, host)
    keys = _tls_directory(service.project) if site.tls_everywhere and service.serves_our_certificate else ""
    content = render_template(
        "uwsgi.default",
        address=address,
        port=service.port,
        directory=directory,
        keys=keys,
        workers=sizing.workers(site, service, host.name, secrets),
    )
    return ConfigFile(path, content + stable_names)


def _sections(site: Site, host: Host, services: list[Deployed], secrets: Secrets) -> Sections:
    project = services[0].project
    locate = partial(site.endpoint, client=host)
    sections: Sections = defaultdict(dict, DEFAULT={})
    for service in services:
        sections.update(_database_sections(site, host, service, secrets))
    if site.proxy_hosts:
        # Links in responses must have the scheme that the client used, not the one that HAProxy used.
        sections["oslo_middleware"]["enable_proxy_headers_parsing"] = "true"
    if any(service.agent.uses_broker for service in services):
        _merge(sections, messaging_sections(site, host, secrets))
        sections["DEFAULT"]["my_ip"] = host.address
    if project == "keystone":
        sections.update(_keystone_sections(site, secrets))
    elif "keystone" in site.services:
        sections["keystone_authtoken"] = _authtoken(site, host, project, secrets)
        _merge(sections, _client_sections(site, project, locate, secrets))
        for agent in declarations.of_project(site, project):
            _merge(sections, {section: _login(site, project, locate, secrets) for section in agent.login_sections})
        if project == "heat":
            # The trustee's login must name no project, because Heat scopes this login to a trust.
            login = _login(site, project, locate, secrets)
            sections["trustee"] = {name: value for name, value in login.items() if not name.startswith("project_")}
        if project == "glance":
            # Glance reads [keystone_authtoken] only in this pipeline.
            sections["paste_deploy"]["flavor"] = "keystone"
    _merge(sections, _DEFAULT_OPTIONS.get(project, {}))
    for service in services:
        _merge(sections, _service_sections(site, host, service, secrets))
        _merge(sections, _declared_sections(site, host, service, secrets))
    for (section, option), name in declarations.shared_secrets(site, project).items():
        sections[section][option] = secrets.shared_key(name)
    _merge(sections, site.config.sections("openstack", project))
    if project == "keystone" and site.cache_hosts:
        sections["cache"]["proxies"] = memcached.with_encryption(sections["cache"]["proxies"])
    return sections


def _merge(sections: Sections, additions: Sections) -> None:
    for section, options in additions.items():
        sections.setdefault(section, {}).update(options)


def _declared_sections(site: Site, host: Host, service: Deployed, secrets: Secrets) -> Sections:
    """Return the options that the declaration of *service* asks for. Raises Problem for an unusable placeholder."""
    sections: Sections = defaultdict(dict)
    url = _first_database_url(site, host, service, secrets)
    if url and declarations.may_need_old_options(service):
        section, option = declarations.OLD_DATABASE_OPTION
        # sql_idle_timeout is the former name of connection_recycle_time.
        sections[section] = {option: url, "sql_idle_timeout": _RECYCLE_TIME}
    for section, option, value in service.agent.settings:
        place = f"services.{service.name}.settings.{section}.{option}"
        if "{public_url}" in value:
            value = value.replace("{public_url}", site.catalog_endpoints(service)["public"].url)
        if declarations.DATABASE_URL in value and not url:
            raise Problem(f"{place}: the service has no database, so there is no {declarations.DATABASE_URL}")
        sections[section][option] = value.replace("{address}", host.address).replace(declarations.DATABASE_URL, url)
    if service.agent.workers_option:
        section, option = service.agent.workers_option
        sections[section][option] = str(sizing.workers(site, service, host.name, secrets))
    return sections


def _first_database_url(site: Site, host: Host, service: Deployed, secrets: Secrets) -> str:
    """Return the URL in the first database section of *service*, which the operator may have replaced, or ""."""
    section = next(iter(service.databases), "")
    options = _database_sections(site, host, service, secrets).get(section, {})
    return (options | site.config.options("openstack", service.project, section)).get("connection", "")


def _keystone_sections(site: Site, secrets: Secrets) -> Sections:
    sections = {section: {"key_repository": f"/etc/keystone/{name}"} for section, name in KEY_REPOSITORIES.items()}
    cache = memcached.keystone_options(site, secrets) if site.cache_hosts else {}
    # [identity] cache_time, 600 s by default, takes precedence over [cache] expiration_time.
    identity = {"cache_time": memcached.LIFETIME}
    return {"token": {"provider": "fernet"}, **sections, "cache": cache, "identity": identity}


def _service_sections(site: Site, host: Host, service: Deployed, secrets: Secrets) -> Sections:
    """Return the options that only *service* needs."""
    agent = service.agent
    if issubclass(agent, ApiService) and agent.listen_options and not agent.runs_under_uwsgi():
        address, port = agent.listen_options
        listen = {address: site.listen_address(service, host), port: str(service.port)}
        sections = {agent.listen_section: listen} if service.address_is_rendered else {}
        if site.tls_everywhere and service.name == "nova-novncproxy" and service.serves_our_certificate:
            keys = _tls_directory(service.project)
            sections["DEFAULT"] = {"ssl_only": "true", "cert": f"{keys}/node.crt", "key": f"{keys}/node.key"}
        return sections
    if service.name == "nova-metadata":
        # Set a metadata secret. With Debian's empty secret, any client could read any server's metadata.
        return {"neutron": {"service_metadata_proxy": "true", **_metadata_secret(secrets)}}
    # The resource agent's RPC ping works without this option, but the daemon would log an error for each ping.
    options = {"rpc_ping_enabled": "true"} if getattr(agent, "topic", "") else {}
    if service.project == "heat":
        # Render the key even on a node without heat-engine. Otherwise install.sh would conclude that this node uses
        # Heat's default key.
        options["auth_encryption_key"] = _heat_key(secrets)
    return {"DEFAULT": options}


def _heat_key(secrets: Secrets) -> str:
    """Return the key that encrypts the credentials of stacks in the database. Heat's default key is public."""
    name = "heat-encryption-key"
    key = secrets.password(name, forbidden="\\\"'$")[: max(_HEAT_KEY_LENGTHS)]
    if len(key) not in _HEAT_KEY_LENGTHS:
        raise secrets.problem(name, "must have 16, 24 or 32 characters")
    return key


def _metadata_secret(secrets: Secrets) -> dict[str, str]:
    return {"metadata_proxy_shared_secret": secrets.password(METADATA_SECRET_FILE, forbidden="\\\"'$")}


def _warn_about_dependencies(site: Site, service: Deployed) -> None:
    """Warn if *service* needs a service that the topology lacks, such as a broker, a database or Keystone."""
    needs = {
        "a broker": issubclass(service.agent, RpcService)
        and service.agent.uses_broker
        and "rabbitmq" not in site.services,
        "a database": bool(service.databases) and site.database is None,
        "Keystone": service.is_http and "keystone" not in site.services,
        "placement": service.name == "nova-scheduler" and "placement" not in site.services,
    }
    if absent := [name for name, is_absent in needs.items() if is_absent]:
        site.warnings.add(
            f"services.{service.name}: the topology lacks {' and '.join(absent)}; configure that yourself"
        )


def _warn_about_missing_alias(site: Site, service: Deployed) -> None:
    """Warn if clients depend on DNS aliases, and *service* has none. All checks on the nodes would still pass."""
    dns = site.frontend.dns
    is_local = bool(site.proxy_hosts) and not site.frontend.addresses
    if is_local and service.agent.catalog_type and dns and not dns.name_of(service.name):
        site.warnings.add(
            f"services.{service.name}: its public endpoint is on {LOOPBACK}, where only the nodes can reach it; "
            "add it to frontend.dns.aliases"
        )


def messaging_sections(site: Site, client: Host | None, secrets: Secrets) -> Sections:
    """Return the oslo.messaging options of the services on *client* by section. None stands for a hypervisor."""
    broker = site.services.get("rabbitmq")
    if broker is None:
        return {}
    # Detect a dead broker sooner. By default, a client waits for a powered-off broker for more than a minute.
    options = {"kombu_reconnect_delay": "0.5", "heartbeat_timeout_threshold": "15", "rabbit_interval_max": "5"}
    servers = amqp_proxy.servers_for(site, client)
    if len(servers) == 1:
        # With only one server, Kombu sleeps after every attempt: 1 s, 3 s, 5 s and so on, up to this limit. With a
        # lower limit, the reconnections of a thousand hypervisors leave a busy broker no time for its failover.
        options["rabbit_interval_max"] = "15"
    if client is None and amqp_proxy.has_sentinels(site):
        # The proxy and the sentinels end a hypervisor's connections to a failed broker. A short timeout would also end
        # those that only wait for a busy one, and so prolong a failover.
        del options["heartbeat_timeout_threshold"]
    if rabbitmq.uses_quorum_queues(site, secrets):
        options |= _QUORUM_QUEUES
    elif broker.parameters["mirror"] == "none" and len(broker.hosts) > 1:
        site.warnings.add(
            "services.rabbitmq: with mirror=none, no OpenStack queue is replicated; set 'config: {queues: quorum}'"
        )
    elif site.config.queues == "transient":
        site.warnings.add("config.queues: transient queues lose their messages when most brokers are down")
    else:
        # Make mirrored queues durable. Otherwise they vanish when the last broker stops or pauses, and casts to them
        # are confirmed and dropped. An unmirrored queue must not be durable, because nobody could declare it while its
        # broker is down.
        options["amqp_durable_queues"] = "true"
    if site.tls_everywhere:
        options |= {"ssl": "true", "ssl_ca_file": CA_FILE}
        if tls.can_verify_brokers(site, servers, secrets):
            options["ssl_enforce_hostname_verification"] = "true"
    login = rabbitmq.login(secrets) if client else rabbitmq.hypervisor_login(site, secrets)
    url = rabbitmq.transport_url(broker, servers, login)
    return {"DEFAULT": {"transport_url": url}, "oslo_messaging_rabbit": options}


def hypervisor_messaging(site: Site, secrets: Secrets) -> Sections:
    """Return a hypervisor's oslo.messaging options by section, with the password, or none if there is no broker.

    They need the proxy from :func:`.amqp_proxy.hypervisor_files`, if that yields one. Raises Problem for a bad secret.
    """
    sections = messaging_sections(site, None, secrets)
    if rabbitmq.uses_quorum_queues(site, secrets):
        # Each daemon of a hypervisor is a program of its own, so the default processname is unique there.
        sections["oslo_messaging_rabbit"]["use_queue_manager"] = "true"
    return sections


def _client_sections(site: Site, project: str, locate: Locate, secrets: Secrets) -> Sections:
    """Return the sections with which *project* calls other services. The site must have Keystone."""
    login = _login(site, project, locate, secrets)
    ca_file = login.get("cafile", "")
    if project == "nova":
        return _nova_clients(site, login, locate)
    if project == "cinder":
        images = {"glance_catalog_info": "image::internalURL", **_unless_empty("glance_ca_certificates_file", ca_file)}
        return {"DEFAULT": images, "service_user": login | _SERVICE_USER, "nova": login | {"interface": "internal"}}
    if project == "heat":
        return {"clients": {"endpoint_type": "internalURL", **_unless_empty("ca_file", ca_file)}}
    return {}


def _nova_clients(site: Site, login: dict[str, str], locate: Locate) -> Sections:
    """Return the sections with which Nova calls the other services, as the user in *login*."""
    sections = {"service_user": login | _SERVICE_USER, "keystone": _unless_empty("cafile", login.get("cafile", ""))}
    clients = (
        ("placement", "placement", login | _RETRIES),
        ("neutron", "neutron-api", login | _NEUTRON_RETRIES),
        ("cinder", "cinder-api", login),
        # Nova calls Glance with the user's token.
        ("glance", "glance-api", {"num_retries": "4", "timeout": "60"}),
    )
    for section, name, options in clients:
        if name in site.services:
            url, ca_file = _url(site, site.services[name], locate)
            endpoint = {"endpoint_template": f"{url}/v3"} if section == "cinder" else {"endpoint_override": url}
            sections[section] = options | endpoint | _unless_empty("cafile", oslo_literal(ca_file))
    return sections


def _unless_empty(option: str, value: str) -> dict[str, str]:
    return {option: value} if value else {}


def _database_sections(site: Site, host: Host, service: Deployed, secrets: Secrets) -> dict[str, dict[str, str]]:
    if site.database is None or not service.databases:
        return {}
    login = f"{secrets.account(service.project)}:{quote(database.password(secrets, service.project), safe='')}"
    server = site.endpoint(site.database, host).server
    plugin = f"plugin=quorate_ndb_{site.topology.config.ndb_commits}"
    options = f"&{plugin}" if site.database.name == "ndb-sql" else ""
    for section in service.databases if options else ():
        url = site.config.options("openstack", service.project, section).get("connection")
        if url is not None and plugin not in url:
            site.warnings.add(
                f"config.openstack.{service.project}.{section}.connection: without {plugin}, "
                "the service does not commit as config.ndb-commits says"
            )
    if site.tls_everywhere:
        options += f"&plugin={_TLS_PLUGIN}&ssl_ca={_tls_directory(service.project)}/ca.pem"
    return {
        section: {
            "connection": f"mysql+pymysql://{login}@{server}/{name}?charset=utf8&connect_timeout=5{options}",
            # Pooled connections leave a server that is no longer the writer within this time, between two requests.
            "connection_recycle_time": _RECYCLE_TIME,
            # Limit the retries. By default, a worker is blocked for 100 s while the database is down.
            "max_retries": "2",
            "retry_interval": "1",
        }
        for section, name in service.databases.items()
    }


def _url(site: Site, service: Deployed, locate: Locate) -> tuple[str, str]:
    """Return the base URL of *service*, and the CA file that verifies it or ""."""
    location = locate(service)
    # A client that uses plain HTTP to the proxy on its own node still needs the CA file, because it also follows the
    # HTTPS URLs in Keystone's catalog.
    for_catalog = CA_FILE if site.tls_everywhere and not (location.tls or site.frontend.certificate) else ""
    return location.url, location.ca_file or for_catalog


def _keystone(site: Site, locate: Locate) -> tuple[str, str]:
    """Return Keystone's URL, and the CA file that verifies it. Either may be empty."""
    if "keystone" not in site.services:
        return "", ""
    url, ca_file = _url(site, site.services["keystone"], locate)
    return f"{url}/v3", ca_file


def service_login(secrets: Secrets, project: str) -> tuple[str, str]:
    """Return the Keystone user of *project*, and its password."""
    # oslo.config has no escape for a backslash before $, and removes quotes at either end.
    password = secrets.password(f"{project}-service-password", forbidden="\\\"'")
    return project if project in TRUSTEES else secrets.account(project), password


def _login(site: Site, project: str, locate: Locate, secrets: Secrets) -> dict[str, str]:
    url, ca_file = _keystone(site, locate)
    user, password = service_login(secrets, project)
    return {
        "auth_url": url,
        **({"cafile": oslo_literal(ca_file)} if ca_file else {}),
        "auth_type": "password",
        "project_domain_name": "Default",
        "user_domain_name": "Default",
        "project_name": "service",
        "username": user,
        "password": oslo_literal(password),
    }


def _authtoken(site: Site, host: Host, project: str, secrets: Secrets) -> dict[str, str]:
    login = _login(site, project, partial(site.endpoint, client=host), secrets)
    # With several floating addresses, token validation must not depend on the one address in Keystone's catalog.
    # Otherwise the clients of all addresses would wait while that address moves.
    avoids_catalog = len(site.frontend.addresses) > 1 and host.name in site.proxy_hosts
    if avoids_catalog or site.cache_hosts:
        login["auth_type"] = _AUTH_PLUGIN
    # A 401 response sends the client to this URL.
    is_published = site.frontend.addresses or (site.frontend.dns and site.frontend.dns.name_of("keystone"))
    return {
        "www_authenticate_uri": _keystone(site, site.external_endpoint)[0] if is_published else login["auth_url"],
        **login,
        # Without a timeout, a hung Keystone blocks the worker and the request is never retried on another one.
        "http_connect_timeout": "6",
        "http_request_max_retries": "3",
        # Require a service role. Otherwise any user's token counts as a service token, with which an expired token is
        # accepted.
        "service_token_roles_required": "true",
        # An API accepts a revoked token for this long, 300 s by default. Without memcached, each process has a cache.
        "token_cache_time": memcached.LIFETIME,
        **(memcached.authtoken_options(site, secrets) if site.cache_hosts else {}),
    }


def _dashboard_files(site: Site, host: Host, dashboard: Deployed, secrets: Secrets) -> Iterator[ConfigFile]:
    addresses = (LOOPBACK, "::1", host.address, *dict(site.frontend.addresses).values(), *site.frontend.old_hosts)
    names = ("localhost", host.name, dashboard.parameters.get("host_header"), *site.frontend.names)
    url, ca_file = _keystone(site, partial(site.endpoint, client=host))
    content = render_template(
        "horizon.py",
        allowed_hosts=[*filter(None, names), *map(bracketed, addresses)],
        secret_key=secrets.password("horizon-secret-key"),
        overrides=_HORIZON_OVERRIDES,
        keystone_url=url,
        ca_file=ca_file,
        behind_tls=bool(site.certificate) or (site.tls_everywhere and dashboard.uses_tls),
    )
    yield ConfigFile(
        "/etc/openstack-dashboard/local_settings.d/_6000_quorate.py",
        content,
        owner="root",
        group="www-data",
        mode=0o640,
    )
    module = f"/usr/lib/python3/dist-packages/{_HORIZON_OVERRIDES.replace('.', '/')}.py"
    yield ConfigFile(module, read_script(__name__, "horizon_overrides.py").encode())
    keys = "/etc/apache2/quorate-tls" if site.tls_everywhere and dashboard.serves_our_certificate else ""
    content = render_template("apache.conf", keys=keys, workers=sizing.workers(site, dashboard, host.name, secrets))
    yield ConfigFile("/etc/apache2/conf-enabled/quorate-horizon.conf", content)
    if keys:
        yield from tls.server_files(site, host, secrets, keys, "root")
    # Replace Debian's ports.conf if necessary, because that file takes ports 80 and 443 on every address.
    if dashboard.address_is_rendered or site.proxied.get(dashboard.name) in (dashboard.port, 80, 443):
        listen = site.listen_addresses(dashboard, host)
        content = render_template("apache-ports.conf", addresses=listen, port=dashboard.port)
        yield ConfigFile("/etc/apache2/ports.conf", content)
