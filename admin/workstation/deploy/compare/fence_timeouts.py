"""Read how long Pacemaker waits for each fence device from a CIB. There is no I/O here."""

from __future__ import annotations

from lxml import etree

from quorate.cib.query.cluster import read_cib
from quorate.cib.query.nvpairs import Pairs, value
from quorate.cib.topology.fencing_checks import device_timeout


def fencing_timeouts(cib: etree._Element) -> dict[str, float]:
    """Return the seconds that Pacemaker gives each device of *cib* to fence a node, by the device's id."""
    view = read_cib(cib)
    properties = values_of(view.properties)
    combined = {name for level in view.levels if len(level.devices) > 1 for name in level.devices}
    return {
        device.id: device_timeout(properties, values_of(device.primitive.parameters), is_combined=device.id in combined)
        for device in view.devices
    }


def values_of(pairs: Pairs) -> dict[str, str]:
    """Return the effective value of each of *pairs*, by name."""
    return {name: text for name in pairs if (text := value(pairs, name)) is not None}
