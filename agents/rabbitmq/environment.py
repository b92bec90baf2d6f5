"""The node name and data directory that RabbitMQ uses on this host (https://www.rabbitmq.com/docs/relocate).

``rabbitmq-env.conf`` is a shell script that the service user can write. It is evaluated as that user, and the result
is untrusted: root must not modify anything at the paths it names.
"""

from __future__ import annotations

from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.addresses import HOST_NAME_CHARACTERS
from quorate.lib.system.process import BASE_PATH

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.host import Host

ENV_FILE = "/etc/rabbitmq/rabbitmq-env.conf"
DEFAULT_BASE = "/var/lib/rabbitmq/mnesia"
DEFAULT_PREFIX = "rabbit"

# A variable with the RABBITMQ_ prefix takes precedence over the same variable without it.
PRELUDE = r"""
cd "$HOME" || cd /
CONF_ENV_FILE_PHASE=rabbitmq-prelaunch
if [ -f "$1" ]; then . "$1" >/dev/null; fi
set +eu
case ${RABBITMQ_USE_LONGNAME:-$USE_LONGNAME} in
    1 | [Tt]rue | TRUE | [Yy]es | YES) host=$(hostname -f) ;;
    *) host=$(uname -n); host=${host%%.*} ;;
esac
"""
SCRIPT = (
    PRELUDE
    + r"""
printf '%s\n' "$host" "$RABBITMQ_NODENAME" "$NODENAME" \
    "${RABBITMQ_MNESIA_BASE:-$MNESIA_BASE}" "${RABBITMQ_MNESIA_DIR:-$MNESIA_DIR}"
"""
)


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
    home, user, prefix = params.text("home"), params.text("user"), params.text("nodename")
    argv = ["/bin/sh", "-c", SCRIPT, "sh", ENV_FILE]
    if host.user_id(user) is None:
        raise OcfError(ERR_ARGS, f"User {user} does not exist (parameter user)")
    result = host.run(argv, timeout=timeout, user=user, env={"PATH": BASE_PATH, "HOME": home})
    values = result.out.splitlines()
    if result.rc or len(values) != 5:
        # The shell's message is omitted: it may quote a line that contains the Erlang cookie.
        raise OcfError(ERR_ARGS, f"Cannot evaluate {ENV_FILE} as {user} (status {result.rc}): check syntax and mode")
    hostname, forced, configured, base, directory = values
    base = _absolute(base or DEFAULT_BASE, home)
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
    script = PRELUDE + r"""printf '%s\0' "$host" """ + " ".join(f'"${{RABBITMQ_{name}:-${name}}}"' for name in names)
    env = {"PATH": BASE_PATH, "HOME": params.text("home")}
    result = host.run(["/bin/sh", "-c", script, "sh", ENV_FILE], timeout=timeout, user=params.text("user"), env=env)
    values = result.out.split("\0")[:-1]
    return dict(zip(("host", *names), values, strict=False)) if len(values) == len(names) + 1 else {}


def _absolute(path: str, home: str) -> str:
    return (path if path.startswith("/") else f"{home}/{path}").rstrip("/")
