"""Give a running Corosync new options or a new nodelist. Other changes to Corosync need an :mod:`.outage`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.steps import Rollback, Step
from quorate.admin.workstation.nodeconfig.corosync import CONFIGURATION
from quorate.lib.cluster.parallel import call_each


def steps(context: Context) -> Iterator[Step]:
    """Replace corosync.conf on all running nodes together, and reload it."""
    if not context.diff.reloads_corosync:
        return
    session = context.session
    description = f"Replace {CONFIGURATION}, and reload Corosync"

    def reload() -> None:
        call_each(lambda node: context.files.install(NodeDiff(node, files=(CONFIGURATION,))), session.running)
        session.pacemaker.run("corosync-cfgtool", "-R")
        markers.remove(session.cluster, session.cluster.nodes, [markers.RESTART + "corosync"])

    def restore(node: str) -> None:
        context.files.restore(NodeDiff(node, files=(CONFIGURATION,), restarts=frozenset({"corosync"})))
        # Reload Corosync on each node directly: Pacemaker may not answer, and the nodes may have lost contact.
        session.cluster.exec(node, ["corosync-cfgtool", "-R"])

    if context.diff.adding:
        # This step has no rollback, because only the nodelist changes. The next step starts the new nodes, and shows
        # whether the nodelist works.
        yield Step(description, reload)
    else:
        undo = partial(session.pacemaker.retry_on_each, session.running, "to get its files back", restore)
        yield Step(description, reload, undo=undo, rollback=Rollback("corosync.conf"))
