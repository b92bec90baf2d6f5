"""The state through which resources share one Apache.

Invariants, which hold whenever the lock is free:

- A resource *uses* the server exactly while it has a pid file. A responsive server stops only with its last user.
- A stopped resource has a *marker* for each of its WSGI scripts while the server runs. Apache tests for the marker on
  every request and then responds with 503. Disabling the site instead would need a reload, which makes mod_wsgi restart
  all other applications and abort their requests.
- No marker outlives a stop of the server, so an Apache that is then started manually serves everything.
"""

from __future__ import annotations

from quorate.lib.ocf.daemon import POLL_INTERVAL
from quorate.lib.ocf.supervised import RUN_DIR
from quorate.lib.system.process import PidRecord

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

# Apache's workers cannot search RUN_DIR.
MARKER_DIR = "/run/quorate-stopped"
STOPPED_MESSAGE = "Pacemaker has stopped this service on this node."
RULE_FILE = "quorate-stopped.conf"


class SharedState:
    """The view of resource *instance* on the Apache with configuration file *config*. Changes raise OSError."""

    def __init__(self, host: Host, instance: str, config: str) -> None:
        key = "".join(each if each.isalnum() or each in ".-" else "_" for each in config.lstrip("/"))[-200:]
        self._host = host
        self._files = host.files
        self._instance = instance
        self._members = f"{RUN_DIR}/apache/{key}"
        self._markers = f"{MARKER_DIR}/{key}"
        self._unlock: Callable[[], None] | None = None

    def rule(self) -> bytes:
        """Return the Apache configuration that honours the markers."""
        return (
            "# Written by a Quorate resource agent, to stop one application while Apache serves the others.\n"
            f"<If \"-f '{self._markers}%{{REQUEST_FILENAME}}'\">\n"
            "    Redirect 503\n"
            f'    ErrorDocument 503 "{STOPPED_MESSAGE}"\n'
            "</If>\n"
        ).encode()

    def lock(self, deadline: Deadline) -> bool:
        """Exclude the other resources' starts and stops until :meth:`unlock` or exit. Return false on timeout."""
        self._make_directory()
        while not self._unlock and not deadline.passed():
            self._unlock = self._files.try_lock(f"{self._members}.lock")
            if not self._unlock:
                self._host.clock.sleep(POLL_INTERVAL)
        return bool(self._unlock)

    def unlock(self) -> None:
        """Release the lock if it is held."""
        if self._unlock:
            self._unlock()
            self._unlock = None

    def register(self, scripts: Iterable[str]) -> None:
        """Record this resource and its WSGI scripts for the other resources."""
        self._make_directory()
        self._files.write(f"{self._members}/{self._instance}", "\n".join(scripts).encode())

    def other_users(self) -> dict[str, PidRecord]:
        """Return the other resources that have not been stopped, and the main process that each has recorded."""
        records = {name: PidRecord.decode(self._read(f"{RUN_DIR}/{name}.pid")) for name in self._names()}
        return {name: record for name, record in records.items() if record and name != self._instance}

    def is_marked(self) -> bool:
        """Return whether this resource's application is stopped."""
        return any(map(self._files.exists, self._marker_paths([self._instance])))

    def was_loaded(self) -> bool:
        """Return whether the stopped application has run in the current server."""
        return any(map(self._read, self._marker_paths([self._instance])))

    def mark(self) -> None:
        """Make Apache reject the requests for this resource's application, unless another resource also runs it."""
        self._create(self._marker_paths([self._instance]) - self._marker_paths(self.other_users()), b"loaded\n")

    def mark_non_users(self) -> None:
        """Keep the applications of stopped resources from being served by a server that this one starts."""
        self._create(self._marker_paths(self._names()) - self._marker_paths([self._instance, *self.other_users()]))

    def unmark(self, *, everyone: bool = False) -> None:
        """Remove this resource's markers, or those of all resources."""
        for path in self._marker_paths(self._names() if everyone else [self._instance]):
            self._files.remove(path)

    def _create(self, paths: set[str], content: bytes = b"") -> None:
        for path in paths:
            self._files.make_dir(path.rpartition("/")[0], 0o755)
            self._files.write(path, content, 0o644)

    def _marker_paths(self, names: Iterable[str]) -> set[str]:
        lists = (self._read(f"{self._members}/{name}").decode(errors="replace") for name in names)
        return {self._markers + script for text in lists for script in text.splitlines() if script.startswith("/")}

    def _make_directory(self) -> None:
        self._files.make_dir(RUN_DIR, 0o700)
        self._files.make_dir(self._members, 0o700)

    def _names(self) -> list[str]:
        return self._files.listdir(self._members) if self._files.exists(self._members) else []

    def _read(self, path: str) -> bytes:
        try:
            return self._files.read(path)
        except OSError:
            return b""
