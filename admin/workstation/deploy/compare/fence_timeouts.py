"""Decide whether a fence device is fast enough for the timeouts in the CIB. There is no I/O here."""

from __future__ import annotations

import math

from lxml import etree

from quorate.cib.formats.duration import milliseconds
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.topology.model import FencingDevice

_PACEMAKERS_DEFAULT_MS = 60_000
_REQUESTS_IN_A_REBOOT = 5
"""A fence agent asks for the state, switches off, asks, switches on, and asks again. A monitor makes one request."""
_POWER_WAIT = 2.0
"""Seconds that fence_ipmilan pauses after each of the two switches. Most other agents pause for less."""
_POWER_OFF = 5.0
"""Seconds allowed for the machine to lose its power, which a monitor cannot show."""


def fencing_timeouts(cib: etree._Element) -> dict[str, float]:
    """Return the seconds that Pacemaker gives each device of *cib* to fence a node, by the device's id."""
    view = read_cib(cib)
    default = milliseconds(value(view.properties, "fencing-timeout", "stonith-timeout")) or _PACEMAKERS_DEFAULT_MS
    only_switches_off = value(view.properties, "fencing-action", "stonith-action") in ("off", "poweroff")
    # Pacemaker turns a reboot by several devices into "off" on all of them, and then "on".
    combined = {name for level in view.levels if len(level.devices) > 1 for name in level.devices}
    timeouts = {}
    for device in view.devices:
        action = "off" if only_switches_off or device.id in combined else "reboot"
        own = milliseconds(value(device.primitive.parameters, f"pcmk_{action}_timeout"))
        timeouts[device.id] = (own or default) / 1000
    return timeouts


def too_slow(device: FencingDevice, monitor_seconds: float, timeout: float) -> str:
    """Return why *device*, whose monitor has taken *monitor_seconds*, would time out, and what to do. Otherwise ""."""
    parameters = dict(device.parameters)
    delay = (milliseconds(parameters.get("delay")) or 0) / 1000
    power_wait = (milliseconds(parameters.get("power_wait")) or 0) / 1000 if "power_wait" in parameters else _POWER_WAIT
    reboot = math.ceil(delay + _REQUESTS_IN_A_REBOOT * monitor_seconds + 2 * power_wait + _POWER_OFF)
    if reboot > timeout:
        advice = f"Set cluster.options.stonith-timeout, or the device's own timeout if it has one, to {reboot}s or more"
        if "lanplus" in parameters and "cipher" not in parameters:
            advice += ". If the BMC ignores ipmitool's query for cipher suites, the parameter 'cipher' makes it faster"
        return f"a reboot would take about {reboot} s, but Pacemaker gives up after {timeout:.0f} s. {advice}"
    for operation in device.operations:
        if monitor_seconds > (milliseconds(operation.timeout) or 0) / 1000:
            return f"its {operation.name} would time out. Raise the device's operations.{operation.name}.timeout"
    return ""
