"""How queues are replicated: which policy a virtual host shall have, and what is to be done for it. Pure.

One policy mirrors classic queues. RabbitMQ applies only the matching policy of highest priority to a queue, so ours
has a priority far below the default of 0: the operator's policies win.
"""

from __future__ import annotations

NAME = "quorate-mirror"
PRIORITY = -1_000_000
# What a policy may be for, and touch queues.
ON_QUEUES = ("queues", "classic_queues", "all")
SET, CLEAR, KEEP = "set", "clear", "keep"
# The first release that has no mirrored queues.
WITHOUT_MIRRORS = (4, 0)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    Row = Mapping[str, object]


def wanted(mirror: str, count: int, sync: str) -> dict[str, object] | None:
    """The definition of our policy; None when there shall be none."""
    if mirror == "none":
        return None
    definition: dict[str, object] = {"ha-mode": mirror, "ha-sync-mode": sync}
    if mirror == "exactly":
        definition["ha-params"] = count
    return definition


def step(policies: Sequence[Row], pattern: str, definition: dict[str, object] | None) -> str:
    """``set``, ``clear`` or ``keep``, given the *policies* (rows of list_policies) that a virtual host has."""
    ours = next((row for row in policies if row.get("name") == NAME), None)
    if definition is None:
        return CLEAR if ours else KEEP
    if ours is None:
        return SET
    same = (
        definition_of(ours) == definition
        and ours.get("pattern") == pattern
        and ours.get("apply-to", "queues") == "queues"
        and _number(ours.get("priority", 0)) == PRIORITY
    )
    return KEEP if same else SET


def overriding_without_mirrors(policies: Sequence[Row]) -> list[str]:
    """Names of the policies that take precedence over ours and do not mirror the queues they match."""
    return [
        str(row.get("name"))
        for row in policies
        if row.get("name") != NAME
        and row.get("apply-to", "all") in ON_QUEUES
        and _number(row.get("priority", 0)) >= PRIORITY
        and not (isinstance(definition := definition_of(row), dict) and "ha-mode" in definition)
    ]


def definition_of(row: Row) -> object:
    """A policy's definition; some releases print it as a text that is JSON in turn."""
    import json

    definition = row.get("definition")
    return json.loads(definition) if isinstance(definition, str) else definition


def release(status: Mapping[str, object], broker: str) -> tuple[int, int]:
    """The (major, minor) release of *broker* by what cluster_status says; (0, 0) if it does not."""
    versions = status.get("versions")
    entry = versions.get(broker) if isinstance(versions, dict) else None
    text = str(entry.get("rabbitmq_version", "")) if isinstance(entry, dict) else ""
    major, _, rest = text.partition(".")
    minor = rest.partition(".")[0]
    return (int(major), int(minor)) if major.isdecimal() and minor.isdecimal() else (0, 0)


def _number(value: object) -> int:
    text = str(value)
    return int(text) if text.lstrip("-").isdecimal() else 0
