"""Add the missing resources to the CIB in three stages: the back ends, Keystone, and Keystone's clients.

The CIB of a cluster that is down cannot be read. The plan then has all stages, and each stage checks whether it is
already done when it runs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from enum import Enum, auto
from functools import partial

from lxml import etree

from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff, names_of
from quorate.admin.workstation.deploy.nodes import machines, markers
from quorate.admin.workstation.deploy.services.keystone import catalog_details
from quorate.admin.workstation.deploy.steps import Step, nothing_to_undo
from quorate.admin.workstation.nodeconfig.database import ACCOUNTS, DURABLE_COMMIT
from quorate.lib.cluster.parallel import call_each

_KEYSTONE_TIMEOUT = 120.0


class _Stage(Enum):
    BACK_ENDS = auto()
    KEYSTONE = auto()
    CLIENTS = auto()


def stop_standalone_units(context: Context) -> Iterator[Step]:
    """Stop the units of new APIs and daemons that were already installed.

    Otherwise Pacemaker would adopt processes that have read the old configuration files.
    """
    services = context.session.site.services.values()

    def units(node: NodeDiff) -> list[str]:
        names = node.restarts.intersection(context.diff.new_services)
        new = [service for service in services if service.name in names and (service.project or service.is_http)]
        in_use = {service.parameters["unit"] for service in services if service.name not in names}
        return sorted({service.parameters["unit"] for service in new} - in_use)

    def stop(node: NodeDiff) -> None:
        machines.systemctl(context.session.cluster, node.name, "disable", "--now", *units(node))

    nodes = [node for node in context.diff.running if units(node)]
    if nodes:
        yield Step(f"Stop and disable the new services' units on {names_of(nodes)}", lambda: call_each(stop, nodes))


def steps(context: Context) -> Iterator[Step]:
    """Start the new resources, and create the databases, accounts and endpoints that any service lacks."""
    session = context.session
    expected = _expected_cib(context)
    back_ends = _additions(context, expected, _Stage.BACK_ENDS)
    up_to_keystone = _additions(context, expected, _Stage.KEYSTONE)
    everything = _additions(context, expected, _Stage.CLIENTS)

    yield from _add(context, _Stage.BACK_ENDS, back_ends)
    yield Step("Wait until the services have started", partial(_wait_started, context), undo=nothing_to_undo)
    if context.cib.missing_services(expected) or _may_lack_accounts(context):
        create = partial(session.accounts.create, context.files.rendered)
        yield Step("Create the missing databases and accounts", create)
    yield from _create_schemas(context, expected)
    yield from _add(context, _Stage.KEYSTONE, [name for name in up_to_keystone if name not in back_ends])
    if context.cib.has_service("keystone"):
        register = partial(session.keystone.register, applies=True)
        yield Step(
            "Register any missing user or endpoint in Keystone",
            lambda: session.pacemaker.retry("Keystone to answer", register, _KEYSTONE_TIMEOUT),
            details=[] if context.diff.moves_from else catalog_details(context.diff.catalog),
        )
    yield from _add(context, _Stage.CLIENTS, [name for name in everything if name not in up_to_keystone])


def _expected_cib(context: Context) -> etree._Element | None:
    """Return the CIB as it will be after the plan's earlier steps, or None if the CIB is empty or unknown."""
    if context.live is None:
        return None
    live = context.live.cib
    missing = context.cib.missing_resources(live)
    return context.cib.current_stage(live, missing) if missing else live


def _add(context: Context, stage: _Stage, expected: Collection[str]) -> Iterator[Step]:
    pacemaker = context.session.pacemaker

    def add() -> None:
        context.cib.load(_postponed(context, pacemaker.cib(), stage))
        # Do not wait for the back ends here, because every plan has a separate step for that.
        if stage is not _Stage.BACK_ENDS:
            _wait_started(context)

    if expected:
        description = f"Start {', '.join(expected)}"
        yield Step(description, add, is_done=lambda: not _additions(context, pacemaker.cib(), stage))


def _postponed(context: Context, live: etree._Element | None, stage: _Stage) -> set[str]:
    """Return the ids of the top-level resources that the CIB *live* lacks, and that come after *stage*."""
    site = context.session.site
    new = [site.services[name] for name in context.cib.missing_services(live)]
    later = {service.name for service in new if service.project or service.is_http}
    if stage is _Stage.KEYSTONE:
        later.discard("keystone")
    if stage is _Stage.CLIENTS or not later:
        return set()
    tops = objects.primitives(context.cib.wanted)
    postponed = {tops[objects.primitive_of(context.cib.wanted, name)] for name in later}
    # Postpone the DNS aliases too: an alias has no address to publish until its service runs.
    postponed |= {resource.top_id for resource in site.topology.resources if resource.alias_of}
    return postponed & context.cib.missing_resources(live)


def _additions(context: Context, live: etree._Element | None, stage: _Stage) -> list[str]:
    """Return the ids of the primitives that the CIB *live* lacks, and that it has after *stage*."""
    added = context.cib.missing_resources(live) - _postponed(context, live, stage)
    return [name for name, top in objects.primitives(context.cib.wanted).items() if top in added]


def _wait_started(context: Context) -> None:
    """Wait until Pacemaker has started those services of the topology that are in the CIB."""
    pacemaker = context.session.pacemaker
    pacemaker.wait_started(context.cib.services_among(objects.primitives(pacemaker.cib())))


def _may_lack_accounts(context: Context) -> bool:
    diff = context.diff
    # A change of the catalog counts too: if Keystone lacks a user, such as the hypervisors' user, the broker also lacks
    # that user.
    if diff.adding or diff.catalog or diff.is_pending(markers.RUN):
        return True
    return any(ACCOUNTS in node.files or DURABLE_COMMIT in node.files or node.prepares_ndb for node in diff.nodes)


def _create_schemas(context: Context, expected: etree._Element | None) -> Iterator[Step]:
    session = context.session

    def new_projects(live: etree._Element | None) -> list[str]:
        missing = context.cib.missing_services(live)
        services = [service for service in session.site.services.values() if context.cib.has_service(service.name)]
        clients = [service for service in services if service.databases]
        in_use = {service.project for service in clients if service.name not in missing}
        # A service that the topology declares can add tables to a database that is in use.
        extended = {
            service.project
            for service in clients
            if service.name in missing and service.agent.generic_type and service.agent.migrations
        }
        return sorted(({service.project for service in clients} - in_use) | extended)

    if session.site.database and new_projects(expected):
        yield Step(
            f"Create the missing schemas of {', '.join(new_projects(expected))}",
            lambda: session.schemas.create(new_projects(session.pacemaker.cib())),
            is_done=lambda: not new_projects(session.pacemaker.cib()),
        )
