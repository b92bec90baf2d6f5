"""List a cluster's health problems, from Pacemaker's status. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.lib.cluster.crm_mon import PROMOTED, ClusterStatus, NodeState


def membership_problems(status: ClusterStatus, nodes: Iterable[str]) -> tuple[str, ...]:
    """Return a message for each of *nodes* that cannot run resources, for a missing DC, and for lost quorum."""
    states = {state.name: state for state in status.nodes}
    problems = [f"node {name} is {problem}" for name in nodes if (problem := _node_problem(states.get(name)))]
    problems += [] if status.dc else ["no DC"]
    problems += [] if status.quorate else ["no quorum"]
    return tuple(problems)


def health_problems(status: ClusterStatus, nodes: Iterable[str], clones: Mapping[str, int]) -> tuple[str, ...]:
    """Return one message per health problem.

    A healthy cluster has a DC and quorum, all *nodes* online, every clone on each node or at its clone-max, and all
    other resources active. *clones* maps clone ids to their promoted-max (0 if not promotable).
    """
    wanted = tuple(nodes)
    problems = list(membership_problems(status, wanted))
    for clone, promoted in clones.items():
        instances = [instance for instance in status.instances if instance.clone == clone]
        running = {instance.node: instance.role for instance in instances if instance.healthy}
        # crm_mon lists as many instances as clone-max allows, including the stopped ones.
        is_complete = bool(instances) and all(instance.healthy for instance in instances)
        absent = [name for name in wanted if name not in running]
        if absent and not is_complete:
            problems.append(f"{clone} is not Started on {', '.join(absent)}")
        promoted_count = sum(running.get(name) == PROMOTED for name in wanted)
        if promoted_count < min(promoted, len(wanted)):
            problems.append(f"{clone} is {PROMOTED} on {promoted_count} of {min(promoted, len(wanted))} nodes")
    for instance in status.instances:
        if not instance.clone and not instance.healthy:
            problems.append(f"{instance.resource} is {instance.role}{' (failed)' if instance.failed else ''}")
        elif instance.failed or instance.blocked:
            problems.append(
                f"{instance.resource} is {'blocked' if instance.blocked else 'failed'} on {instance.node or '?'}"
            )
    return tuple(dict.fromkeys(problems))


def _node_problem(state: NodeState | None) -> str:
    if state is None:
        return "unknown to the cluster"
    flags = {
        "unclean": state.unclean,
        "offline": not state.online,
        "pending": state.pending,
        "in standby": state.standby,
        "in maintenance": state.maintenance,
    }
    return next((label for label, is_set in flags.items() if is_set), "")


def clones_of(xml: str | bytes) -> dict[str, int]:
    """Map each clone id in a CIB or resources section to its promoted-max (0 if not promotable)."""
    root = parse_xml(xml)
    return {clone.get("id") or "": _promoted_max(clone) for clone in root.iterfind(".//clone")}


def _promoted_max(clone: etree._Element) -> int:
    pairs = clone.iterfind("meta_attributes/nvpair")
    meta = {pair.get("name", ""): pair.get("value", "") for pair in pairs}
    if meta.get("promotable", "").lower() not in ("true", "on", "yes", "y", "1"):
        return 0
    # Pacemaker still accepts the legacy name master-max. The default is 1.
    promoted_max = meta.get("promoted-max") or meta.get("master-max") or "1"
    return int(promoted_max) if promoted_max.isdigit() else 1
