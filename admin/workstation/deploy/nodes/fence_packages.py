"""The Debian packages of the fence agents.

Debian 12 has nearly all agents in one package, and Debian 13 has a package for each agent.
"""

from __future__ import annotations

from collections.abc import Iterable

# These two tables describe fence-agents 4.16.0-3, without the prefixes fence_ and fence-agents-.
_SPLIT = """
    ack-manual aliyun alom amt apc apc-snmp aws azure-arm bladecenter brocade cdu cisco-mds cisco-ucs compute crosslink
    cyberpower-ssh docker drac drac5 dummy eaton-snmp eaton-ssh ecloud emerson eps gce hds-cb heuristics-ping hpblade
    ibm-powervs ibm-vpc ibmblade ibmz ifmib ilo-moonshot ilo-mp ilo-ssh ilo2 intelmodular ipdu ipmilan ironic kdump
    kubevirt ldom lindy-pdu lpar mpath netio nutanix-ahv openstack ovh ovm powerman pve raritan raritan-px3 rcd-serial
    redfish rhevm rsa rsb sanbox2 sbd scsi skalar vbox virsh vmware vmware-rest vmware-soap vmware-vcloud wti xenapi zvm
"""
_SHIPPED_WITH = {
    **dict.fromkeys(("idrac", "ilo3", "ilo4", "ilo5", "imm", "ipmilanplus"), "ipmilan"),
    **dict.fromkeys(("ilo3-ssh", "ilo4-ssh", "ilo5-ssh"), "ilo-ssh"),
    "epsr2": "eps",
    "evacuate": "compute",
    "ilo": "ilo2",
    "lindypdu": "lindy-pdu",
    "tripplite-snmp": "apc-snmp",
    "zvmip": "zvm",
}
_TOOLS = {
    "ipmilan": "ipmitool",
    "scsi": "sg3-utils",
    **dict.fromkeys(("apc", "virsh", "ilo-ssh"), "openssh-client"),
    **dict.fromkeys(("apc-snmp", "cisco-mds", "eaton-snmp", "ibmblade", "ifmib", "intelmodular", "ipdu"), "snmp"),
}
"""The packages of the programs that the fence agents run. Debian 12's fence-agents does not depend on them."""


def _family(agent: str) -> str:
    name = agent.removeprefix("fence_").replace("_", "-")
    return _SHIPPED_WITH.get(name, name)


def fence_tools(agents: Iterable[str]) -> list[str]:
    """Return the sorted packages of the programs that *agents* run. A node can have an agent without its program."""
    return sorted({_TOOLS[name] for name in map(_family, agents) if name in _TOOLS})


def fence_packages(agents: Iterable[str], system: str) -> list[str]:
    """Return the sorted packages of *agents*, such as ``fence_ipmilan``, on a *system* such as ``debian 13``.

    No package is returned for an agent that Debian 13 does not have. The check of the fence devices reports that agent.
    """
    packages = set()
    for name in map(_family, agents):
        if name in ("virt", "xvm"):
            packages.add("fence-virt")
        elif system == "debian 12":
            packages.add("fence-agents")
        elif name in _SPLIT.split():
            packages.add(f"fence-agents-{name}")
    return sorted(packages)
