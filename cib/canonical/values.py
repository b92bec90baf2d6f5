"""Canonical spellings and default values of Pacemaker options."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.cib.formats import duration
from quorate.cib.pacemaker import options
from quorate.cib.query import values

INFINITY = "INFINITY"
ROLES = {"master": "Promoted", "slave": "Unpromoted", "started": "Started", "stopped": "Stopped"}
"""Canonical role names by lower-case name, including the legacy names."""

_ALL = {**options.CLUSTER, **options.CLONE_META, **options.OPERATION}
_FLAGS = {name for name, kind in _ALL.items() if kind is options.FLAG} | {
    "allow-migrate",
    "globally-unique",
    "interleave",
    "promotable",
    "remove-after-stop",
    "remote-allow-migrate",
    "require-all",
    "sequential",
    "stonith-enabled",
    "fencing-enabled",
    "symmetrical",
}
_TIMES = {name for name, kind in _ALL.items() if kind is options.TIME} | {"interval", "interval-origin"}
_SCORES = {name for name, kind in _ALL.items() if kind is options.SCORE} | {"score"}
_ROLES = {"role", "rsc-role", "with-rsc-role", "target-role"}

LEGACY_META_NAMES = {"master-max": "promoted-max", "master-node-max": "promoted-node-max"}
"""The current names of renamed meta attributes."""

PROPERTY_DEFAULTS: Mapping[str, str] = {
    "batch-limit": "0",
    "cluster-delay": "60s",
    "cluster-recheck-interval": "900s",
    "dc-deadtime": "20s",
    "election-timeout": "120s",
    "enable-acl": "false",
    "enable-startup-probes": "true",
    "load-threshold": "80%",
    "maintenance-mode": "false",
    "migration-limit": "-1",
    "no-quorum-policy": "stop",
    "node-health-strategy": "none",
    "placement-strategy": "default",
    "shutdown-escalation": "1200s",
    "shutdown-lock": "false",
    "start-failure-is-fatal": "true",
    "startup-fencing": "true",
    "stonith-action": "reboot",
    "stonith-enabled": "true",
    "stonith-max-attempts": "10",
    "stonith-timeout": "60s",
    "stop-all-resources": "false",
    "stop-orphan-actions": "true",
    "stop-orphan-resources": "true",
    "symmetric-cluster": "true",
    "transition-delay": "0s",
}
"""Pacemaker 2.1's defaults (``pacemaker-schedulerd metadata``), except those that depend on build options."""

META_DEFAULTS: Mapping[str, str] = {
    "clone-node-max": "1",
    "critical": "true",
    "failure-timeout": "0s",
    "globally-unique": "false",
    "interleave": "false",
    "is-managed": "true",
    "maintenance": "false",
    "migration-threshold": INFINITY,
    "multiple-active": "stop_start",
    "notify": "false",
    "ordered": "false",
    "priority": "0",
    "promotable": "false",
    "promoted-max": "1",
    "promoted-node-max": "1",
    "target-role": "Started",
}
"""Defaults of a resource's meta attributes (Pacemaker Explained, "Resource Options", "Clone Options")."""

OPERATION_DEFAULTS: Mapping[str, str] = {
    "enabled": "true",
    "start-delay": "0s",
    "record-pending": "true",
    "role": "Started",
}
"""Defaults of operation properties."""

CONSTRAINT_DEFAULTS: Mapping[str, Mapping[str, str]] = {
    "rsc_order": {"kind": "Mandatory", "symmetrical": "true", "first-action": "start"},
    "rsc_colocation": {"rsc-role": "Started", "with-rsc-role": "Started", "node-attribute": "#uname"},
    "rsc_location": {"resource-discovery": "always", "role": "Started"},
    "rsc_ticket": {"rsc-role": "Started"},
    "resource_set": {"sequential": "true", "require-all": "true", "role": "Started", "action": "start"},
    "rule": {"boolean-op": "and"},
}
"""Defaults of constraints' attributes, by element."""

PACEMAKER_MANAGED_PROPERTIES = frozenset(
    {"cluster-infrastructure", "cluster-name", "dc-version", "have-watchdog", "last-lrm-refresh"}
)
"""Cluster properties that Pacemaker and its tools set automatically."""


def canonical_value(name: str, value: str) -> str:
    """Return the canonical spelling of the value of option *name*: ``yes`` becomes ``true``, ``1min`` becomes ``60s``.

    Use this only for Pacemaker's options. Agent parameters are opaque strings and must be compared literally.
    """
    stripped = value.strip()
    if name in _FLAGS:
        flag = values.boolean(stripped)
        return stripped if flag is None else str(flag).lower()
    if name in _TIMES:
        time = duration.milliseconds(stripped)
        return stripped if time is None else duration.canonical(time)
    if name in _SCORES:
        return score(stripped)
    if name in _ROLES:
        return ROLES.get(stripped.lower(), stripped)
    return stripped


def score(value: str) -> str:
    """Return the canonical spelling of a score. Values of 1,000,000 or more become INFINITY."""
    number = values.score(value)
    if number is None:
        return value.strip()
    return values.format_score(number)
