"""The settings that follow from the declarations of an OpenStack project's services. There is no I/O here."""

from __future__ import annotations

from quorate.admin.workstation.nodeconfig.site import Deployed, Site
from quorate.agents.registry import SERVICE_AGENTS
from quorate.lib.ocf.agent import Agent

DATABASE_URL = "{database_url}"
"""The placeholder for the database's URL in the ``settings`` of a declared service."""
OLD_DATABASE_OPTION = ("DEFAULT", "sql_connection")
"""The former name of ``[database] connection``. Some projects know no other, such as Barbican in Debian 12."""


def of_project(site: Site, project: str) -> list[type[Agent]]:
    """Return the declarations of *project*: all built-in ones, even if *site* lacks them, and then the topology's."""
    declared = (service.agent for service in site.services.values() if service.agent.generic_type)
    return [agent for agent in (*SERVICE_AGENTS, *declared) if agent.project == project]


def may_need_old_options(service: Deployed) -> bool:
    """Return whether *service* may need the old name of the database option.

    That is so if the service has a database, and its project has no built-in declaration.
    """
    return bool(service.databases) and all(agent.project != service.project for agent in SERVICE_AGENTS)


def database_options(site: Site, project: str) -> dict[tuple[str, str], str]:
    """Return ``{(section, option): database name}`` for each option of *project* that holds a database URL."""
    names: dict[tuple[str, str], str] = {}
    for service in site.services.values():
        if service.project == project and service.databases:
            first = next(iter(service.databases.values()))
            names |= {(section, "connection"): name for section, name in service.databases.items()}
            names |= {
                (section, option): first for section, option, value in service.agent.settings if value == DATABASE_URL
            }
            if may_need_old_options(service):
                names[OLD_DATABASE_OPTION] = first
    return names


def shared_secrets(site: Site, project: str) -> dict[tuple[str, str], str]:
    """Return ``{(section, option): secret name}`` for the shared keys of *project* that the topology does not set."""
    return {
        (section, option): f"{project}.{section}.{option}"
        for agent in of_project(site, project)
        for section, option in agent.shared_secrets
        if option not in site.config.options("openstack", project, section)
    }
