"""Effects on a set of a node's processes. The object is ``node``, or the names of groups with dots between them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers
from quorate.lab.faults.composed.effect import ALL_LINKS, Effect, EffectAction, Guarded, Hit, Scale
from quorate.lab.faults.daemons import PACEMAKER, reset_if_cluster_stack_down
from quorate.lab.guard.cgroups import ExhaustMemory, LimitCpu
from quorate.lab.guard.container import COROSYNC, ProgramSelector
from quorate.lab.guard.mechanism import Mechanism
from quorate.lab.guard.processes import KillProcesses, LimitFiles, StopProcesses
from quorate.lab.healing import healed_by
from quorate.lab.services import COMMAND_LENGTH, service

NODE = "node"
_CPU = Scale("pct", lowest=0.1, highest=100, default=0.5, drawn=(0.1, 0.5, 2))
"""The CPU limit, in percent of one core. The lowest value is the kernel's smallest quota."""
_IDLE_CPU = replace(_CPU, default=0.1, drawn=(0.1,))
"""The CPU shares for nearly idle processes, which the usual CPU shares would not slow down."""
NODE_CPU = replace(_CPU, default=5, drawn=(1, 5, 10, 20))


@dataclass(frozen=True)
class ProcessGroup:
    """The processes of one component.

    A cluster has these processes if *services* is empty, or if the cluster has a clone of one of *services*.
    """

    title: str
    program: ProgramSelector
    services: tuple[str, ...] = ()
    is_idle: bool = False


def _of_services(title: str, *names: str) -> ProcessGroup:
    services = [service(name) for name in names]
    commands = tuple(command for each in services for command in each.commands)
    # The APIs share the name of their program. Apache's main process belongs to root.
    user = services[0].user if services[0].agent.runs_under_uwsgi() else ""
    return ProcessGroup(title, ProgramSelector(commands, user), names)


def _named(*commands: str) -> ProgramSelector:
    return ProgramSelector(tuple(command[:COMMAND_LENGTH] for command in commands))


GROUPS = {
    "database": _of_services("the database", "galera", "ndb-data"),
    "broker": _of_services("the broker", "rabbitmq"),
    "proxy": ProcessGroup("HAProxy", _named("haproxy"), ("haproxy",), is_idle=True),
    "cache": ProcessGroup("memcached", _named("memcached"), ("memcached",), is_idle=True),
    "keystone": _of_services("Keystone", "keystone"),
    "nova": _of_services("Nova's API", "nova-api"),
    "dashboard": replace(_of_services("the dashboard", "dashboard"), is_idle=True),
    "sentinel": ProcessGroup("the sentinel", _named("quorate-sentinel"), ("sentinel",), is_idle=True),
    "pacemaker": ProcessGroup("Pacemaker", _named(*PACEMAKER), is_idle=True),
    COROSYNC: ProcessGroup("Corosync", _named(COROSYNC), is_idle=True),
}


def effects_on_node() -> Iterator[Effect]:
    """Yield the effects on every process except Corosync. They imitate a hung root disk or heavy swapping."""
    occupies = frozenset(GROUPS) - {COROSYNC}
    stop = Guarded(lambda hit: StopProcesses())
    yield Effect(
        name=f"{EffectAction.STOP}-{NODE}",
        clause="everything but the kernel and Corosync hangs",
        occupies=occupies,
        hold=stop.hold,
        unavailable_reason=stop.unavailable_reason,
    )
    starve = Guarded(lambda hit: LimitCpu(hit.severity / 100))
    yield Effect(
        name=f"{EffectAction.STARVE}-{NODE}",
        clause="everything but Corosync gets {severity:g} % of a core",
        occupies=occupies,
        hold=starve.hold,
        unavailable_reason=starve.unavailable_reason,
        scale=NODE_CPU,
    )


def effects_on(names: Sequence[str]) -> Iterator[Effect]:
    """Yield the effects on the processes of the groups *names*, which are keys of :data:`GROUPS`."""
    groups = [GROUPS[name] for name in names]
    programs = tuple(group.program for group in groups)
    *others, last = (group.title for group in groups)
    titles = f"{', '.join(others)} and {last}" if others else last
    joined = ".".join(names)
    verb_ending, be = ("s", "is") if len(groups) == 1 else ("", "are")

    def effect(name: str, clause: str, mechanism: Callable[[Hit], Mechanism]) -> Effect:
        guarded = Guarded(mechanism, partial(_missing_group_reason, groups))
        return Effect(
            name=name,
            clause=f"{titles} {clause}",
            occupies=frozenset(names),
            hold=guarded.hold,
            unavailable_reason=guarded.unavailable_reason,
            disturbs_corosync=ALL_LINKS if COROSYNC in names else frozenset(),
        )

    yield effect(f"{EffectAction.STOP}-{joined}", f"hang{verb_ending}", lambda hit: StopProcesses(programs))
    starve = effect(
        f"{EffectAction.STARVE}-{joined}",
        f"get{verb_ending} {{severity:g}} % of a core",
        lambda hit: LimitCpu(hit.severity / 100, programs),
    )
    yield replace(starve, scale=_IDLE_CPU if all(group.is_idle for group in groups) else _CPU)
    yield effect(f"{EffectAction.LIMIT}-{joined}-files", "can open no further file", lambda hit: LimitFiles(programs))
    out_of_memory = effect(
        f"{EffectAction.LIMIT}-{joined}-memory",
        f"get{verb_ending} no more memory, until the OOM killer acts",
        lambda hit: ExhaustMemory(programs),
    )
    kill = effect(f"{EffectAction.REMOVE}-{joined}", f"{be} killed", lambda hit: KillProcesses(programs))
    for fatal in (out_of_memory, kill):
        if {COROSYNC, "pacemaker"} & set(names):
            # Pacemaker fences a node whose controller daemon has exited, just as if the node had left Corosync.
            yield replace(fatal, hold=partial(_reset_afterwards, fatal), can_pulse=False, disturbs_corosync=ALL_LINKS)
        else:
            yield replace(fatal, can_pulse=False, is_instant=True)


@contextmanager
def _reset_afterwards(fatal: Effect, hit: Hit) -> Iterator[None]:
    cluster, node = hit.cluster, hit.node
    reset = partial(helpers.retry_while_powered, cluster, node, partial(reset_if_cluster_stack_down, cluster, node))
    with healed_by(partial(helpers.power_on_if_off, cluster, node), reset), fatal.hold(hit):
        yield


def _missing_group_reason(groups: Sequence[ProcessGroup], cluster: ClusterUnderTest) -> str:
    clones = cluster.clones()
    for group in groups:
        if group.services and not any(f"{name}-clone" in clones for name in group.services):
            return f"{group.title} is not in the {cluster.kind}'s topology"
    return ""
