"""Register a service with the local sentinel after a start, and unregister it before a planned stop.

The sentinel only speeds up failure detection, so nothing here raises an exception. A sentinel that is absent or does
not respond within half a second is silently ignored.
"""

from __future__ import annotations

from quorate.lib.ocf.declare import WATCH_RECORD
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import Agent, Context
    from quorate.lib.system.host import Host
    from quorate.lib.system.process import PidRecord

# Seconds for a request and its reply. The sentinel replies from its event loop, which never blocks.
REQUEST_TIMEOUT = 0.5


def register(agent: Agent, process: PidRecord, run_dir: str) -> None:
    """Write the watch record for *agent* and its main *process* below *run_dir*, and make the sentinel load it."""
    context, files = agent.context, agent.host.files
    record = WatchRecord(context.instance, agent.name, process.pid, process.start, agent.params.given)
    try:
        files.make_dir(run_dir, 0o700)
        files.make_dir(WATCH_RECORD.directory(run=run_dir), 0o700)
        files.write(WATCH_RECORD.path(context.instance, run=run_dir), record.encode())
    except Exception as error:
        # Every recurring monitor retries, so do not repeat the warning there.
        if context.action != "monitor" or context.probe:
            context.log.warning(f"{context.action}: the sentinel will not watch {context.instance}: {error}")
        return
    ask(context.host, f"watch {context.instance}", run_dir)


def unregister(context: Context, run_dir: str) -> str:
    """Delete the watch record and wait until the sentinel has stopped watching the instance.

    Returns "sick" if it holds up its cluster and can be killed safely, and otherwise "".
    """
    try:
        context.host.files.remove(WATCH_RECORD.path(context.instance, run=run_dir))
    except Exception as error:
        context.log.warning(f"{context.action}: cannot remove the sentinel's watch record: {error}")
    reply = ask(context.host, f"forget {context.instance}", run_dir)
    return reply.removeprefix("ok ") if reply.startswith("ok ") else ""


def ask(host: Host, request: str, run_dir: str) -> str:
    """Send *request* to the sentinel, and return its reply of one line, or "" if it does not respond."""
    try:
        with Connection(host, f"{run_dir}/sentinel.sock", Deadline(host.clock, REQUEST_TIMEOUT)) as connection:
            connection.send(f"{request}\n".encode())
            return connection.receive(256).decode("ascii", "replace").strip()
    except (OcfError, HealthCheckError):
        return ""
