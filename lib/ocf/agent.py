"""The base class of every agent: ONE declaration that metadata, dispatch, validation and the CIB generator read."""

from __future__ import annotations

from quorate.lib.ocf.declare import Action, Parameter
from quorate.lib.ocf.params import Params
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.log import Log
    from quorate.lib.rc import Rc
    from quorate.lib.system.host import Host


class Context:
    """One call of one action on one instance: what Pacemaker said, and the machine it is said on.

    *timeout* is the action's own, in seconds. *probe* is a monitor with interval 0: Pacemaker asks what is there,
    on a node that may never have been meant to run it; *recurring* is one with another interval, and not one that
    somebody asks for by hand. *node* is this node's cluster name, or empty when the caller
    did not say.
    """

    __slots__ = ("action", "depth", "depth_given", "host", "instance", "log", "node", "probe", "recurring", "timeout")

    def __init__(
        self,
        host: Host,
        log: Log,
        *,
        instance: str,
        action: str,
        timeout: float,
        depth: int = 0,
        depth_given: bool = False,
        probe: bool = False,
        recurring: bool = False,
        node: str = "",
    ) -> None:
        self.host = host
        self.log = log
        self.instance = instance
        self.action = action
        self.timeout = timeout
        self.depth = depth
        self.depth_given = depth_given
        self.probe = probe
        self.recurring = recurring
        self.node = node


class Agent:
    """One OCF resource agent. A handler returns, or raises OcfError; it never prints and never exits.

    An agent that reloads parameters declares the action ``reload-agent`` and defines ``reload``; one that wants
    notifications declares ``notify`` and defines it.
    """

    name: str
    shortdesc: str
    longdesc: str
    parameters: tuple[Parameter, ...] = ()
    actions: tuple[Action, ...] = ()
    # Agents that this one starts after, unless the topology file sets another order.
    starts_after: tuple[str, ...] = ()
    # Meta attributes that the agent advises for its clone; a topology's own come before them.
    meta: tuple[tuple[str, str], ...] = ()

    def __init__(self, context: Context, params: Params) -> None:
        self.context = context
        self.host = context.host
        self.log = context.log
        self.params = params
        self.deadline = Deadline.of_action(context.host.clock, context.timeout)
        self._unmanaged: str | None = None

    def start(self) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        raise NotImplementedError

    def monitor(self, depth: int) -> Rc:
        raise NotImplementedError

    def validate(self) -> None:
        """Raise OcfError for what is wrong on *this* host: ERR_INSTALLED, ERR_ARGS or ERR_PERM."""

    def reload(self) -> None:
        """Apply reloadable parameters to the running service. Those that only our own actions read need nothing."""

    def reloaded(self) -> None:
        """After a reload that succeeded. Must not raise."""

    def notify(self, event: str, nodes: tuple[str, ...]) -> None:
        """*event* is 'pre-start', 'post-stop' and so on, on *nodes*; the result is ignored by Pacemaker."""

    def node(self) -> str:
        """This node's name in the cluster."""
        return self.context.node or self.host.attributes.node()

    def may_change(self, change: str) -> bool:
        """Whether this action may change the service or provoke its restart. If not, log *change* as skipped.

        A monitor may do so only while the resource is managed. That is read from the CIB, once per action, because a
        recurring monitor keeps the environment it was first scheduled with. Call this only when a change is due.
        """
        if self.context.action != "monitor":
            return True
        if self._unmanaged is None:
            try:
                node = self.node()
                self._unmanaged = self.host.attributes.unmanaged_reason(self.context.instance, node)
            except OcfError as error:
                self._unmanaged = error.reason
        if self._unmanaged:
            self.log.info(f"monitor: will not {change}: {self._unmanaged}")
        return not self._unmanaged

    def skipped_changes(self) -> bool:
        """Whether :meth:`may_change` has refused a change during this action."""
        return bool(self._unmanaged)

    @classmethod
    def action_timeout(cls, name: str, depth: int) -> float:
        """Seconds the declaration advises for an action; 20 for one it does not name."""
        for action in cls.actions:
            if action.name == name and (action.depth or 0) == depth:
                return action.timeout
        return next((action.timeout for action in cls.actions if action.name == name), 20)
