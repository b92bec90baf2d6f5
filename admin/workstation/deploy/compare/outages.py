"""Find the services whose instances cannot change one node at a time.

Each result maps such a service to the cause, as text.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from lxml import etree

from quorate.admin.workstation.deploy.cib import objects, parameters
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.cluster.rollout import restart_outages, single_instances
from quorate.admin.workstation.deploy.compare import queues
from quorate.admin.workstation.deploy.differences import ClusterDiff, NodeDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.nodes.survey import Facts
from quorate.admin.workstation.deploy.services.virtual_host import VirtualHost
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.target.files import NodeFiles
from quorate.admin.workstation.nodeconfig import database
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.plan import history_workarounds
from quorate.cib.plan.plan import outages as scheduled_outages
from quorate.cib.topology.model import SENTINEL

ENDPOINTS = "HAProxy cannot serve both the old and the new endpoints in Keystone's catalog"
TLS = "TLS is switched on or off"
GALERA_TLS = "members of Galera with different values of `tls` cannot join each other"
COROSYNC = "Corosync must restart"


def find(session: Session, diff: ClusterDiff, live: etree._Element, target: etree._Element) -> dict[str, str]:
    """Return ``{primitive id: cause}`` for the primitives that must stop on all nodes at the same time.

    The causes are the change from the CIB *live* to *target*, and the new files.
    """
    present = objects.primitives(live)
    if diff.restarts_corosync:
        devices = live.xpath("configuration/resources//primitive[@class='stonith']/@id")
        return {name: COROSYNC for name in present if name not in devices}
    causes = _stopped_by_pacemaker(live, parameters.keeping(target, live, diff.new_parameters))
    for marker in sorted({marker for node in diff.running for marker in node.pending}):
        if marker.startswith(markers.STOP_EVERYWHERE):
            causes[marker.removeprefix(markers.STOP_EVERYWHERE)] = "an interrupted run had begun to do that"
    restarts = {name for node in diff.running for name in node.restarts | node.new_parameters}
    if diff.moves_from:
        # Old and new URLs both work during a move of the front end, so even a service with one instance is only
        # restarted, and need not stay stopped during the change.
        restarts -= single_instances(session.site).keys()
    causes |= restart_outages(session.running_pacemaker(), session.site, restarts)
    for name, cause in incompatible_services(session.site, diff.running, session.facts).items():
        causes[objects.primitive_of(live, name)] = cause
    return {name: cause for name, cause in causes.items() if name in present}


def _stopped_by_pacemaker(live: etree._Element, target: etree._Element) -> dict[str, str]:
    # Not every restart that the scheduler predicts is an outage. The deployment avoids the restarts that only a probe
    # record would cause, and moves the resources of leaving nodes.
    before = history_workarounds.clear_stale_history(objects.without_hold(live))
    after = history_workarounds.clear_stale_history(objects.without_hold(target))
    causes = {}
    for name, risk in scheduled_outages(before, after).items():
        if not objects.is_address(live, name):
            is_removed = risk.code == "last-instance"
            causes[name] = "the topology no longer has it" if is_removed else "Pacemaker cannot reload the change"
    return causes


def incompatible_services(site: Site, nodes: Collection[NodeDiff], facts: Mapping[str, Facts]) -> dict[str, str]:
    """Return ``{service name: cause}`` for the services whose changed instances cannot work with unchanged peers."""
    restarts = {name for node in nodes for name in node.restarts} - {SENTINEL}
    had_tls = any(facts[node.name].tls_everywhere for node in nodes)
    # Only the files of the broker and the database show whether TLS is on or off.
    witnesses = {"rabbitmq"}
    if site.database and database.databases(site):
        witnesses.add(site.database.name)
    if had_tls != site.tls_everywhere and restarts & witnesses:
        # Brokers with and without TLS cannot form a cluster, and every other service is a server or a client of TLS.
        return dict.fromkeys(sorted(restarts), TLS)
    causes = {}
    galera_tls = site.topology.tls.for_galera
    if any("galera" in node.restarts and facts[node.name].galera_tls not in ("", galera_tls) for node in nodes):
        causes["galera"] = GALERA_TLS
    other_cookies = [
        path
        for node in nodes
        for path in node.files
        if path.endswith("/.erlang.cookie") and path in facts[node.name].files
    ]
    # If only a minority of the brokers has another Erlang cookie, the cluster's cookie does not change. Each of those
    # brokers gets the cookie back in a rolling restart.
    if other_cookies and 2 * len(other_cookies) >= sum(node.name in site.services["rabbitmq"].hosts for node in nodes):
        causes["rabbitmq"] = "the Erlang cookie changes"
    return causes


def with_queue_type(session: Session, files: NodeFiles, diff: ClusterDiff, live: LiveState) -> ClusterDiff:
    """Return *diff* with an outage of the brokers and their clients if the queue type changes. Raises Problem."""
    changed = [file for node in session.running for file in queues.changed_files(session.facts[node], files.of(node))]
    if not changed:
        return diff
    virtual_host = VirtualHost.find(session.site, session.cluster.remote, live)
    if virtual_host:
        queues.require_usable_exchanges(virtual_host.durable_exchanges(), changed[0])
        diff = replace(diff, classic_queues=queues.to_delete(virtual_host.durable_queues(), changed[0]))
    broker = objects.primitive_of(live.cib, "rabbitmq")
    clients = sorted({objects.primitive_of(live.cib, name) for file in changed for name in file.read_by})
    return replace(diff, outages=dict.fromkeys(filter(None, (broker, *clients)), queues.CAUSE))


def including_new_parameters(diff: ClusterDiff) -> ClusterDiff:
    """If *diff* has an outage, move all parameter changes into that outage, so that one rollback covers both."""
    if not diff.outages:
        return diff
    causes = dict(diff.outages)
    for resource in sorted({resource for node in diff.nodes for resource in node.new_parameters}):
        causes.setdefault(resource, "its parameters change during another outage")
    return replace(diff, outages=causes, nodes=tuple(replace(node, new_parameters=frozenset()) for node in diff.nodes))
