"""Complete the site's secrets with values from the machines, such as node ids and rotated keys."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.admin.workstation.deploy.compare import queues
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site import keys
from quorate.admin.workstation.nodeconfig import sizing
from quorate.admin.workstation.nodeconfig.openstack import FRAGMENT, KEY_REPOSITORIES
from quorate.admin.workstation.nodeconfig.secrets import NODE_IDS, Secrets


def completed_secrets(session: Session, stored: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the *stored* secrets with the node ids, keys, sizes and broker version that are in use. Raises Problem."""
    secrets = _with_keys_in_use(session, _with_node_ids(session, stored))
    sizes = {node: facts.size for node, facts in session.facts.items()}
    secrets = sizing.with_machine_sizes(Secrets(secrets, str(session.directory.secrets_path)), sizes)
    return queues.with_broker_version(session.site, secrets, session.facts)


def _with_node_ids(session: Session, secrets: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the site's *secrets*, and add the Corosync node ids that are in use but not yet recorded there."""
    result = dict(secrets)
    for facts in session.members.values():
        for name in (*session.cluster.nodes, *session.intent.removes):
            if name in facts.corosync.nodes and facts.corosync.nodes[name].id:
                result.setdefault(f"{NODE_IDS}/{name}", b"%d\n" % facts.corosync.nodes[name].id)
    return result


def _with_keys_in_use(session: Session, secrets: dict[str, bytes]) -> dict[str, bytes]:
    """Return the site's *secrets* with any keys that were rotated on the nodes."""
    keystone = session.site.services.get("keystone")
    if keystone is None:
        return secrets
    fragment = f"{keystone.parameters['config']}.d/{FRAGMENT}"
    hosts = {node: facts for node, facts in session.members.items() if node in keystone.hosts}
    for name in KEY_REPOSITORIES.values():
        own = keys.repository(secrets, name)
        # Ignore the keys of a node that an interrupted run has not configured yet: Keystone's package created them.
        installed = {
            node: facts.keys.get(name, {})
            for node, facts in hosts.items()
            if fragment in facts.files or not (own and markers.RUN in facts.pending)
        }
        secrets = keys.with_repository(secrets, name, keys.choose(name, own, installed))
    return secrets
