"""Faults that leave a controller in the cluster, but unable to do its work: cut off, hung, slow or blocked."""

from __future__ import annotations

import random
import re
import shlex
import socket
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING

from quorate.lab.cluster import database
from quorate.lab.faults import helpers, roles
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.incidents import command_for
from quorate.lab.faults.roles import Role
from quorate.lab.healing import healed_by
from quorate.lab.layout import layout_of
from quorate.lab.networks import SERVICE_INTERFACE
from quorate.lab.services import service
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

MAX_SECONDS = 1200.0
"""Seconds after which each of these faults ends by itself. That is longer than any scenario holds one."""
_COMMAND_TIMEOUT = 60.0
_CLOSED_PORT = 9
"""The discard port, on which no node listens."""


@dataclass(frozen=True, kw_only=True)
class Sickness(ABC):
    """A fault of the node that has *role*. A subclass says what happens to that node."""

    role: Role
    needs_machines = True

    @property
    @abstractmethod
    def kind(self) -> str:
        """The fault's name without its role."""

    @property
    @abstractmethod
    def effect(self) -> str:
        """What happens to the node, in a few words."""

    @abstractmethod
    def unavailable_reason(self, cluster: ClusterUnderTest) -> str: ...

    @abstractmethod
    def _afflict(self, cluster: ClusterUnderTest, node: str) -> AbstractContextManager[str]:
        """Hold the fault during the block, and yield how it was confirmed. Raises NotInjected."""

    @property
    def name(self) -> str:
        return f"{self.kind}-on-{self.role}"

    @property
    def description(self) -> str:
        return f"{self.effect}, on {roles.TITLES[self.role]}"

    def prepare(self, cluster: ClusterUnderTest) -> None:
        if self.role == Role.OTHER:
            roles.vacate_one_node(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        node = roles.node_in_role(cluster, self.role)
        with self._afflict(cluster, node) as confirmation:
            yield Injected((node,), f"{node}: {confirmation}")


class Cable(StrEnum):
    PUBLIC = "public"
    SERVICE = "service"


@dataclass(frozen=True, kw_only=True)
class BrokenCable(Sickness):
    """Pull a *cable*. With *keeps_carrier*, its switch port drops everything instead. A reboot repairs neither."""

    cable: Cable
    keeps_carrier: bool = False

    @property
    def kind(self) -> str:
        return f"{self.cable}-{'port' if self.keeps_carrier else 'cable'}"

    @property
    def effect(self) -> str:
        if self.keeps_carrier:
            return f"the switch port of the {self.cable} network drops everything"
        return f"the cable of the {self.cable} network is pulled"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if self._link(cluster, cluster.nodes[0]) is None:
            return "the lab has no public network: start it with --topology lab/topologies/vip.yaml"
        return cluster.require_machines().missing_host_access_reason(cluster.any_node())

    def _link(self, cluster: ClusterUnderTest, node: str) -> tuple[str, str] | None:
        """Return the interface of *node* for this cable and its own address there, or None if it has none."""
        if self.cable == Cable.SERVICE:
            return SERVICE_INTERFACE, cluster.address(node)
        for network in layout_of(cluster.name, cluster.topology).further_networks:
            if cluster.client_address and network.contains(cluster.client_address):
                return network.interface, network.addresses[node]
        return None

    @contextmanager
    def _afflict(self, cluster: ClusterUnderTest, node: str) -> Iterator[str]:
        link = self._link(cluster, node)
        assert link, "unavailable_reason() has checked that"
        interface, address = link
        machines = cluster.require_machines()
        with machines.break_cable(node, address, keeps_carrier=self.keeps_carrier, seconds=MAX_SECONDS):
            has_carrier = cluster.exec(node, ["cat", f"/sys/class/net/{interface}/carrier"]).out.strip() == "1"
            carrier = f"{interface} has {'a' if has_carrier else 'no'} carrier"
            if has_carrier != self.keeps_carrier:
                raise NotInjected(f"node {node}: {carrier}")
            if is_reachable(address):
                raise NotInjected(f"node {node}: {address} still answers")
            yield f"{carrier}, and {address} does not answer"


def is_reachable(address: str) -> bool:
    """Return whether the kernel at *address* refuses a connection from this host within half a second."""
    try:
        socket.create_connection((address, _CLOSED_PORT), 0.5).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return True


@dataclass(frozen=True, kw_only=True)
class HungNode(Sickness):
    """Stop every process but Corosync, as a hung root disk or heavy swapping does. A reboot ends that."""

    kind = "hung-node"
    effect = "everything but the kernel and Corosync hangs"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return cluster.require_machines().missing_host_access_reason(cluster.any_node())

    @contextmanager
    def _afflict(self, cluster: ClusterUnderTest, node: str) -> Iterator[str]:
        with cluster.require_machines().hang(node, seconds=MAX_SECONDS):
            lines = cluster.exec(node, ["ps", "-e", "-o", "state=,comm="]).out.splitlines()
            stopped = [line.split(maxsplit=1)[1] for line in lines if line.startswith("T")]
            if "pacemakerd" not in stopped or "corosync" in stopped:
                raise NotInjected(f"node {node}: Pacemaker still runs, or Corosync does not")
            yield f"{len(stopped)} processes are stopped, and Corosync runs"


class Part(StrEnum):
    NODE = "node"
    DATABASE = "database"
    BROKER = "broker"


class Severity(StrEnum):
    """A mild fault can do more harm than a severe one, because nothing takes it for a failure."""

    MILD = "mild"
    MODERATE = "moderate"
    SEVERE = "severe"


_CPU_SHARES = {
    Part.NODE: {Severity.MILD: 0.2, Severity.MODERATE: 0.05, Severity.SEVERE: 0.01},
    Part.DATABASE: {Severity.MILD: 0.02, Severity.MODERATE: 0.005, Severity.SEVERE: 0.001},
    Part.BROKER: {Severity.MILD: 0.02, Severity.MODERATE: 0.003, Severity.SEVERE: 0.001},
}
"""The share of one core that is left. The kernel has no smaller quota than 0.001."""


@dataclass(frozen=True, kw_only=True)
class Slow(Sickness):
    """Limit the CPU time of a *part* of the node. A restart of that part ends the fault.

    Corosync is never limited. With MySQL Cluster, the database is the data node.
    """

    part: Part
    severity: Severity

    @property
    def share(self) -> float:
        """The share of one core that the part gets."""
        return _CPU_SHARES[self.part][self.severity]

    @property
    def kind(self) -> str:
        return f"slow-{self.part}" if self.severity == Severity.MODERATE else f"slow-{self.part}-{self.severity}"

    @property
    def effect(self) -> str:
        who = "everything but Corosync" if self.part == Part.NODE else f"the {self.part}"
        return f"{who} gets {self.share * 100:g} % of a core"

    def _service(self, cluster: ClusterUnderTest) -> str:
        """Return the name of the service that is slow, or an empty string for the whole node."""
        if self.part == Part.DATABASE:
            return "ndb-data" if cluster.on_ndb else "galera"
        return "rabbitmq" if self.part == Part.BROKER else ""

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if (name := self._service(cluster)) and (reason := helpers.missing_service_reason(cluster, name)):
            return reason
        return cluster.require_machines().missing_cpu_limit_reason(cluster.any_node())

    @contextmanager
    def _afflict(self, cluster: ClusterUnderTest, node: str) -> Iterator[str]:
        name = self._service(cluster)
        commands = service(name).commands if name else ()
        with cluster.require_machines().limit_cpu(node, commands, share=self.share, seconds=MAX_SECONDS):
            yield self.effect


class Resource(StrEnum):
    DISK = "disk"
    MEMORY = "memory"


@dataclass(frozen=True)
class _Threshold:
    """The Erlang functions that *read* and *write* the threshold of an alarm, and a value that raises the alarm."""

    read: str
    write: str
    alarming: str


_THRESHOLDS = {
    Resource.DISK: _Threshold(
        read="rabbit_disk_monitor:get_disk_free_limit",
        write="rabbit_disk_monitor:set_disk_free_limit",
        alarming=str(1 << 60),
    ),
    Resource.MEMORY: _Threshold(
        read="vm_memory_monitor:get_vm_memory_high_watermark",
        write="vm_memory_monitor:set_vm_memory_high_watermark",
        alarming="{absolute,1}",
    ),
}
_THRESHOLD_VALUE = re.compile(r'[\d.]+|\{absolute,(\d+|"\w+")\}')


@dataclass(frozen=True, kw_only=True)
class BrokerAlarm(Sickness):
    """Raise a broker's alarm for *resource* by changing its threshold. A restart of the broker ends that.

    See https://www.rabbitmq.com/docs/alarms.
    """

    resource: Resource
    needs_machines = False

    @property
    def kind(self) -> str:
        return f"{self.resource}-alarm"

    @property
    def effect(self) -> str:
        return f"the broker has a {self.resource} alarm"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return helpers.missing_service_reason(cluster, "rabbitmq")

    @contextmanager
    def _afflict(self, cluster: ClusterUnderTest, node: str) -> Iterator[str]:
        threshold = _THRESHOLDS[self.resource]

        def evaluate(expression: str) -> str:
            return cluster.exec(node, ["rabbitmqctl", "eval", expression], timeout=_COMMAND_TIMEOUT).out.strip()

        before = evaluate(f"{threshold.read}().")
        if not _THRESHOLD_VALUE.fullmatch(before):
            raise NotInjected(f"node {node}: the broker's threshold {before[:80]!r} could not be restored")
        pid = evaluate("list_to_integer(os:getpid()).")
        if not pid.isdecimal():
            raise NotInjected(f"node {node}: the broker did not report its pid")
        # A broker that has been stopped meanwhile reads its threshold from its configuration again.
        restore = shlex.join(["rabbitmqctl", "eval", f"{threshold.write}({before})."])
        restore += f" || [ ! -e /proc/{pid} ]"
        is_raised = f"lists:keymember({{resource_limit, {self.resource}, node()}}, 1, rabbit_alarm:get_alarms())."
        # One command raises and confirms the alarm, because the broker may be stopped before a second one has run.
        raise_alarm = f"{threshold.write}({threshold.alarming}), timer:sleep(200), {is_raised}"
        with _undone_by(cluster, node, restore):
            helpers.wait_until(f"the alarm on {node}", lambda: evaluate(raise_alarm) == "true", _COMMAND_TIMEOUT)
            yield f"the broker reports a {self.resource} alarm"


@dataclass(frozen=True, kw_only=True)
class LockedTable(Sickness):
    """Lock the tables to which the SQL clients write, as a dump does. The member then cannot apply their writes."""

    kind = "locked-table"
    effect = "a session locks a table that the clients write to"
    needs_machines = False

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return "" if cluster.on_ndb else helpers.missing_service_reason(cluster, "galera")

    @contextmanager
    def _afflict(self, cluster: ClusterUnderTest, node: str) -> Iterator[str]:
        query = "SELECT table_schema FROM information_schema.tables WHERE table_name = 'numbers';"
        schemas = cluster.exec(node, database.CLIENT, stdin=query, timeout=_COMMAND_TIMEOUT).out.split()
        tables = [f"{name}.numbers" for name in schemas if re.fullmatch(rf"{cluster.prefix}chaos_\w+", name)]
        if not tables:
            raise NotInjected(f"node {node}: no SQL workload has created its table")
        lock = command_for("hold_lock.sh", f"LOCK TABLES {', '.join(f'{table} READ' for table in tables)}")
        with _undone_by(cluster, node, "rm -f /run/chaos.lock /run/chaos.backup"):
            try:
                cluster.exec(node, ["sh", "-ec", lock], timeout=_COMMAND_TIMEOUT)
            except Failed as failure:
                raise NotInjected(f"cannot lock {tables[0]}: {failure}") from failure
            yield f"a session holds a read lock on {', '.join(tables)}"


@contextmanager
def _undone_by(cluster: ClusterUnderTest, node: str, script: str) -> Iterator[None]:
    """Run the idempotent shell *script* on *node* after the block. On a real cluster, it also runs if we die."""
    undo = partial(cluster.exec, node, ["sh", "-ec", script], timeout=_COMMAND_TIMEOUT)
    retried = partial(helpers.retry_while_powered, cluster, node, undo, _COMMAND_TIMEOUT)
    with cluster.undo_timer((node,), script), healed_by(retried):
        yield
