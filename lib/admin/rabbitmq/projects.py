"""The projects of OpenStack, as a broker and as systemd know them."""

from __future__ import annotations

from collections.abc import Iterable

from quorate.lib.admin.rabbitmq.state import Broker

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
"""Projects by their exchange (``control_exchange``), with the systemd units that they run, in the order of moving."""


def found(broker: Broker, vhosts: Iterable[str]) -> tuple[str, ...]:
    """The OpenStack projects whose exchanges are there, in the order in which they are moved."""
    inside = set(vhosts)
    names = {exchange.name for exchange in broker.exchanges if exchange.vhost in inside}
    return tuple(name for name in UNITS if name in names)
