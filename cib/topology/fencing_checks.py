"""Decide whether fencing can finish within Pacemaker's timeouts. There is no I/O here.

The topology's reader refuses what the settings alone show. ``deploy`` uses the same functions with the cluster's CIB
and with the times that it has measured.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from quorate.cib.formats.duration import milliseconds
from quorate.cib.formats.yaml_source import Entry
from quorate.cib.topology.fencing_templates import WATCHDOG_TIMEOUT
from quorate.cib.topology.model import FencingDevice, Topology

_PACEMAKERS_DEFAULT_MS = 60_000
_REQUESTS_IN_A_REBOOT = 5
"""A fence agent asks for the state, switches off, asks, switches on, and asks again. A monitor makes one request."""
_POWER_WAIT = 2.0
"""Seconds that fence_ipmilan pauses after each of the two switches. Most other agents pause for less."""
_POWER_OFF = 5.0
"""Seconds allowed for the machine to lose its power, which a monitor cannot show."""


def check_fencing(topology: Topology, entry: Entry) -> None:
    """Raise Problem, at the section *entry*, for fencing that would fail even if every device answered at once."""
    properties = dict(topology.options)
    wait_ms = milliseconds(properties.get(WATCHDOG_TIMEOUT))
    if topology.fencing_enabled and wait_ms and (fault := watchdog_fault(properties, wait_ms)):
        raise entry.place.problem(". ".join(fault))
    combined = {name for level in topology.levels if len(level.devices) > 1 for name in level.devices}
    for device in topology.fencing:
        parameters = dict(device.parameters)
        if device.agent == "fence_sbd" and not sbd_disks(parameters):
            raise entry.place.problem(f"{device.name} names no disk. Set its parameter 'devices'")
        timeout = device_timeout(properties, parameters, is_combined=device.name in combined)
        if parameters.keys() & {"delay", "power_wait"} and (cause := too_slow(device, 0, timeout)):
            raise entry.place.problem(f"with the delay and power_wait of {device.name}, {cause}")


def device_timeout(properties: Mapping[str, str], parameters: Mapping[str, str], *, is_combined: bool) -> float:
    """Return the seconds that Pacemaker gives a device to fence a node. *is_combined*: it shares a fencing level."""
    only_switches_off = properties.get("fencing-action", properties.get("stonith-action")) in ("off", "poweroff")
    # Pacemaker turns a reboot by several devices into "off" on all of them, and then "on".
    action = "off" if only_switches_off or is_combined else "reboot"
    return (milliseconds(parameters.get(f"pcmk_{action}_timeout")) or _cluster_timeout_ms(properties)) / 1000


def _cluster_timeout_ms(properties: Mapping[str, str]) -> int:
    return milliseconds(properties.get("fencing-timeout", properties.get("stonith-timeout"))) or _PACEMAKERS_DEFAULT_MS


def watchdog_fault(properties: Mapping[str, str], wait_ms: int) -> tuple[str, str] | None:
    """Return the cause and the advice if the cluster's *properties* defeat a watchdog that takes *wait_ms*."""
    if properties.get("no-quorum-policy") == "ignore":
        return "watchdog fencing relies on quorum, which no-quorum-policy=ignore disregards", "Remove it"
    if wait_ms >= _cluster_timeout_ms(properties):
        cause = f"fencing would time out during the watchdog's timeout of {wait_ms / 1000:g} s"
        return cause, "Raise cluster.options.stonith-timeout"
    return None


def sbd_disks(parameters: Mapping[str, str]) -> list[str]:
    """Return the sorted disks in the *parameters* of a fence_sbd device."""
    return sorted(filter(None, map(str.strip, parameters.get("devices", "").split(","))))


def too_slow(device: FencingDevice, monitor_seconds: float, timeout: float) -> str:
    """Return why *device*, whose monitor has taken *monitor_seconds*, would time out, and what to do. Otherwise ""."""
    parameters = dict(device.parameters)
    delay = (milliseconds(parameters.get("delay")) or 0) / 1000
    power_wait = (milliseconds(parameters.get("power_wait")) or 0) / 1000 if "power_wait" in parameters else _POWER_WAIT
    reboot = math.ceil(delay + _REQUESTS_IN_A_REBOOT * monitor_seconds + 2 * power_wait + _POWER_OFF)
    if reboot > timeout:
        advice = f"Set cluster.options.stonith-timeout, or the device's own timeout if it has one, to {reboot}s or more"
        if monitor_seconds and "lanplus" in parameters and "cipher" not in parameters:
            advice += ". If the BMC ignores ipmitool's query for cipher suites, the parameter 'cipher' makes it faster"
        return f"a reboot would take about {reboot} s, but Pacemaker gives up after {timeout:.0f} s. {advice}"
    for operation in device.operations:
        if monitor_seconds > (milliseconds(operation.timeout) or 0) / 1000:
            return f"its {operation.name} would time out. Raise the device's operations.{operation.name}.timeout"
    return ""
