"""The sentinel's metrics for Prometheus. docs/reference/agent-behaviour.md lists them."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from quorate.agents.capacity import RULES, Reading, Unmeasured, code_of_warning
from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide.reports import NOT_READY, UNKNOWN
from quorate.agents.sentinel.decide.rule import WINDOW
from quorate.lib.cluster.status_codes import Code, code_of_finding


@dataclass(frozen=True, kw_only=True, eq=False)
class Metrics(Collector):
    """The values for one scrape. The peers' readiness is left out, because they export it themselves.

    Attributes:
        status: The daemon's reply to the request ``status``.
        report_counts: The number of reported failures by resource id, also for those that are no longer watched.
        readings: The measurements of what can run out.
    """

    status: Mapping[str, Any]
    report_counts: Mapping[str, int]
    readings: Sequence[Reading | Unmeasured]

    def render(self) -> str:
        """Return the metrics in Prometheus's text format, version 0.0.4."""
        registry = CollectorRegistry()
        registry.register(self)
        return generate_latest(registry).decode()

    def collect(self) -> Iterator[Metric]:
        yield from self._liveness()
        yield from self._readiness()
        yield from self._capacity()
        yield _gauge(
            "quorate_cause",
            "1 for each cause that this sentinel knows, with the code that quorate-status shows.",
            dict.fromkeys([*self._own_causes(), *self._causes_on_any_node()], 1),
            labels=("code", "node", "subject"),
        )

    def _own_causes(self) -> Iterator[tuple[Code, str, str]]:
        node = self.status["node"]
        for resource, report in self.status["readiness"].get(node, {}).items():
            if report["state"] == NOT_READY:
                yield Code.NOT_READY, node, resource
            elif report["withdrawn"]:
                yield Code.WITHDRAWN, node, resource
            elif report["state"] == UNKNOWN:
                yield Code.NOT_VERIFIED, node, resource
        for reading in self.readings:
            if isinstance(reading, Reading) and reading.warning(time.time()):
                yield code_of_warning(reading.kind, reading.value), node, reading.subject

    def _causes_on_any_node(self) -> Iterator[tuple[Code, str, str]]:
        """Yield the code, node and service of each problem that the sentinels have found on any node.

        A node that hangs cannot be scraped, so its peers export what they know about it.
        """
        majority = self.status.get("majority", {})
        for finding in majority.get("findings", ()):
            yield code_of_finding(finding["service"]), finding["node"], finding["service"]
        for node in majority.get("silent", ()):
            yield Code.SENTINEL_SILENT, node, ""
        for address, node in majority.get("stand_ins", {}).items():
            yield Code.ADDRESS_STAND_IN, node, address
        for service in majority.get("held_up", ()):
            yield Code.SHARED_FAILURE, "", service
        for late in majority.get("late", ()):
            is_own_check = late["request"].upper() in (Request.OWN_CHECK.name, Request.CPU_TIME.name)
            if late["seconds"] >= WINDOW / 2 and not is_own_check:
                yield Code.REQUESTS_FAIL, late["node"], late["service"]

    def _capacity(self) -> Iterator[Metric]:
        readings = [entry for entry in self.readings if isinstance(entry, Reading)]
        for kind, rule in RULES.items():
            values = {(each.subject,) if rule.label else (): each.value for each in readings if each.kind is kind}
            yield _gauge(rule.metric, rule.documentation, values, labels=(rule.label,))
        failures = {(each.resource, each.kind.value): 1 for each in self.readings if isinstance(each, Unmeasured)}
        yield _gauge("quorate_unmeasured", "1 if something that can run out was not measured.", failures, "kind")

    def _liveness(self) -> Iterator[Metric]:
        watched = self.status["watched"]
        states = {(each["instance"], each["state"]): 1 for each in watched}
        yield _gauge("quorate_sentinel_watched", "1 for the state of the watched process.", states, "state")
        reports = CounterMetricFamily(
            "quorate_sentinel_reports_total", "The failures that were reported to Pacemaker.", labels=["resource"]
        )
        for resource, count in sorted(self.report_counts.items()):
            reports.add_metric([resource], count)
        yield reports
        stalls = "How often the sentinel was paused or starved of CPU."
        yield CounterMetricFamily("quorate_sentinel_stalls_total", stalls, value=self.status["stalls"])
        ages = {(each["instance"],): each["last_check"] for each in watched if each["last_check"] is not None}
        yield _gauge("quorate_sentinel_last_check_seconds", "The age of the last check of the process.", ages)

    def _readiness(self) -> Iterator[Metric]:
        reports = self.status["readiness"].get(self.status["node"], {}).items()
        states = {(name, report["state"]): 1 for name, report in reports}
        yield _gauge("quorate_sentinel_readiness", "1 for the result of the readiness check.", states, "state")
        withdrawn = {(name,): int(report["withdrawn"]) for name, report in reports}
        yield _gauge("quorate_sentinel_withdrawn", "1 while the instance is withdrawn from traffic.", withdrawn)
        for gauge in sorted({gauge for _, report in reports for gauge in report["gauges"]}):
            values = {(name,): report["gauges"][gauge] for name, report in reports if gauge in report["gauges"]}
            yield _gauge(f"quorate_{gauge}", "Measured by the service's readiness check.", values)


def _gauge(
    name: str, documentation: str, values: Mapping[Any, float], *further: str, labels: Sequence[str] = ("resource",)
) -> Metric:
    """Return a gauge with the *labels* and the *further* ones. Each key of *values* is a tuple of their values."""
    gauge = GaugeMetricFamily(name, documentation, labels=[*labels, *further])
    for key, value in sorted(values.items()):
        gauge.add_metric(key, value)
    return gauge
