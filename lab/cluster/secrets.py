"""Generate a lab's secrets and store them in a directory that only its owner can read."""

from __future__ import annotations

import base64
import json
import os
import secrets
from collections.abc import Callable
from dataclasses import asdict, dataclass, fields
from pathlib import Path

from quorate.agents.openstack.oslo_service import OsloService
from quorate.agents.registry import SERVICE_AGENTS
from quorate.lib.errors import Failed

FILE = "secrets.json"


@dataclass(frozen=True, repr=False)
class Secrets:
    """A lab's passwords and keys. They must not appear in ``repr``, logs or reports."""

    corosync_key: str  # base64 of 256 bytes
    erlang_cookie: str
    amqp_password: str
    admin_password: str
    demo_password: str
    horizon_key: str
    fencing_secret: str
    fernet_keys: tuple[str, ...]
    credential_keys: tuple[str, ...]
    dns_key: str  # base64 of 32 bytes
    services: dict[str, str]  # by the name that `quorate config render` uses

    def __repr__(self) -> str:
        return "Secrets(...)"

    def values(self) -> tuple[str, ...]:
        """Return every secret, for redaction and leak checks."""
        found: list[str] = []
        for value in asdict(self).values():
            found += [value] if isinstance(value, str) else value.values() if isinstance(value, dict) else value
        return tuple(found)

    def service_password(self, project: str) -> str:
        """Return the password of the Keystone user of *project*."""
        return self.services[f"{project}-service-password"]


def generate(random_bytes: Callable[[int], bytes] = secrets.token_bytes) -> Secrets:
    """Generate new secrets from *random_bytes*, which takes a length."""

    def fernet() -> str:
        return base64.urlsafe_b64encode(random_bytes(32)).decode()

    passwords = {
        field.name: random_bytes(20).hex()
        for field in fields(Secrets)
        if field.name not in ("corosync_key", "fernet_keys", "credential_keys", "dns_key", "services")
    }
    projects = sorted({agent.project for agent in SERVICE_AGENTS if issubclass(agent, OsloService)})
    names = [
        "memcache-secret-key",
        "metadata-proxy-secret",
        *(f"{each}-{use}-password" for each in projects for use in ("db", "service")),
    ]
    return Secrets(
        corosync_key=base64.b64encode(random_bytes(256)).decode(),
        fernet_keys=(fernet(), fernet()),
        credential_keys=(fernet(), fernet()),
        dns_key=base64.b64encode(random_bytes(32)).decode(),
        services={name: random_bytes(20).hex() for name in names},
        **passwords,
    )


PLACEHOLDERS = generate(bytes)
"""All zeros, for comparing configurations regardless of their secrets."""


def load_or_generate(folder: Path) -> Secrets:
    """Load the secrets from *folder* (mode 0700), generating them on first use. Raises Failed if they are corrupt."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    folder.chmod(0o700)
    path = folder / FILE
    if path.exists():
        return load(path)
    created = generate()
    temporary = path.with_suffix(".new")
    handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(handle, "w", encoding="utf-8") as file:
        json.dump(asdict(created), file, indent=1)
    temporary.replace(path)
    return created


def load(path: Path) -> Secrets:
    """Read secrets from *path*. Raises Failed if the file is unreadable or malformed."""
    try:
        data = json.loads(path.read_text(encoding="utf-8"))
        lists = {name: tuple(value) for name, value in data.items() if isinstance(value, list)}
        return Secrets(**{**data, **lists})
    except (OSError, ValueError, TypeError) as error:
        raise Failed(
            f"{path} is not a valid lab secrets file ({error}): run `quorate lab down` and `up` again"
        ) from None
