"""The hypervisors' packet filter for the instances' VNC consoles, which have no password."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents.common.filtered import PACKET_FILTER_SOURCES
from quorate.agents.common.packet_filter import holder
from quorate.lib.system.addresses import is_ipv6, numeric

UNIT = "quorate-console-filter.service"
RULES = "/etc/quorate/console-filter.nft"
HOLDER = "/etc/quorate/console-filter.py"
"""A copy of the program that holds the controllers' filter, because a hypervisor need not have the node package."""


def hypervisor_files(site: Site) -> Iterator[ConfigFile]:
    """Yield the rules, their holder and its unit, if the rendered files open the consoles to the network."""
    if not {"nova-conductor", "nova-novncproxy"} <= site.services.keys():
        return
    sources = _sources(site)
    families = {
        "ip": [address for address in sources if not is_ipv6(address)],
        "ip6": [address for address in sources if is_ipv6(address)],
    }
    content = render_template("console-filter.nft", families=families)
    warning = render_template("console-filter.sh", unit=UNIT, rules=RULES).decode()
    yield ConfigFile(RULES, content, precondition=warning)
    yield ConfigFile(HOLDER, Path(holder.__file__).read_bytes())
    unit = render_template("console-filter.service", holder=HOLDER, rules=RULES)
    yield ConfigFile(f"/etc/systemd/system/{UNIT}", unit)


def _sources(site: Site) -> list[str]:
    """Return the IP addresses from which a console proxy may connect."""
    addresses = [host.address for host in site.services["nova-novncproxy"].hosts.values()]
    addresses += dict(site.frontend.addresses).values()
    for service in site.services.values():
        addresses += service.parameters.get(PACKET_FILTER_SOURCES.name, "").split()
    return sorted(set(filter(None, map(numeric, addresses))))
