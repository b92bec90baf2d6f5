"""Move the front end to new addresses, ports or names while the cluster serves.

The order is: serve the new URLs, put them in Keystone's catalog, restart the catalog's clients, and remove the old
URLs. Until :func:`remove_old_front_end`, the context's files and CIB have both front ends. The new addresses start with
that CIB, which :mod:`.change_cib` loads after :func:`add_new_listeners`.

Invariant: after every step, each URL in the catalog answers, and so does each URL that a running service has read.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial

from lxml import etree

from quorate.admin.workstation.deploy.changes.rolling_update import RollingUpdate, restore_reloaded_files
from quorate.admin.workstation.deploy.cib import front_end, objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState, Pacemaker
from quorate.admin.workstation.deploy.cluster.rollout import single_instances
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.services.keystone import Keystone, catalog_details
from quorate.admin.workstation.deploy.steps import Rollback, Step, nothing_to_undo
from quorate.admin.workstation.deploy.target.files import NodeFiles
from quorate.lib.cluster.crm_mon import ACTIVE_ROLES
from quorate.lib.cluster.parallel import call_each

_TIMEOUT = 120.0
"""Seconds for an address to start, or for Keystone to answer."""


def add_new_listeners(context: Context) -> Iterator[Step]:
    """Make every HAProxy listen at the new addresses and ports too."""
    session = context.session
    both = context.cib.both_front_ends
    if both is None:
        return

    def update_proxy(proxy: NodeDiff) -> None:
        context.files.install(proxy)
        session.rollout.reload_proxy(proxy.name)
        markers.remove(session.cluster, [proxy.name], [markers.RESTART + "haproxy"])

    save = partial(context.cib.save_stage, both)
    yield Step("Record both front ends in the site directory", save, undo=nothing_to_undo)
    dns = session.site.frontend.dns
    for node in reversed(context.diff.running):
        if dns and dns.key_file in node.files:
            key = NodeDiff(node.name, files=(dns.key_file,), replaces_keys=True)
            yield Step(f"Install {dns.key_file} on {node.name}", partial(context.files.install, key))
        proxy = NodeDiff(node.name, files=_proxy_files(context, node), restarts=frozenset({"haproxy"}))
        if proxy.files:
            yield Step(
                f"Add the new front end to HAProxy on {node.name}",
                partial(update_proxy, proxy),
                undo=partial(restore_reloaded_files, session, context.files, proxy),
                rollback=Rollback(f"{', '.join(proxy.files)} on {node.name}", proxies=(node.name,)),
            )


def publish_new_urls(context: Context) -> Iterator[Step]:
    """Put the new URLs in Keystone's catalog once the new front end serves.

    If Keystone did not answer during planning, :func:`restart_clients` changes the catalog instead.
    """
    if context.diff.moves_from and context.diff.knows_catalog:
        yield _change_catalog(context, context.diff.running)


def restart_clients(context: Context, live: LiveState) -> Iterator[Step]:
    """Restart the catalog's clients with their new files, one node at a time.

    HAProxy's files are left out, because after a rollback of those files HAProxy would not serve the new URLs.
    """
    site = context.session.site
    update = _rolling_update(context, context.files, live)
    nodes = []
    for node in context.diff.running:
        files = tuple(path for path in node.files if path not in _proxy_files(context, node))
        nodes.append(replace(node, files=files, restarts=node.restarts - {"haproxy"}))
    yield from update.steps(nodes)
    if not context.diff.knows_catalog:
        # The update may have repaired Keystone, so try the catalog again.
        clients = front_end.catalog_clients(site)
        nodes = [NodeDiff(name).with_restarts(site, clients) for name in context.session.cluster.nodes]
        yield _change_catalog(context, nodes)
        yield from update.steps(nodes)


def remove_old_front_end(context: Context, live: LiveState) -> Iterator[Step]:
    """Remove the old front end from the CIB, and then from the files."""
    session = context.session
    old = context.diff.moves_from
    assert old is not None
    places = ", ".join([*old.hosts, *(listener.socket for listener in old.listeners)]) or "the old front end"
    interruption = "moves the front end, which cuts off hypervisors and other clients that keep the old URLs"
    yield Step(
        "Remove the old front end from the CIB",
        partial(_remove_old_resources, context),
        details=[f"OUTAGE for hypervisors and other clients that keep the old URLs: stop serving {places}."],
        interruption=interruption,
    )
    # The final files have a separate backup, so that a rollback returns to the files with both front ends.
    final = NodeFiles(session)
    final.render(session.secrets.values)
    nodes = []
    for name in session.cluster.nodes:
        changed = [file for file in final.of(name) if file not in context.files.of(name)]
        readers = frozenset(reader for file in changed for reader in file.read_by)
        nodes.append(NodeDiff(name, files=tuple(file.path for file in changed), restarts=readers))
    for step in _rolling_update(context, final, live).steps(nodes):
        yield replace(step, interruption=interruption)


def _proxy_files(context: Context, node: NodeDiff) -> tuple[str, ...]:
    return tuple(file.path for file in context.files.of(node.name) if file.read_by == ("haproxy",))


def _rolling_update(context: Context, files: NodeFiles, live: LiveState) -> RollingUpdate:
    causes = single_instances(context.session.site)
    outages = {objects.primitive_of(live.cib, name): cause for name, cause in causes.items()}
    return RollingUpdate(context.session, files, live, cib=context.cib, outages=outages)


def _change_catalog(context: Context, nodes: Sequence[NodeDiff]) -> Step:
    session = context.session
    pacemaker = session.pacemaker
    clients = front_end.catalog_clients(session.site)

    def mark(node: NodeDiff) -> None:
        markers.add(session.cluster, [node.name], [markers.RESTART + name for name in node.restarts & clients])

    def apply() -> None:
        _wait_for_addresses(pacemaker, front_end.holders(pacemaker.cib(), context.cib.wanted).values())
        # Record the pending restarts before the catalog changes. Afterwards, only these markers show that a service
        # still uses an old URL.
        call_each(mark, nodes)
        keystone = Keystone(session.running_pacemaker().cluster, session.site, session.secrets)
        pacemaker.retry("Keystone to answer", partial(keystone.register, applies=True), _TIMEOUT)
        context.files.save_clouds()

    return Step("Move the endpoints in Keystone", apply, details=catalog_details(context.diff.catalog))


def _remove_old_resources(context: Context) -> None:
    pacemaker = context.session.pacemaker
    cib = context.cib
    live = pacemaker.cib()
    wanted = objects.primitives(cib.wanted)
    holders = front_end.holders(live, cib.wanted)
    predecessors = {name: holder for name, holder in holders.items() if holder != name}
    ending = set(predecessors.values()) - wanted.keys()
    postponed = set(wanted.values()) - {*objects.primitives(live).values(), *holders}

    def hand_over(present: etree._Element) -> etree._Element:
        target = cib.merged(present, postponed, kept=ending)
        front_end.add_handover(target, predecessors, ending)
        return target

    cib.save_stage(cib.wanted)
    # One CIB update contains both the stop and the start, so Pacemaker finishes them even if this run is killed.
    pacemaker.load(hand_over)
    _wait_for_addresses(pacemaker, holders, stopped=ending)
    cib.both_front_ends = None
    cib.load(postponed)


def _wait_for_addresses(pacemaker: Pacemaker, started: Collection[str], stopped: Collection[str] = ()) -> None:
    """Wait until the primitives in *started* have started, and those in *stopped* have stopped.

    One started instance of a DNS alias is enough, because a node may be down.
    """

    def problems() -> list[str]:
        instances = pacemaker.status().instances
        active = {instance.resource for instance in instances if instance.role in ACTIVE_ROLES}
        disabled = {instance.resource for instance in instances if instance.disabled}
        placed = {instance.resource for instance in instances if instance.node}
        return [
            *(f"{name} has not started" for name in started if name not in active | disabled),
            *(f"{name} has not stopped" for name in stopped if name in placed),
        ]

    pacemaker.settle()
    pacemaker.wait("the addresses of the front end", problems, _TIMEOUT)
