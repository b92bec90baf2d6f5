"""The node name and data directory that RabbitMQ uses on this host (https://www.rabbitmq.com/docs/relocate).

``rabbitmq-env.conf`` is a shell script that the service user can write. It is evaluated as that user, and the result
is untrusted: root must not modify anything at the paths it names.
"""

from __future__ import annotations

from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.scripts import read_script
from quorate.lib.system.addresses import HOST_NAME_CHARACTERS
from quorate.lib.system.process import BASE_PATH

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.host import Host

ENV_FILE = "/etc/rabbitmq/rabbitmq-env.conf"
DEFAULT_BASE = "/var/lib/rabbitmq/mnesia"
DEFAULT_PREFIX = "rabbit"


class NodeEnv:
    """The Erlang node *name*, ``MNESIA_BASE`` (*base*) and ``MNESIA_DIR`` (*directory*) of a broker."""

    __slots__ = ("base", "directory", "name")

    def __init__(self, name: str, base: str, directory: str) -> None:
        self.name = name
        self.base = base
        self.directory = directory

    def encode(self) -> str:
        return f"{self.name}\n{self.base}\n{self.directory}\n"

    @classmethod
    def decode(cls, content: str) -> NodeEnv:
        """Reverse :meth:`encode`. Raises ValueError."""
        name, base, directory, _ = content.split("\n")
        if not is_node_name(name):
            raise ValueError(name)
        return cls(name, base, directory)


def is_node_name(name: str) -> bool:
    """Whether *name* is ``prefix@host``, and safe in a path, a node attribute and an Erlang atom."""
    prefix, _, host = name.partition("@")
    return bool(prefix and host) and len(name) < 256 and not (prefix + host).strip(HOST_NAME_CHARACTERS + "_")


def resolve(host: Host, params: Params, timeout: float) -> NodeEnv:
    """Evaluate ``rabbitmq-env.conf`` on this node.

    Raises:
        OcfError: ERR_ARGS if the file cannot be evaluated or gives an invalid node name.
    """
    home = params.text("home")
    user = params.text("user")
    prefix = params.text("nodename")
    if host.user_id(user) is None:
        raise OcfError(ERR_ARGS, f"User {user} does not exist (parameter user)")
    status, values = _evaluate(host, params, ("NODENAME", "MNESIA_BASE", "MNESIA_DIR"), timeout)
    # Refuse a value with a line break, because NodeEnv is stored with one value on each line.
    if status or not values or any("\n" in value for value in values.values()):
        # The shell's message is omitted: it may quote a line that contains the Erlang cookie.
        raise OcfError(ERR_ARGS, f"Cannot evaluate {ENV_FILE} as {user} (status {status}): check syntax and mode")
    hostname = values["host"]
    forced = values["RABBITMQ_NODENAME"]
    configured = values["NODENAME"]
    directory = _effective(values, "MNESIA_DIR")
    base = _absolute(_effective(values, "MNESIA_BASE") or DEFAULT_BASE, home)
    own_prefix, _, own_host = (forced or configured).partition("@")
    if forced or (configured and prefix == DEFAULT_PREFIX):
        prefix = own_prefix
    name = f"{prefix}@{own_host or hostname}"
    if not is_node_name(name):
        raise OcfError(ERR_ARGS, f"Invalid RabbitMQ node name: check NODENAME in {ENV_FILE} and parameter nodename")
    return NodeEnv(name, base, _absolute(directory or f"{base}/{name}", home))


def read_variables(host: Host, params: Params, names: tuple[str, ...], timeout: float) -> dict[str, str]:
    """Return the variables *names* of ``rabbitmq-env.conf``, and the default host part of the node name as ``host``.

    The values may contain secrets. The result is empty if the file cannot be evaluated.
    """
    _, values = _evaluate(host, params, names, timeout)
    if not values:
        return {}
    return {"host": values["host"]} | {name: _effective(values, name) for name in names}


def _evaluate(host: Host, params: Params, names: tuple[str, ...], timeout: float) -> tuple[int, dict[str, str]]:
    """Return the exit status of ``read_environment.sh``, and its values by name, or none if they are incomplete."""
    argv = ["/bin/sh", "-c", read_script(__name__, "read_environment.sh"), "sh", " ".join(names), ENV_FILE]
    env = {"PATH": BASE_PATH, "HOME": params.text("home")}
    result = host.run(argv, timeout=timeout, user=params.text("user"), env=env)
    keys = ["host", *(prefix + name for name in names for prefix in ("RABBITMQ_", ""))]
    values = result.out.split("\0")[:-1]
    return result.rc, dict(zip(keys, values, strict=True)) if len(values) == len(keys) else {}


def _effective(values: dict[str, str], name: str) -> str:
    # A variable with the RABBITMQ_ prefix takes precedence over the same variable without it.
    return values[f"RABBITMQ_{name}"] or values[name]


def _absolute(path: str, home: str) -> str:
    return (path if path.startswith("/") else f"{home}/{path}").rstrip("/")
