"""Checks of the managed services' systemd units and resource limits."""

from __future__ import annotations

import re
from collections.abc import Iterator

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import Node, Service
from quorate.admin.node.doctor.resources import QUORATE
from quorate.agents.openstack.apache.server import Apache
from quorate.agents.openstack.http_service import HttpService
from quorate.lib.system.limits import OPEN_FILES
from quorate.lib.system.ownership import read_proc, running_programs

MIN_OPEN_FILES = 16384
"""Half of the limit in Debian's mariadb.service, and enough for all clients of a cloud on one server."""
# The processes that hold a descriptor for every client.
_SERVERS = {"galera": ("mariadbd", "mysqld"), "ndb-sql": ("mysqld",), "rabbitmq": ("beam.smp",)}


def _inspect_units(node: Node) -> Iterator[Finding]:
    services = {service.resource.id: service for service in node.services()}
    for unit, resource, needed in node.units():
        is_shared = resource.id in services and _serves_unmanaged_applications(services[resource.id])
        # Unlike the property UnitFileState, is-enabled also knows init scripts.
        for name in (unit, f"{unit.removesuffix('.service')}.socket"):
            if node.run("systemctl", "is-enabled", name).out.strip() == "enabled" and not is_shared:
                message = f"{name} is enabled, so systemd starts it at boot although Pacemaker manages the service"
                yield Finding(name, message, f"systemctl disable {name}")
        # The service needs its unit once the resource has been migrated to Quorate's agent.
        migrates = resource.id in services and not resource.agent.startswith(QUORATE)
        if (needed or migrates) and node.show_unit(unit, "LoadState")["LoadState"] == "masked":
            message = f"{unit} is masked, so {'Pacemaker cannot' if needed else 'ocf:quorate could not'} start it"
            fix = f"systemctl unmask {unit} && systemctl disable {unit}"
            yield Finding(unit, message, fix, Severity.ERROR if needed else Severity.WARNING)


def _serves_unmanaged_applications(service: Service) -> bool:
    """Return whether the service's Apache must start at boot, even if Pacemaker starts nothing on this node."""
    if not isinstance(service.agent, HttpService):
        return False
    server = service.agent.server
    return isinstance(server, Apache) and bool(server.unmanaged_applications())


def _inspect_limits(node: Node) -> Iterator[Finding]:
    needed_units = {resource.id: unit for unit, resource, needed in node.units() if needed}
    for service in node.services(*_SERVERS):
        unit = needed_units.get(service.resource.id)
        restart = f"restart {service.resource.id} on this node"
        if unit:
            state = node.show_unit(unit, "LoadState", "LimitNOFILESoft")
            if state["LoadState"] == "loaded" and _is_low(limit := state["LimitNOFILESoft"]):
                fix = f"set LimitNOFILE={OPEN_FILES} under [Service] with 'systemctl edit {unit}', then {restart}"
                yield Finding(unit, f"{unit} allows only {limit} open files, and each client needs one", fix)
                continue
        for process in running_programs(node.host, _SERVERS[service.name], service.get("user")):
            match = re.search(r"^Max open files +(\S+)", read_proc(node.host, process.pid, "limits").decode(), re.M)
            # rabbitmqctl and 'mariadbd --wsrep-recover' run the same programs, with their caller's limits.
            is_recovery = b"--wsrep-recover" in read_proc(node.host, process.pid, "cmdline")
            if match and _is_low(match[1]) and not is_recovery and not _is_rabbitmq_tool(node, process.pid):
                message = f"{process.comm} (pid {process.pid}) is running with a limit of {match[1]} open files"
                raise_first = f"set LimitNOFILE={OPEN_FILES} for pacemaker.service and restart Pacemaker on this node"
                yield Finding(process.comm, message, restart if unit else raise_first)


def _is_low(limit: str) -> bool:
    return limit.isdecimal() and int(limit) < MIN_OPEN_FILES


def _is_rabbitmq_tool(node: Node, pid: int) -> bool:
    command = read_proc(node.host, pid, "cmdline")
    return b"beam.smp" in command and b"\0rabbit\0boot\0" not in command


UNITS = Check("units", _inspect_units)
LIMITS = Check("limits", _inspect_limits)
