"""Send dynamic DNS updates (RFC 2136), signed with TSIG (RFC 8945), through BIND's ``nsupdate``."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorate.agents.network.records import Update
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system.addresses import is_ipv6, with_port
from quorate.lib.system.attributes import ENVIRONMENT
from quorate.lib.system.host import TIMED_OUT
from quorate.lib.system.secret_file import read_private

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

PROGRAM = "/usr/bin/nsupdate"

_KEY_FIELDS = (
    r'\bkey\s+"?([\w.-]+)"?\s*\{',
    r'\balgorithm\s+"?((?i:hmac-(?:md5|sha1|sha224|sha256|sha384|sha512)))"?\s*;',
    r'\bsecret\s+"([A-Za-z0-9+/]+={0,2})"\s*;',
)
# The explanation of each DNS response code or TSIG error, in the order in which nsupdate's output is searched for them.
_REMEDIES = {
    "BADSIG": "it has a different key under this name",
    "BADKEY": "it does not know the key's name or algorithm",
    "BADTIME": "its clock differs from this node's by more than five minutes",
    "REFUSED": "check the zone's update-policy",
    "NOTAUTH": "check that it is the primary server of parameter zone",
}


@dataclass(frozen=True)
class TsigKey:
    """A TSIG key. *secret* is in base64."""

    name: str
    algorithm: str
    secret: str = field(repr=False)


def parse_key(content: bytes) -> TsigKey:
    """Parse the output of ``tsig-keygen``. Raises ValueError, which never quotes *content*, unlike BIND's tools."""
    text = re.sub(r"(?m)(?:^|(?<=\s))(?:#|//).*", "", content.decode("ascii", "replace"))
    names, algorithms, secrets = (re.findall(pattern, text) for pattern in _KEY_FIELDS)
    if any(len(found) != 1 for found in (names, algorithms, secrets)) or len(secrets[0]) % 4:
        raise ValueError("must contain one key statement, as written by tsig-keygen")
    return TsigKey(name=names[0], algorithm=algorithms[0], secret=secrets[0])


def read_key(host: Host, path: str) -> TsigKey:
    """Read the key file. Raises OcfError: ERR_PERM if others can change it, ERR_ARGS if it is unusable."""
    content = read_private(host, path, "key_file")
    try:
        return parse_key(content)
    except ValueError as error:
        raise OcfError(ERR_ARGS, f"{path} {error} (parameter key_file)") from None


def require_installed(host: Host) -> None:
    """Raise OcfError(ERR_INSTALLED) if ``nsupdate`` is missing."""
    if not host.files.executable(PROGRAM):
        raise OcfError(ERR_INSTALLED, f"{PROGRAM} is missing: install bind9-dnsutils or bind-utils")


def send(
    host: Host, update: Update, *, server: tuple[str, int], zone: str, name: str, ttl: int, key: TsigKey, timeout: float
) -> None:
    """Send *update* for *name* over TCP, and wait up to *timeout* seconds. An empty update only tests the key.

    An unmet prerequisite is not an error, so read the records again afterwards.

    Raises:
        OcfError: The update was rejected, or its outcome is unknown.
    """

    def record(address: str) -> str:
        return f"IN {'AAAA' if is_ipv6(address) else 'A'} {address}"

    require_installed(host)
    commands = [
        f"key {key.algorithm}:{key.name} {key.secret}",
        f"server {server[0]} {server[1]}",
        f"zone {zone}.",
        *(f"prereq yxrrset {name}. {record(address)}" for address in update.expected),
        *(f"update add {name}. {ttl} {record(address)}" for address in update.add),
        *(f"update delete {name}. {record(address)}" for address in update.remove),
        "send\n",
    ]
    result = host.run([PROGRAM, "-v"], timeout=timeout, env=ENVIRONMENT, stdin="\n".join(commands).encode())
    if result.rc == 0 or "update failed: NXRRSET" in result.err:
        return
    label = f"DNS server {with_port(*server)}"
    if result.rc == TIMED_OUT:
        raise OcfError(ERR_GENERIC, f"{label} did not answer an update within {timeout:.1f} s")
    for code, remedy in _REMEDIES.items():
        if code in result.err:
            raise OcfError(ERR_GENERIC, f"{code} from {label} for an update with key {key.name}: {remedy}")
    raise OcfError(ERR_GENERIC, f"Update on {label} failed: {result.last_line().replace(key.secret, '[redacted]')}")
