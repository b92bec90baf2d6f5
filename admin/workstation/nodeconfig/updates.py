"""The settings that keep unattended-upgrades and needrestart from restarting a service that Pacemaker manages."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.node import updates
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Deployed, Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents import registry
from quorate.agents.equivalents import service_of_type
from quorate.cib.generate.model import GeneratedPrimitive
from quorate.cib.topology.placement import allowed_nodes
from quorate.lib.system.systemd import is_service_name


def files(site: Site, host: Host) -> Iterator[ConfigFile]:
    """Yield the settings of unattended-upgrades and needrestart for *host*, even if these are not installed yet."""
    units = []
    packages: list[str] = []
    for service in site.services.values():
        if host.name in service.hosts:
            units.append(service.parameters.get("unit", ""))
            packages += service.agent.packages
            if _runs_in_apache(service):
                units.append("apache2")
    for resource in site.topology.resources:
        if host in allowed_nodes(resource.placement, site.hosts):
            units += map(_unit_of, resource.primitives)
    # Root runs needrestart's file as a Perl program, so it gets nothing but valid names.
    units = list(filter(is_service_name, units))
    yield ConfigFile(updates.APT_FILE, render_template("apt.conf", patterns=updates.package_patterns(units, packages)))
    content = render_template("needrestart.conf", units=updates.protected_units(units))
    yield ConfigFile(updates.NEEDRESTART_FILE, content)


def _runs_in_apache(service: Deployed) -> bool:
    """Return whether the parameters of *service* make it run in Apache, even if they do not name Apache's unit."""
    defaults = {parameter.name: parameter.default or "" for parameter in service.agent.parameters}
    has_own_config = service.parameters.get("apache_config") != defaults.get("apache_config")
    return has_own_config or "/apache2" in service.parameters.get("binary", "")


def _unit_of(primitive: GeneratedPrimitive) -> str:
    """Return the systemd unit of the service that *primitive* manages, or "" if none is known."""
    if primitive.standard in ("systemd", "service", "lsb"):
        return primitive.type
    agent = registry.BY_NAME.get(primitive.type) or registry.BY_NAME.get(service_of_type(primitive.type))
    if agent is None:
        return ""
    defaults = {parameter.name: parameter.default or "" for parameter in agent.parameters}
    return (defaults | dict(primitive.parameters)).get("unit", "")
