"""The results of an AMQP scale test, and their tables. A time of None means "never"."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from tests.bench.amqp_scale.casts import Deliveries
from tests.bench.amqp_scale.oslo import Oslo
from tests.bench.amqp_scale.settings import Clients, FaultKind, Settings
from tests.bench.amqp_scale.usage import CLIENTS, MACHINE, PROXIES
from tests.bench.results import MIB, Table

_ERRORS_PER_TRIAL = 4
_RESOLUTION = 1.0
"""Seconds. A ratio is not computed from a shorter time."""


@dataclass(frozen=True)
class Times:
    """What one kind of hypervisor saw, in seconds. :mod:`quorate.lab.checkers.failover` defines the two times.

    *longest_s* is the duration of the slowest answered call of the failover. The *unanswered* calls include those that
    a real hypervisor did not send, because its thread was still blocked by an earlier call.
    """

    failover_s: float | None
    unanswered: int
    longest_s: float | None
    return_s: float | None
    longest_in_return_s: float | None


@dataclass(frozen=True)
class Phase:
    """The length of a phase in *seconds*, and the *cpu* seconds of each consumer, as :mod:`.usage` names them."""

    seconds: float
    cpu: dict[str, float]

    def survivors(self, failed: str) -> float:
        """Return the CPU seconds of all brokers but the one on the node *failed*."""
        return sum(used for name, used in self.cpu.items() if name not in (failed, PROXIES, CLIENTS, MACHINE))


@dataclass
class Trial:
    """The results of one fault. They are filled in as the trial proceeds, so that an error loses none.

    Attributes:
        connections: How many client connections the failed broker had.
        disconnections: How many the simulated services lost. Far more than *connections* shows harm to other brokers.
        times: By kind of hypervisor, ``simulated`` or ``real``.
        reconnected_s: Seconds until the simulated hypervisors had all their connections and consumers again.
        settled_s: Seconds until they also had the answer to the last slow call. Unlike the failover time, this includes
            the calls that waited for less than their deadline.
        lag_s: The most seconds by which a timer of the clients has been late.
        rejoined_s: Seconds from the fault until the broker was back.
        phases: ``steady``, ``failover`` and ``return``. The failover lasts *settled_s*.
        peak_memory: The most resident memory of any broker, in bytes.
        errors: Connection errors and their counts, most frequent first.
    """

    fault: FaultKind
    node: str
    clients: Clients
    connections: int = 0
    disconnections: int = 0
    times: dict[str, Times] = field(default_factory=dict)
    reconnected_s: float | None = None
    settled_s: float | None = None
    lag_s: float = 0.0
    rejoined_s: float | None = None
    casts: Deliveries = field(default_factory=Deliveries)
    fanouts: Deliveries = field(default_factory=Deliveries)
    phases: dict[str, Phase] = field(default_factory=dict)
    peak_memory: int = 0
    errors: list[tuple[str, int]] = field(default_factory=list)

    @property
    def title(self) -> str:
        return f"{self.fault} of {self.node}, {self.clients}"

    @property
    def failover_s(self) -> float | None:
        """The failover time of the slower kind of hypervisor."""
        return _worst(each.failover_s for each in self.times.values())

    def summary(self) -> str:
        return_s = _worst(each.return_s for each in self.times.values())
        return f"{self.title}: failover time {_seconds(self.failover_s)}, return time {_seconds(return_s)}"


@dataclass
class Series:
    """The trials with one kind of *clients*.

    Attributes:
        problems: Why the cluster failed the test.
        unknown: Why the results, including *problems*, cannot be trusted.
    """

    clients: Clients
    oslo: Oslo
    conductor_oslo: Oslo
    trials: list[Trial] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)


@dataclass
class Report:
    """The results of one run on RabbitMQ *version*."""

    settings: Settings
    version: str
    tls: bool
    series: list[Series] = field(default_factory=list)

    @property
    def trials(self) -> list[Trial]:
        return [trial for series in self.series for trial in series.trials]

    def problems(self) -> list[str]:
        """Return why the cluster failed the test. What happens to stock clients is only shown, for comparison."""
        return [problem for series in self.series if series.clients == Clients.OURS for problem in series.problems]

    def unknown(self) -> list[str]:
        return [reason for series in self.series for reason in series.unknown]

    def tables(self) -> list[Table]:
        makers = (_summary_table, _error_table, _cpu_table, _delivery_table, _time_table, _ratio_table)
        return [table for table in (make(self) for make in makers) if table.rows]


def ratio(ours: float | None, stock: float | None) -> str:
    """Say how many times as fast as with *stock* settings the failover was with *ours*."""
    if ours is None:
        return "none"
    if stock is None:
        return "infinite"
    if ours < _RESOLUTION:
        return f"over {stock / _RESOLUTION:.1f}" if stock >= _RESOLUTION else "equal"
    return f"{stock / ours:.1f}"


def _summary_table(report: Report) -> Table:
    settings = report.settings
    rows = [
        ["hypervisors", f"{settings.simulated} simulated, {settings.real} real"],
        ["calls of the simulated ones", f"{settings.rate:g} a second"],
        ["RabbitMQ", f"{report.version}, {'with' if report.tls else 'without'} TLS"],
    ]
    if ours := next((series.oslo for series in report.series if series.clients == Clients.OURS), None):
        rows += [["oslo.messaging", str(ours.version)], *map(list, ours.options.items())]
    return Table("AMQP scale test", ("setting", "value"), rows)


def _error_table(report: Report) -> Table:
    errors = [(trial.title, *error) for trial in report.trials for error in trial.errors[:_ERRORS_PER_TRIAL]]
    errors += [(series.clients, problem, 1) for series in report.series for problem in series.problems]
    # The console would take brackets for markup.
    rows = [[title, message.replace("[", "(").replace("]", ")"), str(count)] for title, message, count in errors]
    return Table("Errors", ("trial", "error", "count"), rows)


def _cpu_table(report: Report) -> Table:
    rows = []
    for trial in report.trials:
        for name, phase in trial.phases.items():
            survivors = phase.survivors(trial.node)
            parts = [survivors, *(phase.cpu.get(consumer, 0.0) for consumer in (trial.node, PROXIES, CLIENTS))]
            rest = phase.cpu.get(MACHINE, 0.0) - sum(parts)
            seconds = (f"{each:.1f}" for each in (phase.seconds, *parts, rest))
            rows.append([trial.title, name, *seconds, f"{survivors / report.settings.hypervisors:.4f}"])
    headings = ("trial", "phase", "length", "survivors", "failed broker", "proxies", "clients", "rest")
    return Table("CPU seconds", (*headings, "survivors, per hypervisor"), rows)


def _delivery_table(report: Report) -> Table:
    rows = [
        [
            trial.title,
            *map(str, (trial.connections, trial.disconnections)),
            *map(_seconds, (trial.reconnected_s, trial.rejoined_s)),
            *map(str, (trial.casts, trial.fanouts)),
            f"{trial.peak_memory / MIB:.0f} MiB",
        ]
        for trial in report.trials
        if trial.times
    ]
    headings = ("trial", "connections hit", "lost", "reconnected", "rejoined", "casts lost", "fanouts lost", "memory")
    return Table("Connections and messages", headings, rows)


def _time_table(report: Report) -> Table:
    rows = [
        [
            trial.title,
            kind,
            *map(_seconds, (each.failover_s, each.longest_s, each.return_s, each.longest_in_return_s)),
            str(each.unanswered),
            _seconds(trial.lag_s),
        ]
        for trial in report.trials
        for kind, each in trial.times.items()
    ]
    times = ("failover time", "longest call", "return time", "longest call in the return")
    headings = ("trial", "hypervisors", *times, "unanswered", "lag of the clients")
    return Table("Calls", headings, rows)


def _ratio_table(report: Report) -> Table:
    rows = []
    trials = {series.clients: series.trials for series in report.series}
    for ours, stock in zip(trials.get(Clients.OURS, ()), trials.get(Clients.STOCK, ()), strict=False):
        if ours.times and stock.times:
            failover = (ours.failover_s, stock.failover_s)
            settled = (ours.settled_s, stock.settled_s)
            rows.append(
                [ours.fault, *map(_seconds, failover), ratio(*failover), *map(_seconds, settled), ratio(*settled)]
            )
    headings = ("fault", "ours", "stock", "stock / ours", "settled: ours", "settled: stock", "stock / ours")
    return Table("Failover time", headings, rows)


def _worst(times: Iterable[float | None]) -> float | None:
    known = list(times)
    return None if None in known else max(filter(None, known), default=0.0)


def _seconds(value: float | None) -> str:
    return "never" if value is None else f"{value:.1f} s"
