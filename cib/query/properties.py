"""Cluster properties that Pacemaker 3.0.2 renamed (see its ChangeLog and ``lib/common/options.c``)."""

from __future__ import annotations

from quorate.cib.query.nvpairs import Pairs, value
from quorate.lib.system.cib import accepts_new_property_names

RENAMED_PROPERTIES = {
    "cancel-removed-actions": "stop-orphan-actions",
    "fencing-action": "stonith-action",
    "fencing-enabled": "stonith-enabled",
    "fencing-max-attempts": "stonith-max-attempts",
    "fencing-reaction": "fence-reaction",
    "fencing-timeout": "stonith-timeout",
    "fencing-watchdog-timeout": "stonith-watchdog-timeout",
    "stop-removed-resources": "stop-orphan-resources",
}
"""Maps each new name to the one that all versions accept."""


def accepts_new_names(properties: Pairs) -> bool:
    """Return whether the cluster reads the new names. That is assumed unless ``dc-version`` is older than 3.0.2."""
    return accepts_new_property_names(value(properties, "dc-version") or "")


def with_common_names(properties: Pairs) -> Pairs:
    """Return *properties*, with each renamed property also under its old name. If both are set, the new name wins."""
    if not accepts_new_names(properties):
        return properties
    return {**properties, **{old: properties[new] for new, old in RENAMED_PROPERTIES.items() if new in properties}}
