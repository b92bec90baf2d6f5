"""The results of an AMQP scale test, and their tables."""

from __future__ import annotations

from dataclasses import asdict, dataclass

from tests.bench.amqp_scale.counters import Latency, Recovery
from tests.bench.amqp_scale.settings import Settings
from tests.bench.amqp_scale.usage import Usage
from tests.bench.results import MIB, Table

_MAX_ERROR_ROWS = 8


@dataclass(frozen=True)
class Report:
    """The results of one run.

    Attributes:
        connected_s: Seconds until all hypervisors were connected, or None after a timeout.
        phases: RPC latency before, during and after recovery.
        unreachable: Hypervisors that failed the final RPC check in either direction.
        fanout_receivers: How many hypervisors received the first and the final fanout cast.
        alarms: RabbitMQ resource alarms at the end.
        errors: Connection errors and their counts, most frequent first.
        cpu: The load generator's CPU usage in cores.
        rss: The load generator's peak memory in bytes.
    """

    settings: Settings
    version: str
    connected_s: float | None
    phases: tuple[tuple[str, Latency], ...]
    recovery: Recovery | None
    unreachable: tuple[int, ...]
    fanout_receivers: tuple[int, ...]
    brokers: tuple[Usage, ...]
    alarms: tuple[str, ...]
    errors: tuple[tuple[str, int], ...]
    cpu: float
    rss: int

    @property
    def problems(self) -> tuple[str, ...]:
        """The reasons why the run failed. RPC timeouts during recovery are a measurement, not a failure."""
        problems = []
        total = self.settings.hypervisors
        if self.connected_s is None:
            problems.append("not all hypervisors connected")
        if self.recovery is not None and self.recovery.reconnected_s is None:
            problems.append("not all hypervisors reconnected")
        if self.recovery is not None and self.recovery.unreachable:
            problems.append(f"{len(self.recovery.unreachable)} RPC paths to or from hypervisors did not recover")
        if self.unreachable:
            problems.append(f"{len(self.unreachable)} of {total} hypervisors failed the final RPC check")
        if self.fanout_receivers and self.fanout_receivers[-1] < total:
            problems.append(f"the last fanout reached {self.fanout_receivers[-1]} of {total} hypervisors")
        if self.alarms:
            problems.append(f"RabbitMQ alarms: {', '.join(self.alarms)}")
        return tuple(problems)

    def as_json(self) -> dict[str, object]:
        return {**asdict(self), "problems": list(self.problems)}

    def tables(self) -> list[Table]:
        tables = [_summary_table(self), _latency_table(self), _broker_table(self)]
        if self.errors:
            rows = [[message, str(count)] for message, count in self.errors[:_MAX_ERROR_ROWS]]
            tables.append(Table("Connection errors", ("error", "count"), rows))
        return tables


def _summary_table(report: Report) -> Table:
    total = report.settings.hypervisors
    rows = [
        ["hypervisors", str(total)],
        ["connections", str(report.settings.connections)],
        ["queues", report.settings.queues],
        ["RabbitMQ", report.version],
        ["all connected after", _seconds(report.connected_s)],
    ]
    recovery = report.recovery
    if recovery is not None:
        rows += [
            ["broker killed", report.settings.kill],
            ["connections lost", str(recovery.lost)],
            ["all reconnected after", _seconds(recovery.reconnected_s)],
            ["RPC recovered after", _seconds(recovery.rpc_recovered_s)],
        ]
    rows += [
        ["calls failed", str(sum(latency.timeout for _, latency in report.phases))],
        ["reachable at the end", f"{total - len(report.unreachable)} of {total}"],
        ["fanouts reached", ", ".join(str(number) for number in report.fanout_receivers) or "-"],
        ["load generator", f"{100 * report.cpu:.0f} % of a core, {report.rss / MIB:.0f} MiB"],
    ]
    return Table("AMQP scale test", ("metric", "value"), rows)


def _latency_table(report: Report) -> Table:
    rows = []
    for phase, latency in report.phases:
        times = [f"{1000 * seconds:.0f}" for seconds in (latency.median, latency.p99, latency.max)]
        rows.append([phase, str(latency.ok), str(latency.timeout), *times])
    return Table("RPC calls", ("phase", "succeeded", "timed out", "median (ms)", "p99 (ms)", "max (ms)"), rows)


def _broker_table(report: Report) -> Table:
    rows = [
        [
            usage.node,
            f"{usage.phase}{' (restarted)' if usage.restarted else ''}",
            f"{usage.seconds:.0f}",
            f"{100 * usage.cpu:.0f}",
            f"{usage.rss / MIB:.0f}",
            f"{usage.peak_rss / MIB:.0f}",
        ]
        for usage in report.brokers
    ]
    return Table("Brokers", ("node", "phase", "seconds", "CPU (% of a core)", "RSS (MiB)", "peak RSS (MiB)"), rows)


def _seconds(value: float | None) -> str:
    return "never" if value is None else f"{value:.1f} s"
