"""Clean up a resource's failures without stalling Pacemaker. This is ``quorate-recover --cleanup``.

A cleanup cancels the resource's monitors. If one of them is in its first run, Pacemaker 2.1.5 kills it but still waits
for its result. It recovers nothing for the monitor's timeout plus ``cluster-delay``, and then restarts the resource.
Pacemaker 3.0 restarts the resource too. This affects every agent, so the cleanup waits until those runs have ended.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.attributes import ENVIRONMENT
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

POLL_INTERVAL = 0.5
COMMAND_TIMEOUT = 60.0
# Seconds to wait for starts, stops and probes. A failing start can be retried without a pause, so this wait must end.
START_WAIT = 40.0
# Seconds after which a pending monitor has ended. Pacemaker leaves its entry pending if the result was unexpected.
STALE_AFTER = 90.0


@dataclass(frozen=True)
class Operation:
    """An operation without a result. *key* is like ``galera_monitor_10000``, and *since* is a Unix time."""

    key: str
    resource: str
    node: str
    recurring: bool
    since: float

    def __str__(self) -> str:
        return f"{self.key} on {self.node}"


def pending_operations(cib: ElementTree.Element) -> list[Operation]:
    """Return the operations that have no result in the status section of *cib*.

    A recurring operation is pending only during its first run. It is left out if that run is known to have failed:
    Pacemaker records the result under ``last_failure``, and leaves the original entry pending. That entry has room
    for only one result, so a monitor is also left out if a later start or stop has ended it.
    """
    operations = []
    for state in cib.iterfind("status/node_state"):
        for resource in state.iterfind("lrm/lrm_resources/lrm_resource"):
            name = resource.get("id", "").partition(":")[0]
            history = resource.findall("lrm_rsc_op")
            failed = {op.get("transition-key") for op in history if op.get("id", "").endswith("_last_failure_0")}
            restarts = [op for op in history if op.get("operation") in ("start", "stop")]
            restarted = max((float(op.get("last-rc-change", "0")) for op in restarts), default=0.0)
            for op in history:
                recurring = op.get("interval", "0") != "0"
                since = float(op.get("last-rc-change", "inf"))
                has_ended = op.get("transition-key", "") in failed or (recurring and since < restarted)
                if op.get("op-status") == "-1" and not has_ended:
                    operations.append(
                        Operation(
                            key=op.get("operation_key", ""),
                            resource=name,
                            node=state.get("uname", ""),
                            recurring=recurring,
                            since=since,
                        )
                    )
    return operations


def clean_up(
    host: Host,
    resource: str,
    node: str,
    timeout: float,
    *,
    start_wait: float = START_WAIT,
    on_wait: Callable[[Operation], None] = lambda _: None,
) -> None:
    """Run ``crm_resource --cleanup`` as soon as it cancels no monitor's first run.

    Args:
        resource: The id of a primitive, group or clone, or "" for all resources.
        node: The name of a node, or "" for all nodes.
        timeout: Seconds to wait at most.
        start_wait: Seconds to wait for other operations too, because the first monitors follow a start at once.
        on_wait: Called once for each operation that delays the cleanup.

    Raises:
        OcfError: A command has failed, or *timeout* has passed. After a timeout, nothing was changed.
    """
    deadline = Deadline(host.clock, timeout)
    start_deadline = Deadline(host.clock, start_wait)

    def delays_cleanup(operation: Operation) -> bool:
        if operation.recurring:
            return host.clock.time() - operation.since < STALE_AFTER
        return not start_deadline.passed()

    announced: set[Operation] = set()
    was_quiet = False
    while True:
        pending = _affected_operations(host, resource, node)
        busy = [operation for operation in pending if delays_cleanup(operation)]
        # Read the CIB twice. A single read may fall between the end of a start and the record of its first monitor.
        if was_quiet and not busy:
            break
        was_quiet = not busy
        if busy and deadline.passed():
            raise OcfError(ERR_GENERIC, f"{busy[0]} is still running after {timeout:.0f} s. Nothing was cleaned up")
        if busy and busy[0] not in announced:
            announced.add(busy[0])
            on_wait(busy[0])
        host.clock.sleep(POLL_INTERVAL)
    scope = []
    if resource:
        scope += ["--resource", resource]
    if node:
        scope += ["--node", node]
    _run(host, "crm_resource", "--cleanup", *scope)


def _affected_operations(host: Host, resource: str, node: str) -> list[Operation]:
    try:
        cib = ElementTree.fromstring(_run(host, "cibadmin", "--query"))
    except ElementTree.ParseError as error:
        raise OcfError(ERR_GENERIC, f"Cannot parse the CIB: {error}") from None
    # crm_resource extends the cleanup to the whole group or clone.
    families = ({element.get("id") for element in top.iter()} for top in cib.iterfind("configuration/resources/*"))
    family = next((ids for ids in families if resource in ids), {resource})
    pending = pending_operations(cib)
    return [
        operation
        for operation in pending
        if (not resource or operation.resource in family) and node in ("", operation.node)
    ]


def _run(host: Host, *argv: str) -> str:
    result = host.run(argv, timeout=COMMAND_TIMEOUT, env=ENVIRONMENT)
    if result.rc != 0:
        raise OcfError(ERR_GENERIC, f"`{' '.join(argv)}` failed: {result.last_line()}")
    return result.out
