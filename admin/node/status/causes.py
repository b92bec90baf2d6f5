"""Find the problems that are only consequences of another problem. No I/O.

Invariant: a row is affected only by a row that is listed as a root cause, so no problem disappears from the report.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from quorate.admin.node.doctor.resources import QUORATE, is_foreign_proxy
from quorate.admin.node.status.observation import Observation
from quorate.admin.node.status.rows import CLUSTER, ClusterState, Row, Verdict
from quorate.admin.node.status.traffic import DATABASES, records_by_alias, servers_in_use
from quorate.agents import registry
from quorate.agents.openstack.http_service import HttpService
from quorate.agents.openstack.rpc import RpcService
from quorate.lib.cluster.crm_mon import ACTIVE_ROLES, ClusterStatus, Instance

_PROXY = "haproxy"
_CACHE = "memcached"
_BROKER = "rabbitmq"
_IDENTITY = "keystone"


def needs(name: str) -> tuple[str, ...]:
    """Return the agents of the back ends that the check of the agent *name* depends on, the most basic first."""
    if name not in registry.CLASSES:
        return ()
    agent = registry.load(name)
    # The start order of an OpenStack service also lists services that it can run without, so the start order gives the
    # dependencies only for the other agents.
    if not issubclass(agent, (HttpService, RpcService)):
        return agent.starts_after
    databases = DATABASES if getattr(agent, "database_sections", ()) else ()
    if issubclass(agent, RpcService):
        return (_PROXY, *databases, _BROKER)
    if name == _IDENTITY:
        return (_PROXY, *databases, _CACHE)
    return (_PROXY, *databases, _CACHE, _IDENTITY)


def with_root_causes(
    view: ClusterStatus, rows: Sequence[Row], unavailable: Collection[str], observations: Mapping[str, Observation]
) -> list[Row]:
    """Return *rows* with ``affected_by``. *unavailable* are the resources that have no usable instance."""
    if not view.quorate:
        return list(rows)
    agents = {instance.resource: agent_of(instance) for instance in view.instances}
    aliases = records_by_alias(list(observations.values()))
    failing = [row for row in rows if row.resource in agents and row.verdict in (Verdict.WARNING, Verdict.CRITICAL)]
    disabled = {instance.resource for instance in view.instances if instance.disabled}
    out_of_use = {node.name for node in view.nodes if node.unclean or node.standby or not node.online}
    in_maintenance = {node.name for node in view.nodes if node.maintenance}
    unfenced = [row for row in rows if row.resource == CLUSTER and row.pacemaker == ClusterState.UNCLEAN]
    hindered = [row for row in rows if row.resource == CLUSTER and row.pacemaker == ClusterState.HINDERED]

    def explains(other: Row, row: Row) -> bool:
        """Whether the failed back end in *other* can be the cause of the problem of its client in *row*."""
        service = agents[other.concerns or other.resource]
        observation = observations.get(row.node)
        if service == _PROXY:
            return other.node == row.node
        if other.resource in unavailable:
            return True
        # One failed instance of a back end does not explain why a client's process has exited or does not start.
        check = observation.checks.get(row.resource) if observation else None
        if row.pacemaker not in ACTIVE_ROLES or (check and not check.running) or other.node in out_of_use:
            return False
        used = servers_in_use(observation).get(service) if observation else None
        is_in_service = other.pacemaker != "Stopped" and not other.withdrawn
        in_use = is_in_service if used is None else other.node in used
        # HAProxy may have switched away from the failed instance while the client's checks were waiting for that
        # instance.
        return in_use or (row.resource in unavailable and other.pacemaker != "Stopped")

    def awaited_by(row: Row) -> list[Row]:
        """Return the unavailable services that are ordered before *row*.

        Their failing starts cancel the first start of *row*, even if its service does not need them.
        """
        name = agents[row.resource]
        if not _waits_to_start(view, row) or name not in registry.CLASSES:
            return []
        retried = {failure.resource for failure in view.failures}.intersection(unavailable)
        earlier = registry.load(name).starts_after
        return [other for other in failing if other.resource in retried and agents[other.resource] in earlier]

    def root_of(row: Row) -> Row:
        if row.verdict is Verdict.CRITICAL or row.resource in (CLUSTER, *disabled) or row.node in out_of_use:
            return row
        # Pacemaker starts no resource that requires fencing, which is the default, while a node is unclean.
        if unfenced and _waits_to_start(view, row) and row.node not in in_maintenance:
            return unfenced[0]
        if row.resource in aliases:
            targets = [target for target in aliases[row.resource].targets if target not in aliases]
            causes = [other for other in failing if other.resource in targets and other.node == row.node]
        else:
            needed = [
                other
                for name in needs(agents[row.resource])
                for other in (*failing, *hindered)
                if agents[other.concerns or other.resource] == name
            ]
            causes = [candidate for candidate in needed if explains(candidate, row)] or awaited_by(row)
        return root_of(causes[0]) if causes else row

    roots = {row: root_of(row) for row in failing}
    return [row if roots.get(row, row) == row else replace(row, affected_by=roots[row].label) for row in rows]


def _waits_to_start(view: ClusterStatus, row: Row) -> bool:
    """Return whether the instance is stopped without a failure of its own."""
    has_failed = any(failure.resource == row.resource and row.node in ("", failure.node) for failure in view.failures)
    return row.pacemaker == "Stopped" and not has_failed


def service_of(instance: Instance) -> str:
    """Return the name by which HAProxy and the sentinels know the service of *instance*, or "" if it has none."""
    return registry.service_name(agent_of(instance), instance.resource)


def agent_of(instance: Instance) -> str:
    """Return the name of our agent for the service that *instance* runs, or "" if it is not known."""
    agent = instance.agent
    if is_foreign_proxy(agent):
        return _PROXY
    return agent.rpartition(":")[2] if agent.startswith(QUORATE) or agent.endswith(f":{_CACHE}") else ""
