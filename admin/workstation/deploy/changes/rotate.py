"""The planner of ``quorate rotate``: replace secrets, and touch no package, CIB or stopped node.

The planner combines the steps of all kinds of secret, so that each service restarts only once.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from quorate.admin.workstation.deploy.changes import rotate_certificates, rotate_fernet_keys, rotate_passwords
from quorate.admin.workstation.deploy.changes.rolling_update import RollingUpdate
from quorate.admin.workstation.deploy.cluster.rollout import restart_outages
from quorate.admin.workstation.deploy.compare import preflight
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.nodes.survey import Questions, fingerprint
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site.keys import FERNET_KEYS
from quorate.admin.workstation.deploy.steps import Plan, Step
from quorate.admin.workstation.deploy.target.files import NodeFiles
from quorate.admin.workstation.nodeconfig.openstack import METADATA_SECRET_FILE
from quorate.admin.workstation.nodeconfig.render import Rendered, require_deployable
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Problem

PASSWORDS = "passwords"
CERTIFICATES = "certificates"
METADATA_SECRET = "metadata-secret"
"""Not a part of PASSWORDS, because Nova accepts only one such secret, so that its rotation interrupts the metadata."""
KINDS = (FERNET_KEYS, PASSWORDS, CERTIFICATES, METADATA_SECRET)
_SAVE = "Save the new secrets in the site directory"


def plan_rotation(session: Session, kinds: Collection[str]) -> Plan:
    """Identify the cluster, and return the steps that replace these :data:`KINDS`. Changes nothing. Raises Problem."""
    require_deployable(session.site)
    if FERNET_KEYS in kinds and "keystone" not in session.site.services:
        raise Problem("there are no Fernet keys to rotate: the topology must have keystone")
    if METADATA_SECRET in kinds and "nova-metadata" not in session.site.services:
        raise Problem("there is no metadata secret to rotate: the topology must have nova-metadata")
    with session.progress.step("examining the machines"):
        stored = session.use_secrets(session.directory.secrets()).values
        if set(kinds) == {FERNET_KEYS}:
            return _plan_without_restarts(session, stored)
        return _plan_with_restarts(session, kinds, stored)


def _plan_without_restarts(session: Session, stored: Mapping[str, bytes]) -> Plan:
    """Plan a rotation of only the Fernet keys, which restarts no service.

    No other file is rendered, so an expired certificate cannot block this rotation.
    """
    session.identify(lambda node: rotate_fernet_keys.questions(session, node))
    session.require_deployed(may_be_stopped=session.cluster.nodes)
    summary = rotate_fernet_keys.choose_keys(session, stored)

    def save() -> None:
        session.record_revision()
        session.directory.save_secrets(session.secrets.values)

    return Plan([Step(_SAVE, save, details=[summary]), *rotate_fernet_keys.steps(session)])


def _plan_with_restarts(session: Session, kinds: Collection[str], stored: Mapping[str, bytes]) -> Plan:
    files = NodeFiles(session)
    _identify(session, files, kinds, stored)
    live = session.pacemaker.live_state()
    preflight.require_managed(live.status, session.cluster.nodes)
    if new := sorted(session.secrets.values.keys() - stored.keys()):
        raise _other_difference(f"the topology needs the new secret {new[0]}")
    rotate_certificates.require_same_names(stored, session.secrets.values)
    nodes, summaries = _render_new_secrets(session, files, kinds)
    call_each(files.validate, nodes)
    outages = restart_outages(session.pacemaker, session.site, {name for node in nodes for name in node.restarts})
    if FERNET_KEYS in kinds:
        summaries.insert(0, rotate_fernet_keys.choose_keys(session, session.secrets.values))

    def save() -> None:
        session.record_revision()
        # Write the markers before the secrets are saved: after an interruption, the next run may replace the nodes'
        # passwords only if it finds a marker.
        markers.add(session.cluster, session.cluster.nodes, nodes[0].pending)
        files.save()

    def finish() -> None:
        session.pacemaker.clear_failures()
        markers.remove(session.cluster, session.cluster.nodes, [markers.RUN, markers.PASSWORDS])

    steps = [Step(_SAVE, save, details=summaries)]
    if FERNET_KEYS in kinds:
        steps += rotate_fernet_keys.steps(session)
    # Old and new secrets are both valid during the rotation, so even a service with one instance is only restarted, and
    # need not stay stopped during the change.
    restarts = RollingUpdate(session, files, live, outages=outages, keeps_quorum=not outages).steps(nodes)
    if PASSWORDS in kinds:
        steps += rotate_passwords.steps(session, files, restarts)
    else:
        steps += restarts
    steps.append(Step("Wait until every instance is ready, and clear the failed actions", finish))
    return Plan(steps)


def _identify(session: Session, files: NodeFiles, kinds: Collection[str], stored: Mapping[str, bytes]) -> None:
    """Render the *files* that the nodes should have now, and survey the nodes for these files. Raises Problem."""

    def questions(node: str) -> Questions:
        for_keys = rotate_fernet_keys.questions(session, node) if FERNET_KEYS in kinds else Questions()
        return replace(for_keys, files=[*files.of(node), *for_keys.files])

    secrets = dict(stored)
    if CERTIFICATES in kinds and stored:
        # Discard the current certificates first, because rendering fails if a certificate has expired.
        rotate_certificates.discard_certificates(secrets)
    files.render(secrets)
    session.identify(questions)
    session.require_deployed()
    if any(markers.RUN in facts.pending for facts in session.facts.values()):
        raise Problem("an earlier change has not finished, so nothing was changed: run `quorate deploy` first")


def _render_new_secrets(session: Session, files: NodeFiles, kinds: Collection[str]) -> tuple[list[NodeDiff], list[str]]:
    """Render *files* with new certificates and passwords.

    Return the changes that each node needs, and a summary sentence for each kind of secret.
    """
    present = files.rendered
    summaries = []
    pending = frozenset({markers.RUN})
    if CERTIFICATES in kinds:
        _require_same_authorities(session, files)
        secrets = session.secrets.values
        summaries.append(rotate_certificates.discard_certificates(secrets))
        files.render(secrets)
    reissued = files.rendered
    if PASSWORDS in kinds:
        secrets = session.secrets.values
        summaries.append(rotate_passwords.discard_passwords(secrets))
        files.render(secrets)
        pending |= {markers.PASSWORDS, markers.OLD_ACCOUNTS}
    if METADATA_SECRET in kinds:
        secrets = session.secrets.values
        del secrets[METADATA_SECRET_FILE]
        summaries.append("Replace the metadata secret. Instances get no metadata until you update the hypervisors.")
        files.render(secrets)
        pending |= {markers.PASSWORDS}
    nodes = [_compare_node(session, files, node, present=present, reissued=reissued) for node in session.cluster.nodes]
    return [replace(node, pending=pending) for node in nodes], summaries


def _require_same_authorities(session: Session, files: NodeFiles) -> None:
    for node in session.cluster.nodes:
        for file in files.of(node):
            if file.path.endswith("ca.pem") and session.facts[node].files.get(file.path) != fingerprint(file):
                raise _other_difference(f"{file.path} on {node} differs from the site's CA")


def _compare_node(session: Session, files: NodeFiles, node: str, *, present: Rendered, reissued: Rendered) -> NodeDiff:
    """Return the files of *node* that have a new secret. Raises Problem if one of them has another difference.

    *reissued* differs from *present* only in its certificates, and from *files* only in its passwords.
    """
    installed = session.facts[node].files
    changing = []
    for old, between, new in zip(present.files[node], reissued.files[node], files.of(node), strict=True):
        if new.content == old.content:
            continue
        has_password = new.content != between.content
        if new.path not in installed or (has_password and installed[new.path] != fingerprint(old)):
            raise _other_difference(f"{new.path} on {node} differs from the topology")
        changing.append(new)
    restarts = frozenset(name for file in changing for name in file.read_by)
    return NodeDiff(node, files=tuple(file.path for file in changing), restarts=restarts)


def _other_difference(difference: str) -> Problem:
    return Problem(
        f"{difference}, and a rotation applies no other change, so nothing was changed. "
        "Use the topology that was deployed, or run `quorate deploy` first"
    )
