"""How many workers each service has, and how many database connections these can open. There is no I/O here."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from quorate.admin.workstation.nodeconfig.secrets import MACHINE_SIZES, Secrets
from quorate.admin.workstation.nodeconfig.site import Deployed, Site
from quorate.cib.topology.workers import DEFAULT

MAX_CONNECTIONS = 28672
"""The highest max_connections.

Debian's mariadb.service may open 32768 files, and needs some of them for its tables. The agents' own limit on open
files is higher.
"""
_CONNECTION_STEP = 4096
"""The step to which the connection limit is rounded up.

An unused connection costs almost nothing, but each change of the limit restarts the database servers.
"""
_SPARE_CONNECTIONS = 200
"""The database connections that are reserved for health checks, migrations and operators."""
_WORKER_MIB = 256
# The defaults of oslo.db.
_POOL_SIZE = 5
_OVERFLOW = 50


class MachineSize(NamedTuple):
    """The *processors* and the *memory* in MiB that the services of a machine may use."""

    processors: int
    memory: int


ASSUMED_SIZE = MachineSize(8, 16384)
"""The size of a machine that no deployment has examined."""


def machine_size(secrets: Secrets, host: str) -> MachineSize | None:
    """Return the recorded size of *host*, if there is one. Raises Problem if the record is invalid."""
    name = f"{MACHINE_SIZES}/{host}"
    record = secrets.values.get(name)
    if record is None:
        return None
    if re.fullmatch(rb"[1-9]\d{0,8} +[1-9]\d{0,8}\s*", record) is None:
        raise secrets.problem(name, "must contain the number of processors and the memory in MiB, such as '8 16384'")
    return MachineSize(*map(int, record.split()))


def with_machine_sizes(secrets: Secrets, sizes: Mapping[str, MachineSize]) -> dict[str, bytes]:
    """Return the values of *secrets* with the measured *sizes*, by host. Raises Problem for an invalid record.

    The usable memory differs a little between boots. That must not restart a service, so a difference of up to a tenth
    is ignored.
    """
    values = secrets.values
    for host, size in sizes.items():
        old = machine_size(secrets, host)
        if old is None or old.processors != size.processors or not math.isclose(old.memory, size.memory, rel_tol=0.1):
            values[f"{MACHINE_SIZES}/{host}"] = b"%d %d\n" % size
    return values


def workers(site: Site, service: Deployed, host: str, secrets: Secrets) -> int:
    """Return the number of worker processes of *service* on *host*. Raises Problem for an invalid recorded size."""
    if not service.agent.has_workers():
        return 1
    stated = dict(site.topology.workers)
    count = stated.get(service.name) or stated.get(DEFAULT) or _default_workers(site, service, host, secrets)
    if service.agent.workers_option:
        return _setting(site, service, *service.agent.workers_option, default=count)
    return count


def _default_workers(site: Site, service: Deployed, host: str, secrets: Secrets) -> int:
    size = machine_size(secrets, host) or ASSUMED_SIZE
    if service.agent.runs_under_uwsgi():
        # Use at least two workers. With a single worker, the health check would wait behind any slow request.
        wanted = min(max(size.processors // 2, 2), 16)
    else:
        wanted = min(size.processors // 4, 8)
    # The workers may use half of the memory. The other half is for the database, the broker and the page cache.
    services = sum(other.agent.has_workers() and host in other.hosts for other in site.services.values())
    return max(1, min(wanted, size.memory // 2 // services // _WORKER_MIB))


def connections(site: Site, hosts: Iterable[str], secrets: Secrets) -> int:
    """Return how many database connections the services on *hosts* open when all their pools are full."""
    return sum(
        workers(site, service, host, secrets) * _connections_per_worker(site, service)
        for host in hosts
        for service in site.services.values()
        if host in service.hosts
    )


def connection_limit(site: Site, secrets: Secrets) -> int:
    """Return max_connections for a server that has the clients of all nodes. Warns in *site* if they may not fit."""
    needed = connections(site, (host.name for host in site.hosts), secrets) + _SPARE_CONNECTIONS
    if needed > MAX_CONNECTIONS and "max_connections" not in site.config.options("galera"):
        site.warnings.add(
            f"workers: the services can open {needed} database connections, but the server's limit on open files "
            f"leaves room for {MAX_CONNECTIONS}; use fewer workers, or a lower max_overflow in config.openstack"
        )
    return min(math.ceil(needed / _CONNECTION_STEP) * _CONNECTION_STEP, MAX_CONNECTIONS)


def _connections_per_worker(site: Site, service: Deployed) -> int:
    sections = list(service.databases)
    if service.project == "nova" and sections:
        # Nova has another pool for each of cell0 and cell1.
        sections += ["database", "database"]
    total = sum(_setting(site, service, section, "max_pool_size", default=_POOL_SIZE) for section in sections)
    if not service.agent.runs_under_uwsgi():
        # Only concurrent requests overflow a pool.
        total += sum(_setting(site, service, section, "max_overflow", default=_OVERFLOW) for section in sections)
    return total


def _setting(site: Site, service: Deployed, section: str, option: str, *, default: int) -> int:
    value = site.config.options("openstack", service.project, section).get(option, "")
    return int(value) if re.fullmatch(r"[0-9]{1,9}", value) else default
