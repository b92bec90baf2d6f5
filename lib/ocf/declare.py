"""Declarations of an agent's parameters, actions, service command and state."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, Literal

    ParameterType = Literal["string", "integer", "boolean", "time", "select"]

# Only root can access this directory, and a reboot empties it.
RUN_DIR = "/run/quorate"
# Default monitor intervals in seconds while the sentinel watches the service: at depth 0, and at greater depths.
WATCHED_INTERVAL = 30
WATCHED_DEEP_INTERVAL = 60


class Parameter:
    """One instance attribute of an agent.

    ``type`` is ``string``, ``integer``, ``boolean``, ``time`` (seconds, or with a unit: ``10s``, ``500ms``,
    ``2m``) or ``select`` (one of ``choices``). ``minimum`` and ``maximum`` bound an integer, or a time in
    seconds. A ``reloadable`` parameter can be changed by ``reload-agent`` without a restart. Parameters that
    share a ``unique_group`` must together be unique among the instances of a node.

    ``fill`` names what the CIB generator writes when the topology does not give a value:
    ``"peers"`` is the list of the cluster nodes, ``"n1=10.0.0.1 n2=10.0.0.2"``. ``"true"`` turns on a flag that must
    stay off by default for existing resources.

    ``safest`` marks a parameter that protects data: this value, not the default, replaces an invalid one.

    ``check`` returns why a string is invalid, such as "must begin with '/'", or "" if it is valid.
    """

    __slots__ = (
        "check",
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
        check: Callable[[str], str] | None = None,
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
        self.check = check

    def replace(self, **changes: Any) -> Parameter:
        """Return a copy in which *changes* replace the arguments of the same names."""
        return Parameter(**{name: getattr(self, name) for name in self.__slots__} | changes)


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


class State:
    """A file or attribute that an agent keeps for later actions. ``docs/reference/state.md`` lists all declarations.

    Declare it as a constant in a module that its users import anyway, so that a monitor loads no further module.

    Attributes:
        pattern: The path or name, for ``str.format``. ``{id}`` is the primitive's id, and ``{run}`` is RUN_DIR.
        purpose: What it holds, or what its existence means.
        lifetime: When it is removed or replaced, apart from a reboot.
        if_lost: What happens if it is deleted. Unless that is harmless, later versions must keep its name and format,
            because an upgrade replaces the agents while the services run.
    """

    __slots__ = ("if_lost", "lifetime", "pattern", "purpose")

    def __init__(self, pattern: str, *, purpose: str, lifetime: str, if_lost: str) -> None:
        self.pattern = pattern
        self.purpose = purpose
        self.lifetime = lifetime
        self.if_lost = if_lost


class StateFile(State):
    """A file that the agents or the sentinel write for each other."""

    __slots__ = ()

    def path(self, instance: str = "", *, run: str = "", **fields: str) -> str:
        """Return the path for resource *instance*. Raises KeyError unless *fields* fill the rest of the pattern."""
        return self.pattern.format(id=instance, run=run or RUN_DIR, **fields)

    def directory(self, *, run: str = "", **fields: str) -> str:
        """Return the directory that holds the files of all resources."""
        return self.path(run=run, **fields).rpartition("/")[0]


class ServiceFile(StateFile):
    """A file that an agent writes for the service or for systemd, in their format."""

    __slots__ = ()


class NodeAttribute(State):
    """A transient node attribute. Pacemaker deletes it when its node leaves the cluster."""

    __slots__ = ()

    def name(self, instance: str, **fields: str) -> str:
        """Return the name for resource *instance*. Raises KeyError unless *fields* fill the rest of the pattern."""
        return self.pattern.format(id=instance, **fields)


# The state files that every daemon's agent keeps.
PID_FILE = StateFile(
    "{run}/{id}.pid",
    purpose="The pid and start time of the main process.",
    lifetime="Until the stop.",
    if_lost="The next monitor finds the process and adopts it. A shared Apache no longer counts this resource as a "
    "user until then.",
)
WORKER_UIDS = StateFile(
    "{run}/{id}.uids",
    purpose="The accounts to which a service that runs as root has switched.",
    lifetime="Until the stop.",
    if_lost="After the main process has exited, a process of any account in its session counts as a worker.",
)
ADOPTED = StateFile(
    "{run}/{id}.adopted",
    purpose="The adopted unit still needs its drop-in. No health lease is granted meanwhile.",
    lifetime="Until the resource is managed, or the stop.",
    if_lost="systemd may restart the unit by itself until the next probe or start.",
)
STARTING = StateFile(
    "{run}/{id}.starting",
    purpose="The adopted unit has not passed a health check yet.",
    lifetime="Until it passes one, or the stop.",
    if_lost="A unit that is still starting fails its monitor and is restarted.",
)
TIMEOUTS = StateFile(
    "{run}/{id}.timeouts",
    purpose="When the current series of health check timeouts began, and its last timeout. The sentinel also writes "
    "it.",
    lifetime="Until the stop.",
    if_lost="The time for which an overloaded service is tolerated starts again.",
)
START_FAILED = StateFile(
    "{run}/{id}.start-failed",
    purpose="The last start failed, so another failure delays the retry.",
    lifetime="Until a start succeeds.",
    if_lost="One more start is retried without a delay.",
)
WATCH_RECORD = StateFile(
    "{run}/sentinel/{id}",
    purpose="The process that the sentinel watches, and the resource's parameters.",
    lifetime="From a successful start or probe until the stop begins.",
    if_lost="The next successful monitor writes it again. Only the monitors detect a failure until then.",
)


class ServiceFacts:
    """What the tools need to know to install, configure and test a service. Every agent's class declares these.

    A topology declares a service with the same attributes, which its reader puts into a subclass of a generic agent.
    No other table of services exists.

    Attributes:
        generic_type: The name of the generic agent that runs the service, or "" if it has an agent of its own.
        packages: Its Debian packages.
        other_units: Units of those packages that would run unconfigured, or take the port of another service.
        lacks_unit: Its package has only an init script, so a systemd unit is rendered for it.
        releases: The Debian releases that have the service, or nothing if all have it.
        needs: The other services that this service needs for some of its functions. A deployment requires each of them
            that exists in its Debian release.
        proxy_port: HAProxy's default port, or 0 to derive it from the service's own.
        lacks_tls: Whether its default HTTP server stays unencrypted whatever the key ``tls`` says.
        process_names: The names in /proc/PID/comm, if they do not follow from the default of parameter ``binary``.
        process_argument: Text in the command line that distinguishes the service's processes from other processes with
            the same name and account.
        project: The OpenStack project. It names the account, the directory in /etc, the database and the Keystone user.
        database_sections: Sections of the configuration that name a database the service cannot work without.
        uses_broker: Whether it needs a ``transport_url``.
        migrations: The commands that create the project's schema. One service of a project declares them. They are
            split into words as by a shell, and run as the service's account. It must be safe to repeat them.
            Those of a built-in service also get the options ``--config-file`` and ``--config-dir``.
        catalog_type: Its type in Keystone's catalog, or "" if it has no entry.
        catalog_path: The path of its endpoints.
        catalog_request: A cheap request below an endpoint that reads the database, if ``protected_path`` is not one.
        workers_option: The section and the option for the number of workers, if the service forks them itself.
        settings: (section, option, value) for its configuration. In a value, ``{address}`` is the node's address,
            ``{public_url}`` the base URL of the service's public endpoint, and ``{database_url}`` its database.
        login_sections: Sections that get the project's Keystone login, with which it calls other services.
        shared_secrets: (section, option) that get a generated key, which is the same on all nodes and never changes.
            It has 32 bytes in URL-safe Base64.
    """

    generic_type = ""
    packages: tuple[str, ...] = ()
    other_units: tuple[str, ...] = ()
    lacks_unit = False
    releases: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    proxy_port = 0
    lacks_tls = False
    process_names: tuple[str, ...] = ()
    process_argument = ""
    project = ""
    database_sections: tuple[str, ...] = ()
    uses_broker = False
    migrations: tuple[str, ...] = ()
    catalog_type = ""
    catalog_path = ""
    catalog_request = ""
    workers_option: tuple[str, str] | None = None
    settings: tuple[tuple[str, str, str], ...] = ()
    login_sections: tuple[str, ...] = ()
    shared_secrets: tuple[tuple[str, str], ...] = ()

    @classmethod
    def runs_under_uwsgi(cls) -> bool:
        """Whether Debian's unit runs the service under uWSGI, where each worker serves one request at a time."""
        return False

    @classmethod
    def has_workers(cls) -> bool:
        """Whether the topology's key ``workers`` applies to the service."""
        return cls.runs_under_uwsgi() or cls.workers_option is not None
