"""What a swarm's run comes to, as data, as text and as Markdown."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass

from quorate.lab import markdown
from quorate.lab.bench.amqp_scale.settings import Settings
from quorate.lab.bench.amqp_scale.counters import Latency, Recovery
from quorate.lab.bench.amqp_scale.usage import Usage

_MIB = 1 << 20


@dataclass(frozen=True)
class Report:
    """*connected*: seconds until all were there (None: not in time). *phases*: latencies of the calls that began in
    each. *silent*: hypervisors that the roll-call at the end did not reach both ways. *heard*: how many heard a fanout,
    before and at the end. *cpu*: of this process, as a share of one core; *rss* in bytes. *alarms* of the brokers."""

    settings: Settings
    version: str
    connected: float | None
    phases: tuple[tuple[str, Latency], ...]
    recovery: Recovery | None
    silent: tuple[int, ...]
    heard: tuple[int, ...]
    brokers: tuple[Usage, ...]
    alarms: tuple[str, ...]
    errors: tuple[tuple[str, int], ...]
    cpu: float
    rss: int

    @property
    def problems(self) -> tuple[str, ...]:
        """What is not as it should be at the end, one phrase each; nothing when every hypervisor is there and answers.

        Calls that failed meanwhile are no such thing: they are what is measured.
        """
        found = []
        wanted = self.settings.hypervisors
        if self.connected is None:
            found.append("not all hypervisors ever connected")
        if self.recovery is not None and self.recovery.reconnected is None:
            found.append("not all hypervisors reconnected")
        if self.recovery is not None and self.recovery.silent:
            found.append(f"{len(self.recovery.silent)} ways of hypervisors that were hurt never answered again")
        if self.silent:
            found.append(f"{len(self.silent)} of {wanted} hypervisors do not call and answer at the end")
        if self.heard and self.heard[-1] < wanted:
            found.append(f"the last fanout reached {self.heard[-1]} of {wanted}")
        if self.alarms:
            found.append(f"alarms: {', '.join(self.alarms)}")
        return tuple(found)

    def as_json(self) -> dict[str, object]:
        return {**asdict(self), "missing": list(self.problems)}


def facts(report: Report) -> list[list[str]]:
    """The figures that are about everybody, a row each."""
    wanted = report.settings.hypervisors
    rows = [
        ["hypervisors", str(wanted)],
        ["connections", str(report.settings.connections)],
        ["queues", report.settings.queues],
        ["RabbitMQ", report.version],
        ["all connected after", _seconds(report.connected)],
    ]
    recovery = report.recovery
    if recovery is not None:
        rows += [
            ["broker killed", report.settings.kill],
            ["connections lost", str(recovery.lost)],
            ["all reconnected after", _seconds(recovery.reconnected)],
            ["all answering after", _seconds(recovery.answering)],
        ]
    rows += [
        ["calls failed", str(sum(latency.timeout for _, latency in report.phases))],
        ["answering at the end", f"{wanted - len(report.silent)} of {wanted}"],
        ["fanouts reached", ", ".join(str(number) for number in report.heard) or "-"],
        ["this process", f"{100 * report.cpu:.0f} % of a core, {report.rss / _MIB:.0f} MiB"],
    ]
    return rows


PHASES = ("calls", "answered", "failed", "median (ms)", "99 % (ms)", "worst (ms)")


def phases(report: Report) -> list[list[str]]:
    """The cells under :data:`PHASES`."""
    return [
        [name, str(one.ok), str(one.timeout), *(f"{1000 * value:.0f}" for value in (one.median, one.p99, one.worst))]
        for name, one in report.phases
    ]


BROKERS = ("broker", "phase", "seconds", "CPU (% of a core)", "memory (MiB)", "at most (MiB)")


def brokers(report: Report) -> list[list[str]]:
    """The cells under :data:`BROKERS`."""
    return [
        [
            one.node,
            f"{one.phase}{' (restarted)' if one.new else ''}",
            f"{one.seconds:.0f}",
            f"{100 * one.cpu:.0f}",
            f"{one.rss / _MIB:.0f}",
            f"{one.peak / _MIB:.0f}",
        ]
        for one in report.brokers
    ]


def errors(report: Report, most: int = 8) -> list[list[str]]:
    """Why connections were lost or not made, the most frequent first."""
    return [[words, str(number)] for words, number in report.errors[:most]]


def as_markdown(report: Report) -> str:
    """The whole report; ends with a newline."""
    parts: list[tuple[Sequence[str], list[list[str]]]] = [
        (("swarm", ""), facts(report)),
        (PHASES, phases(report)),
        (BROKERS, brokers(report)),
    ]
    if report.errors:
        parts.append((("connections lost or refused", "times"), errors(report)))
    text = "\n".join(markdown.table(headings, rows) for headings, rows in parts)
    return text + "".join(f"\nNot as it should be: {phrase}\n" for phrase in report.problems)


def _seconds(value: float | None) -> str:
    return "never" if value is None else f"{value:.1f} s"
