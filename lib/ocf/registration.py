"""Register a service with the local sentinel after a start, and unregister it before a planned stop.

The sentinel only speeds up failure detection, so nothing here raises an exception.
"""

from __future__ import annotations

from quorate.lib.ocf import sentinel_client
from quorate.lib.ocf.declare import WATCH_RECORD
from quorate.lib.ocf.supervised import Processes
from quorate.lib.ocf.watch_records import WatchRecord


class Registration:
    """The watch record, below *run_dir*, of the service that *processes* tracks.

    Args:
        agent: The agent's OCF name.
        parameters: The resource's parameters, with which the sentinel runs the agent's checks.
        enabled: If false, the methods do nothing.
    """

    def __init__(
        self, processes: Processes, *, agent: str, parameters: dict[str, str], run_dir: str, enabled: bool
    ) -> None:
        self._processes = processes
        self._context = processes.context
        self._agent = agent
        self._parameters = parameters
        self._run_dir = run_dir
        self._enabled = enabled
        self._path = WATCH_RECORD.path(processes.context.instance, run=run_dir)

    def register(self) -> None:
        """Write the watch record for the process in the pid file, if there is one, and make the sentinel load it."""
        process = self._processes.record() if self._enabled else None
        if process is None:
            return
        context = self._context
        record = WatchRecord(
            context.instance, self._agent, pid=process.pid, start=process.start, parameters=self._parameters
        )
        try:
            context.host.files.make_dir(self._run_dir, 0o700)
            context.host.files.make_dir(WATCH_RECORD.directory(run=self._run_dir), 0o700)
            context.host.files.write(self._path, record.encode())
        except Exception as error:
            # Every recurring monitor retries, so do not repeat the warning there.
            if context.action != "monitor" or context.probe:
                context.log.warning(f"{context.action}: the sentinel will not watch {context.instance}: {error}")
            return
        sentinel_client.ask(context.host, f"watch {context.instance}", self._run_dir)

    def unregister(self) -> bool:
        """Delete the watch record and wait until the sentinel has stopped watching the instance.

        Returns true if the sentinel has found that the instance delays its cluster, and can be killed safely.
        """
        if not self._enabled:
            return False
        context = self._context
        try:
            context.host.files.remove(self._path)
        except Exception as error:
            context.log.warning(f"{context.action}: cannot remove the sentinel's watch record: {error}")
        # The reply is "ok", or "ok sick".
        return sentinel_client.ask(context.host, f"forget {context.instance}", self._run_dir).startswith("ok ")
