"""Settings of the AMQP scale test."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from quorate.lib.errors import Problem


class FaultKind(StrEnum):
    """What a trial does to a broker."""

    CRASH = "crash"
    PLUG = "plug"
    HANG = "hang"


class Clients(StrEnum):
    """The rendered options with the local proxy, or the defaults of oslo.messaging with direct connections."""

    OURS = "ours"
    STOCK = "stock"


@dataclass(frozen=True)
class Settings:
    """Test parameters, as ``amqp-scale --help`` describes them. Times are in seconds. Invalid values raise Problem."""

    hypervisors: int = 1300
    real: int = 30
    faults: tuple[FaultKind, ...] = tuple(FaultKind)
    clients: tuple[Clients, ...] = tuple(Clients)
    client_options: tuple[str, ...] = ()
    rate: float = 10.0
    before: float = 15.0
    recovery_timeout: float = 300.0
    concurrency: int = 32
    conductors: int = 6

    def __post_init__(self) -> None:
        for name in ("hypervisors", "rate", "before", "recovery_timeout", "concurrency"):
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
