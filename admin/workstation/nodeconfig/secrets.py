"""The passwords and keys of a cluster, each generated when it is first needed."""

from __future__ import annotations

import base64
import re
import secrets
from collections.abc import Callable, Mapping, Sequence
from itertools import count

from quorate.agents.network.nsupdate import parse_key
from quorate.lib.errors import Problem

GENERATION = "account-generation"
"""The file that counts the rotations of the services' passwords. It is absent until the first."""
NODE_IDS = "node-ids"
"""The directory that keeps each node's Corosync id, so that removing a node does not renumber the others."""
MACHINE_SIZES = "machine-sizes"
"""The directory in which a deployment records each node's processors and memory, for the default of ``workers``."""
BROKER_VERSION = "rabbitmq-version"
"""The file in which a deployment records RabbitMQ's major version, from 4 on, so that every render agrees with it."""
ANY_BROKER = "rabbitmq-version-unknown"
"""This file exists in a site that was first rendered without its machines. Its queues must suit every version."""

_COROSYNC_KEY_SIZES = range(128, 4097)
"""The sizes of a Corosync key in bytes, as accepted by ``corosync-keygen --size``."""


class Secrets:
    """Hands out the *existing* secrets, by file name relative to *directory*, and generates the missing ones.

    It does no I/O: the caller stores :attr:`generated`. Each method raises Problem for an unusable existing secret,
    naming its file but not its content.
    """

    def __init__(self, existing: Mapping[str, bytes], directory: str = "secrets") -> None:
        self._values = dict(existing)
        self._directory = directory
        self.generated: dict[str, bytes] = {}

    @property
    def values(self) -> dict[str, bytes]:
        """The existing and the generated files, by name."""
        return dict(self._values)

    @property
    def generation(self) -> int:
        """The generation of the services' accounts, from 1. Each rotation of the passwords creates new accounts."""
        return self._number(GENERATION) if GENERATION in self._values else 1

    @property
    def broker_version(self) -> int:
        """RabbitMQ's major version, which is taken to be 3 unless a deployment has recorded another."""
        return self._number(BROKER_VERSION) if BROKER_VERSION in self._values else 3

    @property
    def suits_any_broker(self) -> bool:
        """Whether the files must work without knowing RabbitMQ's version."""
        return ANY_BROKER in self._values

    def account(self, name: str) -> str:
        """Return the current user name of the account *name*: at first ``nova``, and then ``nova_2`` and so on.

        RabbitMQ and Keystone keep one password for each user, so only a second user lets both passwords work while
        the services restart.
        """
        return name if self.generation == 1 else f"{name}_{self.generation}"

    def old_accounts(self, name: str) -> list[str]:
        """Return the user names that the account *name* has had before."""
        return [name if number == 1 else f"{name}_{number}" for number in range(1, self.generation)]

    def node_ids(self, nodes: Sequence[str]) -> dict[str, int]:
        """Return the Corosync id of each of *nodes*. A new node gets the lowest id that no node has ever had."""
        taken = {name: self._number(f"{NODE_IDS}/{name}") for name in self.names_in(NODE_IDS)}
        for node in nodes:
            if node not in taken:
                taken[node] = next(number for number in count(1) if number not in taken.values())
                self._get(f"{NODE_IDS}/{node}", b"%d\n" % taken[node])
        return {node: taken[node] for node in nodes}

    def _number(self, name: str) -> int:
        if re.fullmatch(rb"[1-9]\d{0,9}\s*", self._values[name]) is None:
            raise self.problem(name, "must contain a positive number")
        return int(self._values[name])

    def password(self, name: str, *, forbidden: str = "") -> str:
        """Return the password *name*, and generate it if it is missing. It is one line of printable ASCII.

        *forbidden* are the characters that the file which gets the password cannot represent.
        """
        value = self._get(name, secrets.token_hex(32).encode()).rstrip(b"\r\n").decode("utf-8-sig", "replace")
        if re.fullmatch(r"[!-~]([ -~]*[!-~])?", value) is None:
            raise self.problem(
                name, "must be one line of printable ASCII, saved as UTF-8, without spaces at either end"
            )
        if set(value) & set(forbidden):
            raise self.problem(name, f"must not contain any of these characters: {' '.join(forbidden)}")
        return value

    def shared_key(self, name: str) -> str:
        """Return a key for a service's configuration. A new one is valid for Fernet, which Barbican requires."""
        self._get(name, base64.urlsafe_b64encode(secrets.token_bytes(32)))
        return self.password(name, forbidden="\\\"'$")

    def binary_key(self, name: str) -> bytes:
        """Return a key for Corosync or Pacemaker Remote."""
        value = self._get(name, secrets.token_bytes(256))
        if len(value) not in _COROSYNC_KEY_SIZES:
            raise self.problem(name, f"must have 128 to 4096 bytes, not {len(value)}")
        return value

    def tsig_key(self, name: str, key_name: str) -> tuple[str, bytes]:
        """Return a TSIG key's name, and its key statement for BIND. A new key is called *key_name*."""
        secret = base64.b64encode(secrets.token_bytes(32)).decode()
        value = self._get(name, f'key "{key_name}" {{\n\talgorithm hmac-sha256;\n\tsecret "{secret}";\n}};\n'.encode())
        try:
            return parse_key(value).name, value
        except ValueError as error:
            raise self.problem(name, str(error)) from None

    def key_repository(self, name: str) -> dict[str, bytes]:
        """Return the keys in a Keystone key repository by index. A new one has a staged and a primary key."""
        keys = {}
        for index in self.names_in(name) or ("0", "1"):
            if not index.isdecimal():
                raise self.problem(name, "must be a directory that contains only numbered key files")
            keys[index] = self._get(f"{name}/{index}", base64.urlsafe_b64encode(secrets.token_bytes(32)))
            if re.fullmatch(rb"[\w+/-]{43}=\s*", keys[index]) is None:
                raise self.problem(f"{name}/{index}", "is not a Fernet key (32 bytes in base64)")
        return keys

    def names_in(self, directory: str) -> list[str]:
        """Return the sorted names of the files in the subdirectory *directory*."""
        return sorted(path.partition("/")[2] for path in self._values if path.partition("/")[0] == directory)

    def file(self, name: str, generate: Callable[[], bytes]) -> bytes:
        """Return the content of the secret *name* without validating it. If it is missing, *generate* creates it."""
        if name not in self._values:
            self.replace(name, generate())
        return self._values[name]

    def replace(self, name: str, value: bytes) -> None:
        """Replace the secret *name* with *value*. This is only for certificates, which can always be issued again."""
        self._values[name] = self.generated[name] = value

    def _get(self, name: str, fresh: bytes) -> bytes:
        return self.file(name, lambda: fresh)

    def problem(self, name: str, reason: str) -> Problem:
        """Return the error for the file *name*. *reason* continues the sentence "the file NAME"."""
        return Problem(f"the file {self._directory}/{name} {reason}")
