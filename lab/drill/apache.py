"""Find the services that run inside Apache, and their processes, from one node's configuration files. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from posixpath import basename

from quorate.agents import registry
from quorate.agents.openstack.apache.config import Config, Mount
from quorate.agents.openstack.apache.processes import DEFAULTS, default_config
from quorate.agents.openstack.http_service import HttpService
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive
from quorate.lab.services import Service
from quorate.lib.ocf.agent import Agent
from quorate.lib.untrusted import is_plain_name

PATHS = (
    *(f"/etc/apache2/{name}" for name in ("apache2.conf", "mods-enabled", "conf-enabled", "sites-enabled")),
    *(f"/etc/httpd/{name}" for name in ("conf", "conf.d", "conf.modules.d")),
)
_PROGRAMS = tuple(DEFAULTS)
_WORKER_ACCOUNTS = ("www-data", "apache")
# mod_wsgi overwrites the program's path with the display-name, and truncates what does not fit.
_TITLE_LENGTH = len("/usr/sbin/httpd")


class _CopiedFiles:
    def __init__(self, texts: Mapping[str, str]) -> None:
        self._texts = texts

    def read(self, path: str) -> bytes:
        if path not in self._texts:
            raise FileNotFoundError(path)
        return self._texts[path].encode(errors="replace")

    def listdir(self, path: str) -> list[str]:
        prefix = f"{path.rstrip('/')}/"
        return sorted({name.removeprefix(prefix).partition("/")[0] for name in self._texts if name.startswith(prefix)})

    def exists(self, path: str) -> bool:
        return path in self._texts or bool(self.listdir(path))


def read_config(files: Mapping[str, str]) -> Config:
    """Return the configuration of the distribution's Apache, given the text of the *files* below :data:`PATHS`."""
    paths = [default_config(program) for program in _PROGRAMS]
    return Config(_CopiedFiles(files), next((path for path in paths if path in files), paths[0]), {})


def runs_apache(primitive: Primitive) -> bool:
    """Return whether *primitive* is an Apache, or one of our resources inside one."""
    if primitive.provider != "quorate":
        return primitive.type.startswith(("apache", "httpd"))
    if primitive.type == "dashboard" or value(primitive.parameters, "apache_config"):
        return True
    return any(basename(value(primitive.parameters, name) or "").startswith(_PROGRAMS) for name in ("unit", "binary"))


def _mounts_of(agent: type[Agent], config: Config) -> list[Mount]:
    return config.mounts_of(agent.wsgi_scripts) if issubclass(agent, HttpService) else []


def hosted_agents(config: Config) -> list[type[Agent]]:
    """Return the declarations of the built-in services that Apache serves."""
    return [agent for agent in registry.SERVICE_AGENTS if _mounts_of(agent, config)]


def with_processes(target: Service, agent: type[Agent], config: Config) -> Service:
    """Return *target*, which *agent* declares, with the processes that it has in Apache.

    If Apache also serves other applications, select only the service's daemon processes, provided that they have their
    own account or display-name. Otherwise select all processes of Apache.
    """
    whole_server = replace(target, commands=_PROGRAMS, user="", argument="")
    mounts = _mounts_of(agent, config)
    groups = {config.process_group(mount) for mount in mounts}
    is_alone = mounts == config.mounts and not config.other_sites()
    if is_alone or not groups or "" in groups:
        return whole_server
    users = {config.daemons[group].get("user", "") for group in groups}
    user = users.pop()
    if users or user in _WORKER_ACCOUNTS or not is_plain_name(user):
        user = ""
    titles = [_title(config, group) for group in groups]
    title = titles[0]
    while not all(other.startswith(title) for other in titles):
        title = title[:-1]
    return replace(whole_server, user=user, argument=title)


def _title(config: Config, group: str) -> str:
    title = config.daemons[group].get("display-name", "")
    return (f"(wsgi:{group})" if title == "%{GROUP}" else title)[:_TITLE_LENGTH]
