"""The results of an AMQP scale test, and their tables."""

from __future__ import annotations

from dataclasses import dataclass, field

from tests.bench.amqp_scale.casts import Deliveries
from tests.bench.amqp_scale.counters import Recovery
from tests.bench.amqp_scale.oslo import Oslo
from tests.bench.amqp_scale.settings import Settings
from tests.bench.amqp_scale.usage import Usage
from tests.bench.results import MIB, Stats, Table

_MAX_ERROR_ROWS = 15


@dataclass
class Round:
    """The results of one fault.

    Attributes:
        connections: How many connections the failed broker had, as ``Fleet.connections`` counts them.
        recovery: By kind of hypervisor, ``simulated`` or ``real``.
        rejoined_s: Seconds until the broker was back. They count from the power-on if the node was kept off.
        reconnected_s: Seconds until the simulated hypervisors had all their connections and consumers again.
        casts: The casts to single hypervisors, from the fault until the broker was back.
        fanouts: The fanout casts, from the fault until all hypervisors had answered.
        cancelled: How many simulated consumers a broker cancelled.
        unreached: How many hypervisors missed the fanout cast that ends the round, or None if none was sent.
    """

    title: str
    connections: int
    recovery: dict[str, Recovery] = field(default_factory=dict)
    rejoined_s: float | None = None
    reconnected_s: float | None = None
    casts: Deliveries = field(default_factory=Deliveries)
    fanouts: Deliveries = field(default_factory=Deliveries)
    cancelled: int = 0
    unreached: int | None = None

    def summary(self) -> str:
        return f"{self.title}: " + "; ".join(
            f"{each.answered} of {each.total} {kind} answered (half: {_seconds(each.median_s)}, "
            f"all: {_seconds(each.all_s)})"
            for kind, each in self.recovery.items()
        )


@dataclass
class Report:
    """The results of one run. They are filled in as it proceeds, so that an error loses none.

    Attributes:
        connected_s: Seconds until all simulated hypervisors were connected.
        phases: For each phase, the number of answered probes and their latency in seconds.
        errors: Connection errors and their counts, most frequent first.
        cpu: The CPU usage of the simulated services in cores.
        lag: For each load generator, the most seconds by which a timer was late.
        problems: Why the cluster failed the test.
        unknown: Why the results, including *problems*, cannot be trusted.
    """

    settings: Settings
    oslo: Oslo
    version: str = ""
    connected_s: float | None = None
    rounds: list[Round] = field(default_factory=list)
    phases: list[tuple[str, int, Stats]] = field(default_factory=list)
    brokers: list[Usage] = field(default_factory=list)
    errors: list[tuple[str, int]] = field(default_factory=list)
    cpu: float = 0.0
    lag: dict[str, float] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)

    def tables(self) -> list[Table]:
        # The console would take brackets for markup.
        rows = [[message.replace("[", "(").replace("]", ")"), str(count)] for message, count in self.errors]
        errors = Table("Connection errors", ("error", "count"), rows[:_MAX_ERROR_ROWS])
        tables = (
            _summary_table(self),
            _round_table(self),
            _delivery_table(self),
            _latency_table(self),
            _broker_table(self),
            errors,
        )
        return [table for table in tables if table.rows]


def _summary_table(report: Report) -> Table:
    settings = report.settings
    rows = [
        ["hypervisors", f"{settings.simulated} simulated, {settings.real} real"],
        ["RabbitMQ", report.version],
        ["oslo.messaging", f"{report.oslo.version}, {settings.client_settings} settings"],
        *([name, value] for name, value in report.oslo.options.items()),
        ["all connected after", _seconds(report.connected_s)],
        ["resolution of recovery times", _seconds(settings.interval)],
        ["CPU of the simulated services", f"{100 * report.cpu:.0f} % of a core"],
        *([f"worst lag of the {kind} services", _seconds(lag)] for kind, lag in report.lag.items()),
    ]
    return Table("AMQP scale test", ("metric", "value"), rows)


def _round_table(report: Report) -> Table:
    rows = [
        [
            result.title,
            str(result.connections),
            f"{each.answered} of {each.total} {kind}",
            *map(_seconds, (each.median_s, each.all_s, each.later_gap_s, result.rejoined_s)),
        ]
        for result in report.rounds
        for kind, each in result.recovery.items()
    ]
    headings = ("round", "connections hit", "answered", "half after", "all after", "longest later gap", "rejoined")
    return Table("Recovery", headings, rows)


def _delivery_table(report: Report) -> Table:
    rows = [
        [
            result.title,
            _seconds(result.reconnected_s),
            *map(str, (result.casts, result.fanouts, result.cancelled)),
            "unknown" if result.unreached is None else str(result.unreached),
        ]
        for result in report.rounds
    ]
    headings = ("round", "reconnected after", "casts lost", "fanouts lost", "cancelled", "unreached")
    return Table("Consumers and messages", headings, rows)


def _latency_table(report: Report) -> Table:
    rows = [
        [phase, str(count), *(f"{1000 * seconds:.0f}" for seconds in (stats.median, stats.p99, stats.max))]
        for phase, count, stats in report.phases
    ]
    return Table("Probes", ("phase", "answered", "median (ms)", "p99 (ms)", "max (ms)"), rows)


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
