"""Make systemd-logind ignore the power key, so that a fence device does not begin a clean shutdown of a node."""

from __future__ import annotations

import re
from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template

PATH = "/etc/systemd/logind.conf.d/60-quorate.conf"
_HYPERVISOR_AGENT = re.compile(r"fence_(pve|vbox|virsh|virt|vmware\w*|xenapi|xvm)")
"""The fence agents that destroy a virtual machine without pressing its power key.

Such a machine must still obey the power key, which its hypervisor uses for an ordinary shutdown.
"""


def files(site: Site, host: Host) -> Iterator[ConfigFile]:
    """Yield the file for systemd-logind, unless no fence device can press the power button of *host*."""
    topology = site.topology
    agents = [device.agent for device in topology.fencing if host.name in device.nodes]
    is_virtual = bool(agents) and all(map(_HYPERVISOR_AGENT.fullmatch, agents))
    if topology.fencing_enabled and not is_virtual:
        yield ConfigFile(PATH, render_template("logind.conf"))
