"""Rotate Keystone's Fernet keys. Keystone reads them for every request, so nothing restarts.

:mod:`.rotate` asks the :func:`questions`, calls :func:`choose_keys`, saves the keys, and then takes :func:`steps`.
"""

from __future__ import annotations

import base64
import secrets
from collections.abc import Iterable, Iterator, Mapping
from functools import cache, partial

from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster.rollout import PEER_TIMEOUT
from quorate.admin.workstation.deploy.nodes.survey import Questions
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site import keys
from quorate.admin.workstation.deploy.site.keys import FERNET_KEYS
from quorate.admin.workstation.deploy.steps import Step
from quorate.admin.workstation.deploy.target.files import run_installer
from quorate.admin.workstation.nodeconfig import openstack
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.lib.errors import Problem

_TOKEN_DEFAULTS = {"expiration": "3600", "allow_expired_window": "172800"}
"""Keystone's default token options, in seconds. Services accept an expired token for ``allow_expired_window``."""


def questions(session: Session, node: str) -> Questions:
    """Return the survey questions that read the Fernet keys and the token lifetime on *node*."""
    if node not in _hosts(session):
        return Questions()
    config = session.site.services["keystone"].parameters["config"]
    return Questions(_key_files(session), options=[config, f"{config}.d/{openstack.FRAGMENT}"])


def choose_keys(session: Session, present: Mapping[str, bytes]) -> str:
    """Choose the next Fernet keys, and give *session* the *present* secrets with these keys.

    Return a description for the plan. Raises Problem.
    """
    installed = {node: session.facts[node].keys.get(FERNET_KEYS, {}) for node in _hosts(session)}
    if not any(installed.values()):
        raise Problem("no node has Fernet keys, so nothing was changed: run `quorate deploy` first")
    _require_all_keystones(session)
    own = keys.repository(present, FERNET_KEYS)
    chosen = keys.choose(FERNET_KEYS, own, installed)
    values = keys.with_repository(present, FERNET_KEYS, chosen)
    if any(repository.get(keys.STAGED) != chosen.get(keys.STAGED) for repository in installed.values()):
        # Do not rotate again yet: a node without the staged key would reject the tokens of the nodes that have made
        # that key their primary.
        description = "Finish the last rotation of the Fernet keys, which has not reached every node."
    else:
        options = [option for node in installed for option in session.facts[node].options.values()]
        ages = session.directory.fernet_key_ages() if own == chosen else {}
        description = promote_staged_key(values, ages, token_lifetime(session.site, options))
    session.use_secrets(values)
    return description


def promote_staged_key(files: dict[str, bytes], ages: Mapping[str, float], lifetime: float) -> str:
    """Make the staged key the primary, and stage a new one, in *files*. Return a description.

    Every node has the staged key already, so all accept each other's tokens throughout. Unlike ``keystone-manage
    fernet_rotate``, this removes an old key only when its last token has expired, however often it is run. *ages* has
    the seconds since each file was written, and *lifetime* is the :func:`token_lifetime`.
    See https://docs.openstack.org/keystone/latest/admin/fernet-token-faq.html.
    """
    names = Secrets(files).names_in(FERNET_KEYS)
    if keys.STAGED not in names:
        raise Problem("there is no staged Fernet key to promote: the topology must have keystone")
    indexes = sorted(map(int, names))[1:]
    # A key stopped issuing tokens when the next key was written.
    for position, index in enumerate(indexes[:-1]):
        if ages.get(f"{FERNET_KEYS}/{indexes[position + 1]}", 0) > lifetime:
            del files[f"{FERNET_KEYS}/{index}"]
    primary = max(indexes, default=0) + 1
    files[f"{FERNET_KEYS}/{primary}"] = files[f"{FERNET_KEYS}/0"]
    files[f"{FERNET_KEYS}/0"] = base64.urlsafe_b64encode(secrets.token_bytes(32))
    return f"Make the staged Fernet key the primary key {primary}, and stage a new one. All tokens stay valid."


def token_lifetime(site: Site, installed: Iterable[Mapping[str, str]] = ()) -> int:
    """Return the longest time in seconds for which Keystone accepts a token.

    Both the topology and the options that are *installed* on the nodes are considered.
    """
    sources = [_TOKEN_DEFAULTS, site.config.options("openstack", "keystone", "token"), *installed]
    return sum(
        max(int(options[name]) for options in sources if options.get(name, "").isdecimal()) for name in _TOKEN_DEFAULTS
    )


def steps(session: Session) -> Iterator[Step]:
    """Install the chosen keys on one node at a time.

    Each Keystone that was ready before the rotation must be ready again after its keys are installed.
    """
    files = _key_files(session)

    @cache
    def ready_at_first() -> dict[str, str]:
        """Return the id of Keystone's primitive for each node on which it is ready."""
        if not session.running:
            return {}
        resource = objects.primitive_of(session.pacemaker.cib(), "keystone")
        rows = session.pacemaker.report().rows
        return {row.node: resource for row in rows if row.resource == resource and not row.verdict}

    def install(node: str) -> None:
        ready = ready_at_first()
        session.directory.touch_primary_fernet_key()
        # Keep no backup of the old keys: backups would pile up for years, and would keep the keys that the rotation is
        # meant to retire.
        run_installer(session, node, files, ["--replace-keys", "--no-backup"])
        if node in ready:
            session.pacemaker.wait_node_ready(node, [ready[node]], PEER_TIMEOUT)

    for node in reversed(_hosts(session)):
        yield Step(f"Replace {files[0].key_store} on {node}", partial(install, node))


def _require_all_keystones(session: Session) -> None:
    """Raise Problem if the topology omits a Keystone, which would reject all tokens after the second rotation."""
    if not session.running:
        return
    resource = objects.primitive_of(session.pacemaker.cib(), "keystone")
    for instance in session.pacemaker.status().instances:
        if instance.resource == resource and instance.node not in ("", *_hosts(session)):
            raise Problem(
                f"services.keystone: it also runs on {instance.node}, so nothing was changed. "
                "Use the topology that was deployed"
            )


def _hosts(session: Session) -> list[str]:
    return list(session.site.services["keystone"].hosts)


def _key_files(session: Session) -> list[ConfigFile]:
    return list(openstack.key_repository(session.site, "fernet_tokens", session.secrets))
