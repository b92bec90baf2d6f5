"""Bring nodes into the cluster: those of a new cluster, an added or replaced node, and one that was stopped."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster import stack
from quorate.admin.workstation.deploy.cluster.pacemaker import failed_starts, starts_to_retry
from quorate.admin.workstation.deploy.compare import preflight
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff, names_of
from quorate.admin.workstation.deploy.nodes import machines, markers
from quorate.admin.workstation.deploy.steps import Step, nothing_to_undo
from quorate.lib.cluster.parallel import call_each


def stop_standalone_services(context: Context) -> Iterator[Step]:
    """Stop the services that Debian's packages have started on the new machines."""
    session = context.session
    nodes = [node for node in context.diff.nodes if node.is_new]

    def prepare(node: NodeDiff) -> None:
        # A node that joins a running cluster must not bring a CIB of its own.
        deadtime = "" if session.members else dict(session.cluster.topology.options).get("dc-deadtime", "")
        machines.prepare(session.cluster, node.name, projects.units(session.site, node.name), deadtime)

    if nodes:
        yield Step(f"Stop and disable the standalone services on {names_of(nodes)}", lambda: call_each(prepare, nodes))


def configure(context: Context) -> Iterator[Step]:
    """Install all files on the stopped nodes, and run the doctor there."""
    session = context.session
    nodes = context.diff.stopped

    def examine() -> None:
        blocked = partial(preflight.blocked_nodes, session.cluster, session.running)
        session.pacemaker.wait("the sentinels to stop blocking a lost node", blocked)
        for warning in preflight.examine_nodes(session.cluster, [node.name for node in nodes]):
            session.progress.note(warning)

    if nodes:
        yield Step(f"Install the configuration on {names_of(nodes)}", lambda: call_each(context.files.install, nodes))
        yield Step(f"Run the doctor on {names_of(nodes)}", examine, undo=nothing_to_undo)


def create_proxy_accounts(context: Context) -> Iterator[Step]:
    """Create the account that the HAProxy of each added node needs for its health check of the database."""
    if context.diff.adding:
        create = partial(context.session.accounts.create, context.files.rendered)
        yield Step(f"Create the accounts for {', '.join(context.diff.adding)}", create)


def start(context: Context) -> Iterator[Step]:
    """Start the stopped nodes, unless a restart of Corosync starts all nodes anyway."""
    diff = context.diff

    def apply() -> None:
        if diff.is_pending(markers.STOP_EVERYWHERE + "corosync"):
            # Stop both daemons first, because the interrupted run may have stopped Pacemaker and left Corosync running.
            stack.stop(context.session.cluster, diff.stopped)
        stack.start(context.session.pacemaker, diff.stopped)

    if diff.stopped and not diff.restarts_corosync:
        yield Step(f"Start Corosync and Pacemaker on {names_of(diff.stopped)}", apply)


def retry_failed_starts(context: Context) -> Iterator[Step]:
    """Clean up the failed starts from before this run, because the operator may have corrected their cause."""
    pacemaker = context.session.pacemaker
    has_failed_starts = context.live is not None and failed_starts(context.live.status)
    if has_failed_starts or context.diff.is_pending(markers.RUN):
        yield Step(
            "Retry any start that has failed before this run",
            pacemaker.clean_up,
            details=["A member that the sentinels have banned stays out until its ban ends."],
            is_done=lambda: not starts_to_retry(pacemaker.status()),
            undo=nothing_to_undo,
        )


def wait_for_services(context: Context) -> Iterator[Step]:
    """Wait until the nodes that have joined run the services that the cluster had before."""
    pacemaker = context.session.pacemaker
    nodes = context.diff.stopped

    def wait() -> None:
        resources = context.cib.services_among(objects.primitives(pacemaker.cib()))
        if resources:
            for node in nodes:
                pacemaker.wait_started(resources, node.name)

    if nodes and context.session.members:
        yield Step(f"Wait for the services on {names_of(nodes)}", wait, undo=nothing_to_undo)
