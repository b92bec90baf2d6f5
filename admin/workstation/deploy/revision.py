"""The identity and the revision of a site, as its directory and its nodes record them. There is no I/O here.

The prior art is the lineage and the serial of Terraform's state. A serial alone cannot tell two copies apart that
have each made one change, so every revision also has a random id.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection, Sequence
from typing import Annotated

import msgspec

_MAX_REVISION = 10**12
_Id = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{12}\Z")]
_Number = Annotated[int, msgspec.Meta(ge=1, le=_MAX_REVISION)]


class NodeRecord(msgspec.Struct, frozen=True):
    """A node's record in /var/lib/quorate-site.json: its *site*, and the last revision that has reached the node."""

    site: _Id
    revision: _Number
    revision_id: _Id


class SiteRecord(msgspec.Struct, frozen=True):
    """A site directory's record of its identity and its revisions.

    Attributes:
        site: The site's random id, which never changes.
        revision: How many changes have begun.
        addresses: The addresses of the site's nodes, as of the last change.
        history: The ids of its revisions, with the newest last.
        agents: The digests of the agents that have been deployed from it, with the newest last.
    """

    site: _Id
    revision: _Number
    addresses: tuple[str, ...]
    history: Annotated[tuple[_Id, ...], msgspec.Meta(min_length=1)]
    agents: tuple[str, ...] = ()

    def for_nodes(self) -> NodeRecord:
        """Return what each node records about this revision."""
        return NodeRecord(self.site, self.revision, self.history[-1])


def next_revision(
    current: SiteRecord | None, nodes: Collection[NodeRecord], addresses: Collection[str], agents: Sequence[str]
) -> SiteRecord:
    """Return the next revision, which is later than the *current* one and than any that the *nodes* record."""
    history = current.history if current else ()
    adopted = [record for record in nodes if record.revision_id not in history]
    earlier = [*adopted, current.for_nodes()] if current else adopted
    return SiteRecord(
        site=earlier[0].site if earlier else secrets.token_hex(6),
        revision=min(max((record.revision for record in earlier), default=0) + 1, _MAX_REVISION),
        addresses=tuple(sorted(addresses)),
        history=tuple(dict.fromkeys([*history, *(record.revision_id for record in adopted), secrets.token_hex(6)])),
        agents=tuple(agents),
    )
