"""Rotate the services' passwords for the database, the broker and Keystone.

No account ever changes its password. The services get new accounts, such as ``nova_2`` after ``nova``, and both work
while the nodes restart in turn. :mod:`.rotate` calls :func:`discard_passwords`, renders the files with new ones, saves
those in the site directory, and then takes :func:`steps`. After an interruption, ``quorate deploy`` takes the rest.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.steps import Step
from quorate.admin.workstation.deploy.target.files import NodeFiles
from quorate.admin.workstation.nodeconfig import openstack
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS
from quorate.admin.workstation.nodeconfig.secrets import GENERATION, Secrets


def discard_passwords(files: dict[str, bytes]) -> str:
    """Remove the services' passwords from *files*, so that the next accounts get new ones. Return a description."""
    generation = Secrets(files).generation + 1
    files[GENERATION] = b"%d\n" % generation
    trustees = {f"{project}-service-password" for project in openstack.TRUSTEES}.intersection(files)
    for name in files.keys() - {"readiness-db-password", *trustees}:
        if name.endswith(("-db-password", "-service-password", "amqp-password")):
            del files[name]
    exception = "".join(f" {name} stays, because trusts refer to that user." for name in sorted(trustees))
    return f"Create the services' accounts with the suffix _{generation}, with new passwords.{exception}"


def steps(session: Session, files: NodeFiles, restarts: Iterable[Step]) -> Iterator[Step]:
    """Yield the steps of the rotation. *restarts* is the :mod:`.rolling_update` that installs the new *files*."""
    yield create_new_accounts(session, files)
    yield from restarts
    yield remove_old_accounts(session)


def create_new_accounts(session: Session, files: NodeFiles) -> Step:
    """Create the accounts that the new *files* use, beside the old ones."""

    def create() -> None:
        session.accounts.create(files.rendered)
        if _has_keystone(session):
            session.keystone.add_users(session.keystone.service_users())
        # Update Nova's cell mappings too. In a cluster that was built by hand, their URLs contain the old passwords.
        session.schemas.update_cells()

    return Step("Create the new accounts beside the old ones", create)


def remove_old_accounts(session: Session) -> Step:
    """Return the step that removes the accounts from before the rotation.

    The accounts stay while a client, such as a hypervisor, uses one of them. Each deployment then repeats this step.
    """

    def remove() -> None:
        clients = session.accounts.clients_of_old()
        if clients:
            session.progress.note(
                f"The old accounts remain, because {', '.join(clients[:5])} still use them. Install the files in "
                f"{session.directory.path}/nodes/{HYPERVISORS}, restart the services there, and run `quorate deploy`."
            )
            return
        session.accounts.remove_old()
        if _has_keystone(session):
            session.keystone.disable_old_users()
        markers.remove(session.cluster, session.cluster.nodes, [markers.OLD_ACCOUNTS])

    return Step("Remove the accounts with the old passwords, unless a client still uses them", remove)


def _has_keystone(session: Session) -> bool:
    return "keystone" in session.site.services and bool(objects.primitive_of(session.pacemaker.cib(), "keystone"))
