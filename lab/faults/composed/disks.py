"""Effects on the data disk of the database or of the broker."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from functools import partial

from quorate.lab.cluster.power import DataDisk
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.composed.effect import Effect, EffectAction, Hit, Scale
from quorate.lab.guard.disks import ThrottleDisk
from quorate.lab.healing import healed_by
from quorate.lab.services import Service, service
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script

MAX_SECONDS = 90.0
"""Seconds after which a hung or slow disk recovers by itself. No scenario may hold such a fault for longer."""
_WRITES = Scale("iops", lowest=1, highest=100, default=10, drawn=(2, 10, 50))
_FULL_THRESHOLD = 65536
"""A disk with at most this many free bytes counts as full."""
_PYTHON = ("/usr/bin/python3", "-I", "-S", "-")
_TRY_WRITE = read_script(helpers.__name__, "try_write.py")
COUNT_WRITES = read_script(helpers.__name__, "count_writes.py")


def _hang(owner: Service, hit: Hit) -> AbstractContextManager[None]:
    return hit.cluster.require_machines().hang_disk(hit.node, owner, MAX_SECONDS)


@contextmanager
def _throttle(owner: Service, hit: Hit) -> Iterator[None]:
    limit = round(hit.severity)
    with hit.cluster.require_machines().slow_disk(hit.node, owner, limit, MAX_SECONDS):
        # The kernel accepts a limit even if the node's writes are charged to another cgroup. The limit allows short
        # bursts.
        writes = int(hit.cluster.exec(hit.node, [*_PYTHON, owner.data], stdin=COUNT_WRITES, timeout=20).out)
        if writes > 2 * limit:
            raise NotInjected(f"node {hit.node}: the disk of {owner.name} still finished {writes} writes in a second")
        yield


@contextmanager
def _fill(owner: Service, hit: Hit) -> Iterator[None]:
    disk = hit.cluster.require_machines().disk(hit.node, owner)
    # The disk is filled from the host, so healing works even if the node is powered off.
    with healed_by(partial(_unfill, disk, f"node {hit.node}: the disk of {owner.name}")):
        disk.fill()
        left = disk.free()
        result = hit.cluster.exec(hit.node, [*_PYTHON, owner.data], stdin=_TRY_WRITE, timeout=20).out.strip()
        if left > _FULL_THRESHOLD or result != "ENOSPC":
            raise NotInjected(f"node {hit.node}: {owner.name} disk not full ({left} bytes free, write: {result})")
        yield


def _unfill(disk: DataDisk, title: str) -> None:
    try:
        disk.unfill()
    except OSError as error:
        raise Failed(f"{title} is still full: {error}") from error
    if disk.free() <= _FULL_THRESHOLD:
        raise Failed(f"{title} is still full")


def _missing_disk_reason(owner: Service, cluster: ClusterUnderTest) -> str:
    if reason := helpers.missing_service_reason(cluster, owner.name):
        return reason
    for node in cluster.nodes:
        if reason := cluster.require_machines().missing_disk_reason(node, owner):
            return f"{owner.name} on {node} has no separate data disk ({reason})"
    return ""


def _missing_throttle_reason(owner: Service, cluster: ClusterUnderTest) -> str:
    if reason := _missing_disk_reason(owner, cluster):
        return reason
    return cluster.require_machines().missing_mechanism_reason(cluster.any_node(), ThrottleDisk("", 0))


def _effects_on(name: str, owner: Service) -> Iterator[Effect]:
    disk = f"{name}-disk"
    hang = Effect(
        name=f"{EffectAction.STOP}-{disk}",
        clause=f"the {name}'s disk stalls",
        occupies=frozenset({disk}),
        hold=partial(_hang, owner),
        unavailable_reason=partial(_missing_disk_reason, owner),
        max_seconds=MAX_SECONDS,
    )
    yield hang
    yield replace(
        hang,
        name=f"{EffectAction.STARVE}-{disk}",
        clause=f"the {name}'s disk finishes {{severity:g}} writes a second",
        hold=partial(_throttle, owner),
        unavailable_reason=partial(_missing_throttle_reason, owner),
        scale=_WRITES,
        runs_commands=True,
    )
    yield Effect(
        name=f"{EffectAction.LIMIT}-{disk}",
        clause=f"the {name}'s disk is full",
        occupies=frozenset({disk}),
        hold=partial(_fill, owner),
        unavailable_reason=partial(_missing_disk_reason, owner),
        can_pulse=False,
        survives_reboot=True,
        runs_commands=True,
    )


DISKS = (*_effects_on("database", service("galera")), *_effects_on("broker", service("rabbitmq")))
