"""The entry of every installed agent: the name it was called under decides which module is loaded, and no other."""

from __future__ import annotations

import quorate
from quorate.lib.ocf.dispatch import run

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import Agent

# Explicit, and kept apart from the classes: importing all agents to run one would cost each monitor.
CLASSES = {
    "dashboard": ("quorate.agents.openstack.dashboard", "Dashboard"),
    "galera": ("quorate.agents.galera.agent", "Galera"),
    "keystone": ("quorate.agents.openstack.keystone", "Keystone"),
    "ndb-data": ("quorate.agents.ndb.data", "NdbData"),
    "ndb-mgmd": ("quorate.agents.ndb.mgmd", "NdbMgmd"),
    "ndb-sql": ("quorate.agents.ndb.sql", "NdbSql"),
    "nova-api": ("quorate.agents.openstack.nova_api", "NovaApi"),
    "rabbitmq": ("quorate.agents.rabbitmq.agent", "RabbitMQ"),
    "sentinel": ("quorate.agents.sentinel", "Sentinel"),
}


def load(name: str) -> type[Agent]:
    """The class of the agent called *name*, its module and no other loaded. Raises KeyError if there is none."""
    module, cls = CLASSES[name]
    found: type[Agent] = getattr(__import__(module, fromlist=["*"]), cls)
    return found


def main(name: str, argv: list[str]) -> int:
    """Run the agent called *name* with *argv* (the action); returns the OCF exit code."""
    return run(load(name), argv, quorate.__version__)
