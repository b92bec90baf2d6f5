"""The scenarios that are known to miss their limit with Quorate's own agents.

An entry changes only how a failure is shown. The scenario keeps its limit and its verdict, and the run does not pass.
Lost data, or a cluster that does not recover, is never a known failure.
"""

from __future__ import annotations

from collections.abc import Mapping

KNOWN_FAILURES: Mapping[str, str] = {
    "servers-hung-node": "On two slow cores, most requests are late while the fenced node starts its services.",
}
"""The description of what the clients see in each known failure, by the scenario's name."""
