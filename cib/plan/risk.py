"""Identify the risks of a plan: fencing, outages, removed data services and disabled safeguards."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.canonical.normalize import CanonicalConfig
from quorate.cib.plan.diff import NODE_ATTRIBUTE, REMOVED, Change
from quorate.cib.plan.predict import PredictedAction, Prediction
from quorate.cib.query.resources import STATEFUL_AGENTS

_DISRUPTIVE_ACTIONS = ("stop", "restart", "recover", "move", "demote")


@dataclass(frozen=True)
class Risk:
    """A risk, with a stable *code* for scripts and a *message* for the operator."""

    code: str
    message: str


def risks(
    changes: Collection[Change],
    prediction: Prediction,
    old: CanonicalConfig,
    new: CanonicalConfig,
    probed: Collection[str] = (),
    *,
    records_recur: bool = False,
) -> tuple[Risk, ...]:
    """Return the risks caused by a change, most severe first. Actions that were already pending are ignored.

    *probed* names the resources with probe records, and *records_recur* is true if Pacemaker recreates those records;
    see :mod:`quorate.cib.plan.history_workarounds`.
    """
    all_risks = [
        *_fencing(prediction),
        *outage_risks(prediction, new).values(),
        *_blocked(prediction),
        *_removed_resources(changes, old),
        *_disabled_safeguards(old, new),
        *_returning_nodes(changes),
        *(
            _restart_despite_reloadable(changes, prediction, probed)
            if records_recur
            else _reload_requires_apply(prediction, probed)
        ),
    ]
    return tuple(dict.fromkeys(all_risks))


def _fencing(prediction: Prediction) -> Iterator[Risk]:
    for node in sorted({effect.node for effect in prediction.caused if effect.kind == "fence"}):
        yield Risk("fencing", f"node {node} will be fenced, which interrupts every resource on it")


def outage_risks(prediction: Prediction, new: CanonicalConfig) -> dict[str, Risk]:
    """Return a risk for each primitive, by id, that would have no active instance, temporarily or permanently."""
    return dict([*_last_instance_stops(prediction, new), *_outages(prediction, new)])


def _last_instance_stops(prediction: Prediction, new: CanonicalConfig) -> Iterator[tuple[str, Risk]]:
    stopped = {effect.resource for effect in prediction.caused if effect.kind == "stop"}
    after = {instance.resource for instance in prediction.after}
    for resource in sorted(stopped - after):
        reason = (
            "will not run on any node"
            if SettingKey(Section.RESOURCE, resource) in new.settings
            else "is removed while running"
        )
        yield resource, Risk("last-instance", f"{resource} {reason}: its last active instance stops")


def _outages(prediction: Prediction, new: CanonicalConfig) -> Iterator[tuple[str, Risk]]:
    interrupted: dict[tuple[str, int], set[str]] = {}
    for effect in prediction.caused:
        if effect.kind in ("restart", "recover", "move", "stop") and not effect.blocked:
            interrupted.setdefault((effect.resource, effect.transition), set()).add(effect.node)
    after = {instance.resource for instance in prediction.after}
    nodes_by_resource: dict[str, set[str]] = {}
    for instance in prediction.before:
        nodes_by_resource.setdefault(instance.resource, set()).add(instance.node)
    for (resource, _), nodes in sorted(interrupted.items()):
        active_nodes = nodes_by_resource.get(resource, set())
        fencing = new.settings.get(SettingKey(Section.RESOURCE, resource), "").startswith("stonith:")
        if not active_nodes or not active_nodes <= nodes or fencing or resource not in after:
            continue  # A resource that stops everywhere is reported as "last-instance".
        if len(active_nodes) > 1:
            message = f"all {len(active_nodes)} instances of {resource} stop or restart at once, causing an outage"
            yield resource, Risk("restart-all", message)
        else:
            action = next(
                _describe_action(effect)
                for effect in prediction.caused
                if effect.resource == resource and effect.kind in _DISRUPTIVE_ACTIONS
            )
            yield resource, Risk("restart-only", f"the only instance of {resource} {action}, causing an outage")


def _describe_action(effect: PredictedAction) -> str:
    if effect.kind == "move":
        return f"moves from {effect.node} to {effect.to}"
    return f"{'stops' if effect.kind == 'stop' else 'restarts'} on {effect.node}"


def _blocked(prediction: Prediction) -> Iterator[Risk]:
    for effect in prediction.caused:
        if effect.blocked:
            reason = f": {effect.reason}" if effect.reason else ""
            yield Risk("blocked", f"{effect.kind} of {effect.resource} on {effect.node} is blocked{reason}")


def _removed_resources(changes: Iterable[Change], old: CanonicalConfig) -> Iterator[Risk]:
    for change in changes:
        if change.kind == Section.RESOURCE and change.action == REMOVED:
            agent = change.old.rpartition(":")[2].lower()
            clone = next(
                (
                    key.subject
                    for key, value in old.settings.items()
                    if key.part == SettingKind.OF and value == change.subject
                ),
                "",
            )
            promotable = old.settings.get(SettingKey(Section.RESOURCE, clone, SettingKind.META, "promotable")) == "true"
            if promotable or any(name in agent for name in STATEFUL_AGENTS):
                yield Risk("removes-data-service", f"the stateful service {change.subject} ({change.old}) is removed")
        if change.kind == Section.RESOURCE and change.action == REMOVED and change.old.startswith("stonith:"):
            yield Risk("fencing-device", f"the fencing device {change.subject} is removed")


def _disabled_safeguards(old: CanonicalConfig, new: CanonicalConfig) -> Iterator[Risk]:
    def changes_to(name: str, *values: str) -> bool:
        before = old.settings.get(SettingKey(Section.PROPERTY, name))
        after = new.settings.get(SettingKey(Section.PROPERTY, name))
        return after in values and before != after

    if changes_to("stonith-enabled", "false") or changes_to("fencing-enabled", "false"):
        yield Risk("stonith-off", "fencing is disabled: a lost node may keep running resources, risking split brain")
    if changes_to("no-quorum-policy", "ignore"):
        yield Risk("quorum-off", "quorum is ignored: both sides of a network partition will run resources")
    if changes_to("maintenance-mode", "true"):
        yield Risk("maintenance", "maintenance mode is enabled: resources will not be monitored, started or recovered")
    if changes_to("stop-all-resources", "true"):
        yield Risk("stop-all", "stop-all-resources stops every resource")
    loses_last_device = _has_fence_device(old) and not _has_fence_device(new)
    if loses_last_device and new.settings.get(SettingKey(Section.PROPERTY, "stonith-enabled")) != "false":
        yield Risk("no-device", "fencing is enabled but no device remains: a node failure will block recovery")


def _returning_nodes(changes: Iterable[Change]) -> Iterator[Risk]:
    enabled = ("on", "true")
    for change in changes:
        is_mode = change.kind == NODE_ATTRIBUTE and change.name in ("standby", "maintenance")
        if is_mode and change.old in enabled and change.new not in enabled:
            yield Risk(
                "node-returns",
                f"node {change.subject} leaves {change.name}: Pacemaker may start resources there, "
                "even if the node is still under repair",
            )


def _reload_requires_apply(prediction: Prediction, probed: Collection[str]) -> Iterator[Risk]:
    reloaded = {effect.resource for effect in prediction.caused if effect.kind == "reload"}
    for resource in sorted(reloaded.intersection(probed)):
        yield Risk(
            "reload-by-apply",
            f"{resource} was probed after it started: `quorate cib apply` will reload it, but loading this "
            "configuration with any other tool will restart it",
        )


def _restart_despite_reloadable(
    changes: Iterable[Change], prediction: Prediction, probed: Collection[str]
) -> Iterator[Risk]:
    restarted = {effect.resource for effect in prediction.caused if effect.kind == "restart"}
    reloadable = {change.subject for change in changes if change.reloadable}
    for resource in sorted(restarted.intersection(probed, reloadable)):
        yield Risk(
            "restart-probed",
            f"{resource} was probed after it started, so Pacemaker 2.1.7 or later will restart it although the "
            "parameter is reloadable; see docs/guides/cib.md for a workaround",
        )


def _has_fence_device(config: CanonicalConfig) -> bool:
    return any(
        key.section == Section.RESOURCE and key.part is None and value.startswith("stonith:")
        for key, value in config.settings.items()
    )
