"""Refuse a topology in which an agent's parameter in the CIB and a rendered file would disagree."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from quorate.admin.workstation.nodeconfig import haproxy, memcached
from quorate.admin.workstation.nodeconfig.site import Deployed, Site
from quorate.agents.openstack.api import ApiService
from quorate.lib.errors import Problem

# The settings under `config` that must equal an agent's parameter: {(service, section): {setting: parameter}}.
_REPEATED = {
    ("galera", "galera"): {
        "port": "port",
        "datadir": "datadir",
        "socket": "socket",
        "pid_file": "pid_file",
        "user": "user",
        "log_error": "log",
    },
    ("rabbitmq", "rabbitmq"): {
        "distribution.listener.port_range.min": "distribution_port",
        "distribution.listener.port_range.max": "distribution_port",
    },
    ("rabbitmq", "rabbitmq-env"): {"NODE_PORT": "port", "DIST_PORT": "distribution_port"},
}
_OWN_SERVER = {"unit", "binary", "ini", "apache_config"}
"""If the operator sets one of these parameters, the operator also decides which configuration file an API reads."""


def check(site: Site) -> None:
    """Raise Problem for the first parameter or setting that would reach only the CIB, or only a file."""
    for setting, value, parameter, expected in _repeated_settings(site):
        if value.rstrip("/") != expected.rstrip("/"):
            raise site.topology.problem(
                setting, f"the agent uses {expected}; remove this setting, and set {parameter} instead"
            )
    _require_default_file("frontend.haproxy", site.proxy_parameters, haproxy.CONFIGURATION)
    _require_default_file(f"resources.{site.cache_name}", site.cache_parameters, memcached.CONFIGURATION)
    for service in site.topology.services:
        if not dict(service.parameters).keys() & _OWN_SERVER:
            _require_file_of_uwsgi(site.services[service.name])


def _repeated_settings(site: Site) -> Iterator[tuple[str, str, str, str]]:
    """Yield the place and value of each setting that repeats a parameter, and those of the parameter."""
    managed = [site.services[service.name] for service in site.topology.services]
    for path, value in site.config.settings:
        place = f"config.{'.'.join(path)}"
        for service in managed:
            if name := _repeated_parameter(service, path):
                yield place, value, f"services.{service.name}.parameters.{name}", service.parameters[name]
        if path == ("memcached", "port") and site.cache_parameters:
            yield place, value, f"resources.{site.cache_name}.parameters.port", site.cache_parameters["port"]


def _repeated_parameter(service: Deployed, path: tuple[str, ...]) -> str:
    """Return the parameter of *service* that says the same as the setting at *path*, or ""."""
    agent = service.agent
    if issubclass(agent, ApiService) and agent.listen_options and not agent.runs_under_uwsgi():
        is_port = path == ("openstack", service.project, agent.listen_section, agent.listen_options[1])
        return "port" if is_port else ""
    option = path[-1].replace("-", "_").removeprefix("loose_").removeprefix("RABBITMQ_")
    return _REPEATED.get((service.name, path[0]), {}).get(option, "")


def _require_default_file(place: str, parameters: Mapping[str, str], path: str) -> None:
    if parameters.get("config", path) != path:
        raise Problem(f"{place}.parameters.config: the file is rendered as {path}, for Debian's unit; remove this key")


def _require_file_of_uwsgi(service: Deployed) -> None:
    """Raise Problem if an API runs under Debian's uWSGI, and its parameter ``config`` is not the default.

    Nothing passes that parameter to uWSGI, so the API would not read the files that are rendered beside that path.
    """
    agent = service.agent
    if issubclass(agent, ApiService) and agent.runs_under_uwsgi():
        default = next(parameter.default for parameter in agent.parameters if parameter.name == "config")
        if service.parameters["config"] != default:
            raise Problem(
                f"services.{service.name}.parameters.config: under Debian's uWSGI, the service reads {default}; "
                "remove this key, or also set the parameter 'ini' or 'unit' to one that reads your file"
            )
