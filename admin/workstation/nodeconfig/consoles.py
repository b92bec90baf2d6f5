"""The hypervisors' packet filter for the instances' VNC consoles, which have no password."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents.common.filtered import PACKET_FILTER_SOURCES
from quorate.lib.system.addresses import is_ipv6, numeric

UNIT = "quorate-console-filter.service"
RULES = "/etc/quorate/console-filter.nft"
_PORTS = "5900-6199"
"""libvirt gives a console the lowest free port from 5900. Higher ports belong to Swift, OVSDB, Ceph and migrations."""


def hypervisor_files(site: Site) -> Iterator[ConfigFile]:
    """Yield the rules and the units that load them, if the rendered files open the consoles to the network."""
    if not {"nova-conductor", "nova-novncproxy"} <= site.services.keys():
        return
    sources = _sources(site)
    families = {
        "ip": [address for address in sources if not is_ipv6(address)],
        "ip6": [address for address in sources if is_ipv6(address)],
    }
    content = render_template("console-filter.nft", ports=_PORTS, families=families)
    warning = render_template("console-filter.sh", unit=UNIT, rules=RULES).decode()
    yield ConfigFile(RULES, content, precondition=warning)
    yield ConfigFile(f"/etc/systemd/system/{UNIT}", render_template("console-filter.service", rules=RULES))
    drop_in = render_template("console-filter.conf", rules=RULES)
    yield ConfigFile("/etc/systemd/system/nftables.service.d/60-quorate-consoles.conf", drop_in)


def _sources(site: Site) -> list[str]:
    """Return the IP addresses from which a console proxy may connect."""
    addresses = [host.address for host in site.services["nova-novncproxy"].hosts.values()]
    addresses += dict(site.frontend.addresses).values()
    for service in site.services.values():
        addresses += service.parameters.get(PACKET_FILTER_SOURCES.name, "").split()
    return sorted(set(filter(None, map(numeric, addresses))))
