"""Read the ``workers`` key of a topology."""

from __future__ import annotations

from quorate.cib.formats.yaml_source import Entry
from quorate.cib.pacemaker.options import Kind
from quorate.cib.topology.shape import Either, Key, Record

DEFAULT = "default"
UWSGI_SERVICES = ("keystone", "nova-api", "nova-metadata", "placement", "neutron-api", "cinder-api", "heat-api")
"""The services whose workers each serve one request at a time."""
OSLO_OPTIONS = {
    "nova-conductor": ("conductor", "workers"),
    "nova-scheduler": ("scheduler", "workers"),
    "glance-api": ("DEFAULT", "workers"),
    "neutron-rpc-server": ("DEFAULT", "rpc_workers"),
    "heat-engine": ("DEFAULT", "num_engine_workers"),
    "ceilometer-notification": ("notification", "workers"),
}
"""The section and the option of each service that forks its own workers."""
SERVICES = (*UWSGI_SERVICES, *OSLO_OPTIONS, "dashboard")

_COUNT = Kind("a number of workers from 1 to 999", r"[1-9][0-9]{0,2}")
_BY_SERVICE = Record({name: Key(_COUNT) for name in (DEFAULT, *SERVICES)}, "service with workers")
WORKERS = Either((_COUNT, _BY_SERVICE))


def read_workers(entry: Entry) -> tuple[tuple[str, int], ...]:
    """Return sorted pairs of a service's name or ``default``, and its processes on each node. Raises Problem."""
    items = {DEFAULT: entry} if entry.text else _BY_SERVICE.read(entry)
    return tuple((name, int(_COUNT.check(item))) for name, item in sorted(items.items()))
