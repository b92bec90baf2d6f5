"""The scenarios that are known to miss their limit with Quorate's own agents.

An entry changes only how a failure is shown. The scenario keeps its limit and its verdict, and the run does not pass.
Lost data, or a cluster that does not recover, is never a known failure.
"""

from __future__ import annotations

from collections.abc import Mapping

_ADDRESS_STAYS = "Every API request fails while the fault lasts, because the address stays on the node."
_ALARM = "Every RPC call fails while the fault lasts, because the alarm blocks the publishers on all brokers."
_SLOW_BROKER = "Nearly every RPC call is bad while the fault lasts, because the broker stays in the cluster."
_HELD_UP = (
    "Writes through the APIs and SQL keep stalling while the fault lasts, because the member stays in the cluster."
)

KNOWN_FAILURES: Mapping[str, str] = {
    "public-cable-on-holder": _ADDRESS_STAYS,
    "public-port-on-holder": _ADDRESS_STAYS,
    "service-cable-on-holder": f"{_ADDRESS_STAYS} RPC needs about 20 s, and can fail for a minute after the repair.",
    "hung-node-on-holder": f"{_ADDRESS_STAYS} RPC needs about 20 s.",
    "slow-node-on-other": "RPC calls, API writes and SQL keep missing their deadline while the fault lasts.",
    "slow-database-on-other": _HELD_UP,
    "slow-broker-mild-on-other": _SLOW_BROKER,
    "slow-broker-on-other": _SLOW_BROKER,
    "disk-alarm-on-other": _ALARM,
    "memory-alarm-on-other": _ALARM,
    "locked-table-on-other": _HELD_UP,
    "slow-disk-galera": _HELD_UP,
    "partition-isolate-tcp-25672": "Mirrored queues need about 17 s, because the brokers wait for net_ticktime.",
    "pause": "On two slow cores, Horizon's logins miss their deadline while the fenced node starts its services.",
}
"""What the clients see, by the scenario's name."""
