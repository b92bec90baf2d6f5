"""Declarations of the keys of the ``compute`` section. The agents' parameters are keys too."""

from __future__ import annotations

from quorate.agents.compute.metadata_redirect import MetadataRedirect
from quorate.agents.compute.ovs_redirect import OvsRedirect
from quorate.agents.compute.setting import HostSetting
from quorate.agents.compute.sriov_vfs import SriovVfs
from quorate.cib.pacemaker import options
from quorate.cib.topology.shape import TEXT, VALUE, Either, Key, Record, Sequence, Table

MANAGER = options.one_of("systemd", "pacemaker")
PORT_TYPE = options.one_of("ib", "eth")
PCI_ID = options.Kind("four hexadecimal digits, as printed by lspci -nn", "[0-9a-fA-F]{4}")
LABEL = options.Kind("a name of letters, digits, '_', '-' and '.'", "[A-Za-z0-9_][A-Za-z0-9_.-]*")

_ON = Key(Sequence(TEXT), "Roles of the hosts. Default: all of `hosts`, or else all remote nodes.")
HOST = Record(
    {
        "name": Key(TEXT, "Host name, or a range such as compute[001-300].", required=True),
        "roles": Key(Sequence(TEXT), "Labels that settings select with `on: [role]`."),
    }
)
NOVA = Record(
    {
        "vendor_id": Key(VALUE, "PCI vendor id of the VFs.", required=True),
        "product_id": Key(VALUE, "PCI device id of the VFs, which differs from that of the card.", required=True),
        "physical_network": Key(LABEL, "Neutron's physical network, for ports with vnic_type=direct."),
        "flavors": Key(Table(options.COUNT), "The number of these VFs that each flavor requests."),
    }
)


def _setting(agent: type[HostSetting], others: dict[str, Key]) -> Record:
    parameters = {
        parameter.name: Key(
            Sequence(VALUE, min_items=1) if parameter.name in agent.lists else VALUE,
            parameter.shortdesc,
            parameter.required,
        )
        for parameter in agent.parameters
    }
    return Record({**parameters, **others, "on": _ON})


SETTINGS = {
    MetadataRedirect.name: _setting(
        MetadataRedirect, {"routers": Key(Table(TEXT), "The external gateway of each network, by its tag in dnsmasq.")}
    ),
    OvsRedirect.name: _setting(OvsRedirect, {}),
    SriovVfs.name: _setting(
        SriovVfs,
        {
            "nova": Key(NOVA, "Offer the VFs to nova, with the name of this entry as their alias."),
            "mlx4-ports": Key(Sequence(PORT_TYPE, min_items=1), "For mlx4_core cards: the type of each port."),
        },
    ),
}
COMPUTE = Record(
    {
        "manager": Key(MANAGER, "What runs the agents: a systemd timer (the default), or Pacemaker clones."),
        "hosts": Key(Sequence(Either((TEXT, HOST)), min_items=1), "Hypervisors that need not be in the cluster."),
        "on": _ON,
        "interval": Key(options.TIME, "Monitor interval. Default: 10s."),
        MetadataRedirect.name: Key(SETTINGS[MetadataRedirect.name], MetadataRedirect.shortdesc),
        **{agent.name: Key(Table(SETTINGS[agent.name]), agent.shortdesc) for agent in (OvsRedirect, SriovVfs)},
    }
)
