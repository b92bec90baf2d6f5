"""Galera's readiness check: a committed write that has been sent to the primary component."""

from __future__ import annotations

from quorate.agents.common.clustered import Diverged
from quorate.agents.common.sql_readiness import (
    DIAGNOSIS_TIMEOUT,
    TABLE,
    WriteWaits,
    commit_write,
    disk_problem,
    explain_wait,
    with_disk_state,
)
from quorate.agents.common.sql_waits import Waits
from quorate.agents.common.state import parse_integer
from quorate.agents.galera.client import Component, GaleraClient, NotServing, ReplicationOff
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.readiness import require_working_disk
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.disk import DiskProbe

# A replicated commit returns only after all members have received it. WSREP_LAST_WRITTEN_GTID() would be more direct,
# but in MariaDB 10.11 a new session inherits that value from the previous session of its thread.
EVIDENCE = "SHOW GLOBAL STATUS LIKE 'wsrep_replicated'"
# Seconds for the disk test that follows a timeout.
DISK_TIMEOUT = 0.3
FLOW_CONTROL = "SHOW GLOBAL STATUS LIKE 'wsrep_flow_control_%'"


class GaleraReadiness:
    """Checks the server of *agent* through *client*. Keep the object between checks, so that it notices a hung disk."""

    def __init__(self, agent: Daemon, client: GaleraClient, waits: Waits) -> None:
        self._waits = waits
        self._agent = agent
        self._client = client
        self._disk = DiskProbe(agent.params.text("datadir"))

    def run(self, deadline: Deadline) -> Component:
        """Return the server's primary component. See :meth:`Daemon.check_readiness` for the errors."""
        try:
            # A server that is outside the cluster must not be written to.
            component = self._measure(deadline)
            replicated = parse_integer(commit_write(self._agent, EVIDENCE, deadline)) or 0
        except ReplicationOff:
            raise Diverged(DEGRADED, "Replication is off (wsrep_on), so it may have rows that its peers lack") from None
        except NotServing as error:
            raise OcfError(DEGRADED, with_disk_state(self._agent, error.detail)) from None
        except HealthCheckError as error:
            # A monitor does not test the disk. If the disks of all nodes stalled, no monitor could exit, and Pacemaker
            # would restart every server.
            if error.timed_out and self._agent.context.action != "monitor":
                self._require_working_disk()
            if isinstance(error, WriteWaits):
                raise explain_wait(self._agent, error, self._find_cause()) from None
            raise
        if replicated <= component.replicated:
            raise OcfError(DEGRADED, "A test write was committed, but not replicated")
        return component

    def _require_working_disk(self) -> None:
        try:
            require_working_disk(self._disk, DISK_TIMEOUT)
        except OcfError:
            # Check the file system, because the error ENOSPC does not say whether space or inodes are lacking.
            if disk_state := disk_problem(self._agent):
                raise OcfError(DEGRADED, disk_state) from None
            raise

    def _find_cause(self) -> str | HealthCheckError:
        """Ask the server what blocks the test write. See :func:`explain_wait` for the result."""
        deadline = Deadline(self._agent.host.clock, DIAGNOSIS_TIMEOUT)
        try:
            cause = self._waits.of_write(TABLE, deadline)
        except HealthCheckError as failure:
            return failure
        try:
            status = self._client.variables(FLOW_CONTROL, deadline)
        except HealthCheckError:
            return cause
        if status.get("wsrep_flow_control_requested") == "true":
            pause = f"Flow control from {self._agent.node()} pauses all members"
            return f"{cause}. {pause}" if cause else pause
        if not cause and status.get("wsrep_flow_control_active") == "true":
            return "Writes wait for flow control that another member has requested"
        return cause

    def _measure(self, deadline: Deadline) -> Component:
        """Return the server's primary component, and update the metrics' gauges.

        Another thread may read the gauges while the query runs.
        """
        primary = size = state = 0
        try:
            component = self._client.require_serving(deadline)
            primary = 1
            size = component.size
            state = component.state
            return component
        finally:
            self._agent.gauges.update(galera_primary=primary, galera_cluster_size=size, galera_local_state=state)
