"""The Pacemaker options that a topology may set, their value types, and Quorate's defaults.

The types catch typos (``stonith-timeot``, ``migration-threshold: five``) that Pacemaker would silently ignore.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from quorate.cib.formats import duration
from quorate.cib.formats.yaml_source import Entry
from quorate.cib.generate.model import Pairs

BOOLEAN = ("true", "false", "yes", "no", "on", "off", "y", "n", "1", "0")
_TRUE = ("true", "yes", "on", "y", "1")


@dataclass(frozen=True)
class Kind:
    """The type of an option's value: a *description* for error messages and a regular expression."""

    description: str
    pattern: str

    def check(self, entry: Entry) -> str:
        """Return the value of *entry* as written to the CIB. Raises Problem if it is not of this type."""
        text = entry.scalar(self.description)
        if re.fullmatch(self.pattern, text) is None:
            raise entry.type_error(self.description)
        return text

    def schema(self) -> dict[str, object]:
        """Return the JSON Schema of this type."""
        types = ["string", "integer"] if re.fullmatch(self.pattern, "5") else ["string"]
        return {"type": types, "pattern": f"^({self.pattern})$", "description": self.description}


Kinds = Mapping[str, Kind]


def one_of(*choices: str) -> Kind:
    """Return an enumeration type."""
    return Kind(f"one of {', '.join(choices)}", "|".join(re.escape(choice) for choice in choices))


class _Time(Kind):
    def check(self, entry: Entry) -> str:
        value = duration.milliseconds(entry.scalar(self.description))
        if value is None:
            raise entry.type_error(self.description)
        return duration.canonical(value)

    def schema(self) -> dict[str, object]:
        pattern = r"^\s*\d{1,9}\s*([smhSMH]|sec|ms|msec|min)?\s*$"
        return {"type": ["string", "integer"], "minimum": 0, "pattern": pattern, "description": self.description}


class _Boolean(Kind):
    def check(self, entry: Entry) -> str:
        text = entry.scalar(self.description).lower()
        if text not in BOOLEAN:
            raise entry.type_error(self.description)
        # Normalize, so that 'yes' and 'true' generate the same CIB.
        return "true" if text in _TRUE else "false"

    def schema(self) -> dict[str, object]:
        return {"enum": [True, False, 0, 1, *BOOLEAN], "description": self.description}


@dataclass(frozen=True)
class _FixedFlag(_Boolean):
    """A boolean that may be stated, but only with the value in *pattern*, for the *reason* given."""

    reason: str

    def check(self, entry: Entry) -> str:
        if super().check(entry) != self.pattern:
            raise entry.place.problem(f"must be {self.pattern}, because {self.reason}")
        return self.pattern

    def schema(self) -> dict[str, object]:
        spellings = _TRUE if self.pattern == "true" else [text for text in BOOLEAN if text not in _TRUE]
        value = self.pattern == "true"
        return {"enum": [value, int(value), *spellings], "description": self.description}


TIME = _Time("a duration such as 20s, 500ms or 2min", "")
FLAG = _Boolean("true or false", "")
COUNT = Kind("a non-negative integer", r"\d{1,9}")
NUMBER = Kind("an integer", r"-?\d{1,9}")
SCORE = Kind("a score: an integer, INFINITY or -INFINITY", r"[+-]?(\d{1,9}|INFINITY)")
PERCENTAGE = Kind("a percentage such as 80%", r"\d{1,4}%")

ROLE = one_of("Promoted", "Unpromoted")

CLUSTER: Mapping[str, Kind] = {
    "batch-limit": NUMBER,
    "cluster-delay": TIME,
    "cluster-ipc-limit": COUNT,
    "cluster-recheck-interval": TIME,
    "concurrent-fencing": FLAG,
    "dc-deadtime": TIME,
    "election-timeout": TIME,
    "enable-acl": FLAG,
    "enable-startup-probes": FLAG,
    "fence-reaction": one_of("stop", "panic"),
    "join-finalization-timeout": TIME,
    "join-integration-timeout": TIME,
    "load-threshold": PERCENTAGE,
    "maintenance-mode": FLAG,
    "migration-limit": NUMBER,
    "no-quorum-policy": one_of("stop", "freeze", "ignore", "demote", "suicide"),
    "node-action-limit": COUNT,
    "node-health-base": SCORE,
    "node-health-green": SCORE,
    "node-health-red": SCORE,
    "node-health-strategy": one_of("none", "migrate-on-red", "only-green", "progressive", "custom"),
    "node-health-yellow": SCORE,
    "pe-error-series-max": NUMBER,
    "pe-input-series-max": NUMBER,
    "pe-warn-series-max": NUMBER,
    "placement-strategy": one_of("default", "utilization", "minimal", "balanced"),
    "priority-fencing-delay": TIME,
    "shutdown-escalation": TIME,
    "shutdown-lock": FLAG,
    "shutdown-lock-limit": TIME,
    "start-failure-is-fatal": FLAG,
    "startup-fencing": FLAG,
    "stonith-action": one_of("reboot", "off"),
    "stonith-max-attempts": COUNT,
    "stonith-timeout": TIME,
    "stonith-watchdog-timeout": Kind("a duration such as 20s, or -1", r"-1|\d{1,9}\s*[a-z]*"),
    "stop-all-resources": FLAG,
    "stop-orphan-actions": FLAG,
    "stop-orphan-resources": FLAG,
    "symmetric-cluster": FLAG,
    "transition-delay": TIME,
}

RESERVED_PROPERTIES: Mapping[str, str] = {
    "stonith-enabled": "is set automatically; list devices under 'fencing', or write 'fencing: none'",
    "cluster-name": "is set automatically; use 'cluster.name' instead",
    "cluster-infrastructure": "is maintained by Pacemaker; remove it",
    "dc-version": "is maintained by Pacemaker; remove it",
    "have-watchdog": "is maintained by Pacemaker; remove it",
    "last-lrm-refresh": "is maintained by Pacemaker; remove it",
}
"""Cluster properties that a topology must not set, and why."""

RESOURCE_META: Mapping[str, Kind] = {
    "allow-unhealthy-nodes": FLAG,
    "critical": FLAG,
    "failure-timeout": TIME,
    "is-managed": FLAG,
    "maintenance": FLAG,
    "migration-threshold": SCORE,
    "multiple-active": one_of("block", "stop_only", "stop_start", "stop_unexpected"),
    "priority": SCORE,
    "requires": one_of("nothing", "quorum", "fencing", "unfencing"),
    "resource-stickiness": SCORE,
    "target-role": one_of("Started", "Stopped", "Promoted", "Unpromoted"),
}
DEVICE_META: Mapping[str, Kind] = {**RESOURCE_META, "provides": one_of("unfencing")}

# The meta attributes that a topology may set on every clone.
CLONE_META: Mapping[str, Kind] = {
    **RESOURCE_META,
    "clone-max": COUNT,
    "clone-min": COUNT,
    "clone-node-max": COUNT,
    "notify": FLAG,
    "ordered": FLAG,
}

# The meta attributes that a topology may set on the clone of an entry of "services".
SERVICE_META: Mapping[str, Kind] = {
    **CLONE_META,
    "globally-unique": _FixedFlag("false", "false", "the instances of a service are identical"),
    "interleave": _FixedFlag("true", "true", "otherwise a restart on one node restarts the dependent services on all"),
}

# The meta attributes that a topology may set on a clone under "resources".
ANY_CLONE_META: Mapping[str, Kind] = {**CLONE_META, "globally-unique": FLAG, "interleave": FLAG}

PROMOTABLE_META: Mapping[str, Kind] = {**ANY_CLONE_META, "promoted-max": COUNT, "promoted-node-max": COUNT}


OPERATION: Mapping[str, Kind] = {
    "enabled": FLAG,
    "on-fail": one_of("ignore", "block", "stop", "restart", "standby", "fence", "demote", "restart-container"),
    "record-pending": FLAG,
    "start-delay": TIME,
    "timeout": TIME,
}

CLUSTER_DEFAULTS: Mapping[str, str] = {
    # This interval is only a fallback, because the scheduler already runs when a failure expires. Pacemaker's default
    # of 15 minutes would be a long time to leave a service down.
    "cluster-recheck-interval": "120s",
    # When two nodes fail together, an unresponsive fencing device for one must not delay fencing the other.
    "concurrent-fencing": "true",
    "no-quorum-policy": "stop",
    # By default, Pacemaker keeps every scheduler input that had an error. Apply the limit that Pacemaker has for inputs
    # with a warning.
    "pe-error-series-max": "5000",
    # By default one failed start bans an instance from its node. A clone instance has no other node to move to, and
    # starts fail for transient reasons (a busy SST donor, a peer not up yet). So count a failed start towards
    # migration-threshold like any other failure.
    "start-failure-is-fatal": "false",
    "stonith-action": "reboot",
    "stonith-timeout": "60s",
    # A new DC treats each recorded operation of its own node as an unexpected event, and requests the whole CIB for
    # each operation. The replies overflow the DC's connection, and nothing is recovered for seconds. With a delay, the
    # DC makes only one request. This was seen with Pacemaker 3.0.0.
    "transition-delay": "100ms",
}

RESOURCE_DEFAULTS: Mapping[str, str] = {
    # After five failures an instance stays stopped for six minutes, which avoids a restart loop, and is then retried
    # automatically. failure-timeout must exceed the longest monitor interval, or failures that only that monitor
    # detects would expire before they accumulate. It must also exceed the start timeouts: see failure-timeout-in-start.
    "failure-timeout": "360s",
    "migration-threshold": "5",
    # Resources that are not cloned (IP addresses, fencing devices) do not move back when a node returns.
    "resource-stickiness": "100",
}

SENTINEL_RESOURCE_DEFAULTS: Mapping[str, str] = {
    **RESOURCE_DEFAULTS,
    # With the sentinel, monitors run every 30 s. If the sentinel is down, detecting five failures takes five intervals
    # and five starts. The fail count must not expire during that time.
    "failure-timeout": "600s",
    # Pacemaker 2.1.5 adds 2 to the fail count for each report of the sentinel, one for each history entry it writes.
    "migration-threshold": "10",
}


_NOT_IN_TOPOLOGY = "is a Pacemaker {label} that a topology cannot set; set it with crmsh or pcs"
_REFUSALS: Mapping[str, Mapping[str, str]] = {
    "meta attribute": {
        **dict.fromkeys(
            ANY_CLONE_META.keys() - RESOURCE_META.keys(),
            "applies only to a clone; set it in a service's 'meta', or under a resource's 'clone'",
        ),
        **dict.fromkeys(
            ("promotable", "promoted-max", "promoted-node-max", "master-max", "master-node-max"),
            "applies only to a promotable clone; give a resource the key 'promotable', with 'promoted-max' and "
            "'promoted-node-max' under it",
        ),
        "provides": "applies only to a fencing device",
        **dict.fromkeys(
            (
                "allow-migrate",
                "container-attribute-target",
                "remote-addr",
                "remote-allow-migrate",
                "remote-connect-timeout",
                "remote-node",
                "remote-port",
                "restart-type",
            ),
            _NOT_IN_TOPOLOGY,
        ),
    },
    "cluster option": dict.fromkeys(("node-pending-timeout", "remove-after-stop"), _NOT_IN_TOPOLOGY),
    "operation attribute": dict.fromkeys(("interval", "interval-origin", "role"), _NOT_IN_TOPOLOGY),
}
"""The reason for refusing each of these options in the wrong place.

Pacemaker knows these options, so the error must not call them unknown.
"""


def read_options(entry: Entry | None, kinds: Kinds, label: str = "meta attribute") -> Pairs:
    """Validate a mapping of options and return them sorted by name. Error messages call an option *label*."""
    refusals = _REFUSALS.get(label, {})
    for name, item in (entry.mapping() if entry else {}).items():
        if name not in kinds and name in refusals:
            raise item.place.problem(refusals[name].format(label=label))
    items = entry.mapping(kinds, label) if entry else {}
    return tuple((name, kinds[name].check(item)) for name, item in sorted(items.items()))


def merge(defaults: Mapping[str, str], overrides: Pairs) -> Pairs:
    """Return *defaults* updated with *overrides*, sorted by name."""
    return tuple(sorted({**defaults, **dict(overrides)}.items()))
