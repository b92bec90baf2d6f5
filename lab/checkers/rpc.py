"""Check that the casts and fanouts of oslo.messaging have reached their servers."""

from __future__ import annotations

import math
from dataclasses import dataclass

from quorate.lab.checkers.base import Verdict
from quorate.lab.checkers.violations import Violations, conclude, low_traffic_reason
from quorate.lab.history import INJECTED, OK, RECOVERED, History

EXCHANGE = "exchange"
RECEIVED = "received"
_KINDS = {"lost": "confirmed casts are lost", "unsubscribed": "fanouts did not arrive after the recovery"}


@dataclass(frozen=True)
class RpcChecker:
    """Checks ``exchange`` N and the final ``received``.

    An exchange is a cast to a peer, a fanout, and a call to the peer. The result of an exchange names the ``peer``, and
    lists which of the three messages are ``done``. ``received`` returns a host's numbers by kind, or None if the host
    has been restarted.

    oslo.messaging promises a fanout only to the servers that are listening. A fanout that is missed before the recovery
    is therefore counted, but is no violation.
    """

    workload: str

    @property
    def name(self) -> str:
        return self.workload

    def check(self, history: History) -> Verdict:
        ops = history.of(self.workload)
        reads = {op.node: op.result for op in ops if op.f == RECEIVED and op.outcome == OK and op.result}
        casts = {host: set(read["cast"]) for host, read in reads.items()}
        fanouts = {host: set(read["fanout"]) for host, read in reads.items()}
        exchanges = [op for op in ops if op.f == EXCHANGE and op.result]
        injected = history.mark(INJECTED)
        recovered = history.mark(RECOVERED)
        recovered_at = recovered.t if recovered else math.inf
        violations = Violations(_KINDS)
        confirmed = missed = 0
        for op in exchanges:
            peer = op.result["peer"]
            done = op.result["done"]
            if "cast" in done and peer in casts:
                confirmed += 1
                if op.value not in casts[peer]:
                    violations.add("lost", f"{peer} never received it", op)
            if "fanout" in done and (lacking := [host for host in fanouts if op.value not in fanouts[host]]):
                missed += 1
                if op.began > recovered_at:
                    violations.add("unsubscribed", f"{', '.join(lacking)} never received it", op)
        affected = injected.detail.get("nodes", ()) if injected else ()
        unread = sorted({op.result["peer"] for op in exchanges} - {*reads, *affected})
        inconclusive = (
            low_traffic_reason(history, self.workload),
            f"there is no final read from {', '.join(unread)}" if unread else "",
            "" if confirmed else "nothing was confirmed",
        )
        message = f"all {confirmed} confirmed casts arrived, and {missed} fanouts missed a server"
        metrics = {"confirmed": confirmed, "fanouts missed": missed}
        return conclude(self.name, violations, inconclusive, message, metrics)
