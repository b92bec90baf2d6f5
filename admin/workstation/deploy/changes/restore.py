"""The planner of ``quorate restore``: replace the database's content by that of a backup.

Invariants:
    Nothing stops before the backup has been checked, copied and prepared.
    No service sees data that is half restored. So, unlike those of other changes, the constraints do not expire.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from functools import partial

from quorate.admin.workstation.deploy.backup import secrets, transfer
from quorate.admin.workstation.deploy.backup.archive import DATABASE, Archive
from quorate.admin.workstation.deploy.backup.engine import INCOMING, OUTGOING, RestoreJob, RestorePlan, Space
from quorate.admin.workstation.deploy.backup.journal import Journal
from quorate.admin.workstation.deploy.changes import rotate_passwords
from quorate.admin.workstation.deploy.changes.back_up import database_of, engine_of
from quorate.admin.workstation.deploy.cib import durations, objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState, has_started
from quorate.admin.workstation.deploy.compare import preflight
from quorate.admin.workstation.deploy.services.keystone import ADMIN_PASSWORD
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site import identification
from quorate.admin.workstation.deploy.steps import Plan, Step, nothing_to_undo
from quorate.admin.workstation.deploy.target.files import NodeFiles
from quorate.admin.workstation.nodeconfig.render import Rendered
from quorate.admin.workstation.nodeconfig.site import Deployed, Site
from quorate.lib.errors import Failed, Problem

CLIENTS_BAN = "quorate-restore-clients"
DATABASE_BAN = "quorate-restore-database"
"""The ids of the location constraints that keep the services stopped during a restore."""

_KEYSTONE_TIMEOUT = 300.0
_LOAD_RATE = 20e6
"""Bytes per second with which a backup is assumed to reach all members, for the estimate of the outage."""


def plan_restore(session: Session, archive: Archive) -> Plan:
    """Identify the cluster, and return the steps that remain to restore *archive*. Changes nothing. Raises Problem."""
    with session.progress.step("examining the machines"):
        live, rendered = _identify(session, archive)
        journal = Journal(session, archive.id)
        servers = [objects.primitive_of(live.cib, database_of(session).name)]
        job = RestoreJob(
            id=journal.job_id,
            parts=archive.manifest.parts,
            details=archive.manifest.details,
            stop_database=partial(session.pacemaker.ban, DATABASE_BAN, servers),
            start_database=partial(_start, session, DATABASE_BAN, servers),
        )
        engine = engine_of(session).plan_restore(job)
        steps = [] if journal.is_resumed else _preparation(session, archive, engine, journal)

    def finish() -> None:
        transfer.remove(session.cluster, session.cluster.nodes, INCOMING)
        journal.close()
        session.progress.note(f"The backup has been restored. {engine.kept}")

    steps += _outage(session, archive, engine, live, rendered, journal=journal)
    steps.append(Step("Remove the nodes' copy of the backup, and record the end of the restore", finish))
    steps.append(
        Step("Wait until every instance is ready, and clear the failed actions", session.pacemaker.clear_failures)
    )
    began = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(archive.manifest.began))
    warnings = [f"the databases return to their state of {began}"]
    if journal.is_resumed:
        warnings.append("this continues a restore that was interrupted")
    elif journal.is_pending:
        warnings.append("an earlier restore is unfinished. Keep its copy too: the present data may be half replaced")
    return Plan(steps, warnings)


def _identify(session: Session, archive: Archive) -> tuple[LiveState, Rendered]:
    """Return the cluster's state and its files. Raises Problem unless *archive* can be restored there."""
    database = database_of(session).name
    session.identify(partial(secrets.questions, session))
    identification.require_same_name(session.site, session.members)
    session.require_deployed()
    rendered = NodeFiles(session).render(session.directory.secrets())
    secrets.require_usable(session, archive)
    saved = f"{archive.manifest.database} on {archive.manifest.system}"
    present = f"{database} on {session.facts[session.running[0]].system}"
    if saved != present:
        raise Problem(f"{archive.path} is from {saved[:80]}, but this cluster has {present}, so nothing was changed")
    live = session.pacemaker.live_state()
    preflight.require_managed(live.status, session.cluster.nodes)
    if session.secrets.generated or not objects.primitive_of(live.cib, database):
        raise Problem("this topology has not been deployed, so nothing was changed: run `quorate deploy` first")
    needed = {objects.primitive_of(live.cib, name) for name in (database, "ndb-data", "keystone")}
    for instance in live.status.instances:
        if instance.disabled and instance.resource in needed:
            raise Problem(f"{instance.resource} is disabled, so nothing was changed. Remove its target-role=Stopped")
    _require_dependencies(session.site, live)
    return live, rendered


def _require_dependencies(site: Site, live: LiveState) -> None:
    """Raise Problem unless HAProxy, RabbitMQ and NDB's management server are running, if the CIB has them.

    The restore needs these services, but neither stops nor starts them. Their readiness is ignored, because the broken
    database or the stopped clients can make them unready.
    """
    for name in ("ndb-mgmd", "rabbitmq", "haproxy"):
        resource = objects.primitive_of(live.cib, name)
        if not resource:
            continue
        instances = [instance for instance in live.status.instances if instance.resource == resource]
        running = {instance.node for instance in instances if has_started(instance)}
        if name == "haproxy":
            # Each service reaches the database through the proxy on its own node.
            missing = [node for node in site.proxy_hosts if node not in running]
        else:
            missing = [] if running else ["any node"]
        if missing:
            raise Problem(
                f"{resource} is not running on {', '.join(missing)}, so nothing was changed. The restore needs it, "
                "and does not repair it. See `quorate status`, and run this command again when it has started"
            )


def _preparation(session: Session, archive: Archive, engine: RestorePlan, journal: Journal) -> list[Step]:
    """Check the free space, and return the steps that run while the cluster serves."""
    cluster = session.cluster
    uploads = [(node, name) for node, names in engine.uploads.items() for name in names]
    needs = [Space(node, INCOMING, archive.size(DATABASE + name)) for node, name in uploads]
    # Files that killed runs have left count as free space, because upload() removes them first.
    staged = transfer.reclaimable(cluster, engine.staging.node, engine.staging.path)
    freed = [Space(engine.staging.node, engine.staging.path, -staged)]
    for node in cluster.nodes:
        freed += [Space(node, path, -transfer.reclaimable(cluster, node, path)) for path in (INCOMING, OUTGOING)]
    transfer.require_space(cluster, [*freed, *needs, *engine.space])

    def upload() -> None:
        journal.forget_steps()
        if staged:
            engine.staging.discard()
        transfer.remove(cluster, cluster.nodes, OUTGOING)
        transfer.make_empty(cluster, cluster.nodes, INCOMING)
        for node, name in uploads:
            member = DATABASE + name
            transfer.upload(cluster, node, f"{INCOMING}/{name}", archive.chunks(member), archive.digests[member])

    def apply_or_free_space(step: Step) -> None:
        try:
            step.apply()
        except (Failed, KeyboardInterrupt):
            with suppress(Failed):
                transfer.remove(cluster, cluster.nodes, INCOMING)
            raise

    copy = Step(f"Copy the backup to {', '.join(engine.uploads)}", upload, undo=nothing_to_undo)
    return [replace(step, apply=partial(apply_or_free_space, step)) for step in (copy, *engine.prepare)]


def _outage(
    session: Session, archive: Archive, engine: RestorePlan, live: LiveState, rendered: Rendered, *, journal: Journal
) -> list[Step]:
    """Return the unfinished steps of the outage. The journal counts them, so their order must never vary."""
    services = {
        resource: service
        for name, service in session.site.services.items()
        if (service.project or service.is_http) and (resource := objects.primitive_of(live.cib, name))
    }
    keystone = objects.primitive_of(live.cib, "keystone")
    # Restart memcached too, because the caches would still have the users, roles and tokens of the replaced data.
    early = {keystone, objects.primitive_of(live.cib, "memcached")} - {""}
    clients = sorted({*early, *services})
    late = sorted(services.keys() - early)

    database = [objects.primitive_of(live.cib, name) for name in (database_of(session).name, "ndb-data")]
    size = sum(archive.manifest.parts.values())

    def stop_clients() -> None:
        session.pacemaker.ban(CLIENTS_BAN, clients)
        session.rollout.end_temporary_measures()

    def start_keystone() -> None:
        _start(session, CLIENTS_BAN, early, still_banned=late)
        if keystone in services:
            _update_keystone(session, archive)
        if session.secrets.generation > 1:
            rotate_passwords.remove_old_accounts(session).apply()

    while_stopped = [
        Step(
            f"Stop {', '.join(clients) or 'any client of the database'} on all nodes",
            stop_clients,
            interruption="stops the database and all OpenStack services",
            outage_seconds=durations.restart_seconds(live.cib, [*clients, *database]) + size / _LOAD_RATE,
        ),
        *engine.replace,
        Step(
            "Create the accounts and schemas that the backup lacks",
            partial(_update_database, session, archive, rendered, services.values()),
        ),
    ]
    starts = [
        Step("Start Keystone, and bring its users and endpoints to the topology", start_keystone),
        Step("Start the other services", partial(_start, session, CLIENTS_BAN, late)),
    ]
    is_banned = live.cib.find(f"configuration/constraints/*[@id='{CLIENTS_BAN}']") is not None
    if clients and not is_banned and 0 < journal.finished < len(while_stopped):
        raise Problem(
            f"the constraint {CLIENTS_BAN} of the interrupted restore is gone, so the data may have changed since it "
            "was kept. Nothing was changed. To begin again, run `rm /var/lib/quorate-deploy/restore.*` on every node, "
            "and repeat this command"
        )
    return journal.remaining([*while_stopped, *starts])


def _start(session: Session, ban: str, resources: Collection[str], still_banned: Collection[str] = ()) -> None:
    pacemaker = session.pacemaker
    # Clear the fail counts: the damaged data may have made the services fail until Pacemaker stopped retrying.
    for node in sorted({count.node for count in pacemaker.status().fail_counts if count.resource in resources}):
        pacemaker.forget_failures(resources, node)
    pacemaker.ban(ban, still_banned)
    pacemaker.wait_started(resources)


def _update_database(session: Session, archive: Archive, rendered: Rendered, services: Collection[Deployed]) -> None:
    """Apply to the restored database the changes that deployments and rotations have made since the backup."""
    manifest = archive.manifest
    session.accounts.create(rendered)
    if manifest.requires_tls and not session.site.tls_everywhere:
        session.accounts.allow_plain_logins()
    if former := set(manifest.addresses) - {node.address for node in session.cluster.topology.nodes}:
        session.accounts.remove_proxies(sorted(former))
    if added := {service.project for service in services if service.databases} - set(manifest.projects):
        session.schemas.create(sorted(added))


def _update_keystone(session: Session, archive: Archive) -> None:
    if archive.secrets.get(ADMIN_PASSWORD) != session.secrets.values[ADMIN_PASSWORD]:
        session.schemas.reset_admin()
    session.pacemaker.retry("Keystone to answer", partial(session.keystone.register, applies=True), _KEYSTONE_TIMEOUT)
