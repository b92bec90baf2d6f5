"""What in a plan should make its reader stop and think. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from quorate.cib.canonical.normalize import Meaning, Place
from quorate.cib.plan.diff import REMOVED, Change
from quorate.cib.plan.predict import Effect, Prediction
from quorate.cib.plan.reloading import CAN_RELOAD

STATEFUL = (
    "galera",
    "mariadb",
    "mysql",
    "pgsql",
    "pgsqlms",
    "rabbitmq",
    "redis",
    "mongodb",
    "drbd",
    "ndb",
    "etcd",
    "ceph",
)
"""Words in the names of agents whose services keep data."""

_DOWN = ("stop", "restart", "recover", "move", "demote")


@dataclass(frozen=True)
class Risk:
    """*code* for programs, *words* for people: one sentence."""

    code: str
    words: str


def risks(
    changes: Collection[Change],
    prediction: Prediction,
    old: Meaning,
    new: Meaning,
    probed: Collection[str] = (),
    *,
    lasting: bool = False,
) -> tuple[Risk, ...]:
    """The risks of loading a configuration, gravest first. What would happen without the change is no risk of it.

    *probed* are the resources that only `quorate cib apply` gets reloaded, or nobody, where that is *lasting*
    (:mod:`quorate.cib.plan.history_workarounds`).
    """
    found = [
        *_fencing(prediction),
        *_gone(prediction, new),
        *_all_at_once(prediction, new),
        *_blocked(prediction),
        *_removed_data(changes, old),
        *_safety(old, new),
        *(_restarted(changes, prediction, probed) if lasting else _reloaded_by_us(prediction, probed)),
    ]
    return tuple(dict.fromkeys(found))


def _fencing(prediction: Prediction) -> Iterator[Risk]:
    for node in sorted({each.node for each in prediction.caused if each.kind == "fence"}):
        yield Risk("fencing", f"node {node} is fenced: it loses its power, with all that runs on it")


def _gone(prediction: Prediction, new: Meaning) -> Iterator[Risk]:
    stopped = {each.resource for each in prediction.caused if each.kind == "stop"}
    after = {each.resource for each in prediction.after}
    for resource in sorted(stopped - after):
        why = "runs nowhere any more" if ("resource", resource) in new.facts else "is removed while it runs"
        yield Risk("last-instance", f"{resource} {why}: its last active instance stops")


def _all_at_once(prediction: Prediction, new: Meaning) -> Iterator[Risk]:
    interrupted: dict[tuple[str, int], set[str]] = {}
    for effect in prediction.caused:
        if effect.kind in ("restart", "recover", "move", "stop") and not effect.blocked:
            interrupted.setdefault((effect.resource, effect.round), set()).add(effect.node)
    after = {each.resource for each in prediction.after}
    where: dict[str, set[str]] = {}
    for instance in prediction.before:
        where.setdefault(instance.resource, set()).add(instance.node)
    for (resource, _), nodes in sorted(interrupted.items()):
        there = where.get(resource, set())
        fencing = new.facts.get(("resource", resource), "").startswith("stonith:")
        if not there or not there <= nodes or fencing or resource not in after:
            continue  # what runs nowhere afterwards has its own word
        if len(there) > 1:
            yield Risk(
                "restart-all",
                f"all {len(there)} instances of {resource} stop or restart at once: nobody serves meanwhile",
            )
        else:
            verb = next(_verb(each) for each in prediction.caused if each.resource == resource and each.kind in _DOWN)
            yield Risk("restart-only", f"the only instance of {resource} {verb}: nobody serves meanwhile")


def _verb(effect: Effect) -> str:
    if effect.kind == "move":
        return f"moves from {effect.node} to {effect.to}"
    return f"{'stops' if effect.kind == 'stop' else 'restarts'} on {effect.node}"


def _blocked(prediction: Prediction) -> Iterator[Risk]:
    for effect in prediction.caused:
        if effect.blocked:
            because = f": {effect.reason}" if effect.reason else ""
            yield Risk("blocked", f"{effect.kind} of {effect.resource} on {effect.node} cannot be carried out{because}")


def _removed_data(changes: Iterable[Change], old: Meaning) -> Iterator[Risk]:
    for change in changes:
        if change.kind == "resource" and change.action == REMOVED:
            agent = change.old.rpartition(":")[2].lower()
            clone = next(
                (key[1] for key, value in old.facts.items() if key[2:] == ("of",) and value == change.subject), ""
            )
            promotable = old.facts.get(("resource", clone, "meta", "promotable")) == "true"
            if promotable or any(word in agent for word in STATEFUL):
                yield Risk("removes-data-service", f"{change.subject} ({change.old}) keeps data, and is removed")
        if change.kind == "resource" and change.action == REMOVED and change.old.startswith("stonith:"):
            yield Risk("fencing-device", f"the fencing device {change.subject} is removed")


def _safety(old: Meaning, new: Meaning) -> Iterator[Risk]:
    def turns(name: str, *bad: str) -> bool:
        before, after = old.facts.get(("property", name)), new.facts.get(("property", name))
        return after in bad and before != after

    if turns("stonith-enabled", "false"):
        yield Risk(
            "stonith-off", "fencing is switched off: a node that is lost keeps what it holds, and data can split"
        )
    if turns("no-quorum-policy", "ignore"):
        yield Risk("quorum-off", "quorum is ignored: both halves of a split cluster go on, each for itself")
    if turns("maintenance-mode", "true"):
        yield Risk("maintenance", "maintenance mode: nothing is watched, started or recovered any more")
    if turns("stop-all-resources", "true"):
        yield Risk("stop-all", "stop-all-resources stops every resource")
    fencing = [any(_device(*fact) for fact in some.facts.items()) for some in (old, new)]
    if fencing == [True, False] and new.facts.get(("property", "stonith-enabled")) != "false":
        yield Risk("no-device", "no fencing device is left while fencing stays on: nothing recovers from a lost node")


def _reloaded_by_us(prediction: Prediction, probed: Collection[str]) -> Iterator[Risk]:
    reloaded = {each.resource for each in prediction.caused if each.kind == "reload"}
    for resource in sorted(reloaded.intersection(probed)):
        yield Risk(
            "reload-by-apply",
            f"{resource} is reloaded by `quorate cib apply` only: it was probed since its start, and is restarted when "
            "this is loaded in another way",
        )


def _restarted(changes: Iterable[Change], prediction: Prediction, probed: Collection[str]) -> Iterator[Risk]:
    restarted = {each.resource for each in prediction.caused if each.kind == "restart"}
    reloadable = {change.subject for change in changes if change.note == CAN_RELOAD}
    for resource in sorted(restarted.intersection(probed, reloadable)):
        yield Risk(
            "restart-probed",
            f"{resource} was probed since its start, and this Pacemaker restarts it for a parameter that it could "
            "reload: docs/plan.md has a way round it",
        )


def _device(place: Place, value: str) -> bool:
    return len(place) == 2 and place[0] == "resource" and value.startswith("stonith:")
