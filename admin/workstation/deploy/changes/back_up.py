"""``quorate backup``: copy the database and the site's secrets to one archive, while the cluster serves."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from quorate.admin.workstation.deploy.backup import archive, secrets, transfer
from quorate.admin.workstation.deploy.backup.engine import OUTGOING, Dump, Engine
from quorate.admin.workstation.deploy.backup.galera import Galera
from quorate.admin.workstation.deploy.backup.ndb import Ndb
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.nodeconfig.site import Deployed
from quorate.agents.capacity import LAST_BACKUP
from quorate.lib.errors import Failed, Problem

_RECORD_TIME = ("crm_attribute", "--type=crm_config", "--set-name=quorate-backup", f"--name={LAST_BACKUP}")


def database_of(session: Session) -> Deployed:
    """Return the service of the SQL servers. Raises Problem if the topology has none."""
    if session.site.database is None:
        raise Problem("services: the topology has no database. It needs galera or ndb-sql")
    return session.site.database


def engine_of(session: Session) -> Engine:
    """Return the engine for the database of the identified cluster. Raises Problem."""
    if database_of(session).name == "galera":
        return Galera(session)
    return Ndb(session)


def back_up(session: Session, path: Path) -> None:
    """Write the new archive *path*, and record its time in the CIB. Some nodes may be down. Raises Problem."""
    cluster = session.cluster
    database_of(session)
    with archive.create(path) as writer:
        with session.progress.step("examining the machines"):
            session.identify(partial(secrets.questions, session))
            if not session.running:
                raise Failed(f"Pacemaker runs on no node of {cluster} that ssh can reach, so no backup was made")
            session.use_secrets(secrets.in_use(session))
            pacemaker = session.running_pacemaker()
            began = pacemaker.clock()
        try:
            with session.progress.step("copying the database"):
                _remove_copies(session)
                dump = engine_of(session).dump()
            with session.progress.step(f"writing {path}"):
                _write(session, writer, dump, began)
        finally:
            # Remove the backup's files from the nodes, which also cancels a copy that is still running. The next backup
            # removes the files from a node that is unreachable now.
            _remove_copies(session)
    try:
        pacemaker.run(*_RECORD_TIME, f"--update={began}")
    except Failed as failure:
        session.progress.note(f"warning: the backup is complete, but the CIB has not recorded its time: {failure}")


def _remove_copies(session: Session) -> None:
    """Remove OUTGOING wherever that is possible. A node with a broken disk must not prevent the backup."""
    with suppress(Failed):
        transfer.remove(session.cluster, session.running, OUTGOING)


def _write(session: Session, writer: archive.Writer, dump: Dump, began: int) -> None:
    cluster = session.cluster
    cib = session.running_pacemaker().cib()
    deployed = [service for name, service in session.site.services.items() if objects.primitive_of(cib, name)]
    manifest = archive.Manifest(
        cluster=cluster.name,
        began=began,
        system=session.facts[session.running[0]].system,
        database=database_of(session).name,
        projects=sorted({service.project for service in deployed if service.databases}),
        addresses=[node.address for node in cluster.topology.nodes],
        requires_tls=session.site.tls_everywhere,
        parts={part.name: part.unpacked_size for part in dump.parts},
        details=dict(dump.details),
    )
    writer.add(archive.MANIFEST, msgspec.json.format(msgspec.json.encode(manifest)) + b"\n")
    for name, value in sorted(session.secrets.values.items()):
        writer.add(archive.SECRETS + name, value)
    for part in dump.parts:
        source = f"{OUTGOING}/{part.name}"
        size = transfer.size_of(cluster, part.node, source)
        writer.add_stream(archive.DATABASE + part.name, size, transfer.download(cluster, part.node, source, size))
