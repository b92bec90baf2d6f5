"""Read a name's addresses from its authoritative server (RFC 1035, section 4).

dnspython costs ten times a depth-0 monitor's budget to import, and dig needs ``subprocess``.
"""

from __future__ import annotations

from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.system.addresses import HOST_NAME_CHARACTERS, format_address

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

_A = 1
_CNAME = 5
_AAAA = 28
_ADDRESS_LENGTHS = {_A: 4, _AAAA: 16}
_NOERROR = 0
_NXDOMAIN = 3
_ERRORS = {1: "FORMERR", 2: "SERVFAIL", 4: "NOTIMP", 5: "REFUSED"}
_RESPONSE = 0x8000
_AUTHORITATIVE = 0x0400
# Id 0, no flags (so no recursion), and one question.
_QUERY_HEADER = bytes(5) + b"\1" + bytes(6)


def parse_name(text: str) -> str:
    """Return a host name (RFC 1123) in lower case, without a final dot. Raises ValueError with the reason."""
    name = text.removesuffix(".")
    labels_valid = all(0 < len(label) < 64 and label == label.strip("-") for label in name.split("."))
    if name.strip(HOST_NAME_CHARACTERS) or len(name) > 253 or not labels_valid:
        raise ValueError(f"{text[:80]!r} is not a DNS name of letters, digits, '-' and '.'")
    return name.lower()


def address_records(host: Host, server: tuple[str, int], name: str, deadline: Deadline) -> dict[str, int]:
    """Return ``{address: TTL in seconds}`` for the A and AAAA records of *name*, a result of :func:`parse_name`.

    The queries use one TCP connection, and are not signed.

    Raises:
        HealthCheckError: There is no valid, authoritative answer before *deadline*, or *name* is a CNAME.
    """
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    records: dict[str, int] = {}
    with ProbeConnection(host, server, deadline) as connection:
        for kind in _ADDRESS_LENGTHS:
            query = _QUERY_HEADER + labels + bytes([0, 0, kind, 0, 1])
            connection.send(len(query).to_bytes(2, "big") + query)
            response = connection.exactly(int.from_bytes(connection.exactly(2), "big"))
            try:
                records.update(_parse_response(response, len(query), name))
            except ValueError as error:
                raise HealthCheckError(f"{connection.label} {error}") from None
    return records


def _parse_response(response: bytes, question_end: int, name: str) -> dict[str, int]:
    def number(offset: int, size: int) -> int:
        if offset + size > len(response):
            raise ValueError("sent a truncated response")
        return int.from_bytes(response[offset : offset + size], "big")

    flags = number(2, 2)
    code = flags & 0xF
    if not flags & _RESPONSE:
        raise ValueError("sent an invalid response")
    if code not in (_NOERROR, _NXDOMAIN):
        raise ValueError(f"answered {_ERRORS.get(code, f'error {code}')} for {name}")
    if not flags & _AUTHORITATIVE:
        raise ValueError(f"is not authoritative for {name}")
    records = {}
    at = question_end
    for _ in range(number(6, 2)):
        # The owner name ends with an empty label or a compression pointer.
        while 0 < number(at, 1) < 0xC0:
            at += 1 + response[at]
        at += 2 if response[at] else 1
        kind = number(at, 2)
        ttl = number(at + 4, 4)
        length = number(at + 8, 2)
        if kind == _CNAME:
            raise ValueError(f"has a CNAME record for {name}, which cannot have addresses too")
        if _ADDRESS_LENGTHS.get(kind) == length:
            packed = number(at + 10, length).to_bytes(length, "big")
            address = format_address(packed)
            # Restore the prefix ::ffff:, because format_address() returns the address of an IPv4-mapped AAAA record as
            # IPv4.
            records[f"::ffff:{address}" if kind == _AAAA and ":" not in address else address] = ttl
        at += 10 + length
    return records
