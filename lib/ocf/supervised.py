"""Find, adopt and kill the processes of a resource, under systemd or under direct supervision.

The pid file identifies the main process, so a routine monitor needs no supervisor. Servers that run outside the
supervisor are found by the data that they use.
"""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.ocf.declare import ADOPTED, PID_FILE, RUN_DIR, STARTING, TIMEOUTS, WORKER_UIDS
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system import process as processes
from quorate.lib.system.addresses import covers
from quorate.lib.system.process import PidRecord, Process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from typing import TypeVar

    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.declare import StateFile, UnitOverride
    from quorate.lib.ocf.params import Params
    from quorate.lib.ocf.supervisors.base import Supervisor

    T = TypeVar("T")

LOG_DIR = "/var/log/quorate"
# Fraction of an action's remaining time for an optional step.
STEP_SHARE = 0.4
# Seconds for listing, and for closing, the sockets of a service that is cut off.
CUT_OFF_TIMEOUT = 5.0


class Processes:
    """The processes of the resource in *context*. :class:`quorate.lib.ocf.daemon.Daemon` describes the arguments.

    *servers_on_data* is a function because a stop must search again and again: a wrapper may restart the server.
    """

    def __init__(
        self,
        context: ActionContext,
        params: Params,
        *,
        user: str,
        unit: str,
        unit_override: UnitOverride | None,
        nice: int,
        helpers: tuple[str, ...],
        wrappers: tuple[str, ...],
        servers_on_data: Callable[[], list[Process]],
    ) -> None:
        self.context = context
        self.host = context.host
        self.log = context.log
        self.user = user
        self.unit = unit
        self.unit_override = unit_override
        self.helpers = helpers
        self._params = params
        self._nice = nice
        self._wrappers = wrappers
        self._servers_on_data = servers_on_data
        self._supervisor: Supervisor | None = None
        self._record_path = self._marker(PID_FILE)

    @property
    def supervisor(self) -> Supervisor:
        """The supervisor, which is loaded when it is first needed. Set ``unit_override`` before that."""
        if self._supervisor is None:
            from quorate.lib.ocf.supervisors import selection

            self._supervisor = selection.create(
                self.context,
                self._params,
                unit=self.unit,
                override=self.unit_override,
                user=self.user,
                nice=self._nice,
                log_dir=LOG_DIR,
            )
        return self._supervisor

    def uses_systemd(self) -> bool:
        """Return whether a start would go through the systemd unit."""
        from quorate.lib.ocf.supervisors import selection

        return selection.uses_systemd(self.host, self._params, self.unit)

    def best_effort(self, description: str, step: Callable[[], T], share: float = STEP_SHARE) -> T | None:
        """Run *step* for at most *share* of the remaining time. Return its result, or log a failure and return None."""
        results: list[T] = []
        try:
            timeout = max(0.05, self.context.deadline.remaining() * share)
            self.host.call_with_timeout(lambda: results.append(step()), timeout)
        except Exception as error:
            from quorate.lib.system import libraries

            cause = libraries.explain(error) or error
            self.log.warning(f"{self.context.action}: continuing after an error while {description}: {cause}")
        return results[0] if results else None

    # --- finding processes

    def record(self) -> PidRecord | None:
        """Read the pid file. Return None if it is missing or invalid."""
        try:
            return PidRecord.decode(self.host.files.read(self._record_path))
        except OSError:
            return None

    def save(self, record: PidRecord) -> None:
        """Write the pid file. Raises OSError."""
        self.host.files.write(self._record_path, record.encode())

    def pid(self) -> int:
        """Return the pid in the pid file, or 0. That process may have exited."""
        record = self.record()
        return record.pid if record else 0

    def main(self) -> Process | None:
        """Return the process that the pid file names, if it is alive."""
        record = self.record()
        return processes.read_recorded_process(self.host, record) if record else None

    def members(self, known: Iterable[Process] = (), *, by_tag: bool = True) -> list[Process]:
        """Return all processes of this resource, including those of *known* that still exist."""
        from quorate.lib.system import ownership

        external = self._external_servers()
        if external and self._wrappers:
            parents = {server.parent for server in external}
            external += [
                p for p in ownership.running_programs(self.host, self._wrappers, self.user) if p.pid in parents
            ]
        return ownership.members(
            self.host,
            self.context.instance,
            self.record(),
            self.user,
            worker_uids=self._worker_uids(),
            known=[*known, *external, *self.supervisor.processes()],
            by_tag=by_tag,
        )

    def _external_servers(self) -> list[Process]:
        """Return the servers on our data that no agent started."""
        from quorate.lib.system.ownership import claimed_instance

        return [server for server in self._servers_on_data() if not claimed_instance(self.host, server.pid)]

    def owns(self, main: Process, *, compare_data: bool) -> bool:
        """Return false if a unit's *main* process was started by another resource.

        compare_data: Also return false if no resource has started it, and it does not use this resource's data.
        """
        from quorate.lib.system.ownership import claimed_instance

        recorded = self.main()
        if recorded and recorded.pid == main.pid:
            return True
        if instance := claimed_instance(self.host, main.pid):
            return instance == self.context.instance
        return not compare_data or any(main.pid in (server.pid, server.parent) for server in self._servers_on_data())

    def require_own_listener(self, endpoint: tuple[str, int]) -> None:
        """Raise HealthCheckError if the socket that listens on *endpoint* belongs to another account."""
        record = self.record()
        if record is None:
            return
        address, port = endpoint
        listeners = self.host.listeners(port)
        # Prefer the listeners on the exact address to those on the wildcard, as the kernel does.
        owners = {listener.uid for listener in listeners if listener.address == address}
        owners = owners or {listener.uid for listener in listeners if covers(listener.address, address)}
        expected = {0, *processes.user_ids(self.host, record.pid)} if owners else set()
        if owners and not owners & expected and not owners & self.uids():
            raise HealthCheckError(
                f"port {port} on {address} is held by another program (uid {min(owners)})", refused=True
            )

    def explain_timeout(self, unresponsive_since: float) -> tuple[str, bool]:
        """Return why the service does not answer, or "" if that is unknown, and whether the cause is overload.

        *unresponsive_since* is the Unix time of the first timeout.
        """
        from quorate.lib.system.overload import explain_timeout

        return explain_timeout(self.host, self.members(), unresponsive_since)

    def uids(self) -> set[int]:
        """Return the user ids under which the processes run."""
        return {uid for p in self.members() for uid in processes.user_ids(self.host, p.pid)}

    def save_worker_uids(self) -> None:
        """Record the accounts that a root service has switched to, to recognise its workers if they are orphaned."""
        if self.user == "root":
            try:
                self.host.files.write(self._marker(WORKER_UIDS), b" ".join(b"%d" % uid for uid in self.uids()))
            except OSError as error:
                self.log.warning(f"start: {self._marker(WORKER_UIDS)} cannot be written: {error.strerror}")

    def _worker_uids(self) -> list[int] | None:
        try:
            return [int(uid) for uid in self.host.files.read(self._marker(WORKER_UIDS)).split()]
        except (OSError, ValueError):
            return None

    def forget(self, markers: tuple[StateFile, ...]) -> None:
        """Remove the pid file and the files that describe the process, including the agent's own *markers*."""
        self.host.files.remove(self._record_path)
        for kind in (WORKER_UIDS, ADOPTED, STARTING, TIMEOUTS, *markers):
            self.host.files.remove(self._marker(kind))

    # --- adoption

    def _marker(self, kind: StateFile) -> str:
        return kind.path(self.context.instance)

    def is_still_starting(self, main: Process, timeout: float) -> bool:
        """Return whether *main* was adopted, has never been healthy, and is younger than *timeout* seconds."""
        if not self.host.files.exists(self._marker(STARTING)):
            return False
        young = processes.age(self.host, main) < timeout
        return young and self.supervisor.may_be_starting(self.context.deadline)

    def mark_started(self) -> None:
        """Record that an adopted unit has passed a health check."""
        if self.host.files.exists(self._marker(STARTING)):
            self.host.files.remove(self._marker(STARTING))

    def adopt_external_server(self) -> Process | None:
        """Record and return a server on our data that was started manually or by the init system, if there is one."""
        servers = self._external_servers()
        # Skip a server that is the parent of another one, because NDB's angel process has the same name as the data
        # node that it supervises.
        parents = {server.parent for server in servers}
        server = min((s for s in servers if s.pid not in parents), key=lambda s: s.start, default=None)
        if server:
            self.adopt(server, "it uses this resource's data but was started outside the cluster")
        return server

    def adopt(self, process: Process, reason: str, markers: tuple[StateFile, ...] = ()) -> None:
        """Record *process* as the main process, create the *markers*, and log *reason*. Never raises."""
        self.log.warning(f"{self.context.action}: adopting {processes.describe([process])}: {reason}")
        try:
            self.host.files.make_dir(RUN_DIR, 0o700)
            for kind in markers:
                self.host.files.write(self._marker(kind), b"")
            self.save(PidRecord(process.pid, process.start))
        except OSError as error:
            # Only warn, because without a pid file the next action finds and adopts the process again.
            self.log.warning(f"{self.context.action}: {self._record_path} cannot be written: {error.strerror}")

    def find_unrecorded_main(self) -> Process | None:
        """Search for the service's processes when the recorded main process does not exist.

        Return None if there are none.

        If the pid file was lost, for example because ``/run`` was wiped, adopt and return the oldest session leader.
        Otherwise the processes are orphans, and OcfError is raised.
        """
        record = self.record()
        if pending := self.supervisor.pending_start():
            # The supervisor has scheduled a start of its own. Report a failure, because only then does Pacemaker run
            # the stop that cancels that start.
            raise OcfError(ERR_GENERIC, pending)
        remaining = [p for p in self.members() if p.comm not in self.helpers]
        if not remaining:
            return None
        leaders = [p for p in remaining if p.session == p.pid and not p.dead]
        if record is None and leaders:
            leader = min(leaders, key=lambda p: p.start)
            self.adopt(leader, "its pid file was lost")
            return leader
        raise OcfError(ERR_GENERIC, f"the main process has exited, leaving orphans: {processes.describe(remaining)}")

    # --- a sick service

    def cut_off(self) -> None:
        """Kill a sick service, and close its sockets, so that its peers and clients go on without it.

        A thread in state D survives SIGKILL and keeps all sockets of its process open until the disk answers.
        """
        self.log.warning(f"{self.context.instance}: killing it, and closing its connections")
        pids = [process.pid for process in self.members()]
        ss = ["ss", "--tcp", "--all", "--numeric"]
        # List the sockets first, because the kernel no longer shows their owner after the kill.
        sockets = self.host.run([*ss, "--processes"], timeout=CUT_OFF_TIMEOUT).out.splitlines()
        for pid in pids:
            self.host.kill(pid, processes.SIGKILL)
        if own := sorted({line.split()[3] for line in sockets if any(f",pid={pid}," in line for pid in pids)}):
            sources = " or ".join(f"src {address}" for address in own)
            self.host.run([*ss, "--kill", sources], timeout=CUT_OFF_TIMEOUT)
