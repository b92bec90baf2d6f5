"""Compare Keystone's catalog with the topology, and decide between a move of the front end and an outage."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import partial

from lxml import etree

from quorate.admin.workstation.deploy.cib import front_end, objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.cluster.rollout import ONE_NODE
from quorate.admin.workstation.deploy.compare.outages import ENDPOINTS
from quorate.admin.workstation.deploy.differences import ClusterDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.services.keystone import Keystone, moved_endpoints
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.target.files import NodeFiles
from quorate.admin.workstation.nodeconfig import haproxy
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.model import Listener
from quorate.lib.errors import Failed, Problem

_CATALOG_TIMEOUT = 20.0
"""Seconds for Keystone to answer. This is longer than a failover, so a failover does not force an outage."""
_UNKNOWN_CATALOG = (
    "Keystone does not answer, so its catalog can follow the front end only during an outage. "
    "If you repair Keystone first, a new address or port needs none"
)


def with_endpoints(
    session: Session, files: NodeFiles, diff: ClusterDiff, live: LiveState, target: etree._Element
) -> ClusterDiff:
    """Return *diff* with the changes to Keystone's catalog, and the front end move or outage that they need.

    Raises Problem.
    """
    site = session.site
    keystone = objects.primitive_of(live.cib, "keystone")
    if not keystone or "keystone" not in site.services:
        return diff
    present, wanted = _listeners(session, files)
    is_resumed = diff.is_pending(markers.MOVE)
    stops_anyway = diff.outages.keys() >= {keystone, objects.primitive_of(live.cib, "haproxy")}
    if not stops_anyway:
        # Check the ports before the login to Keystone, which could otherwise send the password to another service.
        front_end.require_free_ports(present, wanted)
    if any(instance.resource == keystone and instance.healthy for instance in live.status.instances):
        diff = _with_catalog(session, diff)
    old = front_end.old_front_end(present, wanted, live.cib, target)
    internal = moved_endpoints(diff.catalog, "internal")
    if any(before.scheme != after.scheme for before, after in internal):
        if is_resumed:
            raise _not_during_move("the endpoints change between HTTP and HTTPS")
    elif is_resumed:
        return _with_move(site, diff, old)
    elif present and diff.knows_catalog and not stops_anyway:
        urls = [before for before, _ in (*internal, *moved_endpoints(diff.catalog, "public"))]
        if any(map(old.serves, urls)) or front_end.replaces_address(site, live.cib, target):
            return _with_move(site, diff, old)
    if diff.knows_catalog:
        ends_urls = any(
            before.scheme != after.scheme
            or before.netloc.rpartition(":")[2] != str(after.port)
            or before.hostname in old.hosts
            for before, after in internal
        )
    else:
        ends_urls = bool(old.hosts) or front_end.may_end_urls(site, present, wanted)
    return _with_outage(site, diff, live.cib) if ends_urls else diff


def require_only_move(session: Session, diff: ClusterDiff, live: LiveState) -> None:
    """Raise Problem if a move of the front end is combined with an outage, or with removing HAProxy from a node.

    A move begins with the new haproxy.cfg, so that file must fit the running services on every proxy.
    """
    for name, cause in diff.outages.items():
        raise _not_during_move(f"{name} must stop on all nodes, because {cause}")
    proxy = objects.primitive_of(live.cib, "haproxy")
    hosts = {instance.node for instance in live.status.instances if instance.resource == proxy}
    if lost := hosts.intersection(session.cluster.nodes) - session.site.proxy_hosts.keys():
        raise _not_during_move(f"HAProxy leaves {min(lost)}")


def _listeners(session: Session, files: NodeFiles) -> tuple[list[Listener], list[Listener]]:
    """Return the listeners that the running nodes have in haproxy.cfg, and those that they are to get."""
    present: list[Listener] = []
    wanted: list[Listener] = []
    for node in session.running:
        for file in files.of(node):
            if file.path == haproxy.CONFIGURATION:
                present += session.facts[node].listeners
                wanted += haproxy.read_listeners(file.content.decode())
    return present, wanted


def _with_catalog(session: Session, diff: ClusterDiff) -> ClusterDiff:
    pacemaker = session.running_pacemaker()
    keystone = Keystone(pacemaker.cluster, session.site, session.secrets)
    compare = partial(keystone.register, applies=False, may_bypass=True)
    # Ignore a failed query, because a broken Keystone must not prevent the change that repairs it.
    with suppress(Failed):
        changes = pacemaker.retry("Keystone's catalog", compare, _CATALOG_TIMEOUT)
        return replace(diff, catalog=tuple(changes), knows_catalog=True)
    return diff


def _with_move(site: Site, diff: ClusterDiff, old: front_end.OldFrontEnd) -> ClusterDiff:
    # Restart the catalog's clients even if the catalog is up to date: a service may have read an old address before an
    # earlier run changed the catalog.
    if diff.catalog or old.hosts:
        clients = front_end.catalog_clients(site)
        diff = replace(diff, nodes=tuple(node.with_restarts(site, clients) for node in diff.nodes))
    return replace(diff, moves_from=old).with_warnings(
        f"{name} is down while it restarts, because {ONE_NODE}"
        for name, service in site.services.items()
        if len(service.hosts) == 1 and any(name in node.restarts for node in diff.running)
    )


def _with_outage(site: Site, diff: ClusterDiff, live: etree._Element) -> ClusterDiff:
    """Return *diff* with an outage for an internal URL that ends when HAProxy gets its new file.

    The URL stops working if its protocol changes, or if the old haproxy.cfg was written by hand. While only some
    proxies have the new file, the one URL in the catalog would be wrong for the other proxies. The old front end is not
    kept while Keystone does not answer either, because the old front end can be the cause of that failure.
    """
    if not any("haproxy" in node.restarts for node in diff.running):
        return diff
    # If Keystone is stopped on all nodes anyway, there is no outage to avoid.
    if not diff.knows_catalog and objects.primitive_of(live, "keystone") not in diff.outages:
        diff = diff.with_warnings([_UNKNOWN_CATALOG])
    names = ("haproxy", "keystone", *sorted(front_end.catalog_clients(site)))
    stopping = filter(None, (objects.primitive_of(live, name) for name in names))
    return replace(diff, outages={**dict.fromkeys(stopping, ENDPOINTS), **diff.outages})


def _not_during_move(other_change: str) -> Problem:
    return Problem(
        f"frontend: it cannot move in a run in which {other_change}. Nothing was changed. "
        "First deploy only the new addresses and ports of the front end, and then the other changes"
    )
