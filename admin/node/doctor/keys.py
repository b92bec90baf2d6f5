"""The check that all nodes have the same keys. Only digests with this run's salt leave a node."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from quorate.admin.node.doctor.model import Check, Finding, Severity, disagreements
from quorate.admin.node.doctor.node import COROSYNC_CONF, HORIZON, Node
from quorate.admin.node.doctor.resources import REMOTE
from quorate.agents.openstack import horizon_settings, oslo_config
from quorate.agents.openstack.python_settings import KeyFile

if TYPE_CHECKING:
    from quorate.lib.system.host import Files

_ABSENT = ""
_HORIZON_KEY = "Horizon's SECRET_KEY"
_REPOSITORIES = {"fernet_tokens": "fernet-keys", "credential": "credential-keys"}
_PACEMAKER_KEY = "/etc/pacemaker/authkey"
_COPY = "copy it from {} with its owner and mode"
# For each key: what fails if the key differs between the nodes, and how to fix that.
_EFFECTS = {
    "Corosync's authkey": ("the nodes cannot form a cluster", f"{_COPY}, and restart Corosync"),
    "Pacemaker's authkey": ("the cluster cannot connect to remote nodes", _COPY),
    "the Erlang cookie": ("the brokers cannot form a cluster", f"{_COPY}, and restart the broker"),
    "Keystone's fernet-keys": ("tokens may be rejected by other nodes", f"{_COPY}; rotate keys on one node only"),
    "Keystone's credential-keys": ("other nodes cannot decrypt credentials", f"back it up, then {_COPY}"),
    _HORIZON_KEY: ("users are logged out when they reach another node", "use the key of {}, and restart Apache"),
}


def _inspect(node: Node) -> Iterator[Finding]:
    node.facts["keys"] = {}
    yield from _cluster_keys(node)
    yield from _service_keys(node)


def _record(node: Node, name: str, path: str, secret: bytes) -> None:
    node.facts["keys"][name] = {"path": path, "digest": node.fingerprint(secret) if secret else _ABSENT}


def _cluster_keys(node: Node) -> Iterator[Finding]:
    files = node.host.files
    corosync = dict(re.findall(r"^\s*(\w+)\s*:\s*(\S+)", node.read(COROSYNC_CONF), re.MULTILINE))
    if "key" in corosync:
        _record(node, "Corosync's authkey", COROSYNC_CONF, corosync["key"].encode())
    elif corosync.get("secauth") == "on" or corosync.get("crypto_hash", "none") != "none":
        path = corosync.get("keyfile", "/etc/corosync/authkey")
        key = _read(files, path)
        _record(node, "Corosync's authkey", path, key)
        if not key:
            yield Finding(path, f"{path} is missing, so Corosync cannot start", "copy it from another node")
    if node.is_remote or any(resource.agent == REMOTE for resource in node.resources):
        _record(node, "Pacemaker's authkey", _PACEMAKER_KEY, _read(files, _PACEMAKER_KEY))


def _service_keys(node: Node) -> Iterator[Finding]:
    files = node.host.files
    for service in node.services("rabbitmq"):
        path = f"{service.get('home')}/.erlang.cookie"
        _record(node, "the Erlang cookie", path, _read(files, path).strip())
        if files.exists(path) and files.mode(path) & 0o077:
            # chmod must not run as root, because the directory's owner could replace the file with a symbolic link.
            fix = f"runuser -u {service.get('user')} -- chmod 400 {path}"
            yield Finding(path, f"other users can access {path}, so Erlang refuses to start", fix)
    for service in node.services("keystone"):
        if files.exists(service.get("config")):
            options = oslo_config.load(files, service.get("config"))
            for section, name in _REPOSITORIES.items():
                path = options.get((section, "key_repository"), f"/etc/keystone/{name}").rstrip("/")
                _record_repository(node, f"Keystone's {name}", path)
    if node.services("dashboard") and files.exists(HORIZON):
        path, secret = horizon_key(files)
        if secret is None:
            fix = "compare it yourself, or assign a string"
            yield Finding(path, f"{path} computes SECRET_KEY, so it cannot be compared", fix, Severity.UNKNOWN)
        else:
            _record(node, _HORIZON_KEY, path, secret)


def _read(files: Files, path: str) -> bytes:
    return files.read_secret(path) if files.exists(path) else b""


def _record_repository(node: Node, name: str, path: str) -> None:
    """Record the keys with their indexes, of which the highest is the primary key. Keystone ignores other files."""
    files = node.host.files
    indexes = sorted(filter(str.isdecimal, files.listdir(path))) if files.exists(path) else []
    keys = (b"%s %s\n" % (index.encode(), _read(files, f"{path}/{index}").strip()) for index in indexes)
    _record(node, name, path, b"".join(keys))
    node.facts["keys"][name]["primary"] = max(map(int, indexes), default=-1)


def horizon_key(files: Files) -> tuple[str, bytes | None]:
    """Return the file with Horizon's SECRET_KEY, and the key: empty if there is none, or None if code computes it."""
    settings = horizon_settings.read(files)
    if "SECRET_KEY" not in settings.values:
        return HORIZON, b""
    key = settings.values["SECRET_KEY"]
    if isinstance(key, KeyFile):
        return key.path, _read(files, key.path)
    return settings.paths["SECRET_KEY"], key.encode() if isinstance(key, str) else None


def _source(name: str, candidates: Sequence[str], facts: Mapping[str, Any]) -> tuple[str, str]:
    """Return the node whose key *name* the others should get, and the text with which the fix begins.

    *candidates* has one node for each version of the key, the most common first. For Keystone's repositories the
    majority does not count: a rotation begins on one node, and older keys would invalidate the tokens that this node
    has issued since.
    """
    if not name.endswith(tuple(_REPOSITORIES.values())):
        return candidates[0], ""
    highest = max(facts[node][name]["primary"] for node in candidates)
    source, *rivals = (node for node in candidates if facts[node][name]["primary"] == highest)
    if rivals:
        tie = f"the keys of {source} and {', '.join(rivals)} have the same highest index, so neither is newer"
        return source, f"{tie}. If those of {source} are the ones in use, "
    return source, f"{source} has the newest keys. Run `quorate deploy`, which distributes them, or "


def _compare(facts: Mapping[str, Any]) -> Iterator[Finding]:
    digests = {node: {name: key["digest"] for name, key in keys.items()} for node, keys in facts.items()}
    for name, groups in disagreements(digests):
        absent = groups.pop(_ABSENT, [])
        source, reason = _source(name, [nodes[0] for nodes in groups.values()], facts)
        path = facts[source][name]["path"]
        (effect, fix) = _EFFECTS[name]
        sides = " | ".join(", ".join(nodes) for nodes in groups.values())
        states = []
        if len(groups) > 1:
            states.append(f"differs between nodes ({sides})")
        if absent:
            states.append(f"is missing on {', '.join(absent)}")
        yield Finding(path, f"{name} in {path} {' and '.join(states)}, so {effect}", reason + fix.format(source))
    # A node generates its own Erlang cookie and Horizon key when the service first starts.
    for name in ("the Erlang cookie", _HORIZON_KEY):
        keys = [node_facts[name] for node_facts in facts.values() if name in node_facts]
        if len(keys) > 1 and all(key["digest"] == _ABSENT for key in keys):
            fix = "install the output of 'quorate config render', or the same random key on all nodes"
            yield Finding(keys[0]["path"], f"no node has {name}, so each would generate its own", fix)


KEYS = Check("keys", _inspect, _compare)
