"""Generate a lab's secrets and store them in a directory that only its owner can read."""

from __future__ import annotations

import base64
import json
import os
import secrets
from collections.abc import Callable
from dataclasses import asdict, dataclass, field, fields, replace
from pathlib import Path

from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.rpc import RpcService
from quorate.agents.registry import SERVICE_AGENTS
from quorate.lib.errors import Failed

FILE = "secrets.json"
CERTIFICATES_FILE = "certificates.json"
CA_FILE = "ca.pem"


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
    certificates: dict[str, str] = field(default_factory=dict)  # likewise, with their keys

    def __repr__(self) -> str:
        return "Secrets(...)"

    def values(self) -> tuple[str, ...]:
        """Return every secret, for redaction and leak checks."""
        found: list[str] = []
        keys = {name: pem for name, pem in self.certificates.items() if "PRIVATE KEY" in pem}
        for value in asdict(replace(self, certificates=keys)).values():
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
        each.name: random_bytes(20).hex()
        for each in fields(Secrets)
        if each.name not in ("corosync_key", "fernet_keys", "credential_keys", "dns_key", "services", "certificates")
    }
    projects = sorted({agent.project for agent in SERVICE_AGENTS if issubclass(agent, (ApiService, RpcService))})
    names = [
        "keystone-cache-key",
        "memcache-secret-key",
        "metadata-proxy-secret",
        "readiness-db-password",
        *(f"{each}-{use}-password" for each in projects for use in ("db", "service")),
    ]
    return Secrets(
        corosync_key=base64.b64encode(random_bytes(256)).decode(),
        fernet_keys=(fernet(), fernet()),
        credential_keys=(fernet(), fernet()),
        dns_key=base64.b64encode(random_bytes(32)).decode(),
        services={name: random_bytes(20).hex() for name in names},
        certificates={},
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
    _write(path, {name: value for name, value in asdict(created).items() if name != "certificates"})
    return created


def save_certificates(folder: Path, certificates: dict[str, str]) -> None:
    """Replace the certificates in *folder*. Unlike the other secrets, they depend on the topology."""
    _write(folder / CERTIFICATES_FILE, certificates)
    (folder / CA_FILE).write_text(certificates.get("service-tls/ca.pem", ""), encoding="ascii")


def _write(path: Path, data: object) -> None:
    temporary = path.with_suffix(".new")
    handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(handle, "w", encoding="utf-8") as file:
        json.dump(data, file, indent=1)
    temporary.replace(path)


def load(path: Path) -> Secrets:
    """Read secrets from *path*. Raises Failed if the file is unreadable or malformed."""
    try:
        data = json.loads(path.read_text(encoding="utf-8"))
        lists = {name: tuple(value) for name, value in data.items() if isinstance(value, list)}
        if (certificates := path.with_name(CERTIFICATES_FILE)).exists():
            data["certificates"] = json.loads(certificates.read_text(encoding="utf-8"))
        return Secrets(**{**data, **lists})
    except (OSError, ValueError, TypeError) as error:
        raise Failed(
            f"{path} is not a valid lab secrets file ({error}): run `quorate lab down` and `up` again"
        ) from None
