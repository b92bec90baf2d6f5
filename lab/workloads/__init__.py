"""Workloads: the client traffic that runs against the control plane while faults are injected."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from quorate.cib.topology.model import Topology
from quorate.lab.workloads.base import Workload
from quorate.lab.workloads.dashboard import Dashboard
from quorate.lab.workloads.heartbeats import Heartbeats
from quorate.lab.workloads.keystone import KeystoneWorkload
from quorate.lab.workloads.nova_api import NovaApiWorkload
from quorate.lab.workloads.ping import PING_WORKLOADS, declared_pings
from quorate.lab.workloads.queue import queue_mirrored, queue_quorum
from quorate.lab.workloads.rpc import RPC, STOCK_RPC, Rpc
from quorate.lab.workloads.servers import Servers
from quorate.lab.workloads.sql_register import SqlRegister
from quorate.lab.workloads.sql_set import ProxiedSqlSet, SqlSet
from quorate.lib.errors import Problem

WORKLOADS: tuple[Callable[[], Workload], ...] = (
    KeystoneWorkload,
    NovaApiWorkload,
    Dashboard,
    queue_mirrored,
    queue_quorum,
    Rpc,
    partial(Rpc, stock=True),
    SqlSet,
    ProxiedSqlSet,
    SqlRegister,
    Heartbeats,
    Servers,
    partial(Servers, strict=True),
    *PING_WORKLOADS,
)
PER_NODE = frozenset({RPC, STOCK_RPC, ProxiedSqlSet.name})
"""The workloads whose clients run on several machines. The node of an operation is the machine that has sent it."""


def available(topology: Topology | None = None) -> list[Workload]:
    """Create every built-in workload, and those of the APIs that *topology* declares."""
    return [*(kind() for kind in WORKLOADS), *(declared_pings(topology) if topology else ())]


def make(name: str, topology: Topology | None = None) -> Workload:
    """Create the workload called *name*, for a single run. Raises :class:`Problem` if there is none."""
    known = {workload.name: workload for workload in available(topology)}
    if name not in known:
        raise Problem(f"there is no workload {name!r}: choose from {', '.join(known)}")
    return known[name]
