"""Choose the secrets for a backup, and check that a cluster's own secrets work with a backup's data.

A restore changes no secret. Instead, it gives the accounts in the restored data the site's current passwords.
"""

from __future__ import annotations

from quorate.admin.workstation.deploy.backup.archive import Archive
from quorate.admin.workstation.deploy.nodes.survey import Questions
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site import keys
from quorate.admin.workstation.nodeconfig import database, declarations, openstack
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.lib.errors import Problem

_CREDENTIAL_KEYS = openstack.KEY_REPOSITORIES["credential"]
_IDENTITY = "corosync-authkey"
"""The secret that identifies a site.

Unlike the id in the site's record, it stays the same when the cluster is deployed again on new machines.
"""
_GUIDE = "See 'Secrets' in docs/guides/backup.md"


def questions(session: Session, node: str) -> Questions:
    """Return the survey questions that read Keystone's credential keys on *node*."""
    keystone = session.site.services.get("keystone")
    if keystone is None or node not in keystone.hosts:
        return Questions()
    return Questions(list(openstack.key_repository(session.site, "credential", Secrets({}))))


def in_use(session: Session) -> dict[str, bytes]:
    """Return the site's secrets, with any credential keys that were rotated on the nodes. Raises Problem."""
    stored = session.directory.secrets()
    # The survey has asked only for the repository of credential keys, so take its result whatever the directory's name
    # is.
    installed = {node: found for node, facts in session.members.items() for found in facts.keys.values()}
    chosen = keys.choose(_CREDENTIAL_KEYS, keys.repository(stored, _CREDENTIAL_KEYS), installed)
    return keys.with_repository(stored, _CREDENTIAL_KEYS, chosen)


def require_usable(session: Session, archive: Archive) -> None:
    """Raise Problem unless *archive* is from this site, and the services can log in to its data and decrypt it."""
    present = session.secrets
    saved = Secrets(archive.secrets, f"{archive.path}: secrets")
    if archive.secrets.get(_IDENTITY) != present.values.get(_IDENTITY):
        raise Problem(
            f"{archive.path} is from another site than {session.directory.path}, so nothing was changed. If these "
            f"machines replace the cluster {archive.manifest.cluster[:80]!r}, they need its secrets: "
            "see 'Restore on new controllers' in docs/guides/backup.md"
        )
    if saved.generation > present.generation:
        raise Problem(f"{archive.path} has newer passwords than the site, so nothing was changed. {_GUIDE}")
    needed = {"heat-encryption-key"}
    for project in database.databases(session.site):
        needed.update(declarations.shared_secrets(session.site, project).values())
        if saved.generation == present.generation:
            needed.update((f"{project}-db-password", f"{project}-service-password"))
    for name in sorted(needed.intersection(archive.secrets, present.values)):
        if archive.secrets[name].strip() != present.values[name].strip():
            raise Problem(f"{archive.path} needs another secrets/{name}, so nothing was changed. {_GUIDE}")
    _require_credential_keys(session, archive)


def _require_credential_keys(session: Session, archive: Archive) -> None:
    saved = keys.repository(archive.secrets, _CREDENTIAL_KEYS)
    indexes = sorted((index for index in saved if index.isdecimal() and index != keys.STAGED), key=int)
    for node, facts in session.members.items():
        for installed in facts.keys.values():
            # Check the two newest keys. No older key is in use, because Keystone rotates its keys only when every
            # credential is encrypted with the primary key.
            for index in indexes[-2:]:
                if saved[index] not in installed.values():
                    raise Problem(
                        f"Keystone on {node} lacks the key secrets/{_CREDENTIAL_KEYS}/{index} of {archive.path}, "
                        f"so nothing was changed. {_GUIDE}"
                    )
