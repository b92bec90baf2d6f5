"""A lab's secrets. They are in its site directory, like those of any deployment."""

from __future__ import annotations

import base64
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from quorate.admin.workstation.deploy.services.keystone import ADMIN_PASSWORD
from quorate.admin.workstation.nodeconfig import output
from quorate.admin.workstation.nodeconfig.secrets import BROKER_VERSION, GENERATION, MACHINE_SIZES, NODE_IDS
from quorate.lib.errors import Failed

SITE = "site"
CA_FILE = f"{SITE}/secrets/service-tls/ca.pem"
"""The paths SITE and CA_FILE are relative to the lab's directory."""
_DEMO_PASSWORD = "demo-password"
_FENCING_SECRET = "fencing-secret"
_AMQP_PASSWORD = "amqp-password"
_SUPPLIED = (ADMIN_PASSWORD, _AMQP_PASSWORD, _DEMO_PASSWORD, _FENCING_SECRET)
"""The secrets that a lab has even before it is deployed."""


@dataclass(frozen=True, repr=False)
class Secrets:
    """The *files* in a lab's secrets directory, by name. They must not appear in ``repr``, logs or reports."""

    files: Mapping[str, bytes]

    def __repr__(self) -> str:
        return "Secrets(...)"

    @property
    def admin_password(self) -> str:
        """The password of Keystone's user ``admin``."""
        return self._text(ADMIN_PASSWORD)

    @property
    def demo_password(self) -> str:
        """The password of Keystone's user ``demo``."""
        return self._text(_DEMO_PASSWORD)

    @property
    def amqp_password(self) -> str:
        """The password of the services' user in the broker."""
        return self._text(_AMQP_PASSWORD)

    @property
    def fencing_secret(self) -> str:
        """The key with which the nodes sign their requests to the fencing gateway."""
        return self._text(_FENCING_SECRET)

    def service_password(self, project: str) -> str:
        """Return the password of the Keystone user of *project*."""
        return self._text(f"{project}-service-password")

    def values(self) -> tuple[str, ...]:
        """Return every secret, for redaction and leak checks. A binary key is in base64."""
        public = (
            name
            for name in self.files
            if name.startswith((NODE_IDS, GENERATION, BROKER_VERSION, MACHINE_SIZES, output.FORMAT_FILE))
            or name.endswith(("ca.pem", ".crt"))
        )
        secret_values = []
        for name in sorted(self.files.keys() - set(public)):
            text = base64.b64encode(self.files[name]).decode() if name.endswith("authkey") else self._text(name)
            # A TSIG key is a statement for BIND.
            secret_values.append(text.partition('secret "')[2].partition('"')[0] or text)
        return tuple(secret_values)

    def _text(self, name: str) -> str:
        return self.files[name].decode().strip()


def generate() -> Secrets:
    """Return the secrets of a lab that has not been deployed."""
    return Secrets({name: secrets.token_hex(20).encode() for name in _SUPPLIED})


def load_or_generate(folder: Path) -> Secrets:
    """Return the secrets of the lab in *folder*, generating the missing ones. Raises Failed if they are unreadable."""
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        folder.chmod(0o700)
        existing = output.read_secrets(folder / SITE / "secrets")
        files = {**generate().files, **existing}
        if files != existing:
            (folder / SITE).mkdir(mode=0o700, exist_ok=True)
            output.replace_secrets(folder / SITE, files)
    except OSError as error:
        raise Failed(f"cannot use the lab's secrets ({error}): run `quorate lab down` and `up` again") from None
    return Secrets(files)
