"""Choose how thoroughly the status checks each instance on this node.

An operator runs the status during an outage, when the nodes have no CPU time to spare. So wherever a sentinel runs, the
default status reads the sentinel's results. It starts no Erlang VM, and does not log in to an API.
"""

from __future__ import annotations

from enum import Enum, auto

from quorate.admin.node.status.observation import Readiness
from quorate.agents.common.clustered import Clustered
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.checks.status_cache import StatusCache, read_links
from quorate.agents.sentinel.decide.reports import PROXY, READY, UNKNOWN
from quorate.lib.cluster.crm_mon import Instance
from quorate.lib.ocf.daemon import Daemon


class Depth(Enum):
    """How much of an instance is checked."""

    PROCESS = auto()
    """Only the instance's process, marker files and keys. The sentinel and the monitors cover everything else."""
    BRIEF = auto()
    """The instance gets the check ``Daemon.inspect_briefly``."""
    FULL = auto()
    """The instance gets the full check ``Daemon.inspect``."""


def depth_beside_sentinel(agent: Daemon, verdict: Readiness | None, *, is_degraded: bool) -> Depth:
    """Return the depth for an instance that the sentinel watches. *is_degraded* is the result of its last monitor."""
    is_ready = verdict.state == READY if verdict else not agent.readiness_interval
    seems_healthy = is_ready and not is_degraded
    if isinstance(agent, RabbitMQ):
        return Depth.BRIEF if seems_healthy and _has_cached_status(agent) else Depth.PROCESS
    if isinstance(agent, Clustered) or agent.name == PROXY:
        # The checks of a database and of HAProxy are cheap, and find what no sentinel publishes: the cluster's members,
        # the locks and the proxy's servers.
        return Depth.BRIEF if seems_healthy else Depth.FULL
    return Depth.BRIEF if seems_healthy and not agent.readiness_interval else Depth.PROCESS


def is_left_to_status(agent: Daemon, instance: Instance | None, verdict: Readiness | None) -> bool:
    """Return whether the sentinel cannot check a started *instance*, so that only a live check gives a result."""
    if instance is None or not instance.healthy:
        return False
    if not instance.managed:
        return True
    if verdict is None:
        return bool(agent.readiness_interval)
    return verdict.state == UNKNOWN and isinstance(agent, RabbitMQ) and not agent.params.text("credentials_file")


def _has_cached_status(agent: RabbitMQ) -> bool:
    """Return whether the monitor's last ``cluster_status`` is still valid. Otherwise a check would run rabbitmqctl."""
    links = read_links(agent.host, agent.params.number("distribution_port"), agent.broker.other_peers().values())
    cache = StatusCache(agent.state.status_cache, agent.host.clock, links)
    cache.load()
    return bool(cache.status)
