"""Import the definitions file (users, virtual hosts, permissions, policies) initially and whenever it changes.

The file contains password hashes, so its content must never appear in a log or an exit reason.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.ctl import Control, ControlError
from quorate.lib.ocf.declare import ServiceFile
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.secret_file import require_private

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.broker import Broker, MayChange
    from quorate.lib.system.host import Host

# RabbitMQ's default user.
GUEST = "guest"

# Only root can create links in /run.
DEFINITIONS_COPY = ServiceFile(
    "/run/quorate-{id}.definitions",
    purpose="A copy of the definitions file that the broker's account can read.",
    lifetime="During the import.",
    if_lost="The import fails and is retried.",
)


def read(host: Host, path: str) -> tuple[bytes, dict[str, object]]:
    """Return the raw and parsed file. Raises OcfError: ERR_PERM if others can read it, ERR_ARGS if it is unusable."""
    import json

    require_private(host, path, "definitions")
    try:
        content = host.files.read_secret(path)
    except OSError as error:
        cause = (error.strerror or str(error)).lower()
        raise OcfError(ERR_ARGS, f"{path} cannot be read: {cause} (parameter definitions)") from None
    try:
        definitions = json.loads(content)
    except ValueError as error:
        # Report only the line number: the text around it may be a password.
        position = f" at line {error.lineno}" if isinstance(error, json.JSONDecodeError) else ""
        raise OcfError(ERR_ARGS, f"{path} is not JSON{position} (parameter definitions)") from None
    if not isinstance(definitions, dict):
        raise OcfError(ERR_ARGS, f"{path} must be one JSON object (parameter definitions)")
    return content, definitions


def apply(broker: Broker, may_change: MayChange) -> list[str]:
    """Import the file if it has changed, and delete the guest user if it is replaced. Return any problems."""
    from hashlib import sha256

    path = broker.params.text("definitions")
    if not path:
        return []
    control = broker.control()
    try:
        content, definitions = read(broker.host, path)
    except OcfError as error:
        return [error.reason]
    checksum = sha256(content).hexdigest()
    try:
        if broker.state.definitions_checksum.read() == checksum:
            return []
    except OSError:
        # The checksum is missing or refused. Importing again replaces it.
        pass
    if not may_change("import the definitions"):
        return []
    try:
        _import(broker, control, content)
        if replaces_guest(definitions) and any(row.get("user") == GUEST for row in control.rows("list_users")):
            control.text("delete_user", GUEST)
            broker.log.info(f"Deleted user {GUEST}, because {path} defines another administrator")
    except ControlError as error:
        # Omit the tool's message, which may quote the file.
        return [f"Cannot import definitions from {path} (exit status {error.status}): see the RabbitMQ log"]
    except OSError as error:
        return [f"Cannot make a temporary copy of {path} for the import: {error.strerror or error}"]
    broker.state.definitions_checksum.write(checksum)
    broker.log.info(f"{broker.context.action}: imported definitions from {path}")
    return []


def _import(broker: Broker, control: Control, content: bytes) -> None:
    """Import from a temporary copy that the service user can read. RabbitMQ 4.0 hangs when reading from a pipe."""
    files = broker.host.files
    path = DEFINITIONS_COPY.path(broker.context.instance)
    files.write(path, content, user=broker.params.text("user"))
    try:
        control.text("import_definitions", path)
    finally:
        files.remove(path)


def replaces_guest(definitions: dict[str, object]) -> bool:
    """Return whether *definitions* contain an administrator and no guest user."""
    users = definitions.get("users")
    tags: dict[str, list[str]] = {}
    for user in users if isinstance(users, list) else []:
        value = user.get("tags", "") if isinstance(user, dict) else ""
        names = value.split(",") if isinstance(value, str) else value if isinstance(value, list) else []
        tags[str(user.get("name")) if isinstance(user, dict) else ""] = [str(name).strip() for name in names]
    return GUEST not in tags and any("administrator" in names for names in tags.values())
