"""The OCF actions of an agent that manages a setting of the kernel or a switch, instead of a process."""

from __future__ import annotations

from quorate.agents.compute.values import NAME_CHARACTERS
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import RUN_DIR, Action, StateFile
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS, OcfError, Rc

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.host import Result

MONITOR_INTERVAL = 10
TIMER_SCRIPT = "/usr/local/sbin/quorate-compute"
"""The script that runs the agents on a host without Pacemaker. ``quorate config render`` writes the script."""

APPLIED = StateFile(
    "{run}/{id}.applied",
    purpose="The setting is started, with these parameters.",
    lifetime="Until the stop.",
    if_lost="The resource counts as stopped, and a stop leaves the setting in place. The next start writes it again.",
)
RULES = StateFile(
    "{run}/{id}.rules",
    purpose="The rules that were applied, and how the tool listed them afterwards.",
    lifetime="Until the stop.",
    if_lost="A recurring monitor applies the rules again. A probe fails, as does the monitor of an unmanaged resource.",
)


class HostSetting(Agent):
    """A setting that is *started* while ``/run/quorate/ID.applied`` exists, whether or not it is still in effect.

    That file holds the parameters of the start, so a stop removes the right setting whatever its own parameters are.
    A recurring monitor restores a lost setting itself: a failure would count towards ``migration-threshold`` and cost
    a transition, and one firewall reload would cause it on every hypervisor at once.

    Attributes:
        syntax: The function of :mod:`.values` that checks each text parameter.
        lists: The parameters that hold several values, separated by spaces.
        target: The parameter that names the device. A start for another device first clears the previous one.
    """

    syntax: Mapping[str, Callable[[str], str]]
    lists: tuple[str, ...] = ()
    target = ""
    actions = (
        Action("start", 60),
        # A failed stop only leaves a rule behind, so it must not fence the hypervisor and its instances.
        Action("stop", 60, on_fail="ignore"),
        Action("monitor", 60, interval=MONITOR_INTERVAL, depth=0, watched_interval=MONITOR_INTERVAL),
        Action("validate-all", 20),
        Action("meta-data", 5),
    )

    def __init__(self, context: ActionContext, params: Params) -> None:
        super().__init__(context, params)
        if context.action == "validate-all" and context.depth_given:
            # Check the parameters here, because validate-all does not call validate() at check level 0.
            self._settings()

    def check_host(self) -> None:
        """Raise OcfError if the setting cannot be applied on this host. Changes nothing."""
        raise NotImplementedError

    def drift(self) -> str:
        """Return how the host differs from the parameters, or "". Raises OcfError if it cannot tell."""
        raise NotImplementedError

    def apply(self) -> None:
        """Put the setting into effect, from any state. Raises OcfError."""
        raise NotImplementedError

    def remove(self, target: str) -> None:
        """Remove the setting from the device *target*, without reading the parameters. Raises OcfError."""
        raise NotImplementedError

    def impairment(self) -> str:
        """Return why the applied setting does not have its full effect, or "". Called after :meth:`drift`."""
        return ""

    def values(self, name: str) -> list[str]:
        """Return the canonical values of a parameter, sorted and unique. Raises OcfError(ERR_CONFIGURED)."""
        text = self.params.text(name)
        if name in self.lists:
            words = text.split() or [text]
        else:
            words = [text] if text else []
        try:
            return sorted(set(map(self.syntax.get(name, str), words)))
        except ValueError as error:
            raise OcfError(ERR_CONFIGURED, f"Parameter {name}: {error}") from None

    def value(self, name: str) -> str:
        """Like :meth:`values`, as one string."""
        return " ".join(self.values(name))

    def validate(self) -> None:
        # A repeated start acts like a monitor: it restores the setting even if one of several devices has disappeared.
        if self._settings() != self._applied() or self.context.action != "start":
            self.check_host()

    def start(self) -> None:
        settings = self._settings()
        applied = self._applied()
        if settings != applied:
            if applied and applied.get(self.target) != settings.get(self.target):
                self.remove(applied.get(self.target, ""))
            self.host.files.make_dir(RUN_DIR, 0o700)
            self._write(APPLIED, "".join(f"{name}={text}\n" for name, text in settings.items()))
        if self.drift():
            self.apply()

    def stop(self) -> None:
        if applied := self._applied():
            self.remove(applied.get(self.target, ""))
        for kind in (RULES, APPLIED):
            if self.host.files.exists(kind.path(self.context.instance)):
                self.host.files.remove(kind.path(self.context.instance))

    def monitor(self, depth: int) -> Rc:
        applied = self._applied()
        if not applied:
            return NOT_RUNNING
        if applied != self._settings():
            raise OcfError(ERR_GENERIC, "The parameters have changed since the start")
        if drift := self.drift():
            if not (self.context.recurring and self.may_change("restore the setting")):
                raise OcfError(ERR_GENERIC, drift)
            try:
                self.apply()
            except OcfError as error:
                # Report DEGRADED instead of a failure, because a restart would only try to apply the setting again.
                raise OcfError(DEGRADED, error.reason) from None
            self.log.warning(f"monitor: restored the setting: {drift}")
        if impairment := self.impairment():
            raise OcfError(DEGRADED, impairment)
        return SUCCESS

    @property
    def backend_failure(self) -> Rc:
        """The result if the kernel or the switch does not respond. A restart of this resource would not help."""
        return DEGRADED if self.context.action == "monitor" else ERR_GENERIC

    def command(self, argv: list[str], package: str, script: str = "") -> Result:
        """Run *argv* with *script* as input. Raises OcfError(ERR_INSTALLED), naming *package*, if it is not found."""
        result = self.host.run(argv, timeout=self.deadline.at_most(self.context.timeout), stdin=script.encode())
        if result.rc == 127:
            raise OcfError(ERR_INSTALLED, f"{argv[0]} not found: install {package}")
        return result

    def remember_rules(self, script: str, listing: str) -> None:
        """Record the *listing* that *script* has produced, because each version of a tool prints rules differently."""
        self._write(RULES, f"{script}\0{listing}")

    def rules_match(self, script: str, listing: str) -> bool:
        """Return whether *script* and *listing* equal those that :meth:`remember_rules` last recorded."""
        return self._read(RULES) == f"{script}\0{listing}"

    def _settings(self) -> dict[str, str]:
        if self.context.instance.strip(NAME_CHARACTERS):
            raise OcfError(ERR_CONFIGURED, "Invalid resource name: use letters, digits, '_', '-' and '.'")
        return {parameter.name: self.value(parameter.name) for parameter in self.parameters}

    def _applied(self) -> dict[str, str]:
        return dict(line.partition("=")[::2] for line in self._read(APPLIED).splitlines())

    def _read(self, kind: StateFile) -> str:
        try:
            return self.host.files.read(kind.path(self.context.instance)).decode(errors="replace")
        except (FileNotFoundError, PermissionError):
            # Only root can read the state file. For another user, the resource counts as not started.
            return ""

    def _write(self, kind: StateFile, text: str) -> None:
        self.host.files.write(kind.path(self.context.instance), text.encode())
