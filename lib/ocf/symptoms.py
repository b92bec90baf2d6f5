"""What a member of a database or broker cluster finds out about itself while its cluster is slow.

The sentinels compare these findings. A symptom that all members have names none of them.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Cause(StrEnum):
    """The kinds of evidence against a member. The peers observe the first three, and its own node the others."""

    UNREACHABLE = "unreachable"
    UNRESPONSIVE = "unresponsive"
    PACKET_LOSS = "packet loss"
    CPU = "cpu"
    DISK = "disk"
    DISK_ALARM = "disk alarm"
    MEMORY_ALARM = "memory alarm"
    BLOCKED_APPLIER = "blocked applier"
    FLOW_CONTROL = "flow control"
    BROKEN = "broken"


@dataclass(frozen=True)
class Symptom:
    """One measurement.

    Attributes:
        evidence: What was seen, as a sentence without a full stop.
        severity: The measured value divided by the one from which it is abnormal. 1 if it can only be present.
    """

    cause: Cause
    evidence: str
    severity: float = 1.0


@dataclass(frozen=True, kw_only=True)
class Examination:
    """The result of :meth:`quorate.agents.common.clustered.Clustered.examine`.

    Attributes:
        is_current: The member has answered, and belongs to the cluster that has all acknowledged data.
        task: The work for which it may be slow, such as "is the donor of a state transfer", or "".
    """

    is_current: bool
    symptoms: tuple[Symptom, ...] = ()
    task: str = ""
