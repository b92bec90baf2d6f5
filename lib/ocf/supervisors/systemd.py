"""Supervision through a systemd unit, so that limits, sandboxing and logging are what the operator configured."""

from __future__ import annotations

import os
from contextlib import suppress

from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.declare import Command, ServiceFile, StateFile, UnitOverride
from quorate.lib.ocf.supervisors import drop_in
from quorate.lib.ocf.supervisors.base import Supervisor
from quorate.lib.rc import ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system import ownership
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import SIGCONT, Process, read_process
from quorate.lib.system.systemd import QUERY_TIMEOUT, RUNTIME_UNIT_DIR, Unit, is_in_cgroup, systemctl

STATE = ("Id", "ActiveState", "SubState", "Job", "MainPID", "ControlGroup", "Type")
# Seconds. The poll interval doubles up to the maximum.
POLL_INTERVAL = 0.02
MAX_POLL_INTERVAL = 0.5
# Seconds for reading the journal. This time fits between an action's deadline and Pacemaker's timeout.
JOURNAL_TIMEOUT = 2.0
# This systemctl option makes a job ignore its ordering against other jobs, even if the job is already queued.
UNORDERED = "--job-mode=ignore-dependencies"
# Debian 13's OpenStack units have a Wants= dependency on these units, and a drop-in cannot remove a dependency. systemd
# would start a database server or a broker without its agent's election.
BACK_END_UNITS = frozenset(("mariadb.service", "mysql.service", "rabbitmq-server.service", "keystone.service"))

COMMAND_FILE = StateFile(
    "{run}/{unit}.command",
    purpose="The command line for one start of the unit, with options such as `--wsrep-new-cluster`.",
    lifetime="Until the main process exists.",
    if_lost="The unit runs its own command, without the agent's options.",
)
DROP_IN = ServiceFile(
    f"{RUNTIME_UNIT_DIR}/{{unit}}.d/{drop_in.NAME}",
    purpose="Disables the unit's own restarts, sets its CPU priority, and makes it read the command file.",
    lifetime="Until a reboot, or until Apache runs only for applications that are not resources.",
    if_lost="The next probe or start installs it again.",
)


class SystemdSupervisor(Supervisor):
    """Runs the service in a unit.

    Args:
        context: The current action.
        unit: A valid service name.
        override: If given, the unit runs the agent's command as *user* instead of its own.
        user: The account of the service.
        nice: The nice value of a unit that sets none.
    """

    def __init__(
        self, context: ActionContext, unit: str, *, override: UnitOverride | None, user: str, nice: int
    ) -> None:
        self._context = context
        self._host = context.host
        self._unit = Unit(context.host, unit)
        self._override = override
        self._user = user
        self._nice = nice
        self._command_path = COMMAND_FILE.path(unit=self._unit.name)
        # The unit's properties, as of the last _refresh().
        self._state = dict.fromkeys(STATE, "")
        self._foreign = False
        self._spawned_at = context.host.clock.time()
        self._output_offsets: dict[str, int] = {}

    def validate(self, deadline: Deadline) -> None:
        name = self._unit.name
        properties = ("LoadState", "RefuseManualStart", "RefuseManualStop", "Type", "Environment", "Restart")
        unit = self._unit.show(deadline, *properties)
        variables = {entry.lstrip('"').partition("=")[0] for entry in unit["Environment"].split()}
        if unit["LoadState"] == "not-found":
            problem = "does not exist: install it, fix parameter unit, or set supervisor=direct"
        elif unit["LoadState"] == "masked":
            problem = f"is masked: run 'systemctl unmask {name}' and disable it instead"
        elif unit["LoadState"] != "loaded":
            problem = f"cannot be loaded ({unit['LoadState']}): see 'systemctl status {name}'"
        elif "yes" in (unit["RefuseManualStart"], unit["RefuseManualStop"]):
            problem = "sets RefuseManualStart or RefuseManualStop: remove that setting"
        elif self._override and unit["Type"] in ("forking", "oneshot"):
            problem = f"has Type={unit['Type']}, but the server runs in the foreground: set supervisor=direct"
        elif self._override and (refused := variables.intersection(self._override.refused_variables)):
            problem = f"sets {min(refused)}, which the agent cannot follow: move it to the service's configuration"
        elif self._override and self._host.user_id(self._user) is None:
            problem = f"cannot run as {self._user}: there is no such user on this host"
        else:
            if self.is_taken_over():
                self._advise_if_restarting(unit["Restart"])
            return
        raise OcfError(ERR_INSTALLED, f"Unit {name} {problem}")

    def _advise_if_restarting(self, restart: str) -> None:
        if restart != "no":
            name = self._unit.name
            problem = f"A later drop-in overrides {drop_in.NAME}, so systemd restarts {name} without Pacemaker"
            self._context.advise(problem, f"rename it (see 'systemctl cat {name}')")

    # --- start

    def require_available(self) -> None:
        if self._foreign:
            reason = f"Unit {self._unit.name} is running another server: stop it, or set parameter unit or supervisor"
            raise OcfError(ERR_GENERIC, reason)

    def spawn(self, command: Command, deadline: Deadline) -> int:
        files = self._host.files
        self._refresh(deadline)
        if self._override and not self.is_idle():
            raise OcfError(ERR_GENERIC, f"Unit {self._unit.name} was started outside the cluster during this start")
        settings = self._install_drop_in(deadline)
        targets = (settings.get(key, "").partition(":") for key in ("StandardOutput", "StandardError"))
        self._output_offsets = {path: files.size(path) for kind, _, path in targets if kind == "append"}
        wanted = self._unit.show(deadline, "Wants")["Wants"].split()
        options = ["--job-mode=ignore-requirements"] if BACK_END_UNITS.intersection(wanted) else []
        self._spawned_at = self._host.clock.time()
        try:
            if self._override and (agent := read_process(self._host, os.getpid())):
                content = drop_in.command_file(command, self._override, self._context.instance, agent)
                files.write(self._command_path, content.encode())
            # Do not wait for systemd's start job. With Type=notify, the job lasts until the service is ready, and the
            # agent has work to do meanwhile.
            self._unit.control(deadline, "start", "--no-block", *options)
            main = self._wait_for_main(deadline, own_job=True)
            if main is None and (pending := self.pending_start()):
                # Cancel the pending start job, which would otherwise later run the unit's own command instead of ours.
                self._unit.control(Deadline(self._host.clock, JOURNAL_TIMEOUT), "stop", "--no-block", UNORDERED)
                raise OcfError(ERR_GENERIC, f"Start timed out: {pending}")
        finally:
            files.remove(self._command_path)
        return main.pid if main else 0

    def is_taken_over(self) -> bool:
        return self._host.files.exists(DROP_IN.path(unit=self._unit.name))

    def take_over(self, deadline: Deadline) -> None:
        self._install_drop_in(deadline)

    def hand_back(self, deadline: Deadline) -> None:
        if self.is_taken_over():
            self._host.files.remove(DROP_IN.path(unit=self._unit.name))
            self._reload(deadline)

    def _install_drop_in(self, deadline: Deadline) -> dict[str, str]:
        """Make systemd load the current drop-in, unless it already has. Return the unit's own [Service] settings."""
        files = self._host.files
        properties = ("Id", "FragmentPath", "DropInPaths", "NeedDaemonReload", "Restart")
        unit = self._unit.show(deadline, *properties)
        if unit["NeedDaemonReload"] == "yes":
            self._reload(deadline)
            unit = self._unit.show(deadline, *properties)
        path = DROP_IN.path(unit=unit["Id"])
        loaded = [unit["FragmentPath"], *unit["DropInPaths"].split()]
        own_files = (loaded_path for loaded_path in loaded if loaded_path != path and files.size(loaded_path))
        settings = drop_in.service_settings(files.read(file).decode("utf-8", "replace") for file in own_files)
        content = drop_in.render(self._override, settings, self._user, self._command_path, self._nice).encode()
        if path not in loaded or not files.exists(path) or files.read(path) != content:
            files.make_dir(path.rpartition("/")[0], 0o755)
            files.write(path, content, 0o644)
            self._reload(deadline)
            self._context.log.info(f"{self._context.action}: installed {path}")
        unit = self._unit.show(deadline, "Restart", "ExecStart")
        # A restart would run the unit's own command. For a database or a broker, it would also bypass the election.
        if self._override and (unit["Restart"] != "no" or "QUORATE_COMMAND" not in unit["ExecStart"]):
            reason = f"A later drop-in overrides {drop_in.NAME}: rename it (see 'systemctl cat {self._unit.name}')"
            raise OcfError(ERR_INSTALLED, reason)
        self._advise_if_restarting(unit["Restart"])
        return settings

    def _reload(self, deadline: Deadline) -> None:
        systemctl(self._host, deadline.remaining(), "daemon-reload")

    def _wait_for_main(self, deadline: Deadline, *, own_job: bool = False) -> Process | None:
        """Return the main process. While a job may still create it, wait until shortly before *deadline*."""
        interval = POLL_INTERVAL
        while True:
            main = self._refresh(deadline)
            if main or not self._state["Job"] or deadline.remaining() < 4 * MAX_POLL_INTERVAL:
                return main
            if own_job and self._state["ActiveState"] != "activating" and self._waits_only_for_resources(deadline):
                self._unit.control(deadline, "start", "--no-block", UNORDERED)
            self._host.clock.sleep(interval)
            interval = min(2 * interval, MAX_POLL_INTERVAL)

    def _waits_only_for_resources(self, deadline: Deadline) -> bool:
        """Return whether the start job is queued behind other resources, but not behind a mount or the like.

        Ordering resources is up to Pacemaker. With ``After=mysql.service``, an API would wait for a whole SST.
        """
        jobs = systemctl(self._host, deadline.at_most(QUERY_TIMEOUT), "list-jobs", "--no-legend", "--full").split()
        blocking = set(self._unit.show(deadline, "After")["After"].split()).intersection(jobs)
        return bool(blocking) and all(self._host.files.exists(DROP_IN.path(unit=name)) for name in blocking)

    def exit_status(self, pid: int, deadline: Deadline) -> int | None:
        unit = self._unit.show(deadline, "ExecMainCode", "ExecMainStatus")
        code = int(unit["ExecMainCode"] or 0)
        status = int(unit["ExecMainStatus"] or 0)
        return {os.CLD_EXITED: status, os.CLD_KILLED: -status, os.CLD_DUMPED: -status}.get(code)

    def output(self, lines: int) -> list[str]:
        # Accept output files that belong to root, because systemd creates them as root, often in a directory of the
        # service's user.
        offsets = self._output_offsets.items()
        tails = (self._host.files.tail(path, lines, offset, written_by_root=True) for path, offset in offsets)
        return [line for tail in tails for line in tail] or self._unit.journal(lines, self._spawned_at, JOURNAL_TIMEOUT)

    # --- state

    def _refresh(self, deadline: Deadline) -> Process | None:
        """Query the unit's state and return its main process."""
        self._state = state = self._unit.show(deadline, *STATE)
        # Use the unit's real name, because the journal does not know aliases such as mysql.service.
        self._unit.name = state["Id"] or self._unit.name
        self._foreign = False
        if pid := int(state["MainPID"] or 0):
            main = read_process(self._host, pid)
        elif state["ActiveState"] == "active":
            # Take the unit's oldest process, because systemd cannot always guess the main process of a forking service.
            main = min(self.processes(), key=lambda process: (process.start, process.pid), default=None)
        else:
            main = None
        return None if main is None or main.dead else main

    def is_active(self) -> bool:
        return self._state["ActiveState"] == "active"

    def mark_foreign(self) -> None:
        self._foreign = True

    def is_idle(self) -> bool:
        return self._state["ActiveState"] in ("inactive", "failed") and not self._state["Job"]

    def find_main(self, deadline: Deadline) -> Process | None:
        return self._wait_for_main(deadline)

    def pending_start(self) -> str:
        state = self._state
        if self._foreign or state["MainPID"] != "0":
            return ""
        if state["ActiveState"] == "activating":
            return f"{self._unit.name} is activating ({state['SubState']}) and has no main process"
        if state["Job"] and state["ActiveState"] in ("inactive", "failed"):
            return f"{self._unit.name} is waiting for another unit: see 'systemctl list-jobs'"
        return ""

    def may_be_starting(self, deadline: Deadline) -> bool:
        self._refresh(deadline)
        return self._state["ActiveState"] == "activating" or not self._state["Type"].startswith("notify")

    def processes(self) -> list[Process]:
        host = self._host
        cgroup = self._state["ControlGroup"]
        if self._foreign or not cgroup:
            return []
        return [
            process
            for process in ownership.all_processes(host)
            if is_in_cgroup(ownership.read_proc(host, process.pid, "cgroup").decode("utf-8", "replace"), cgroup)
        ]

    # --- stop

    def prepare_stop(self, deadline: Deadline) -> Process | None:
        if not self._override and not self._state["Id"]:
            # Assume the usual cgroup path, so that the agent can find the processes even if systemd does not respond.
            self._state["ControlGroup"] = f"/system.slice/{self._unit.name}"
        return self._refresh(deadline)

    def stop(self, deadline: Deadline) -> None:
        if self._foreign or self.is_idle():
            return
        for process in self.processes():
            if process.stopped:
                # Resume a suspended process now. systemd sends SIGCONT only after ExecStop, which may wait for this
                # process.
                self._host.kill(process.pid, SIGCONT)
        # Ignore systemd's ordering. During a host shutdown, the unit's stop job is queued behind Pacemaker's stop, and
        # Pacemaker waits for this action.
        self._unit.control(deadline, "stop", UNORDERED)

    def clean_up(self, deadline: Deadline) -> None:
        if self._foreign or not self._state["Id"]:
            return
        self._host.files.remove(self._command_path)
        self._refresh(deadline)
        if self._state["ActiveState"] == "deactivating":
            self._unit.control(deadline, "stop", UNORDERED)
        if self._state["ActiveState"] != "inactive":
            # Ignore an error, because the command fails if systemd has already unloaded the unit.
            with suppress(OcfError):
                self._unit.control(deadline, "reset-failed")
