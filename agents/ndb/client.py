"""A client for the NDB management protocol (port 1186). Commands and replies are text lines ending with a blank line.

A request takes 0.2 ms, compared with 180 ms for running ``ndb_mgm``.
"""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection, TlsVerificationError
from quorate.lib.system.addresses import with_port
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from quorate.lib.probes.tls import TlsConnection
    from quorate.lib.system.host import Host

STARTED = "STARTED"
STARTING = "STARTING"
SHUTTING_DOWN = "SHUTTING_DOWN"
# The statuses of a node that the management node has lost, or has not contacted yet.
NOT_CONNECTED = ("NO_CONTACT", "UNKNOWN")
# Far more than the largest reply: 255 nodes with ten short lines each.
MAX_REPLY_BYTES = 1 << 20
TLS_REQUIRED_REPLY = "Authorization failed"
# Seconds to wait for one management node's status reply before trying the next.
STATUS_TIMEOUT = 1.0
# Seconds for which a TLS session is used again. A new session then verifies that the server still accepts the
# certificate.
SESSION_LIFETIME = 30.0


class ManagementUnavailable(HealthCheckError):
    """No management node responds, so the status of the other nodes is unknown."""


class NodeStatus:
    """One node's status as a management node reports it. *phase* is the NDB start phase."""

    __slots__ = ("phase", "status")

    def __init__(self, status: str, phase: int = 0) -> None:
        self.status = status
        self.phase = phase

    def __repr__(self) -> str:
        return f"{self.status}, start phase {self.phase}" if self.status == STARTING else self.status


class ManagementSessions:
    """Keeps one TLS session with each management node, for requests that are safe to send twice. Thread-safe.

    The sentinel asks several times a second, and a handshake costs both sides about 10 ms of CPU time.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self._idle: dict[tuple[str, int], _Session] = {}

    def request(
        self, address: tuple[str, int], command: tuple[str, ...], deadline: Deadline, certificate: str
    ) -> list[str]:
        """See :func:`request`."""
        session = self._idle.pop(address, None)
        if session and session.expires.passed():
            session.close()
        elif session:
            try:
                return self._send_and_keep(address, session, command, deadline)
            except HealthCheckError as error:
                # After any other error, the server may only have restarted. A new connection shows whether it has.
                if error.timed_out:
                    raise
        return self._send_and_keep(address, _Session(self._host, address, deadline, certificate), command, deadline)

    def _send_and_keep(
        self, address: tuple[str, int], session: _Session, command: tuple[str, ...], deadline: Deadline
    ) -> list[str]:
        is_kept = False
        try:
            lines = session.send(command, deadline)
            # Keep the TLS session for the next request, unless another thread has already stored a session for this
            # address.
            is_kept = session.uses_tls() and self._idle.setdefault(address, session) is session
            return lines
        finally:
            if not is_kept:
                session.close()


class ManagementClient:
    """A client that tries the management nodes at *addresses* in order. See :func:`request` for *certificate*."""

    def __init__(
        self, host: Host, addresses: list[tuple[str, int]], certificate: str, sessions: ManagementSessions
    ) -> None:
        self._host = host
        self._addresses = addresses
        self._certificate = certificate
        self._sessions = sessions

    def data_node_statuses(self, deadline: Deadline) -> dict[int, NodeStatus]:
        """Return ``{node id: status}`` for all data nodes. Raises ManagementUnavailable."""
        merged: dict[int, NodeStatus] = {}
        for statuses in self._status_replies(deadline):
            for node_id, node in statuses.items():
                if node_id not in merged or merged[node_id].status in NOT_CONNECTED:
                    merged[node_id] = node
            if all(node.status not in NOT_CONNECTED for node in merged.values()):
                break
        return merged

    def data_node_status(self, node_id: int, deadline: Deadline) -> NodeStatus:
        """Return the status from the first management node connected to *node_id*. Raises ManagementUnavailable."""
        node = NodeStatus("UNKNOWN")
        for statuses in self._status_replies(deadline):
            node = statuses.get(node_id, node)
            if node.status not in NOT_CONNECTED:
                break
        return node

    def is_api_node_connected(self, node_id: int, deadline: Deadline) -> bool:
        """Return whether any management node reports *node_id* as connected. Raises ManagementUnavailable."""
        replies = self._status_replies(deadline, "API")
        return any(node_id in statuses and statuses[node_id].status not in NOT_CONNECTED for statuses in replies)

    def _status_replies(self, deadline: Deadline, node_type: str = "NDB") -> Iterator[dict[int, NodeStatus]]:
        """Yield each management node's reply. An isolated or newly started management node sees no data nodes."""
        first_error = ""
        responded = False
        for address in self._addresses:
            limit = deadline.within(STATUS_TIMEOUT)
            try:
                statuses = status(self._sessions, address, node_type, limit, self._certificate)
            except HealthCheckError as error:
                first_error = first_error or error.detail
                continue
            responded = True
            yield statuses
        if not responded:
            raise ManagementUnavailable(f"No management node responds ({first_error})")

    def show_config(self, node_id: int, deadline: Deadline) -> list[str]:
        """Return the configuration lines that data node *node_id* reads when it starts. Raises HealthCheckError."""
        last_error = HealthCheckError("No management node is configured")
        for address in self._addresses:
            try:
                lines = self._request(address, ("show config", f"NodeId: {node_id}"), deadline)
                # Include the host names of the API slots, which a data node also reads only when it starts.
                hosts = self._request(address, ("show config", "Name: HostName"), deadline)
            except HealthCheckError as error:
                last_error = error
                continue
            if any("=" in line for line in lines):
                return lines + hosts
            last_error = HealthCheckError(f"{with_port(*address)} returned no configuration for node {node_id}")
        raise last_error

    def request_stop(self, node_id: int, deadline: Deadline, *, is_last: bool) -> str:
        """Request a graceful stop. Return the error message, or "" if accepted. Raises ManagementUnavailable.

        NDB refuses to stop the last data node alone. It needs a system shutdown, which writes a checkpoint first.
        """
        command = ("stop all", "abort: 0", "stop: db") if is_last else ("stop v2", f"node: {node_id}", "abort: 0")
        for address in self._addresses:
            try:
                lines = self._request(address, command, deadline)
            except HealthCheckError as error:
                if error.refused:
                    continue
                return error.detail
            result = next((line for line in lines if line.startswith("result: ")), "result: empty reply")
            return result.removeprefix("result: ").replace("Ok", "")
        raise ManagementUnavailable("No management node responds")

    def _request(self, address: tuple[str, int], command: Iterable[str], deadline: Deadline) -> list[str]:
        return request(self._host, address, command, deadline, self._certificate)


def request(
    host: Host, address: tuple[str, int], command: Iterable[str], deadline: Deadline, certificate: str = ""
) -> list[str]:
    """Send the lines of *command* and return the lines of the reply. Raises HealthCheckError.

    *certificate* is the path prefix of the files ``PREFIX-cert`` and ``PREFIX-private-key``. TLS is used only if the
    server requires it, because the handshake costs far more than the request.
    """
    session = _Session(host, address, deadline, certificate)
    try:
        return session.send(tuple(command), deadline)
    finally:
        session.close()


class _Session:
    """A connection to a management node, which changes to TLS when the server requires it."""

    def __init__(self, host: Host, address: tuple[str, int], deadline: Deadline, certificate: str) -> None:
        self.expires = Deadline(host.clock, SESSION_LIFETIME)
        self._certificate = certificate
        self._connection = ProbeConnection(host, address, deadline)
        self._tls: TlsConnection | None = None

    def uses_tls(self) -> bool:
        return self._tls is not None

    def send(self, command: tuple[str, ...], deadline: Deadline) -> list[str]:
        self._connection.deadline = deadline
        if self._tls is None:
            lines = _send(self._connection, command)
            if lines[:1] != [TLS_REQUIRED_REPLY]:
                return lines
            self._tls = _start_tls(self._connection, self._certificate)
        return _send(self._tls, command)

    def close(self) -> None:
        self._connection.close()


def _send(channel: ProbeConnection | TlsConnection, command: Iterable[str]) -> list[str]:
    channel.send(("\n".join(command) + "\n\n").encode())
    data = b""
    while not data.endswith(b"\n\n"):
        data += channel.receive(65536)
        if len(data) > MAX_REPLY_BYTES:
            raise HealthCheckError(f"{channel.label} sent a reply of more than {MAX_REPLY_BYTES} bytes")
    return data.decode("utf-8", "replace").splitlines()


def _start_tls(connection: ProbeConnection, certificate: str) -> TlsConnection:
    """Upgrade *connection* to TLS. Raises TlsVerificationError."""
    if not certificate:
        raise TlsVerificationError(
            f"{connection.label} requires TLS, but this node has no certificate (parameter certificates)"
        )
    import ssl

    from quorate.lib.probes.tls import TlsConnection, load_identity

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # Do not check the host name, because NDB certificates name a node type and not a host. The CA certificate is in the
    # same file as the node's certificate.
    context.check_hostname = False
    try:
        load_identity(context, f"{certificate}-cert", f"{certificate}-private-key")
    except OSError as error:
        raise TlsVerificationError(f"Cannot load certificate {certificate}-cert: {error.strerror or error}") from None
    if "result: Ok" not in _send(connection, ("start tls",)):
        raise TlsVerificationError(f"{connection.label} requires TLS, but rejected the 'start tls' command")
    return TlsConnection(connection, context)


def status(
    sessions: ManagementSessions, address: tuple[str, int], node_type: str, deadline: Deadline, certificate: str = ""
) -> dict[int, NodeStatus]:
    """Return ``{node id: status}`` for one *node_type* (``NDB``, ``MGM`` or ``API``). Raises HealthCheckError."""
    lines = sessions.request(address, ("get status", f"types: {node_type}"), deadline, certificate)
    if not lines or lines[0] != "node status":
        raise HealthCheckError(f"{with_port(*address)} is not an NDB management node: unexpected status reply")
    statuses: dict[int, NodeStatus] = {}
    for line in lines:
        key, _, value = line.partition(": ")
        fields = key.split(".")
        if len(fields) != 3:
            continue
        _, node_id, name = fields
        if not node_id.isdecimal():
            continue
        node = statuses.setdefault(int(node_id), NodeStatus(""))
        if name == "status":
            node.status = value
        elif name == "startphase" and value.isdecimal():
            node.phase = int(value)
    return statuses
