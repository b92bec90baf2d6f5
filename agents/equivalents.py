"""The systemd units and the other projects' OCF agents that run the same service as one of our agents."""

from __future__ import annotations

from quorate.agents import registry
from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.rpc import RpcService

APACHE = "dashboard"
"""The service that Apache is assumed to run, because the name of Apache's unit does not show what Apache serves."""

_UNITS = {
    **dict.fromkeys(("mariadb", "mysql", "mysqld"), "galera"),
    **dict.fromkeys(("apache2", "httpd"), APACHE),
    "rabbitmq-server": "rabbitmq",
    **{
        name: agent.name
        for agent in registry.SERVICE_AGENTS
        if issubclass(agent, (ApiService, RpcService))
        for name in (agent.name, agent.default_unit)
    },
    "neutron-server": "neutron-api",
}
_OCF_TYPES = {"galera": "galera", "rabbitmq-cluster": "rabbitmq", "rabbitmq-server-ha": "rabbitmq", "apache": APACHE}


def service_of_unit(unit: str) -> str:
    """Return the name of our agent for the service in a systemd *unit* of Debian or an RPM distribution, or ""."""
    return _UNITS.get(unit.removeprefix("openstack-").removesuffix(".service"), "")


def service_of_type(resource_type: str) -> str:
    """Like :func:`service_of_unit`, for the ``type`` of a Pacemaker resource of any class."""
    return _OCF_TYPES.get(resource_type) or service_of_unit(resource_type)
