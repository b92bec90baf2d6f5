"""Control of a cluster's machines from outside, which works even if a node does not answer."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol

from quorate.lab.guard.mechanism import Mechanism
from quorate.lab.services import Service

RUNNING = "running"
PAUSED = "paused"
OFF = "off"


class BootState(NamedTuple):
    """A node's *status* (:data:`RUNNING`, :data:`PAUSED` or :data:`OFF`), and a text that changes with each *boot*."""

    status: str
    boot: str


class Power(Protocol):
    """The power switches of the nodes.

    Every method raises Failed if the request is refused, and Unavailable if the switches cannot be reached.
    """

    def state(self, node: str) -> BootState:
        """Return whether *node* is running, and which boot this is."""

    def off(self, node: str) -> None:
        """Cut the power of *node*, so that it closes no connection, and wait until it is off. Idempotent."""

    def on(self, node: str) -> None:
        """Power on *node* without waiting for it to boot. Idempotent."""


class DataDisk(Protocol):
    """The file system that holds one service's data on one node. It can be changed while the node is off."""

    def free(self) -> int:
        """Return the free space in bytes."""

    def fill(self) -> None:
        """Use up all free space."""

    def unfill(self) -> None:
        """Undo :meth:`fill`. Idempotent. Raises OSError."""


class Machines(Protocol):
    """The operations that only the nodes' host can perform. A Docker lab offers them, and a real cluster does not.

    A fault that uses them sets ``needs_machines``. The methods raise like those of :class:`Power`.
    """

    def version(self) -> str:
        """Return the version of the container engine."""

    def other_cpu_ticks(self) -> int:
        """Return a counter of the clock ticks that the host has spent on other work than this lab and its clients."""

    def set_cpu_weight(self, node: str, weight: int) -> None:
        """Set the share of *node* in saturated CPUs, also for its later boots. The default is 1024."""

    def problems(self) -> tuple[str, ...]:
        """Describe the nodes that are missing or have a wrong address, and a fence device that does not work."""

    def pause(self, node: str) -> None:
        """Freeze all processes of the running *node*."""

    def resume(self, node: str) -> None:
        """Let the paused *node* continue."""

    def shut_down(self, node: str, timeout: int) -> bool:
        """Shut *node* down cleanly. Return False if it had to be killed after *timeout* seconds."""

    def cut_power(self, node: str) -> None:
        """Power off the paused *node*, and discard the writes that it has not synced."""

    def disk(self, node: str, service: Service) -> DataDisk:
        """Return the disk of *service* on *node*. Check :meth:`missing_disk_reason` first."""

    def missing_disk_reason(self, node: str, service: Service | None = None) -> str:
        """Return why *node* lacks the disk of *service*, or by default any of its disks. Empty if the disk exists."""

    def hang_disk(self, node: str, service: Service, seconds: float) -> AbstractContextManager[None]:
        """Block all writes to the disk of *service* during the block.

        The hang ends by itself after *seconds*, when *node* is powered off or fenced, and when this program dies.
        """

    def slow_disk(self, node: str, service: Service, writes: int, seconds: float) -> AbstractContextManager[None]:
        """Allow only *writes* per second to the disk of *service* during the block.

        The limit ends like :meth:`hang_disk`.
        """

    def hold(self, node: str, mechanism: Mechanism, seconds: float) -> AbstractContextManager[None]:
        """Cause the fault of *mechanism* on *node* during the block, and check that it took effect and is gone.

        The fault ends by itself after *seconds*, and when this program dies. Raises NoEffect after the block.
        """

    def missing_mechanism_reason(self, node: str, mechanism: Mechanism) -> str:
        """Return why :meth:`hold` cannot work with *mechanism* on the running *node*, or an empty string."""

    def keep_off(self, node: str, *, unplugged: bool = False) -> None:
        """Keep fencing from powering *node* on, until :meth:`release` or for 30 minutes.

        Args:
            unplugged: Also make its fencing fail, and drop packets for it without an ARP or ICMP error.
        """

    def release(self, node: str) -> None:
        """Undo :meth:`keep_off`, without powering *node* on. Idempotent."""

    def switch_fence_device(self, *, on: bool) -> None:
        """Start or stop the fence device, and verify that it has stopped."""

    def console(self, name: str, *, lines: int | None = None, since: float | None = None) -> str:
        """Return the console output of a node or another server: all, its last *lines*, or from Unix time *since*."""

    def files(self, node: str, path: str) -> Iterator[tuple[str, bytes]]:
        """Yield the absolute path and content of each regular file at or below *path*, even if *node* is off."""
