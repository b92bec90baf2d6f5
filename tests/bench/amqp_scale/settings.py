"""Settings of the AMQP scale test."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from quorate.lib.errors import Problem


class FaultKind(StrEnum):
    """What a round does to a broker."""

    KILL = "kill"
    POWER_OFF = "power-off"


@dataclass(frozen=True)
class Settings:
    """Test parameters, as ``amqp-scale --help`` describes them. Times are in seconds. Invalid values raise Problem."""

    hypervisors: int = 1300
    real: int = 0
    client_settings: str = "rendered"
    client_options: tuple[str, ...] = ()
    replicas: int = 0
    kill: str = ""
    power_off: str = ""
    rounds: int = 1
    interval: float = 10.0
    before: float = 60.0
    recovery_timeout: float = 300.0
    concurrency: int = 32
    conductors: int = 6

    def __post_init__(self) -> None:
        for name in ("hypervisors", "rounds", "interval", "recovery_timeout", "concurrency"):
            if not (value := getattr(self, name)) > 0:
                raise Problem(f"--{name.replace('_', '-')} must be greater than 0, not {value:g}")
        if not 0 <= self.real < self.hypervisors:
            raise Problem(f"--real {self.real}: must be at least 0, and less than --hypervisors")
        for option in self.client_options:
            if "=" not in option:
                raise Problem(f"--client-option {option}: must have the form NAME=VALUE")

    @property
    def simulated(self) -> int:
        """The number of simulated hypervisors. They are numbered from 0, and the real ones follow."""
        return self.hypervisors - self.real

    @property
    def controllers(self) -> list[str]:
        """The host names of the conductors."""
        return [f"controller{number}" for number in range(self.conductors)]

    @property
    def faults(self) -> list[tuple[FaultKind, str]]:
        """The fault and the node of each round."""
        nodes = {FaultKind.KILL: self.kill, FaultKind.POWER_OFF: self.power_off}
        return [(fault, node) for fault, node in nodes.items() if node] * self.rounds
