"""Decide which keys Keystone's repositories must have. There is no I/O here.

A repository maps indexes to keys. Index 0 is the staged key, and the highest is the primary, with which Keystone
encrypts. See https://docs.openstack.org/keystone/latest/admin/fernet-token-faq.html.

Invariants:
    The keys that a majority of the nodes has are the keys in use. They may be followed only by one rotation of exactly
    those keys.
    A single node can add the keys of such a rotation. It can never remove or replace a key that is in use.
    If two versions cannot both be kept, nothing is chosen.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate.lib.errors import Problem

FERNET_KEYS = "fernet-keys"
STAGED = "0"
Repository = Mapping[str, bytes]


def repository(secrets: Mapping[str, bytes], name: str) -> dict[str, bytes]:
    """Return the keys of Keystone's key repository *name* by index, from the *secrets* of a site."""
    return {path.partition("/")[2]: key.strip() for path, key in secrets.items() if path.startswith(f"{name}/")}


def with_repository(secrets: Mapping[str, bytes], name: str, keys: Repository) -> dict[str, bytes]:
    """Return the *secrets* of a site with *keys* as their repository *name*."""
    others = {path: value for path, value in secrets.items() if not path.startswith(f"{name}/")}
    return others | {f"{name}/{index}": key for index, key in keys.items()}


def choose(name: str, own: Repository, nodes: Mapping[str, Repository]) -> dict[str, bytes]:
    """Return the version of the repository *name* that the site and all nodes must get.

    *own* is the site directory's repository, and *nodes* has the repository of each member that runs Keystone. Any of
    them may be empty.
    Raises Problem if one of them has keys that neither precede nor follow those in use.
    """
    in_use = _in_use(own, nodes)
    chosen = dict(in_use)
    if _is_same_rotation(own, in_use) or _follows(own, in_use):
        # Only the site directory knows when an old Fernet key has expired, so a key that it has removed stays removed.
        chosen = dict(own) if name == FERNET_KEYS else {**in_use, **own}
    elif not _precedes(own, in_use):
        raise Problem(
            f"secrets/{name} in the site directory does not continue the keys that the nodes use, so nothing was "
            "changed. Move that directory out of the site, and the next run takes the keys from the nodes"
        )
    for node, keys in nodes.items():
        if _primary(chosen) == _primary(in_use) and _follows(keys, in_use):
            chosen |= {STAGED: keys[STAGED], str(_primary(keys)): in_use[STAGED]}
        elif keys and not (_precedes(keys, chosen) and _agree(keys, in_use)):
            raise Problem(
                f"the {name} on {node} were created or rotated separately from those in use, so nothing was changed. "
                f"Move that directory away on {node}, and run `quorate deploy`. If {node} has the right keys, copy "
                "them to the other nodes instead"
            )
    return chosen


def _in_use(own: Repository, nodes: Mapping[str, Repository]) -> Repository:
    """Return the repository that a majority of the *nodes* has.

    Without a majority, prefer the site's *own* repository, because its rotation may have reached half of the nodes.
    """
    versions = [keys for keys in nodes.values() if keys]
    for keys in versions:
        if 2 * versions.count(keys) > len(nodes):
            return keys
    return own or min(versions, key=_primary, default={})


def _primary(keys: Repository) -> int:
    return max(map(int, keys), default=-1)


def _agree(first: Repository, second: Repository) -> bool:
    return all(first[index] == second[index] for index in first.keys() & second.keys() - {STAGED})


def _is_same_rotation(first: Repository, second: Repository) -> bool:
    return _primary(first) == _primary(second) and first.get(STAGED) == second.get(STAGED) and _agree(first, second)


def _follows(new: Repository, old: Repository) -> bool:
    """Return whether one rotation leads from *old* to *new*."""
    if STAGED not in new or STAGED not in old or _primary(new) != _primary(old) + 1:
        return False
    return new[str(_primary(new))] == old[STAGED] and _agree(new, old)


def _precedes(old: Repository, new: Repository) -> bool:
    """Return whether *new* can replace *old*. The staged keys may differ, because nothing is encrypted with them."""
    return _primary(old) <= _primary(new) and _agree(old, new)
