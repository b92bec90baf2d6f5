"""Order a rolling update that may switch NDB's clients between durable and replicated commits.

Invariant: no service uses durable commits while a data node has the long interval between global checkpoints. Each such
commit would wait for 3 s.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.steps import Step
from quorate.admin.workstation.nodeconfig.database import DURABLE_COMMIT
from quorate.cib.topology.model import SENTINEL, NdbCommits

_READ_CONFIG_INI = frozenset({"ndb-mgmd", "ndb-data"})


def create_procedures(context: Context) -> Iterator[Step]:
    """Create the procedures for replicated commits, which a durable cluster may lack, before a service calls them."""
    is_replicated = context.session.cluster.topology.config.ndb_commits == NdbCommits.REPLICATED
    if is_replicated and any(DURABLE_COMMIT in node.files for node in context.diff.running):
        create = partial(context.session.accounts.create, context.files.rendered)
        yield Step("Create the missing commit procedures and accounts", create)


def rounds(context: Context) -> list[Sequence[NodeDiff]]:
    """Split the updates of the running nodes into rounds. If NDB and its clients both change, there are two rounds."""
    site = context.session.site
    nodes = context.diff.running
    clients = {service.name for service in site.services.values() if service.databases}
    changes_ndb = any("ndb-mgmd" in node.new_parameters for node in nodes)
    if not changes_ndb or not any(node.restarts & clients for node in nodes):
        return [nodes]
    ndb = [_ndb_part(node) for node in nodes]
    others = [_other_part(context, node) for node in nodes]
    return [ndb, others] if site.topology.config.ndb_commits == NdbCommits.DURABLE else [others, ndb]


def _ndb_part(node: NodeDiff) -> NodeDiff:
    return NodeDiff(
        node.name,
        is_running=True,
        # Restart the sentinel in this round too, because each update removes the marker of the sentinel's pending
        # restart.
        restarts=node.restarts & {*_READ_CONFIG_INI, SENTINEL},
        new_parameters=node.new_parameters & _READ_CONFIG_INI,
    )


def _other_part(context: Context, node: NodeDiff) -> NodeDiff:
    """Return the update of *node* without NDB's restart for a new config.ini.

    This update installs all files, so NDB still restarts in it if NDB gets a new certificate.
    """
    readers = {name for file in context.files.changing(node) for name in file.read_by}
    return replace(
        node,
        restarts=node.restarts - (_READ_CONFIG_INI - readers),
        new_parameters=node.new_parameters - _READ_CONFIG_INI,
    )
