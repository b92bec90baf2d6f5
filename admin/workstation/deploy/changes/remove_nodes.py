"""Remove the nodes of ``--remove-node``.

Between :func:`stop` and :func:`forget`, other steps remove the nodes from the CIB and from corosync.conf.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.steps import Step


def stop(context: Context) -> Iterator[Step]:
    """Yield the steps that stop the leaving nodes, and delete the database accounts of their proxies.

    These steps need the nodes' names, which are lost once Pacemaker has removed the nodes.
    """
    session = context.session
    leaving = context.diff.leaving
    if not leaving:
        return
    if any(service.project == "nova" for service in session.site.services.values()):
        yield Step("Make Nova's cells follow its configuration", session.schemas.update_cells)
    for name in leaving:
        remove = partial(session.rollout.remove, name)
        yield Step(f"Remove {name} from the cluster", remove, details=["Its data stays on its disks."])
    nodelists = [facts.corosync.nodes for facts in session.members.values()]
    addresses = {nodes[name].addresses[0] for nodes in nodelists for name in leaving if name in nodes}
    unused = sorted(addresses - {node.address for node in session.site.topology.nodes})
    # Skip the deletion during an outage, because an interrupted run may have stopped the database.
    if unused and not context.diff.outages:
        yield Step(f"Delete the accounts for {', '.join(leaving)}", partial(session.accounts.remove_proxies, unused))


def forget(context: Context) -> Iterator[Step]:
    """Delete the nodes from Pacemaker, after Corosync has got its new nodelist."""
    for name in context.diff.leaving:
        yield Step(f"Make Pacemaker forget {name}", partial(context.session.pacemaker.forget, name))
