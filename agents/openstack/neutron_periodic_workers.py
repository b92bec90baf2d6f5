"""The ``neutron-periodic-workers`` agent: the daemon that moves networks and routers away from dead agents.

See https://docs.openstack.org/neutron/latest/admin/config-neutron-server-processes.html.
"""

from __future__ import annotations

from quorate.agents.openstack.rpc import RpcService


class NeutronPeriodicWorkers(RpcService):
    name = "neutron-periodic-workers"
    project = "neutron"
    default_options = "--config-file=/etc/neutron/plugins/ml2/ml2_conf.ini"
    uses_broker_when_idle = False
    # This daemon has no worker process, because its tasks are threads of the main process.
    needs_worker = False
    starts_after = ("keystone",)
    packages = ("neutron-periodic-workers",)
    lacks_unit = True
    releases = ("13",)
    process_names = ("neutron-periodi", "neutron-server:", "/usr/bin/python")
    process_argument = "neutron-periodic-workers"
    shortdesc = "Manages OpenStack's neutron-periodic-workers"
    longdesc = (
        "Runs Neutron's periodic tasks on every node. They move networks away from dead DHCP agents. Debian 13's "
        "package has no systemd unit, so install the one from 'quorate config render', or set supervisor=direct."
    )
