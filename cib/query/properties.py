"""Cluster properties that Pacemaker 3.0.2 renamed (see its ChangeLog and ``lib/common/options.c``)."""

from __future__ import annotations

import re

from quorate.cib.query.nvpairs import Pairs, value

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
    version = re.match(r"(\d{1,4})\.(\d{1,4})\.(\d{1,4})", value(properties, "dc-version") or "")
    return version is None or tuple(map(int, version.groups())) >= (3, 0, 2)


def with_common_names(properties: Pairs) -> Pairs:
    """Return *properties* with each renamed one also under its earlier name. If both are set, the new name wins."""
    if not accepts_new_names(properties):
        return properties
    return {**properties, **{old: properties[new] for new, old in RENAMED_PROPERTIES.items() if new in properties}}
