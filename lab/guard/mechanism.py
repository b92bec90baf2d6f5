"""The interface between a guard and the mechanisms with which it causes faults."""

from __future__ import annotations

import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import ClassVar

from quorate.lab.guard.container import Container

POLL_INTERVAL = 0.1
"""Seconds between two checks of a fault that is held."""
NEEDS_HOST_ACCESS = "this requires root and a local Docker engine"


@dataclass(frozen=True)
class Watch:
    """How a guard follows the fault that it has caused. Each function may raise OSError while the node is off.

    Attributes:
        has_effect: Whether the kernel shows an effect, such as a dropped packet. The guard polls this until it is true.
        remains: Whether the kernel still shows the fault. The guard checks this after the undo.
        renew: Is called regularly to keep the fault in place.
    """

    has_effect: Callable[[], bool]
    remains: Callable[[], bool]
    renew: Callable[[], object] = bool


class Mechanism(ABC):
    """One way to cause a fault. An instance is pickled and sent to the guard."""

    survives_reboot: ClassVar[bool] = False
    """Whether the cause lies outside the node. Otherwise the fault ends when the node is killed."""

    def unavailable_reason(self, container: Container) -> str:
        """Return why this host cannot cause the fault in the running *container*, or an empty string."""
        return "" if container.is_accessible else NEEDS_HOST_ACCESS

    @abstractmethod
    def cause(self, container: Container, undo: ExitStack) -> Watch:
        """Cause the fault, and register the steps that end the fault in *undo*. Raises OSError."""


def undo_with(undo: ExitStack, step: Callable[..., object], *arguments: object) -> None:
    """Register an undo *step* whose target may be gone. Processes, links and cgroups disappear with their container."""

    def attempt() -> None:
        with suppress(OSError):
            step(*arguments)

    undo.callback(attempt)


def run(*argv: str, stdin: str = "", user: int | None = None, group: int | None = None) -> str:
    """Run a program of the host, and return its output. Raises OSError if it fails."""
    result = subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False, user=user, group=group)
    if result.returncode:
        raise OSError(f"{argv[0]}: {result.stderr.strip()}")
    return result.stdout
