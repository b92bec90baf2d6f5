"""Map OpenStack projects to their exchanges and systemd units."""

from __future__ import annotations

from collections.abc import Iterable

from quorate.admin.rabbitmq.state import Broker

UNITS = {
    "keystone": "keystone*",
    "glance": "glance-*",
    "cinder": "cinder-*",
    "neutron": "neutron-*",
    "nova": "nova-*",
    "heat": "heat-*",
    "designate": "designate-*",
    "octavia": "octavia-*",
    "ironic": "ironic-*",
    "manila": "manila-*",
    "magnum": "magnum-*",
    "barbican": "barbican-*",
    "trove": "trove-*",
    "mistral": "mistral-*",
    "aodh": "aodh-*",
    "ceilometer": "ceilometer-*",
}
"""systemd unit patterns by project exchange (``control_exchange``), in migration order."""


def detect(broker: Broker, vhosts: Iterable[str]) -> tuple[str, ...]:
    """Return the projects that have an exchange in *vhosts*, in migration order."""
    selected = set(vhosts)
    names = {exchange.name for exchange in broker.exchanges if exchange.vhost in selected}
    return tuple(name for name in UNITS if name in names)
