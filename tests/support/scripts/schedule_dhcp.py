"""Create a network with Neutron's ML2 plugin, and print the hosts whose DHCP agents Neutron has chosen for it.

The arguments are Neutron's own, such as ``--config-file``. The database is a new file in the working directory, and
there is no broker. Three hosts report their agents with the function that their RPC calls would reach.
"""

import os
import sys

from neutron import manager
from neutron.common import config
from neutron.db.migration.models import head
from neutron_lib import constants, context
from neutron_lib.db import api as database
from neutron_lib.plugins import directory
from oslo_config import cfg

HOSTS = ("a", "b", "c")
AGENTS = {constants.AGENT_TYPE_OVS: "neutron-openvswitch-agent", constants.AGENT_TYPE_DHCP: "neutron-dhcp-agent"}

config.register_common_config_options()
os.environ["OS_DEFAULT__TRANSPORT_URL"] = "fake:/"
os.environ["OS_DATABASE__CONNECTION"] = "sqlite:///neutron.sqlite"
config.init(sys.argv[1:])
for option in ("notify_nova_on_port_status_changes", "notify_nova_on_port_data_changes"):
    cfg.CONF.set_override(option, override=False)
head.get_metadata().create_all(database.CONTEXT_WRITER.get_engine())
manager.init()
plugin = directory.get_plugin()
admin = context.get_admin_context()

for host in HOSTS:
    for agent_type, binary in AGENTS.items():
        settings = {"tunnel_types": ["vxlan"], "bridge_mappings": {}}
        report = {"host": host, "agent_type": agent_type, "binary": binary, "topic": binary, "configurations": settings}
        plugin.create_or_update_agent(admin, report)

common = {"name": "demo", "tenant_id": "demo", "project_id": "demo"}
network = plugin.create_network(admin, {"network": {**common, "admin_state_up": True, "shared": False, "mtu": 0}})
subnet = {"network_id": network["id"], "ip_version": 4, "cidr": "10.9.0.0/24", "enable_dhcp": True}
for name in ("gateway_ip", "allocation_pools", "dns_nameservers", "host_routes", "ipv6_ra_mode", "ipv6_address_mode"):
    subnet[name] = constants.ATTR_NOT_SPECIFIED
plugin.create_subnet(admin, {"subnet": {**common, **subnet}})
print("hosts:", *sorted(agent["host"] for agent in plugin.get_dhcp_agents_hosting_networks(admin, [network["id"]])))
