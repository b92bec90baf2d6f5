"""The planner of ``quorate deploy``: put the steps of all changes in an order that keeps the cluster serving."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from quorate.admin.workstation.deploy.changes import (
    add_services,
    change_cib,
    checks,
    install_packages,
    move_front_end,
    outage,
    reload_corosync,
    remove_nodes,
    rotate_passwords,
    start_nodes,
    switch_commits,
)
from quorate.admin.workstation.deploy.changes.rolling_update import RollingUpdate
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import machines, markers
from quorate.admin.workstation.deploy.steps import Plan, Step, nothing_to_undo
from quorate.admin.workstation.nodeconfig import nova_purge
from quorate.cib.topology.model import SENTINEL
from quorate.lib.cluster.parallel import call_each


def plan_deployment(context: Context, *, bare: bool = False) -> Plan:
    """Return the steps that bring the cluster to its topology. With *bare*, stop once the cluster has formed."""
    diff = context.diff
    if not diff.has_work:
        return Plan(list(_without_changes(context)), diff.warnings, has_changes=diff.adopts)
    steps = list(_prepare_machines(context))
    if bare:
        return Plan([*steps, *start_nodes.start(context)], diff.warnings)
    if context.live is None:
        steps += _start_what_is_stopped(context)
    elif diff.outages or diff.restarts_corosync:
        steps += outage.steps(context, context.live)
    else:
        steps += _change_while_serving(context, context.live)
    steps += add_services.steps(context)
    if diff.is_pending(markers.OLD_ACCOUNTS):
        steps.append(rotate_passwords.remove_old_accounts(context.session))
    steps.append(Step("Wait until every instance is ready, and clear the failed actions", partial(_finish, context)))
    return Plan(steps, diff.warnings)


def _prepare_machines(context: Context) -> Iterator[Step]:
    package = install_packages.AgentsPackage()
    lacks_packages = any(node.packages or node.prepares_ndb for node in context.diff.nodes)
    yield from install_packages.build(context, package)
    # If the fence agents are already installed, check the fence devices before anything is changed.
    if not lacks_packages:
        yield from checks.fence_devices(context)
    yield Step("Record a new revision in the site directory and on all nodes", partial(_begin, context))
    yield from install_packages.install(context, package)
    if lacks_packages:
        yield from checks.fence_devices(context)
        yield from checks.new_files(context)
    yield from checks.shared_image_store(context)
    yield from install_packages.correct_defaults(context)
    yield from start_nodes.stop_standalone_services(context)
    yield from add_services.stop_standalone_units(context)
    yield from start_nodes.configure(context)


def _change_while_serving(context: Context, live: LiveState) -> Iterator[Step]:
    yield from change_cib.release_hold(context, live)
    # Restart before any node is removed. Afterwards, a restart would leave only a minority of the old peers running.
    yield from change_cib.prepare_reloads(context, live)
    yield from remove_nodes.stop(context)
    yield from start_nodes.create_proxy_accounts(context)
    yield from move_front_end.add_new_listeners(context)
    yield from change_cib.load(context)
    yield from reload_corosync.steps(context)
    yield from remove_nodes.forget(context)
    yield from move_front_end.publish_new_urls(context)
    yield from _start_what_is_stopped(context)
    yield from switch_commits.create_procedures(context)
    if context.diff.moves_from:
        yield from move_front_end.restart_clients(context, live)
        yield from move_front_end.remove_old_front_end(context, live)
    else:
        for nodes in switch_commits.rounds(context):
            yield from RollingUpdate(context.session, context.files, live, cib=context.cib).steps(nodes)


def _start_what_is_stopped(context: Context) -> Iterator[Step]:
    yield from start_nodes.start(context)
    yield from change_cib.load_for_members(context)
    yield from start_nodes.retry_failed_starts(context)
    if context.live is None:
        yield from change_cib.release_hold(context, None)
    yield from outage.allow_plain_logins(context)
    yield from start_nodes.wait_for_services(context)
    if context.diff.is_pending(markers.PASSWORDS):
        yield rotate_passwords.create_new_accounts(context.session, context.files)


def _without_changes(context: Context) -> Iterator[Step]:
    session = context.session

    def tidy_up() -> None:
        context.files.save()
        context.files.save_clouds()
        context.cib.save()
        # Always end the temporary measures, because an interrupted `quorate restart` leaves no marker that would show
        # them.
        session.rollout.end_temporary_measures()

    if context.diff.adopts:
        yield Step("Record the identity and the revision of this site directory on all nodes", session.record_revision)
    yield Step("Refresh the site directory, and end any temporary measure", tidy_up, undo=nothing_to_undo)


def _begin(context: Context) -> None:
    session = context.session
    session.record_revision(installs_agents=True)
    call_each(lambda node: markers.add(session.cluster, [node.name], _markers(context, node)), context.diff.nodes)
    context.files.save()
    if not context.diff.moves_from:
        context.files.save_clouds()
    session.rollout.undrain(session.cluster.nodes)


def _finish(context: Context) -> None:
    def start_timers(node: NodeDiff) -> None:
        timers = [nova_purge.TIMER] if node.name in nova_purge.hosts(context.session.site) else []
        machines.start_timers(context.session.cluster, node.name, timers)

    def remove_markers(node: NodeDiff) -> None:
        finished = (node.pending | _markers(context, node)) - {markers.OLD_ACCOUNTS}
        markers.remove(context.session.cluster, [node.name], finished)

    context.cib.save()
    call_each(start_timers, context.diff.nodes)
    context.session.pacemaker.clear_failures()
    call_each(remove_markers, context.diff.nodes)


def _markers(context: Context, node: NodeDiff) -> set[str]:
    """Return the markers for pending work on *node* that the next run could not detect after an interruption."""
    needed = {
        markers.RUN: True,
        markers.PREPARE: node.is_new,
        markers.PLAIN_LOGINS: context.diff.ends_tls,
        markers.MOVE: bool(context.diff.moves_from),
        markers.RESTART + "corosync": context.diff.reloads_corosync,
        markers.RESTART + SENTINEL: node.needs_agents and node.is_running,
    }
    return {name for name, is_needed in needed.items() if is_needed}
