"""Examine the machines of a cluster, and compare them with its topology and its site directory."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from functools import partial

from lxml import etree

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.cib import front_end, objects, parameters
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.compare import endpoints, outages, preflight
from quorate.admin.workstation.deploy.compare.corosync import require_quorum, with_corosync
from quorate.admin.workstation.deploy.compare.fence_timeouts import fencing_timeouts
from quorate.admin.workstation.deploy.compare.node import compare_node
from quorate.admin.workstation.deploy.compare.sbd import require_working_sbd
from quorate.admin.workstation.deploy.compare.secrets import completed_secrets
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import ClusterDiff, NodeDiff
from quorate.admin.workstation.deploy.ndb import config_ini
from quorate.admin.workstation.deploy.ndb.setup import NdbSetup, require_same_data
from quorate.admin.workstation.deploy.nodes import machines, markers
from quorate.admin.workstation.deploy.nodes.fence_packages import fence_tools
from quorate.admin.workstation.deploy.nodes.survey import Questions
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.target.cib import TargetCib
from quorate.admin.workstation.deploy.target.files import NodeFiles
from quorate.admin.workstation.nodeconfig import database
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, require_deployable
from quorate.admin.workstation.nodeconfig.secrets import NODE_IDS
from quorate.cib.canonical.normalize import normalize
from quorate.cib.lint.check import check_change
from quorate.cib.plan import push
from quorate.cib.plan.diff import REMOVED, Change, differences
from quorate.cib.topology.model import Node
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Problem


def compare(session: Session, allowed: Collection[str] = ()) -> Context:
    """Identify the machines, and compare them with the topology. Changes nothing. Raises Problem.

    *allowed* names the lint rules whose errors the operator accepts.
    """
    topology = session.cluster.topology
    push.require_tools()
    require_deployable(session.site)
    with session.progress.step("examining the machines"):
        cib = TargetCib(session)
        files = NodeFiles(session)
        ndb = NdbSetup(session.cluster, session.site)
        stored = session.directory.secrets()
        files.render(stored)
        session.identify(partial(_questions, session, files, cib))
        for node in session.cluster.nodes:
            preflight.require_interfaces(topology, node, session.facts[node])
        secrets = completed_secrets(session, stored)
        files.render(secrets)
        diff = _compare_nodes(session, files, ndb)
        live = session.running_pacemaker().live_state() if diff.running else None
        facts = {node: session.facts[node] for node in session.cluster.nodes}
        require_working_sbd(session.cluster.remote, facts, cib.wanted if live is None else cib.merged(live.cib))
        if live is None:
            diff = _compare_stopped_cluster(session, cib, diff, allowed)
        else:
            diff = _compare_running_cluster(session, files, cib, diff, live)
            diff = diff.with_warnings(_lint(cib, diff, live, allowed))
            cib.old_parameters = diff.new_parameters
            if diff.moves_from:
                cib.both_front_ends = front_end.beside(live.cib, topology, diff.new_services)
                files.render(secrets, diff.moves_from.added_to(topology))
        release = session.facts[topology.nodes[0].name].system.removeprefix("debian ")
        diff = diff.with_warnings(preflight.check_services(session.site, release, diff.new_services))
        # Accept --remove-node for a node that is already removed. The site keeps the id of every former node.
        for name in session.intent.removes:
            if name not in diff.leaving and f"{NODE_IDS}/{name}" not in secrets:
                raise Problem(f"--remove-node: {session.cluster} has no node {name!r}, so nothing was changed")
        changed = [_checkable(session, files, node) for node in diff.nodes if node.files and not node.is_new]
        call_each(partial(files.validate, before_outage=bool(diff.outages)), changed)
    return Context(session=session, files=files, cib=cib, ndb=ndb, diff=diff, live=live)


def _questions(session: Session, files: NodeFiles, cib: TargetCib, node: str) -> Questions:
    fence_agents = sorted({device.agent for device in session.cluster.topology.fencing})
    return Questions(
        files=[*files.of(node), *config_ini.expected_files(session.site, cib.wanted)],
        packages=[*projects.packages(session.site, node), *fence_tools(fence_agents)],
        programs=fence_agents,
        interfaces=sorted(preflight.interfaces_of(session.cluster.topology, node)),
        options=[file.path for file in files.of(node) if b"[oslo_messaging_rabbit]" in file.content],
    )


def _compare_nodes(session: Session, files: NodeFiles, ndb: NdbSetup) -> ClusterDiff:
    def compare_one(node: Node) -> NodeDiff:
        facts = session.facts[node.name]
        is_member = node.name in session.members
        needs = compare_node(session.site, node, facts, files.of(node.name), session.agents, is_member=is_member)
        return replace(needs, corrections=machines.adapt(session.cluster, node.name, dry_run=True))

    sql_nodes = [name for name, facts in session.members.items() if database.ACCOUNTS in facts.files]
    nodes = ndb.plan(call_each(compare_one, session.cluster.topology.nodes).values(), sql_nodes)
    has_tls = any(facts.tls_everywhere for facts in session.members.values())
    had_tls = any(markers.PLAIN_LOGINS in node.pending for node in nodes)
    return ClusterDiff(
        nodes,
        ends_tls=(has_tls or had_tls) and not session.site.tls_everywhere,
        adopts=bool(session.members) and not session.is_recorded,
        warnings=(*files.rendered.warnings, *ndb.warnings, *preflight.advice(session.site)),
    )


def _compare_stopped_cluster(
    session: Session, cib: TargetCib, diff: ClusterDiff, allowed: Collection[str]
) -> ClusterDiff:
    """Complete *diff* for a cluster that is new, or that is down."""
    for facts in session.members.values():
        if facts.corosync.nodes.keys() != set(session.cluster.nodes):
            raise Problem("nodes: the cluster is down, so its members cannot change. Start it, and try again")
    if diff.is_pending(markers.MOVE):
        raise Problem("the cluster is down, so the move of its front end cannot finish. Start it, and try again")
    diff = diff.with_warnings(check_change(None, cib.wanted, allowed))
    if session.members:
        if cib.deployed is not None:
            require_same_data(cib.deployed, cib.wanted, objects.primitives(cib.deployed))
        return diff
    _require_unused_addresses(session, cib, None)
    return replace(diff, new_services=cib.missing_services(None), new_devices=fencing_timeouts(cib.wanted))


def _compare_running_cluster(
    session: Session, files: NodeFiles, cib: TargetCib, diff: ClusterDiff, live: LiveState
) -> ClusterDiff:
    """Return *diff*, which has the differences of the single nodes, with the cluster-wide differences added."""
    preflight.require_managed(live.status, session.cluster.nodes)
    known = [node.name for node in live.status.nodes if not node.remote]
    if objects.primitives(live.cib):
        require_quorum(session.site, known)
    _require_unused_addresses(session, cib, live.cib)
    target = cib.merged(live.cib)
    require_same_data(live.cib, target, {instance.resource for instance in live.status.instances if instance.node})
    changes = differences(normalize(objects.without_hold(live.cib)), normalize(objects.without_hold(target)))
    diff = replace(
        diff,
        adding=tuple(name for name in session.cluster.nodes if name not in known),
        leaving=tuple(name for name in session.intent.removes if name in known),
        new_services=cib.missing_services(live.cib),
        new_devices=_devices_to_check(live.cib, target, cib.wanted),
        cib=tuple(map(_describe, changes)),
    )
    diff = with_corosync(diff, session.facts, files.of(diff.running[0].name))
    diff = _with_new_parameters(session, cib, diff, live, target)
    diff = outages.with_queue_type(session, files, diff, live)
    queue_causes = dict(diff.outages)
    diff = replace(diff, outages=queue_causes | outages.find(session, diff, live.cib, target))
    diff = endpoints.with_endpoints(session, files, diff, live, target)
    if diff.moves_from:
        diff = replace(diff, outages=queue_causes | outages.find(session, diff, live.cib, target))
        front_end.require_same_records(live.cib, target, session.cluster.nodes)
        endpoints.require_only_move(session, diff, live)
    changes_urls = diff.moves_from or {outages.TLS, outages.ENDPOINTS}.intersection(diff.outages.values())
    if changes_urls and HYPERVISORS in files.rendered.files:
        path = f"{session.directory.path}/nodes/{HYPERVISORS}"
        warning = f"after this change, hypervisors and other clients need the new settings, as in {path}"
        diff = diff.with_warnings([warning])
    return outages.including_new_parameters(diff)


def _devices_to_check(live: etree._Element, target: etree._Element, wanted: etree._Element) -> dict[str, float]:
    """Return the timeouts of the fence devices that get other settings, or less time, when *target* is loaded."""
    changed = objects.changed_devices(live, target)
    # A device cannot be tested if it has a parameter, such as a password, that is in the CIB but not in the topology.
    untestable = objects.changed_devices(target, wanted)
    before = fencing_timeouts(live)
    return {
        name: timeout
        for name, timeout in fencing_timeouts(target).items()
        if (name in changed or timeout < before[name]) and name not in untestable
    }


def _with_new_parameters(
    session: Session, cib: TargetCib, diff: ClusterDiff, live: LiveState, target: etree._Element
) -> ClusterDiff:
    """Return *diff* with each node's resources that have outdated parameters, and with the restarts that NDB needs.

    Only resources that run on several nodes are listed. A stopped instance needs no restart for its new parameters.
    """
    hosts: dict[str, list[str]] = {}
    for instance in live.status.instances:
        if instance.node in session.cluster.nodes:
            hosts.setdefault(instance.resource, []).append(instance.node)
    outdated = {
        resource: parameters.outdated(live.cib, target, resource, names)
        for resource, names in hosts.items()
        if len(names) > 1
    }
    ndb_files = config_ini.expected_files(session.site, cib.wanted)
    nodes = []
    for node in diff.nodes:
        resources = frozenset(resource for resource, names in outdated.items() if node.name in names)
        node = replace(node, new_parameters=resources)
        ndb_restarts = config_ini.restarts(session.site, node, session.facts[node.name], ndb_files)
        nodes.append(replace(node, restarts=node.restarts | ndb_restarts))
    return replace(diff, nodes=tuple(nodes))


def _lint(cib: TargetCib, diff: ClusterDiff, live: LiveState, allowed: Collection[str]) -> Collection[str]:
    """Return the warnings about the final CIB. Raises Problem for a new error that is not *allowed*."""
    if not diff.has_work:
        return ()
    staying = objects.with_members(objects.without_hold(live.cib), adding=(), leaving=diff.leaving)
    final = cib.merged(objects.with_members(staying, adding=diff.adding, leaving=()))
    return check_change(staying, final, allowed)


def _require_unused_addresses(session: Session, cib: TargetCib, live: etree._Element | None) -> None:
    """Raise Problem if another host has a floating address that is new to the cluster."""
    known = objects.addresses(live) | objects.addresses(cib.deployed)
    for facts in session.facts.values():
        known |= facts.addresses
    preflight.require_unused(session.cluster, objects.addresses(cib.wanted) - known)


def _checkable(session: Session, files: NodeFiles, node: NodeDiff) -> NodeDiff:
    """Return *node* with only the files that can be validated now.

    A new file is left out if its owner may be an account that a missing package creates.
    """
    if not (node.packages or node.prepares_ndb):
        return node
    present = session.facts[node.name].files
    paths = tuple(
        file.path
        for file in files.of(node.name)
        if file.path in present or (file.group == "root" and not file.log_directory)
    )
    return replace(node, files=paths, is_complete=False)


def _describe(change: Change) -> str:
    shows_values = change.action != REMOVED and change.name and change.values
    return f"{change.label} is {change.action}" + (f": {change.values}" if shows_values else "")
