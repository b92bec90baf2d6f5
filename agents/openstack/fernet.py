"""Compare Keystone's Fernet keys between nodes, through digests in a private node attribute.

A node issues tokens with its primary key, which has the highest index, and accepts those of all its keys. A rotation
keeps the nodes compatible, because the next primary key is distributed in advance as key 0. See
https://docs.openstack.org/keystone/latest/admin/fernet-token-faq.html.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from quorate.agents.openstack import oslo_config

if TYPE_CHECKING:
    from quorate.lib.system.host import Files


DEFAULT_REPOSITORY = "/etc/keystone/fernet-keys"


def repository(files: Files, config: str) -> str:
    """Return the directory of the keys in the file *config*, or "" if it selects other tokens. Raises OSError."""
    options = oslo_config.load(files, config)
    if options.get(("token", "provider"), "fernet") != "fernet":
        return ""
    return options.get(("fernet_tokens", "key_repository"), DEFAULT_REPOSITORY).rstrip("/")


def key_digests(files: Files, config: str) -> list[str]:
    """Return a short digest of each key that the file *config* refers to, primary key first. Raises OSError."""
    path = repository(files, config)
    if not path:
        return []
    indexes = sorted(filter(str.isdecimal, files.listdir(path)), key=int, reverse=True)
    keys = (files.read_secret(f"{path}/{index}").strip() for index in indexes)
    return [hashlib.sha256(key).hexdigest()[:8] for key in keys if key]


def compatible_nodes(node: str, digests: Mapping[str, Sequence[str]]) -> set[str]:
    """Return the nodes, including *node*, that accept its tokens and whose tokens it accepts."""
    own = digests[node]
    return {other for other, keys in digests.items() if own[0] in keys and keys[0] in own}


def is_outvoted(node: str, digests: Mapping[str, Sequence[str]]) -> bool:
    """Return whether a majority of the nodes in *digests* work together, and *node* is not part of any majority."""
    majorities = [name for name in digests if 2 * len(compatible_nodes(name, digests)) > len(digests)]
    return bool(majorities) and node not in majorities
