"""The packets of HAProxy's database health check.

HAProxy's own ``mysql-check`` only logs in, which also succeeds on a non-Primary Galera node and on an SQL node without
data nodes. This check reads a status variable. Its user has no password and no privileges, so the packets are constant.
They are sent together, because a check cannot skip the query after a refused login.
See https://dev.mysql.com/doc/dev/mysql-server/latest/PAGE_PROTOCOL.html.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import ClassVar

from quorate.lib.probes.haproxy import CHECK_USER

CHECK_CONNECTIONS = 32
"""The connection limit of the database account for a proxy's health checks.

A check needs one connection, but each check of a hung server may leave its connection open.
"""

# CLIENT_LONG_PASSWORD, CLIENT_PROTOCOL_41 and CLIENT_SECURE_CONNECTION
_CAPABILITIES = 0x00000001 | 0x00000200 | 0x00008000
_CLIENT_PLUGIN_AUTH = 0x00080000
_NATIVE = "mysql_native_password"
# Errors that clients get too: too many connections, Galera is not ready, and shutdown in progress.
_SERVER_ERRORS = "|".join(code.to_bytes(2, "little").hex().upper() for code in (1040, 1047, 1053))


@dataclass(frozen=True)
class StatusCheck:
    """HAProxy's check of the status *variable* on a database server that uses the authentication *plugin*.

    *healthy* is a regular expression for the value's length byte and text, in upper-case hex as HAProxy matches it.
    """

    plugin: str
    variable: str
    healthy: str

    no_verdict: ClassVar[str] = f"0000..FF(?!{_SERVER_ERRORS})....23|^......02FE"
    """A regular expression for an error packet that concerns only the check's account, or another login method."""
    quit: ClassVar[bytes] = b"\x01\x00\x00\x00\x01"
    """The COM_QUIT packet."""

    @property
    def login(self) -> bytes:
        """The HandshakeResponse41 packet."""
        plugin = b"" if self.plugin == _NATIVE else self.plugin.encode() + b"\0"
        capabilities = _CAPABILITIES | (_CLIENT_PLUGIN_AUTH if plugin else 0)
        # Maximum packet size, character set (utf8) and filler.
        header = capabilities.to_bytes(4, "little") + (1 << 24).to_bytes(4, "little") + bytes([33]) + bytes(23)
        return _packet(header + CHECK_USER.encode() + b"\0\0" + plugin, 1)

    @property
    def query(self) -> bytes:
        """The COM_QUERY packet."""
        return _packet(f"\x03SHOW STATUS LIKE '{self.variable}'".encode(), 0)

    @property
    def row(self) -> str:
        """A regular expression for the result row of a healthy server."""
        return (bytes([len(self.variable)]) + self.variable.encode()).hex().upper() + self.healthy


CHECKS = {
    # Synced (4), or Donor/Desynced (2): a donor may be the only node still serving.
    "galera": StatusCheck(_NATIVE, "wsrep_local_state", "01(34|32)"),
    # Any number of ready data nodes but 0 is healthy. The login method differs, because MySQL 9 has removed
    # mysql_native_password.
    "ndb-sql": StatusCheck("caching_sha2_password", "Ndb_number_of_ready_data_nodes", "0[1-3]3[1-9]"),
}


def majority_check(members: int) -> StatusCheck:
    """Return the check that a Galera server's component has more than half of the configured *members*."""
    # An arbitrator (garbd) counts as a member too.
    sizes = (str(size).encode() for size in range(members // 2 + 1, members + 2))
    enough = "|".join((bytes([len(size)]) + size).hex() for size in sizes)
    return replace(CHECKS["galera"], variable="wsrep_cluster_size", healthy=f"({enough})")


def _packet(payload: bytes, sequence: int) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([sequence]) + payload
