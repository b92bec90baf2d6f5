"""Send a request to the local sentinel. It is not an error if the sentinel is absent or does not respond in time."""

from __future__ import annotations

from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds for a request and its reply. The sentinel replies from its event loop, which never blocks.
REQUEST_TIMEOUT = 0.5


def ask(host: Host, request: str, run_dir: str) -> str:
    """Send *request* to the sentinel, and return its reply of one line, or "" if it does not respond."""
    try:
        with ProbeConnection(host, f"{run_dir}/sentinel.sock", Deadline(host.clock, REQUEST_TIMEOUT)) as connection:
            connection.send(f"{request}\n".encode())
            return connection.receive(256).decode("ascii", "replace").strip()
    except (OcfError, HealthCheckError):
        return ""
