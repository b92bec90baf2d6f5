"""Install Debian's packages, this version's agents and MySQL Cluster. This is also how Quorate is upgraded."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from quorate.admin.installer import deb
from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster.baseline import Baseline
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import NodeDiff, names_of
from quorate.admin.workstation.deploy.nodes import machines, markers
from quorate.admin.workstation.deploy.steps import Step, grouped, nothing_to_undo
from quorate.cib.topology.model import SENTINEL
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed


@dataclass
class AgentsPackage:
    """Holds the .deb file of quorate-agents. The step of :func:`build` sets *content*."""

    content: bytes = b""


def build(context: Context, package: AgentsPackage) -> Iterator[Step]:
    """Build the *package* on the workstation, if a node needs it."""

    def apply() -> None:
        _, package.content = deb.build(deb.sources())

    if any(node.needs_agents for node in context.diff.nodes):
        yield Step("Build the package quorate-agents", apply, undo=nothing_to_undo)


def install(context: Context, package: AgentsPackage) -> Iterator[Step]:
    """Install the missing packages. Debian's packages come first, because the agents need their libraries."""
    session = context.session
    diff = context.diff

    def install_on(node: NodeDiff) -> None:
        agents = package.content if node.needs_agents else b""
        units = projects.units(session.site, node.name)
        machines.install_packages(session.cluster, node.name, node.packages, agents, units)

    # Upgrade the running nodes one at a time. The next monitor already runs the new agents, so the agents must work on
    # one node before the next node gets them.
    in_turn = [node for node in reversed(diff.running) if node.needs_agents]
    together = [node for node in diff.nodes if (node.packages or node.needs_agents) and node not in in_turn]
    if together:
        yield Step(
            f"Install packages on {names_of(together)} (the output is in {machines.LOG} there)",
            lambda: call_each(install_on, together),
            details=_package_lists(together),
        )
    yield from _upgrade_agents(context, in_turn, install_on)
    yield from _set_up_ndb(context)


def _package_lists(nodes: Sequence[NodeDiff]) -> list[str]:
    lists = grouped((node.name, ", ".join(node.packages)) for node in nodes)
    lines = [f"Install on {names}: {packages}." for packages, names in lists.items()]
    if names := names_of(node for node in nodes if node.needs_agents):
        lines.append(f"Install this version of quorate-agents on {names}.")
    return lines


def _upgrade_agents(
    context: Context, nodes: Sequence[NodeDiff], install_on: Callable[[NodeDiff], None]
) -> Iterator[Step]:
    """Upgrade the agents on one node at a time. After each node, the services must work as before the upgrade."""
    baseline: Baseline | None = None

    def upgrade(node: NodeDiff) -> None:
        nonlocal baseline
        if baseline is None:
            pacemaker = context.session.running_pacemaker()
            try:
                baseline = Baseline(pacemaker)
            except Failed:
                # The status could not be read, perhaps because the agents are damaged on every node. If all nodes need
                # the new agents, install them on one node and read the status again.
                if len(nodes) < len(context.diff.running):
                    raise
                install_on(node)
                baseline = Baseline(pacemaker)
                return
            _require_upgraded_nodes_to_work(context, baseline)
        install_on(node)
        baseline.require_no_harm()

    for node in nodes:
        details = [f"First install {', '.join(node.packages)}."] if node.packages else []
        yield Step(f"Install this version of quorate-agents on {node.name}", partial(upgrade, node), details=details)


def _require_upgraded_nodes_to_work(context: Context, baseline: Baseline) -> None:
    """Raise Failed if the agents that an earlier run installed have broken a service.

    *baseline* was taken after that run, so a comparison with the baseline would not show the damage.
    """
    for node in context.diff.running:
        if markers.RESTART + SENTINEL in node.pending and not node.needs_agents:
            # Ignore the services that get new files in a later step, because those files may repair them.
            repaired = [objects.primitive_of(context.cib.wanted, name) for name in node.restarts]
            baseline.require_like_peers(node.name, exempt=repaired)


def _set_up_ndb(context: Context) -> Iterator[Step]:
    nodes = [node for node in context.diff.nodes if node.installs_ndb or node.prepares_ndb]
    if not nodes:
        return
    versions = grouped((node.name, node.installs_ndb) for node in nodes)
    details = [f"Install MySQL Cluster {version} from its archive on {names}." for version, names in versions.items()]
    if names := names_of(node for node in nodes if node.prepares_ndb):
        details.append(f"Create MySQL Cluster's account and directories on {names}, and initialise any empty SQL node.")
    description = f"Set up MySQL Cluster on {names_of(nodes)}"
    yield Step(description, lambda: call_each(context.ndb.apply, nodes), details=details)


def correct_defaults(context: Context) -> Iterator[Step]:
    """Correct Debian's unsuitable default settings, both those found earlier and those from the new packages."""
    cluster = context.session.cluster
    corrections = grouped((node.name, ", ".join(node.corrections)) for node in context.diff.nodes)
    if any(node.needs_setup for node in context.diff.nodes):
        yield Step(
            "Correct any default of Debian that keeps a service from starting",
            lambda: call_each(partial(machines.adapt, cluster), cluster.nodes),
            details=[f"Correct on {names}: {paths}." for paths, names in corrections.items()],
        )
