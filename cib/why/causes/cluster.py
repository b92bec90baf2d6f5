"""Causes that hold for the whole cluster, or for a resource wherever it would run."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote

from quorate.cib.query.values import boolean
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Change
from quorate.cib.why.constraints import expired, ticket_state, tickets
from quorate.cib.why.facts import Value
from quorate.cib.why.failures import recorded
from quorate.cib.why.situation import Resource, Situation

_STOPS = {
    "stop": "stops everything",
    "freeze": "starts nothing new",
    "demote": "demotes, and stops everything else",
    "suicide": "has its nodes fence themselves",
}


def no_quorum(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """The partition has no quorum."""
    policy = s.facts.option("no-quorum-policy")
    word = policy.value if policy else "stop"
    if s.now.quorum or word == "ignore":
        return
    away = [each.name for each in s.now.nodes if not each.online and each.kind == "member" and not each.guest]
    yield Cause(
        "no quorum",
        f"the cluster has no quorum, and no-quorum-policy={word} then {_STOPS.get(word, 'runs nothing')}"
        + (f"; missing: {', '.join(away)}" if away else ""),
        (policy.id,) if policy else ("have-quorum",),
        changes=tuple(changes.join(each, held=True) for each in away[:1]),
    )


def maintenance_mode(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    found = s.facts.option("maintenance-mode")
    if found and found.true:
        yield Cause(
            "maintenance mode",
            f"the whole cluster is in maintenance mode ({found.id}): Pacemaker starts and stops nothing",
            (found.id,),
            changes=(changes.set_property("maintenance-mode", "false", "end the maintenance mode"),),
        )


def stop_all(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    found = s.facts.option("stop-all-resources")
    if found and found.true:
        yield Cause(
            "stop-all-resources",
            f"stop-all-resources is set ({found.id}): every resource is kept stopped",
            (found.id,),
            changes=(changes.set_property("stop-all-resources", "false", "let resources run again"),),
        )


def no_fencing_device(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """Fencing is asked for, and there is nothing to do it with: Pacemaker starts nothing."""
    watchdog = s.facts.option("stonith-watchdog-timeout")
    if not s.fencing or (watchdog and watchdog.value not in ("", "0")):
        return
    if any(
        s.facts.agent(id).startswith("stonith:") for id, each in s.facts.resources.items() if each.tag == "primitive"
    ):
        return
    found = s.facts.option("stonith-enabled")
    yield Cause(
        "no fencing device",
        "fencing is on (stonith-enabled) and no fencing device is configured: Pacemaker starts nothing then",
        (found.id if found else "stonith-enabled",),
        changes=(
            changes.set_property("stonith-enabled", "false", "configure a fencing device; or, unsafe, do without"),
        ),
    )


def fencing_pending(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """An unclean node may still run it: first it must be fenced."""
    unclean = {each.name for each in s.now.nodes if each.unclean}
    runs = set(s.where(r.id)) - unclean
    for each in s.now.nodes:
        if each.unclean and each.name != node and s.fencing and not runs:
            held = "; without quorum nobody fences it" if not s.now.quorum else ""
            yield Cause(
                "fencing pending",
                f"{each.name} is unclean: what it runs is not known, and nothing that may run there starts elsewhere "
                f"before it is fenced{held}",
                (each.name,),
                each.name,
                (changes.confirm(each.name),),
            )


def orphan(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    if r.id not in s.facts.resources:
        where = sorted({at for name, at in recorded(s.facts) if name == r.id})
        yield Cause(
            "orphan",
            f"{r.id} is not in the configuration (any more): only the status of {', '.join(where)} knows it",
            (r.id,),
            changes=(changes.cleanup(r.id),),
        )


def target_role(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    found = s.facts.meta(r.id, "target-role")
    if found and found.value.lower() == "stopped":
        holder = changes.held_by(found, s.facts, r.id)
        yield Cause(
            "target-role",
            f"target-role=Stopped{_given(found, r)} ({found.id}): somebody wants it stopped",
            (found.id,),
            changes=(changes.start(holder),),
        )


def unmanaged(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    found = s.facts.meta(r.id, "is-managed")
    if found and boolean(found.value) is False:
        yield Cause(
            "unmanaged",
            f"is-managed=false{_given(found, r)} ({found.id}): Pacemaker neither starts nor stops it",
            (found.id,),
            changes=(changes.manage(changes.held_by(found, s.facts, r.id)),),
        )


def maintenance(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    found = s.facts.meta(r.id, "maintenance")
    if found and found.true:
        yield Cause(
            "resource maintenance",
            f"maintenance=true{_given(found, r)} ({found.id}): Pacemaker neither watches, starts nor stops it",
            (found.id,),
            changes=(changes.unmaintain(changes.held_by(found, s.facts, r.id)),),
        )


def ticket(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    for constraint, name in tickets(s.facts, r.id):
        state = ticket_state(s.facts, name)
        granted = state.get("granted", "false").lower() in ("true", "1", "yes")
        waits = state.get("standby", "false").lower() in ("true", "1", "yes")
        if not granted:
            yield Cause(
                "ticket",
                f"the ticket {name}, which {constraint} demands, is not granted to this site",
                (constraint,),
                changes=(changes.grant(name), changes.delete_constraint(constraint)),
            )
        elif waits:
            yield Cause(
                "ticket standby",
                f"the ticket {name}, which {constraint} demands, is in standby",
                (constraint,),
                changes=(_activate(name),),
            )


def _activate(name: str) -> Change:
    from quorate.cib.scheduler.runner import Injection

    command = f"crm_ticket --ticket {quote(name)} --activate"
    return Change(
        f"activate the ticket {name}", command, command, lambda root: None, (Injection("--ticket-activate", name),)
    )


def expired_rule(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    for constraint, rule in expired(s.facts, r.id):
        yield Cause(
            "rule out of date",
            f"the rule {rule} of {constraint} does not hold at {s.moment}: its time is over or has not come",
            (constraint, rule),
        )


def planned(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """It will, as soon as what is planned is done."""
    now, then = s.where(r.id), s.then.where(r.id)
    coming = [each for each in then if each not in now and node in ("", each)]
    if not coming:
        return
    first = [f"fence {each}" for each in sorted(s.then.fenced)]
    ahead = f" (after: {', '.join(first)})" if first else ""
    yield Cause("planned", f"the scheduler is about to start {r.id} on {', '.join(coming)}{ahead}", (r.id,), node)


def _given(found: Value, r: Resource) -> str:
    if found.holds == r.id:
        return f" of {r.id}"
    return f" of the {'defaults of all resources' if found.holds == 'rsc_defaults' else found.holds}"
