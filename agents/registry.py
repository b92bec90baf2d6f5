"""The list of agents.

Importing this module imports no agent, so an OCF action pays only for the one that it loads. ``AGENTS`` (every class),
``SERVICE_AGENTS`` (those of a topology's ``services``, in start order) and ``BY_NAME`` import them when accessed.
"""

from __future__ import annotations

# Agent name -> (module, class). Generated configurations list the services in this order.
SERVICE_CLASSES = {
    "galera": ("quorate.agents.galera.agent", "Galera"),
    "ndb-mgmd": ("quorate.agents.ndb.mgmd", "NdbMgmd"),
    "ndb-data": ("quorate.agents.ndb.data", "NdbData"),
    "ndb-sql": ("quorate.agents.ndb.sql", "NdbSql"),
    "rabbitmq": ("quorate.agents.rabbitmq.agent", "RabbitMQ"),
    "keystone": ("quorate.agents.openstack.keystone", "KeystoneApi"),
    "nova-api": ("quorate.agents.openstack.nova_api", "NovaApi"),
    "placement": ("quorate.agents.openstack.placement", "Placement"),
    "glance-api": ("quorate.agents.openstack.glance_api", "GlanceApi"),
    "neutron-api": ("quorate.agents.openstack.neutron_api", "NeutronApi"),
    "neutron-rpc-server": ("quorate.agents.openstack.neutron_rpc_server", "NeutronRpcServer"),
    "neutron-periodic-workers": ("quorate.agents.openstack.neutron_periodic_workers", "NeutronPeriodicWorkers"),
    "nova-metadata": ("quorate.agents.openstack.nova_metadata", "NovaMetadata"),
    "nova-conductor": ("quorate.agents.openstack.nova_conductor", "NovaConductor"),
    "nova-scheduler": ("quorate.agents.openstack.nova_scheduler", "NovaScheduler"),
    "nova-novncproxy": ("quorate.agents.openstack.nova_novncproxy", "NovaNovncproxy"),
    "cinder-api": ("quorate.agents.openstack.cinder_api", "CinderApi"),
    "cinder-scheduler": ("quorate.agents.openstack.cinder_scheduler", "CinderScheduler"),
    "cinder-volume": ("quorate.agents.openstack.cinder_volume", "CinderVolume"),
    "heat-api": ("quorate.agents.openstack.heat_api", "HeatApi"),
    "heat-engine": ("quorate.agents.openstack.heat_engine", "HeatEngine"),
    "ceilometer-central": ("quorate.agents.openstack.ceilometer_central", "CeilometerCentral"),
    "ceilometer-notification": ("quorate.agents.openstack.ceilometer_notification", "CeilometerNotification"),
    "dashboard": ("quorate.agents.openstack.dashboard", "Dashboard"),
    "sentinel": ("quorate.agents.sentinel.agent", "Sentinel"),
}
# The agents that run any service which their parameters describe.
GENERIC_CLASSES = {
    "openstack-api": ("quorate.agents.openstack.generic_api", "OpenstackApi"),
    "openstack-daemon": ("quorate.agents.openstack.generic_daemon", "OpenstackDaemon"),
}
# All agents. A topology file configures the agents that are added here with keys other than "services".
CLASSES = {
    **SERVICE_CLASSES,
    **GENERIC_CLASSES,
    "haproxy": ("quorate.agents.network.haproxy", "Haproxy"),
    "memcached": ("quorate.agents.network.memcached", "Memcached"),
    "dns-alias": ("quorate.agents.network.dns_alias", "DnsAlias"),
    "carrier": ("quorate.agents.network.carrier", "Carrier"),
    "metadata-redirect": ("quorate.agents.compute.metadata_redirect", "MetadataRedirect"),
    "ovs-redirect": ("quorate.agents.compute.ovs_redirect", "OvsRedirect"),
    "sriov-vfs": ("quorate.agents.compute.sriov_vfs", "SriovVfs"),
}

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import Agent

    AGENTS: tuple[type[Agent], ...]
    SERVICE_AGENTS: tuple[type[Agent], ...]
    BY_NAME: dict[str, type[Agent]]
else:

    def __getattr__(attribute: str) -> object:
        if attribute == "AGENTS":
            return tuple(map(load, CLASSES))
        if attribute == "SERVICE_AGENTS":
            return tuple(map(load, SERVICE_CLASSES))
        if attribute == "BY_NAME":
            return {name: load(name) for name in CLASSES}
        raise AttributeError(f"module {__name__!r} has no attribute {attribute!r}")


def service_name(agent: str, resource: str) -> str:
    """Return the name of the service in the primitive *resource* of type *agent*. HAProxy and the sentinels use it."""
    return resource if agent in GENERIC_CLASSES else agent


def load(name: str) -> type[Agent]:
    """Import and return the class of agent *name*. Raises KeyError for an unknown name."""
    module, class_name = CLASSES[name]
    agent: type[Agent] = getattr(__import__(module, fromlist=["*"]), class_name)
    return agent
