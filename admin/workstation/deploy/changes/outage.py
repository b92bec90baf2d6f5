"""A change with ``--allow-outage``: stop services on all nodes, change the files and the CIB, and start them again."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import partial

from quorate.admin.workstation.deploy.changes import (
    change_cib,
    delete_queues,
    reload_corosync,
    remove_nodes,
    rotate_passwords,
    start_nodes,
)
from quorate.admin.workstation.deploy.changes.rolling_update import RollingUpdate
from quorate.admin.workstation.deploy.cib import durations, front_end, objects
from quorate.admin.workstation.deploy.cluster import stack
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.compare import outages, queues
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import ClusterDiff, names_of
from quorate.admin.workstation.deploy.executor import execute
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.services.keystone import catalog_details, moved_endpoints
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.steps import Rollback, Step, outage_details, outage_interruption, with_rollback
from quorate.admin.workstation.deploy.target.files import BACKUP_NOTE
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed


def steps(context: Context, live: LiveState) -> list[Step]:
    """Return the steps of the outage. If every step has an undo, they are undone if the services do not recover."""
    sequence = [
        *delete_queues.steps(context, live),
        *remove_nodes.stop(context),
        _stop_services(context, live),
        _replace_files(context),
        _change_cib_and_corosync(context),
        *remove_nodes.forget(context),
        *start_nodes.start(context),
        *change_cib.load_for_members(context),
        *start_nodes.retry_failed_starts(context),
        *_move_endpoints(context, live),
        _start_services(context),
        *start_nodes.wait_for_services(context),
    ]
    if context.diff.is_pending(markers.PASSWORDS):
        sequence.append(rotate_passwords.create_new_accounts(context.session, context.files))
    sequence += _restart_other_services(context, live)
    rollback = Rollback("the files and the CIB", proxies=context.session.cluster.nodes, is_outage=True)
    return with_rollback(sequence, rollback)


def _stop_services(context: Context, live: LiveState) -> Step:
    session = context.session
    diff = context.diff

    def mark() -> None:
        # Write the outage's markers only after every check that can refuse the plan, because the markers force the next
        # run into the outage too.
        names = [*diff.outages, "corosync"] if diff.restarts_corosync else list(diff.outages)
        markers.add(session.cluster, session.cluster.nodes, [markers.STOP_EVERYWHERE + name for name in names])

    def stop() -> None:
        context.cib.take_checkpoint()
        mark()
        # Skip the change of the accounts after an interrupted outage, which may have stopped the database already.
        if diff.ends_tls and not diff.has_begun_outage:
            session.accounts.allow_plain_logins()
        _hold(context, live, diff.outages)

    def stop_again() -> None:
        try:
            mark()
            if diff.restarts_corosync:
                stack.stop(session.cluster, diff.nodes)
                return
            present = diff.outages.keys() & objects.primitives(session.pacemaker.cib())
            if present:
                _hold(context, live, present)
        except (Failed, KeyboardInterrupt):
            # The rollback cannot continue, but the old files must still be restored on every node.
            _restore_files(context)
            raise

    if not diff.outages:
        return Step("Record that Corosync must restart", mark)
    causes = {"the whole cluster": outages.COROSYNC} if diff.restarts_corosync else diff.outages
    details = outage_details(diff.outages)
    if diff.ends_tls:
        details.append("Let the database's accounts log in without TLS.")
    return Step(
        f"Stop {', '.join(diff.outages)} on all nodes at once",
        stop,
        details=details,
        # Offer no undo after an interrupted outage, because the files that this run replaces are no longer the last
        # working files.
        undo=None if diff.has_begun_outage else stop_again,
        interruption=outage_interruption(causes),
        outage_seconds=_outage_seconds(context, live),
    )


def _hold(context: Context, live: LiveState, resources: Collection[str]) -> None:
    """Stop *resources* on all nodes until this run or the next one releases them.

    The constraint does not expire if the endpoints may move, because the services would then start with files that do
    not match Keystone's catalog.
    """
    if _may_move_endpoints(context, live):
        context.session.pacemaker.ban(objects.HOLD, resources)
    else:
        context.session.pacemaker.hold(resources)


def _outage_seconds(context: Context, live: LiveState) -> float:
    if context.diff.restarts_corosync:
        return durations.NEW_MEMBERSHIP + durations.restart_seconds(live.cib, objects.primitives(live.cib))
    # The estimate leaves out the services that are removed, because they are not started again.
    return durations.restart_seconds(live.cib, context.diff.outages.keys() & objects.primitives(context.cib.wanted))


def _replace_files(context: Context) -> Step:
    nodes = context.diff.running
    paths = dict.fromkeys(path for node in nodes for path in node.files)
    # Switching TLS on or off cannot be rolled back: it also creates files and changes database accounts, and restoring
    # the old files would undo neither.
    switches_tls = outages.TLS in context.diff.outages.values()
    return Step(
        f"Replace any changed file on {names_of(nodes)}",
        lambda: call_each(context.files.install, nodes),
        details=[*paths, BACKUP_NOTE] if paths else [],
        undo=None if switches_tls else partial(_restore_files, context),
    )


def _restore_files(context: Context) -> None:
    nodes = {node.name: node for node in context.diff.running}
    pacemaker = context.session.pacemaker
    pacemaker.retry_on_each(nodes, "to get its files back", lambda name: context.files.restore(nodes[name]))


def _change_cib_and_corosync(context: Context) -> Step:
    """Change the CIB and Corosync in one step.

    The CIB can only be changed while Corosync works, so the CIB is changed first and restored last.
    """
    session = context.session
    diff = context.diff

    def remove_markers() -> None:
        finished = [markers.RESTART + "corosync", markers.STOP_EVERYWHERE + "corosync"]
        markers.remove(session.cluster, session.cluster.nodes, finished)

    def apply() -> None:
        context.cib.load_without_new_resources()
        if diff.restarts_corosync:
            stack.stop(session.cluster, diff.nodes)
            stack.start(session.pacemaker, diff.nodes)
            remove_markers()
            context.cib.load_without_new_resources()
        else:
            # Corosync's reload has its own rollback, which works even if the outage cannot be rolled back.
            execute(session, reload_corosync.steps(context))

    def undo() -> None:
        if diff.restarts_corosync:
            stack.start(session.pacemaker, diff.nodes)
        elif diff.reloads_corosync:
            session.pacemaker.run("corosync-cfgtool", "-R")
        remove_markers()
        context.cib.restore()

    description = "Load the CIB"
    if diff.restarts_corosync:
        description += ", and restart Corosync and Pacemaker on all nodes"
    elif diff.reloads_corosync:
        description += ", and reload Corosync"
    details = change_cib.abridged(diff.cib)
    return Step(description, apply, details=details, undo=undo if _have_old_addresses(session) else None)


def _have_old_addresses(session: Session) -> bool:
    """Return whether the machines still have the addresses in their present corosync.conf."""
    present = {address for facts in session.facts.values() for address in facts.addresses}
    listed = {node.addresses[0] for facts in session.members.values() for node in facts.corosync.nodes.values()}
    return listed <= present


def _has_new_urls(diff: ClusterDiff) -> bool:
    return bool(moved_endpoints(diff.catalog, "internal")) or outages.ENDPOINTS in diff.outages.values()


def _may_move_endpoints(context: Context, live: LiveState) -> bool:
    """Return whether Keystone's catalog may differ from the new files.

    After an interruption, or if the plan could not read the catalog, the catalog may match the old or the new topology.
    """
    diff = context.diff
    keystone = objects.primitive_of(live.cib, "keystone")
    is_uncertain = keystone in diff.outages and (diff.has_begun_outage or not diff.knows_catalog)
    return context.cib.has_service("keystone") and (_has_new_urls(diff) or is_uncertain)


def _move_endpoints(context: Context, live: LiveState) -> Iterator[Step]:
    """Start all services except Keystone's clients, and update Keystone's catalog before those clients start.

    A client keeps the URL that it first finds in the catalog.
    """
    session = context.session
    pacemaker = session.pacemaker
    diff = context.diff
    keystone = objects.primitive_of(live.cib, "keystone")
    if not _may_move_endpoints(context, live):
        return

    def start_keystone() -> None:
        cib = pacemaker.cib()
        clients = {objects.primitive_of(cib, name) for name in front_end.catalog_clients(session.site)}
        held = clients.intersection(diff.outages)
        if held:
            _hold(context, live, held)
        else:
            pacemaker.release()
        pacemaker.wait_started({keystone, *(context.cib.services_among(diff.outages) - held)})

    def register() -> None:
        if diff.is_pending(markers.PASSWORDS):
            session.accounts.create(context.files.rendered)
        pacemaker.retry("Keystone to answer", partial(session.keystone.register, applies=True, may_bypass=True))

    yield Step("Start Keystone before its clients", start_keystone, undo=start_keystone)
    yield from allow_plain_logins(context)
    details = catalog_details(diff.catalog)
    undo = None if _has_new_urls(diff) else register
    yield Step("Move the endpoints in Keystone", register, details=details, undo=undo)


def allow_plain_logins(context: Context) -> Iterator[Step]:
    """Let the database's accounts log in without TLS, after ``tls: all`` has been switched off."""
    if context.diff.ends_tls:
        yield Step("Let the database's accounts log in without TLS", context.session.accounts.allow_plain_logins)


def _start_services(context: Context) -> Step:
    session = context.session
    diff = context.diff

    def start() -> None:
        session.pacemaker.release()
        finished = [markers.STOP_EVERYWHERE + name for name in diff.outages]
        markers.remove(session.cluster, session.cluster.nodes, finished)
        # Remove the accounts' TLS requirement now, because the database may have been down until now.
        if diff.ends_tls:
            session.accounts.allow_plain_logins()
        stopped = diff.outages.keys() & objects.primitives(session.pacemaker.cib())
        if stopped:
            session.pacemaker.wait_started(stopped)

    # This step has no undo if the queue type changes: the services declare their queues when they start, and a rollback
    # would not remove durable queues.
    declares_queues = queues.CAUSE in diff.outages.values()
    return Step("Start the services again", start, undo=None if declares_queues else start)


def _restart_other_services(context: Context, live: LiveState) -> Iterator[Step]:
    """Restart or reload the services that ran during the outage, so that they read their new files.

    Each reload of HAProxy has its own rollback.
    """
    if context.diff.restarts_corosync:
        return
    update = RollingUpdate(context.session, context.files, live, after_outage=context.diff.outages)
    parts = list(update.steps(context.diff.running))
    if parts:
        roll_out = partial(execute, context.session, parts)
        details = [f"{part.description}." for part in parts]
        yield Step("Finish the change on one node at a time", roll_out, details=details, undo=roll_out)
