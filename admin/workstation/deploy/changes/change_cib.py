"""Change the CIB while the cluster serves: properties, constraints, fencing, and the parameters that can be reloaded.

Other parameters change in a :mod:`.rolling_update`, and new resources come with :mod:`.add_services`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from lxml import etree

from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.cluster.rollout import restart_order
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.nodes.survey import is_repository
from quorate.admin.workstation.deploy.steps import Rollback, Step, nothing_to_undo
from quorate.cib.canonical.normalize import normalize
from quorate.cib.plan import history_workarounds
from quorate.cib.plan.diff import differences
from quorate.lib.cluster.parallel import call_each

_SHOWN_CHANGES = 12


def release_hold(context: Context, live: LiveState | None) -> Iterator[Step]:
    """Remove the constraint with which an interrupted run has stopped instances.

    If the cluster is down, its CIB cannot be read, and is assumed to have the constraint.
    """
    pacemaker = context.session.pacemaker
    if context.session.members and (live is None or objects.has_hold(live.cib)):
        yield Step(
            "Start any instance that an interrupted run has stopped",
            pacemaker.release,
            is_done=lambda: not objects.has_hold(pacemaker.cib()),
            undo=nothing_to_undo,
        )


def prepare_reloads(context: Context, live: LiveState) -> Iterator[Step]:
    """Restart, one node at a time, the instances that the new CIB would otherwise restart together.

    See :mod:`quorate.cib.plan.history_workarounds`.
    """
    if not (context.diff.cib and history_workarounds.probe_records_recur(live.cib)):
        return
    session = context.session
    changed = _resources_with_new_parameters(context, live.cib)

    def affected() -> dict[str, list[str]]:
        by_node: dict[str, list[str]] = {}
        for resource, node in history_workarounds.probe_records(session.pacemaker.cib()):
            if resource in changed:
                by_node.setdefault(node, []).append(resource)
        return by_node

    def restart() -> None:
        by_node = affected()
        nodes = [node for node in session.cluster.nodes if node in by_node]
        for node in restart_order(session.pacemaker.status(), nodes):
            session.rollout.restart(node, sorted(by_node[node]))

    if changed:
        description = f"Restart, in turn, any instance of {', '.join(sorted(changed))} that Pacemaker would not reload"
        yield Step(description, restart, is_done=lambda: not affected(), undo=nothing_to_undo)


def _resources_with_new_parameters(context: Context, live: etree._Element) -> set[str]:
    changes = differences(normalize(live), normalize(context.cib.current_stage(live)))
    devices = {device.name for device in context.session.cluster.topology.fencing}
    return {change.subject for change in changes if change.kind == "parameter"} - devices


def load(context: Context) -> Iterator[Step]:
    """Load the changes to the existing resources, and roll them back if they harm a service."""

    def apply() -> None:
        context.cib.take_checkpoint()
        call_each(partial(_install_unused_files, context), context.diff.running)
        context.cib.load_without_new_resources()

    if context.diff.cib:
        details = abridged(context.diff.cib)
        yield Step("Change the CIB", apply, details=details, undo=context.cib.restore, rollback=Rollback("the CIB"))


def _install_unused_files(context: Context, node: NodeDiff) -> None:
    """Install the files that the new CIB needs at once, and that no running service on *node* reads.

    These are the new files that a resource parameter names, and the files of a service that moves to this node.
    """
    session = context.session
    wanted = context.cib.wanted
    values = set(wanted.xpath("configuration/resources//instance_attributes/nvpair/@value"))
    paths = values.intersection(node.files) - session.facts[node.name].files.keys()
    active = {instance.resource for instance in session.pacemaker.status().instances if instance.node == node.name}
    arriving = {name for name in node.restarts if objects.primitive_of(wanted, name) not in {"", *active}}
    arriving.difference_update(context.diff.new_services)
    for file in context.files.changing(node):
        readers = ("keystone",) if is_repository(file) else file.read_by
        if readers and arriving.issuperset(readers) and markers.PASSWORDS not in node.pending:
            paths.add(file.key_store or file.path)
    if paths:
        early = NodeDiff(node.name, files=tuple(paths), restarts=frozenset(arriving), replaces_keys=node.replaces_keys)
        context.files.install(early)


def load_for_members(context: Context) -> Iterator[Step]:
    """Load the CIB after nodes have joined or left. A node can get its attributes only after it has joined."""
    if context.diff.stopped or context.diff.leaving:
        yield Step("Load the CIB for these members, without new resources", context.cib.load_without_new_resources)


def abridged(changes: Sequence[str]) -> list[str]:
    """Return the first few of the CIB's *changes*, and a line with the number of the remaining changes."""
    lines = list(changes[:_SHOWN_CHANGES])
    if len(changes) > _SHOWN_CHANGES:
        lines.append(f"and {len(changes) - _SHOWN_CHANGES} more")
    return lines
