"""Presets for common fencing devices.

A BMC template (ipmi, redfish) creates one device per node, banned from the node that it fences. A host map template
(libvirt, external) creates one device with a domain or plug per node. The watchdog template creates no device: the node
resets itself, and the cluster waits ``stonith-watchdog-timeout`` for that.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate.cib.generate.model import Pairs


@dataclass(frozen=True)
class Template:
    """A fence agent and its default parameters. If *agent* is empty, the topology must name one.

    The device's ``hosts`` key supplies either the parameter named *bmc_parameter* of one device per node, or, with
    *uses_host_map*, the ``pcmk_host_map`` of a single device.
    """

    agent: str
    parameters: Pairs = ()
    bmc_parameter: str = ""
    uses_host_map: bool = False


TEMPLATES = {
    "ipmi": Template("fence_ipmilan", (("lanplus", "1"),), bmc_parameter="ip"),
    "redfish": Template("fence_redfish", bmc_parameter="ip"),
    "sbd": Template("fence_sbd"),
    "libvirt": Template("fence_xvm", uses_host_map=True),
    "external": Template("", uses_host_map=True),
}

WATCHDOG = "watchdog"
"""The template name, which is also Pacemaker's device name for watchdog fencing in a fencing level."""

WATCHDOG_TIMEOUT = "stonith-watchdog-timeout"
WATCHDOG_DEFAULT = "10s"
"""Twice the default SBD_WATCHDOG_TIMEOUT of 5 s."""
