"""Values of a CIB in one spelling each, and the ones that say what Pacemaker does anyway."""

from __future__ import annotations

import re
from collections.abc import Mapping

from quorate.cib import duration, options
from quorate.cib.query import values as facts

INFINITY = "INFINITY"
ROLES = {"master": "Promoted", "slave": "Unpromoted", "started": "Started", "stopped": "Stopped"}
"""Roles by their lower-case names, the older ones in today's words."""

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
    "symmetrical",
}
_TIMES = {name for name, kind in _ALL.items() if kind is options.TIME} | {"interval", "interval-origin"}
_SCORES = {name for name, kind in _ALL.items() if kind is options.SCORE} | {"score"}
_ROLES = {"role", "rsc-role", "with-rsc-role", "target-role"}

RENAMED = {"master-max": "promoted-max", "master-node-max": "promoted-node-max"}
"""Meta attributes that got another name."""

PROPERTIES: Mapping[str, str] = {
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
"""Pacemaker 2.1's defaults (``pacemaker-schedulerd metadata``); left out are those that depend on how it was built."""

META: Mapping[str, str] = {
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

OPERATION: Mapping[str, str] = {"enabled": "true", "start-delay": "0s", "record-pending": "true", "role": "Started"}
"""Defaults of an operation."""

CONSTRAINT: Mapping[str, Mapping[str, str]] = {
    "rsc_order": {"kind": "Mandatory", "symmetrical": "true", "first-action": "start"},
    "rsc_colocation": {"rsc-role": "Started", "with-rsc-role": "Started", "node-attribute": "#uname"},
    "rsc_location": {"resource-discovery": "always", "role": "Started"},
    "rsc_ticket": {"rsc-role": "Started"},
    "resource_set": {"sequential": "true", "require-all": "true", "role": "Started", "action": "start"},
    "rule": {"boolean-op": "and"},
}
"""Defaults of constraints' attributes, by element."""

OWN_PROPERTIES = frozenset(
    {"cluster-infrastructure", "cluster-name", "dc-version", "have-watchdog", "last-lrm-refresh"}
)
"""What Pacemaker and its tools write by themselves."""

_MARK = re.compile(r"quorate-.+-left-behind")


def is_mark(attribute: str) -> bool:
    """Whether our agents write this *attribute* of a node: that the others went on without its data."""
    return _MARK.fullmatch(attribute) is not None


def spelled(name: str, value: str) -> str:
    """*value* of the option *name* in the one spelling that we compare: ``yes`` is true, ``1min`` is 60s.

    For Pacemaker's own options only: an agent's parameter means what its agent makes of it, letter by letter.
    """
    plain = value.strip()
    if name in _FLAGS:
        truth = facts.boolean(plain)
        return plain if truth is None else str(truth).lower()
    if name in _TIMES:
        time = duration.milliseconds(plain)
        return plain if time is None else duration.canonical(time)
    if name in _SCORES:
        return score(plain)
    if name in _ROLES:
        return ROLES.get(plain.lower(), plain)
    return plain


def score(value: str) -> str:
    """A score in one spelling: a million and more is INFINITY."""
    number = facts.score(value)
    if number is None:
        return value.strip()
    return facts.format_score(number)
