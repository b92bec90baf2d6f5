"""Who may use the broker: a file of users, virtual hosts, permissions and policies, imported once and on change.

The file holds password hashes: only root (and its group) may read it, RabbitMQ's own tool is given a copy while it
imports that, and nothing of it gets into a reason or a log.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.ctl import Control, ControlError
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.secret_file import require_private

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.agent import RabbitMQ
    from quorate.lib.system.host import Host

# The user that every new broker is born with.
GUEST = "guest"


def read(host: Host, path: str) -> tuple[bytes, dict[str, object]]:
    """The file and what it says. Raises OcfError: ERR_PERM when others can read it, ERR_ARGS when it cannot be used."""
    import json

    require_private(host, path, "definitions")
    try:
        content = host.files.read_secret(path)
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise OcfError(ERR_ARGS, f"{path} cannot be read: {why} (parameter definitions)") from None
    try:
        said = json.loads(content)
    except ValueError as error:
        # Without the text around the place: it may be a password's.
        place = f" at line {error.lineno}" if isinstance(error, json.JSONDecodeError) else ""
        raise OcfError(ERR_ARGS, f"{path} is not JSON{place} (parameter definitions)") from None
    if not isinstance(said, dict):
        raise OcfError(ERR_ARGS, f"{path} holds no definitions: it must be one JSON object (parameter definitions)")
    return content, said


def require(agent: RabbitMQ) -> None:
    """For a node about to found a cluster: it would be one that nobody can log in to. Raises as :func:`read`."""
    path = agent.params.text("definitions")
    if path:
        read(agent.host, path)


def forget(agent: RabbitMQ) -> None:
    """What was imported is not in the data directory that this node begins with now."""
    agent.host.files.remove(agent.state_path("definitions"))


def apply(agent: RabbitMQ, control: Control) -> list[str]:
    """Import the file if it is not the one that was imported last; what could not be done, in phrases.

    A broker with data goes on with what it has.
    """
    from hashlib import sha256

    path = agent.params.text("definitions")
    if not path:
        return []
    files = agent.host.files
    try:
        content, said = read(agent.host, path)
    except OcfError as error:
        return [error.reason]
    mark, remembered = sha256(content).hexdigest().encode(), agent.state_path("definitions")
    try:
        if files.read(remembered) == mark:
            return []
    except OSError:
        # The checksum is missing or refused. Importing again replaces it.
        pass
    if not agent.may_change("import the definitions"):
        return []
    try:
        _import(agent, control, content)
        if superseded(said) and any(row.get("user") == GUEST for row in control.rows("list_users")):
            control.text("delete_user", GUEST)
            agent.log.info(f"{path} names another administrator: the user {GUEST} is deleted")
    except ControlError as error:
        # The tool's own words may quote what it was given.
        return [f"the broker did not take the definitions in {path} (exit status {error.status}): its log says why"]
    except OSError as error:
        return [f"the broker cannot be given the definitions in {path}: {error.strerror or error}"]
    files.write(remembered, mark)
    agent.log.info(f"{agent.context.action}: the definitions in {path} are imported")
    return []


def _import(agent: RabbitMQ, control: Control, content: bytes) -> None:
    """Through a file of the broker's user, as whom the tool runs. Raises ControlError.

    RabbitMQ 4.0 waits for ever for definitions that come through a pipe.
    """
    files = agent.host.files
    # Where nobody but root can put a link in its place.
    path = f"/run/quorate-{agent.context.instance}.definitions"
    files.write(path, content, user=agent.params.text("user"))
    try:
        control.text("import_definitions", path)
    finally:
        files.remove(path)


def superseded(definitions: dict[str, object]) -> bool:
    """Whether *definitions* name an administrator, and say nothing of the guest."""
    users = definitions.get("users")
    tags: dict[str, list[str]] = {}
    for user in users if isinstance(users, list) else []:
        given = user.get("tags", "") if isinstance(user, dict) else ""
        words = given.split(",") if isinstance(given, str) else given if isinstance(given, list) else []
        tags[str(user.get("name")) if isinstance(user, dict) else ""] = [str(word).strip() for word in words]
    return GUEST not in tags and any("administrator" in words for words in tags.values())
