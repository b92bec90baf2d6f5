"""The explicit list of agents."""

from __future__ import annotations

from quorate.agents.galera.agent import Galera
from quorate.agents.ndb.data import NdbData
from quorate.agents.ndb.mgmd import NdbMgmd
from quorate.agents.ndb.sql import NdbSql
from quorate.agents.openstack.dashboard import Dashboard
from quorate.agents.openstack.keystone import Keystone
from quorate.agents.openstack.nova_api import NovaApi
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.sentinel import Sentinel
from quorate.lib.ocf.agent import Agent

AGENTS: tuple[type[Agent], ...] = (
    Galera,
    NdbMgmd,
    NdbData,
    NdbSql,
    RabbitMQ,
    Keystone,
    NovaApi,
    Dashboard,
    Sentinel,
)
BY_NAME = {agent.name: agent for agent in AGENTS}
