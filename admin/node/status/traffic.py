"""Compare where HAProxy and the DNS aliases send clients with the instances that are ready. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from quorate.admin.node.doctor.resources import QUORATE, is_foreign_proxy
from quorate.admin.node.status.observation import Backend, Observation, Records
from quorate.admin.node.status.rows import ClusterState, Row, Verdict, cluster_row, for_command
from quorate.agents.common.sql_monitor import REPAIR
from quorate.agents.registry import service_name
from quorate.lib.cluster.crm_mon import ClusterStatus
from quorate.lib.cluster.status_codes import Code
from quorate.lib.probes.haproxy import CHECK_USER

DATABASES = ("galera", "ndb-sql")
"""The agents for which a proxy uses one server at a time."""
_STEERING = "clients stay on an instance that is not ready"


def _servers(observation: Observation) -> dict[str, list[Backend]]:
    """Return the servers that the node's HAProxy has for each service."""
    services: dict[str, list[Backend]] = {}
    for server in (backend for check in observation.checks.values() for backend in check.backends):
        services.setdefault(server.service, []).append(server)
    return services


def servers_in_use(observation: Observation) -> dict[str, list[str]]:
    """Return the nodes to which the node's HAProxy sends new connections, by the name of the backend's service.

    For a database, that is one server: the chosen writer, or else the first usable server. It is taken from the
    majority backend, or else from the main backend, as in the haproxy.cfg that ``quorate config render`` writes.
    """
    used = {}
    for service, servers in _servers(observation).items():
        usable = [
            server.server
            for server in sorted(servers, key=lambda server: (server.name == service, not server.is_writer))
            if not server.problem
        ]
        used[service] = usable[:1] if service in DATABASES else usable
    return used


def describe_backends(observations: Sequence[Observation]) -> dict[str, dict[str, str]]:
    """Return a text such as ``uses n2; n1 weight 0`` by backend, and by the node of the proxy."""
    table: dict[str, dict[str, str]] = {}
    for observation in observations:
        used = servers_in_use(observation)
        for service, servers in _servers(observation).items():
            avoided = [
                f"{server.server} {server.problem}" for server in servers if server.problem and server.name == service
            ]
            parts = [f"uses {', '.join(used[service]) or 'none'}", *avoided]
            table.setdefault(service, {})[observation.node] = "; ".join(parts)
    return table


def records_by_alias(observations: Sequence[Observation]) -> dict[str, Records]:
    """Return the records of each alias resource, from a node that could read them if there is one."""
    pairs = [pair for observation in observations for pair in observation.aliases.items()]
    unreadable = {alias: records for alias, records in pairs if records.error}
    return unreadable | {alias: records for alias, records in pairs if not records.error}


def describe_aliases(observations: Sequence[Observation]) -> dict[str, list[str]]:
    """Return what each DNS name resolves to, if that could be read."""
    return {records.name: records.listed for records in records_by_alias(observations).values() if not records.error}


def with_records(rows: Sequence[Row], observations: Sequence[Observation]) -> list[Row]:
    """Return *rows*, in which an alias is OK only if its node is in the records and its service is ready there."""
    aliases = records_by_alias(observations)
    failing = {(row.resource, row.node) for row in rows if row.verdict in (Verdict.WARNING, Verdict.CRITICAL)}

    def judge(row: Row, records: Records) -> Row:
        if records.error:
            return row.failing(Verdict.UNKNOWN, Code.DNS_RECORDS, records.error, "check the DNS server")
        if any((target, row.node) in failing for target in records.targets):
            cause = f"Its service is not ready, and {records.name} "
            cause += "still lists the node" if row.node in records.listed else "does not list the node"
        elif row.node in records.absent:
            cause = f"{records.name} lacks an address of this node, although its service is ready"
        else:
            return row
        step = "wait for the alias's next monitor; if this lasts, check the DNS server and its key"
        return row.failing(Verdict.WARNING, Code.DNS_RECORDS, cause, step)

    return [judge(row, aliases[row.resource]) if row.resource in aliases and not row.verdict else row for row in rows]


def warnings(view: ClusterStatus, rows: Sequence[Row], observations: Sequence[Observation]) -> list[Row]:
    """Return a row for each way in which traffic does not follow readiness."""
    services = {
        instance.resource: service_name(instance.agent.removeprefix(QUORATE), instance.resource)
        for instance in view.instances
        if instance.agent.startswith(QUORATE)
    }
    ready = {(services[row.resource], row.node) for row in rows if row.resource in services and not row.verdict}
    misrouted = [*_proxy_problems(ready, observations), *_steering_problems(view)]
    misrouted += _silent_sentinels(view, ready, observations)
    usable = (row for row in rows if row.resource in services and row.verdict in (Verdict.OK, Verdict.UNKNOWN))
    available = {services[row.resource] for row in usable}
    return [*_proxies_without_server(available, observations), *_refused_checks(observations), *misrouted]


def _proxies_without_server(available: set[str], observations: Sequence[Observation]) -> Iterator[Row]:
    """Yield a row for each proxy that has no server for one of the *available* services.

    An unavailable service already makes the verdict CRITICAL, with a more precise cause.
    """
    for observation in observations:
        for service, servers in _servers(observation).items():
            if service in available and all(server.problem for server in servers):
                states = ", ".join(f"{server.server} {server.problem}" for server in servers if server.name == service)
                cause = f"Its HAProxy has no usable {service} server: {states}"
                advice = "read the reason for each server's state on {node}: journalctl -u haproxy"
                yield cluster_row(
                    ClusterState.NO_SERVER, Verdict.CRITICAL, Code.NO_SERVER, cause, advice, node=observation.node
                )


def _refused_checks(observations: Sequence[Observation]) -> Iterator[Row]:
    for observation in observations:
        for service, servers in _servers(observation).items():
            if refusing := {server.server: server.account_error for server in servers if server.account_error}:
                cause = (
                    f"HAProxy's check account '{CHECK_USER}' gets error {min(refusing.values())} from {service} on "
                    f"{', '.join(sorted(refusing))}, so it sends clients there without knowing the server's state"
                )
                advice = f"{REPAIR} on {for_command(min(refusing), 'that server')}"
                yield cluster_row(
                    ClusterState.UNCHECKED, Verdict.WARNING, Code.NOT_VERIFIED, cause, advice, node=observation.node
                )


def _misrouted(cause: str, advice: str, *, node: str = "", code: Code = Code.MISROUTED) -> Row:
    return cluster_row(ClusterState.MISROUTED, Verdict.WARNING, code, cause, advice, node=node)


def _proxy_problems(ready: set[tuple[str, str]], observations: Sequence[Observation]) -> Iterator[Row]:
    """Yield a warning for each wrong choice of a proxy, given the (service, node) pairs that are *ready*."""
    for service in DATABASES:
        chosen = {
            observation.node: used[0]
            for observation in observations
            if (used := servers_in_use(observation).get(service))
        }
        if len(set(chosen.values())) > 1:
            choices = ", ".join(f"{node} uses {server}" for node, server in chosen.items())
            advice = "if this lasts, check the sentinels, each node's haproxy.cfg, and the network between the nodes"
            yield _misrouted(f"The proxies use different {service} servers, so writes can conflict: {choices}", advice)
    for observation in observations:
        for service, servers in _servers(observation).items():
            for server in servers:
                if server.problem and server.name == service and (service, server.server) in ready:
                    cause = f"Its HAProxy does not use {service} on {server.server}, which is ready: {server.problem}"
                    target = f"{for_command(service, 'BACKEND')}/{for_command(server.server, 'SERVER')}"
                    advice = "if this lasts, check the connection from {node} to that server, and its haproxy.cfg"
                    if server.is_disabled:
                        advice = f"send 'set server {target} state ready' to its admin socket"
                    elif server.is_withdrawn:
                        advice = "wait a few seconds; if this lasts, for example in maintenance, send "
                        advice += f"'set server {target} weight 100%' to the admin socket on {{node}}"
                    yield _misrouted(cause, advice, node=observation.node)


def _steering_problems(view: ClusterStatus) -> Iterator[Row]:
    agents = {instance.agent for instance in view.instances}
    # Without an HAProxy resource, the operator has another load balancer, of which nothing is known.
    if f"{QUORATE}haproxy" in agents:
        if f"{QUORATE}sentinel" not in agents:
            advice = "add the service 'sentinel' to the topology"
            yield _misrouted(f"No sentinel steers HAProxy, so {_STEERING}", advice, code=Code.NOT_STEERED)
    elif foreign := next(filter(is_foreign_proxy, sorted(agents)), ""):
        advice = f"change its agent to {QUORATE}haproxy"
        yield _misrouted(f"HAProxy runs as {foreign}, so {_STEERING}", advice, code=Code.NOT_STEERED)


def _silent_sentinels(
    view: ClusterStatus, ready: set[tuple[str, str]], observations: Sequence[Observation]
) -> Iterator[Row]:
    """Yield a row for each silent sentinel. If a sentinel hears no majority, blame that sentinel and not its peers."""
    members = [node.name for node in view.nodes if not node.remote and ("sentinel", node.name) in ready]
    advice = "check that {node} responds, has Corosync's key, and allows the readiness_port (UDP, by default 5404)"
    listeners: dict[str, list[str]] = {}
    for observation in observations:
        if observation.node not in members or not observation.readiness:
            continue
        silent = [name for name in members if name != observation.node and name not in observation.readiness]
        if 2 * len(silent) > len(members):
            cause = f"Its sentinel does not hear {', '.join(silent)}, so {_STEERING}"
            yield _misrouted(cause, advice, node=observation.node, code=Code.SENTINEL_SILENT)
        else:
            for name in silent:
                listeners.setdefault(name, []).append(observation.node)
    for name, nodes in listeners.items():
        cause = f"Its sentinel is not heard by {', '.join(nodes)}. The node may hang, or be cut off"
        yield _misrouted(cause, advice, node=name, code=Code.SENTINEL_SILENT)
