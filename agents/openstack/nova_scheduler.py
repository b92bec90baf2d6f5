"""The ``nova-scheduler`` agent: the daemon that chooses a hypervisor for each server."""

from __future__ import annotations

from quorate.agents.openstack.rpc import NOVA_STOP_TIMEOUT, RpcService


class NovaScheduler(RpcService):
    name = "nova-scheduler"
    project = "nova"
    topic = "scheduler"
    starts_after = ("placement",)
    stop_timeout = NOVA_STOP_TIMEOUT
    database_sections = ("api_database", "database")
    packages = ("nova-scheduler",)
    # Nova 34 sets the titles of its processes.
    process_names = ("nova-scheduler", "nova-scheduler:")
    workers_option = ("scheduler", "workers")
    # Every scheduler discovers new hypervisors, so that the discovery survives the loss of a node. A unique key lets
    # only one scheduler map a host, and the others log a warning (nova.scheduler.manager._discover_hosts_in_cells).
    # Only unmapped hosts are read.
    settings = (("scheduler", "discover_hosts_in_cells_interval", "30"),)
    shortdesc = "Manages OpenStack's nova-scheduler"
    longdesc = "Runs nova-scheduler on every node. It cannot start while Keystone or placement is down."
