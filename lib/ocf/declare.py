"""Declarations of an agent's parameters, actions and service command."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Literal

    ParameterType = Literal["string", "integer", "boolean", "time", "select"]

# Default monitor intervals in seconds while the sentinel watches the service: at depth 0, and at greater depths.
WATCHED_INTERVAL, WATCHED_DEEP_INTERVAL = 30, 60


class Parameter:
    """One instance attribute of an agent.

    ``type`` is ``string``, ``integer``, ``boolean``, ``time`` (seconds, or with a unit: ``10s``, ``500ms``,
    ``2m``) or ``select`` (one of ``choices``). ``minimum`` and ``maximum`` bound an integer, or a time in
    seconds. A ``reloadable`` parameter can be changed by ``reload-agent`` without a restart. Parameters that
    share a ``unique_group`` must together be unique among the instances of a node.

    ``fill`` names what the CIB generator writes when the topology does not give a value:
    ``"peers"`` is the list of the cluster nodes, ``"n1=10.0.0.1 n2=10.0.0.2"``.

    ``safest`` marks a parameter that protects data: this value, not the default, replaces an invalid one.
    """

    __slots__ = (
        "choices",
        "default",
        "fill",
        "longdesc",
        "maximum",
        "minimum",
        "name",
        "reloadable",
        "required",
        "safest",
        "shortdesc",
        "type",
        "unique_group",
    )

    def __init__(
        self,
        name: str,
        type: ParameterType = "string",
        default: str | None = None,
        *,
        shortdesc: str,
        longdesc: str = "",
        required: bool = False,
        unique_group: str = "",
        reloadable: bool = False,
        choices: tuple[str, ...] = (),
        minimum: int | None = None,
        maximum: int | None = None,
        fill: str = "",
        safest: str | None = None,
    ) -> None:
        self.name = name
        self.type: ParameterType = type
        self.default = default
        self.required = required
        self.unique_group = unique_group
        self.reloadable = reloadable
        self.shortdesc = shortdesc
        self.longdesc = longdesc or shortdesc
        self.choices = choices
        self.minimum = minimum
        self.maximum = maximum
        self.fill = fill
        self.safest = safest


class Action:
    """An action of an agent. Times are in seconds.

    Attributes:
        timeout: The recommended minimum timeout.
        interval, depth: The interval and OCF_CHECK_LEVEL of a monitor.
        watched_interval: The monitor interval if the sentinel is enabled and polling is only a fallback. Defaults to 30
            at depth 0 and 60 otherwise, but not less than *interval*.
        on_fail: The operation's ``on-fail`` value, if Pacemaker's default is too drastic.
    """

    __slots__ = ("depth", "interval", "name", "on_fail", "role", "timeout", "watched_interval")

    def __init__(
        self,
        name: str,
        timeout: int,
        interval: int | None = None,
        depth: int | None = None,
        role: str = "",
        *,
        watched_interval: int | None = None,
        on_fail: str = "",
    ) -> None:
        self.name = name
        self.timeout = timeout
        self.interval = interval
        self.depth = depth
        self.role = role
        self.on_fail = on_fail
        if interval is not None and watched_interval is None:
            watched_interval = max(interval, WATCHED_DEEP_INTERVAL if depth else WATCHED_INTERVAL)
        self.watched_interval = watched_interval


class Command:
    """How to start the daemon. *log* is the service's own log file, which is quoted if the start fails."""

    __slots__ = ("argv", "cwd", "env", "log", "user")

    def __init__(
        self,
        argv: list[str],
        *,
        user: str = "root",
        env: dict[str, str] | None = None,
        cwd: str = "/",
        log: str = "",
    ) -> None:
        self.argv = argv
        self.user = user
        self.env = env or {}
        self.cwd = cwd
        self.log = log


class UnitOverride:
    """Declares that the systemd unit runs the agent's :class:`Command` instead of its own ``ExecStart``.

    Attributes:
        arguments: Shell words to insert after the program. They may refer to the unit's environment.
        after: Further units, separated by spaces, that must keep running until the service has stopped.
        refused_variables: Variables that the unit must not set, because the agent would look for data elsewhere.
    """

    __slots__ = ("after", "arguments", "refused_variables")

    def __init__(self, *, arguments: str = "", after: str = "", refused_variables: tuple[str, ...] = ()) -> None:
        self.arguments = arguments
        self.after = after
        self.refused_variables = refused_variables
