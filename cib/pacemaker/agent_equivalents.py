"""Recognise the resources that an ``ocf:quorate`` agent can take over, and translate their parameters."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Callable
from dataclasses import dataclass, field

from quorate.agents import registry
from quorate.agents.equivalents import APACHE, service_of_type, service_of_unit
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive
from quorate.lib.system.addresses import ANY_IPV4, split_port

_OPENSTACK_AGENTS = {"cinder-schedule": "cinder-scheduler", "nova-novnc": "nova-novncproxy"}
"""The ``ocf:openstack`` agents that are not named like their program and unit."""
_APACHE_HINTS = {
    "dashboard": ("horizon", "dashboard"),
    "keystone": ("keystone", ":5000"),
    "nova-api": ("nova", ":8774"),
}
_API_COMMAND = re.compile(r"\S*uwsgi.*/(keystone|nova-api)(?:-uwsgi)?\.ini|\S*/(nova-api) ")
_MYSQL_CONFIGS = ("/etc/my.cnf", "/etc/mysql/my.cnf")


@dataclass
class Translation:
    """The equivalent of one resource.

    Attributes:
        service: The name of the ``ocf:quorate`` agent or, if that is a *generic* one, of the declared service.
        remaining: The resource's parameters that have no equivalent. They can be secrets.
        parameters: The new parameters, except ``peers``.
        hosts: The host name or address that the service uses for each node, if the resource lists them.
        assumed: The CIB does not show that the resource runs this service.
        notes: What the operator must check.
        obstacle: Why the new agent would not run the same server, or empty.
    """

    service: str
    remaining: dict[str, str]
    parameters: dict[str, str] = field(default_factory=dict)
    hosts: dict[str, str] = field(default_factory=dict)
    assumed: bool = False
    notes: list[str] = field(default_factory=list)
    obstacle: str = ""
    generic: str = ""

    def carry(self, *same: str, **renamed: str) -> None:
        """Keep the parameters named in *same* unchanged, and keep the parameters in *renamed* under their new names."""
        for old, new in {**{name: name for name in same}, **renamed}.items():
            text = self.remaining.pop(old, "")
            if text:
                self.parameters[new] = text

    def drop(self, *names: str) -> None:
        """Discard parameters that only concern the old agent's own bookkeeping or health check."""
        for name in names:
            self.remaining.pop(name, None)


def translate(resource: Primitive) -> Translation | None:
    """Return the equivalent of *resource*, or None if no agent can take it over."""
    steps: Callable[[Translation, Primitive], None]
    if resource.provider == QUORATE_PROVIDER and resource.type in registry.GENERIC_CLASSES:
        given = {name: parameter.value for name, parameter in resource.parameters.items()}
        return Translation(resource.id, {}, parameters=given, generic=resource.type)
    if resource.provider == QUORATE_PROVIDER and resource.type in registry.SERVICE_CLASSES:
        service = resource.type
        steps = _quorate
    elif resource.standard in ("systemd", "service"):
        service = service_of_unit(resource.type)
        steps = _unit
    elif (resource.standard, resource.provider) == ("ocf", "openstack"):
        service = service_of_unit(_OPENSTACK_AGENTS.get(resource.type, resource.type))
        steps = _openstack
    elif resource.agent == "ocf:heartbeat:anything":
        command = " ".join(value(resource.parameters, name) or "" for name in ("binfile", "cmdline_options"))
        match = _API_COMMAND.match(command)
        service = (match[1] or match[2]) if match else ""
        steps = _anything
    elif resource.agent in _OCF_AGENTS:
        service = service_of_type(resource.type)
        steps = _OCF_AGENTS[resource.agent]
    else:
        return None
    if not service:
        return None
    result = Translation(service, {name: parameter.value for name, parameter in resource.parameters.items()})
    if service == APACHE and resource.provider != QUORATE_PROVIDER:
        text = f"{resource.id} {result.remaining.get('statusurl')} {result.remaining.get('testurl')}".lower()
        hinted = [name for name, hints in _APACHE_HINTS.items() if any(hint in text for hint in hints)]
        result.service = hinted[0] if hinted else APACHE
        result.assumed = not hinted
    steps(result, resource)
    if resource.provider != QUORATE_PROVIDER:
        defaults = {parameter.name: parameter.default for parameter in registry.load(result.service).parameters}
        result.parameters = {name: value for name, value in result.parameters.items() if value != defaults.get(name)}
    declared = {parameter.name for parameter in registry.load(result.service).parameters}
    if "packet_filter" in declared and "packet_filter" not in result.parameters:
        # A topology turns the filter on by default, which would block a member that the CIB does not list, such as
        # garbd.
        result.parameters["packet_filter"] = "false"
    return result


def _quorate(result: Translation, _: Primitive) -> None:
    peers = result.remaining.pop("peers", "")
    pairs = (pair.partition("=") for pair in peers.split())
    result.hosts = {node: host for node, _, host in pairs}
    result.carry(*result.remaining)


def _unit(result: Translation, resource: Primitive) -> None:
    name = resource.type.removesuffix(".service")
    result.parameters["unit"] = f"{name}.service"
    if name == "httpd":
        result.parameters |= {"binary": "/usr/sbin/httpd", _apache_config(result): "/etc/httpd/conf/httpd.conf"}
    elif name in ("openstack-nova-api", "openstack-cinder-api", "openstack-heat-api", "neutron-server"):
        result.parameters["binary"] = f"/usr/bin/{name.removeprefix('openstack-')}"
    elif result.service == "rabbitmq":
        _rabbitmq(result, resource)
    elif result.service == "galera":
        result.assumed = True


def _galera(result: Translation, _: Primitive) -> None:
    given = result.remaining
    result.carry("datadir", "user", "socket", "log", pid="pid_file", additional_parameters="options")
    result.drop("client_binary", "group", "enable_creation", "check_passwd_use_empty")
    if given.get("config") in _MYSQL_CONFIGS:
        result.drop("config")
    elif config := given.get("config"):
        result.obstacle = f"the agent would not read {config}, which can define the storage; use the default file"
    if given.get("binary", "").endswith("safe"):
        result.drop("binary")
    result.carry("binary")
    if "check_user" in given or "check_passwd" in given:
        result.drop("check_user", "check_passwd")
        result.notes.append(
            "check_user and check_passwd are not imported; if root needs a password, set credentials_file"
        )
    host_map = given.pop("cluster_host_map", "")
    pairs = (pair.partition(":") for pair in host_map.replace(" ", "").split(";"))
    nodes = {split_port(host)[0]: node for node, _, host in pairs}
    members = given.pop("wsrep_cluster_address", "").removeprefix("gcomm://").partition("?")[0]
    for host, port in map(split_port, members.replace(",", " ").split()):
        result.hosts[nodes.get(host, host)] = host
        if port:
            result.parameters["group_port"] = port


def _rabbitmq(result: Translation, _: Primitive) -> None:
    result.parameters["mirror"] = "none"
    try:
        _name, pattern, text = result.remaining.get("set_policy", "").split(None, 2)
        definition = dict(json.loads(text))
    except (ValueError, TypeError):
        pattern = ""
        definition = {}
    if definition.get("ha-mode") in ("all", "exactly"):
        result.drop("set_policy")
        result.parameters |= {
            "mirror": definition["ha-mode"],
            "mirror_pattern": pattern,
            "mirror_sync": str(definition.get("ha-sync-mode", "manual")),
            **({"mirror_count": str(definition["ha-params"])} if "ha-params" in definition else {}),
        }
    else:
        result.notes.append("mirror is set to none, so only the broker's existing policies apply")


def _apache_config(result: Translation) -> str:
    return "config" if result.service == "dashboard" else "apache_config"


def _apache(result: Translation, _: Primitive) -> None:
    result.carry(httpd="binary", configfile=_apache_config(result), envfiles="envvars")
    result.drop("port", "statusurl", "client", "testurl", "testregex", "testregex10", "testconffile", "testname")
    result.drop("use_ipv6")
    if any("httpd" in value for value in result.parameters.values()):
        result.parameters.setdefault("binary", "/usr/sbin/httpd")
        result.parameters["unit"] = "httpd.service"
    else:
        result.parameters["unit"] = "apache2.service"


def _openstack(result: Translation, resource: Primitive) -> None:
    """See https://opendev.org/openstack/openstack-resource-agents, whose agents run each service's own binary."""
    given = result.remaining
    declared = {parameter.name for parameter in registry.load(result.service).parameters}
    result.carry("config", "user", console_port="port")
    if "options" in declared:
        result.carry(additional_parameters="options")
    if result.service == "keystone":
        result.notes.append("keystone-all is not supported; move Keystone to uWSGI or Apache before you switch")
    elif result.service.startswith("ceilometer") and "binary" not in given:
        result.notes.append("binary is left at its default, because current releases have no program of the old name")
    else:
        program = _OPENSTACK_AGENTS.get(resource.type, resource.type)
        result.parameters["binary"] = posixpath.join("/usr/bin", given.pop("binary", program))
    if resource.type == "neutron-server":
        result.parameters["unit"] = "neutron-server.service"
        result.notes.append("plugin_config is not passed on; link that file into the directory neutron.conf.d")
    result.drop("plugin_config", "amqp_server_port", "database_server_port", "zeromq", "multibackend")
    result.drop("pid", "url", "client_binary", "keystone_get_token_url", *(name for name in given if name[:3] == "os_"))


def _anything(result: Translation, _: Primitive) -> None:
    result.carry("user", binfile="binary")
    result.drop("pidfile", "logfile", "errlogfile", "monitor_hook", "stop_timeout")
    options = dict(re.findall(r"--([\w-]+)(?:[ =]+([^-\s]\S*))?", result.remaining.pop("cmdline_options", "")))
    host, port = split_port(options.pop("http-socket", ""))
    parameters = {
        "bind": "" if host == ANY_IPV4 else host,
        "port": port,
        "ini": options.pop("ini", ""),
        "config": options.pop("config-file", ""),
    }
    result.parameters |= {name: text for name, text in parameters.items() if text}
    result.notes += (f"option --{name} is not imported; move it to the configuration file" for name in options)


_OCF_AGENTS: dict[str, Callable[[Translation, Primitive], None]] = {
    "ocf:heartbeat:galera": _galera,
    "ocf:heartbeat:rabbitmq-cluster": _rabbitmq,
    "ocf:heartbeat:apache": _apache,
}
