"""Password authentication for the depth-0 monitor, which needs it with the parameter ``credentials_file``.

https://dev.mysql.com/doc/dev/mysql-server/latest/page_protocol_connection_phase_authentication_methods.html
"""

from __future__ import annotations

from hashlib import sha1, sha256

NONCE_SIZE = 20


def greeting_nonce(greeting: bytes) -> bytes:
    """Return the nonce of a version 10 handshake, which sends it in two parts after the server version."""
    fields = greeting.partition(b"\0")[2]
    return fields[4:12] + fields[31:43]


def scramble(plugin: bytes, password: bytes, nonce: bytes) -> bytes | None:
    """Return the response to the challenge of the client *plugin*, or None if that plugin is not supported."""
    nonce = nonce[:NONCE_SIZE]
    if plugin == b"mysql_native_password":
        digest = sha1(password).digest()
        mask = sha1(nonce + sha1(digest).digest()).digest()
    elif plugin == b"caching_sha2_password":
        digest = sha256(password).digest()
        mask = sha256(sha256(digest).digest() + nonce).digest()
    else:
        return None
    return bytes(left ^ right for left, right in zip(digest, mask, strict=False))
