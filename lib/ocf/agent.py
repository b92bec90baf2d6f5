"""The base class of all agents. Its declaration drives the metadata, dispatch, validation and CIB generation."""

from __future__ import annotations

from quorate.lib.ocf.declare import Action, Parameter, ServiceFacts
from quorate.lib.ocf.params import Params
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf import Log
    from quorate.lib.rc import Rc
    from quorate.lib.system.host import Host


class ActionContext:
    """One invocation of an action on a resource instance.

    Attributes:
        instance: The resource id without a clone suffix.
        timeout, spent: The action's timeout in seconds, and how much of it had passed before the action began.
        deadline: When the current work must end. The sentinel reuses an agent, and sets a new deadline for each check.
        depth, depth_given: OCF_CHECK_LEVEL, and whether the caller set it.
        probe: A non-recurring monitor from Pacemaker. It also runs on nodes where the service is not installed.
        recurring: A monitor with a non-zero interval. A manual monitor is neither this nor a probe.
        node: The local node name, or "" if the caller did not provide it.
        node_id: The id of that node in the CIB, or "".
        advice: The fix for each problem that :meth:`advise` has reported.
        unmanaged: Why :meth:`Agent.may_change` has refused a change, "" if it has not, or None before it reads the CIB.
    """

    __slots__ = (
        "action",
        "advice",
        "deadline",
        "depth",
        "depth_given",
        "host",
        "instance",
        "log",
        "node",
        "node_id",
        "probe",
        "recurring",
        "spent",
        "timeout",
        "unmanaged",
    )

    def __init__(
        self,
        host: Host,
        log: Log,
        *,
        instance: str,
        action: str,
        timeout: float,
        spent: float = 0.0,
        depth: int = 0,
        depth_given: bool = False,
        probe: bool = False,
        recurring: bool = False,
        node: str = "",
        node_id: str = "",
    ) -> None:
        self.host = host
        self.log = log
        self.instance = instance
        self.action = action
        self.timeout = timeout
        self.spent = spent
        self.deadline = Deadline.of_action(host.clock, timeout, spent)
        self.depth = depth
        self.depth_given = depth_given
        self.probe = probe
        self.recurring = recurring
        self.node = node
        self.node_id = node_id
        self.advice: dict[str, str] = {}
        self.unmanaged: str | None = None

    def advise(self, problem: str, fix: str) -> None:
        """Warn of a problem that must not keep the service down. See :mod:`quorate.lib.ocf.advice`."""
        if problem not in self.advice:
            self.advice[problem] = fix
            self.log.warning(f"{self.action}: {problem}. Fix: {fix}")


class Agent(ServiceFacts):
    """An OCF resource agent. Action handlers return or raise OcfError; they never print or exit.

    To support ``reload-agent`` or ``notify``, declare the action and override :meth:`reload` or :meth:`notify`.
    """

    name: str
    shortdesc: str
    longdesc: str
    parameters: tuple[Parameter, ...] = ()
    actions: tuple[Action, ...] = ()
    # Agents that this one starts after, unless the topology file sets another order.
    starts_after: tuple[str, ...] = ()
    # Recommended meta attributes for the clone. Those in the topology file take precedence.
    meta: tuple[tuple[str, str], ...] = ()

    def __init__(self, context: ActionContext, params: Params) -> None:
        self.context = context
        self.host = context.host
        self.log = context.log
        self.params = params
        self.deadline = Deadline.of_action(context.host.clock, context.timeout, context.spent)
        context.unmanaged = None

    @property
    def deadline(self) -> Deadline:
        """When the current work must end. The helpers read the same deadline from the context."""
        return self.context.deadline

    @deadline.setter
    def deadline(self, deadline: Deadline) -> None:
        self.context.deadline = deadline

    def start(self) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        raise NotImplementedError

    def monitor(self, depth: int) -> Rc:
        raise NotImplementedError

    def require_known_state(self) -> None:
        """Raise OcfError if a later release has written this resource's files. Precedes every action but stop."""

    def validate(self) -> None:
        """Check this host's prerequisites, and change nothing. Raises OcfError: ERR_INSTALLED, ERR_ARGS or ERR_PERM.

        An error prevents the start. :mod:`quorate.lib.ocf.advice` says which problems must only cause a warning.
        """

    def reload(self) -> None:
        """Apply reloadable parameters to the running service. Those that only the agent reads need no action."""

    def reloaded(self) -> None:
        """Hook called after a successful reload. Must not raise."""

    def notify(self, event: str, nodes: tuple[str, ...]) -> None:
        """Handle a clone notification such as 'pre-start' or 'post-stop' for *nodes*. Pacemaker ignores the result."""

    def node(self) -> str:
        """Return this node's name in the cluster."""
        return self.context.node or self.host.attributes.node()

    def may_change(self, change: str) -> bool:
        """Whether this action may change the service or provoke its restart. If not, log *change* as skipped.

        A monitor, and the action ``status`` of ``quorate status``, may do so only while the resource is managed. That
        is read from the CIB, once per action, because a recurring monitor keeps the environment it was first scheduled
        with. Call this only when a change is due.
        """
        if self.context.action not in ("monitor", "status"):
            return True
        if self.context.unmanaged is None:
            try:
                node = self.node()
                self.context.unmanaged = self.host.attributes.unmanaged_reason(self.context.instance, node)
            except OcfError as error:
                self.context.unmanaged = error.reason
        if self.context.unmanaged:
            self.log.info(f"{self.context.action}: will not {change}: {self.context.unmanaged}")
        return not self.context.unmanaged

    @classmethod
    def ocf_type(cls) -> str:
        """Return the resource's type in the CIB. For a service that a topology declares, it differs from the name."""
        return cls.generic_type or cls.name

    @classmethod
    def for_resource(cls, instance: str, given: dict[str, str]) -> type[Agent]:
        """Return the class that runs the resource *instance*. A generic agent derives it from the parameters *given*.

        Invalid and missing values are ignored here, because a probe and a stop must work with them.
        """
        return cls

    @classmethod
    def resource_parameters(cls) -> dict[str, str]:
        """Return the parameters with which a resource of type :meth:`ocf_type` runs this service."""
        return {}

    @classmethod
    def create(cls, context: ActionContext, given: dict[str, str]) -> Agent:
        """Return an agent with which to inspect the resource in *context*. Invalid values in *given* are replaced."""
        declaration = cls.for_resource(context.instance, given)
        return declaration(context, Params(declaration.parameters, given, lenient=True))

    @classmethod
    def action_timeout(cls, name: str, depth: int) -> float:
        """Return the declared timeout of an action in seconds, or 20 if the action is not declared."""
        for action in cls.actions:
            if action.name == name and (action.depth or 0) == depth:
                return action.timeout
        return next((action.timeout for action in cls.actions if action.name == name), 20)
