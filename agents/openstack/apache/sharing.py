"""The state through which resources share one Apache.

Invariants, which hold whenever the lock is free:

- A resource *uses* the server exactly while it has a pid file. A responsive server stops only with its last user,
  and not at all if it has *unmanaged* applications, which no resource has registered.
- A stopped resource has a *marker* for each of its WSGI scripts while the server runs. Apache tests for the marker on
  every request and then responds with 503. Disabling the site instead would need a reload, which makes mod_wsgi restart
  all other applications and abort their requests.
- When the agent stops the server, it removes all markers, so an Apache that is then started manually serves everything.
"""

from __future__ import annotations

from quorate.lib.ocf.daemon import POLL_INTERVAL
from quorate.lib.ocf.declare import PID_FILE, RUN_DIR, ServiceFile, StateFile
from quorate.lib.system.process import PidRecord

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

STOPPED_MESSAGE = "Pacemaker has stopped this service on this node."

APACHE_USER = StateFile(
    "{run}/apache/{config}/{id}",
    purpose="The WSGI scripts of a resource that runs in this Apache.",
    lifetime="Until a reboot.",
    if_lost="The stop of another resource may stop Apache while this one uses it.",
)
APACHE_LOCK = StateFile(
    "{run}/apache/{config}.lock",
    purpose="Locked by the starts and stops of the resources that share this Apache.",
    lifetime="The lock ends with its holder. The file stays.",
    if_lost="One resource could stop Apache while another starts in it.",
)
# These marker files are outside RUN_DIR, which Apache's workers cannot enter.
APPLICATION_STOPPED = StateFile(
    "/run/quorate-stopped/{config}{script}",
    purpose="Makes Apache answer 503 for the script of a stopped resource. It is empty unless the application has run "
    "in this server.",
    lifetime="Until the resource starts, or Apache stops.",
    if_lost="Apache serves the application although its resource is stopped.",
)
APACHE_RULE = ServiceFile(
    "{conf_dir}/quorate-stopped.conf",
    purpose="The rule that makes Apache test for the markers in `/run/quorate-stopped`.",
    lifetime="Permanent.",
    if_lost="The next start installs it again. Until then, a stop may have to terminate Apache.",
)


class SharedState:
    """The shared state of the Apache that reads *config*, for resource *instance*. Changes raise OSError."""

    def __init__(self, host: Host, instance: str, config: str) -> None:
        key = "".join(
            character if character.isalnum() or character in ".-" else "_" for character in config.lstrip("/")
        )[-200:]
        self._host = host
        self._files = host.files
        self._instance = instance
        self._key = key
        self._members = APACHE_USER.directory(config=key)
        self._unlock: Callable[[], None] | None = None

    def rule(self) -> bytes:
        """Return the Apache configuration that answers 503 for each WSGI script that has a marker file."""
        marker = APPLICATION_STOPPED.path(config=self._key, script="%{REQUEST_FILENAME}")
        return (
            "# Written by a Quorate resource agent, to stop one application while Apache serves the others.\n"
            f"<If \"-f '{marker}'\">\n"
            "    Redirect 503\n"
            f'    ErrorDocument 503 "{STOPPED_MESSAGE}"\n'
            "</If>\n"
        ).encode()

    def lock(self, deadline: Deadline) -> bool:
        """Exclude the other resources' starts and stops until :meth:`unlock` or exit. Return false on timeout."""
        self._make_directory()
        for _ in deadline.polls(POLL_INTERVAL):
            self._unlock = self._unlock or self._files.try_lock(APACHE_LOCK.path(config=self._key))
            if self._unlock:
                return True
        return False

    def unlock(self) -> None:
        """Release the lock if it is held."""
        if self._unlock:
            self._unlock()
            self._unlock = None

    def register(self, scripts: Iterable[str]) -> None:
        """Record this resource and its WSGI scripts for the other resources."""
        self._make_directory()
        self._files.write(APACHE_USER.path(self._instance, config=self._key), "\n".join(scripts).encode())

    def other_users(self) -> dict[str, PidRecord]:
        """Return the other resources that have not been stopped, and the main process that each has recorded."""
        records = {name: PidRecord.decode(self._read(PID_FILE.path(name))) for name in self._names()}
        return {name: record for name, record in records.items() if record and name != self._instance}

    def has_scripts(self) -> bool:
        """Return whether this resource has registered a script. Without one, it can stop only with the server."""
        return bool(self._scripts([self._instance]))

    def managed_scripts(self) -> set[str]:
        """Return the scripts of all resources, running or not. Pacemaker's probes register them before any stop."""
        return self._scripts(self._names())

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

    def mark_everyone(self) -> None:
        """Keep all resources' applications from being served by a server that starts only for the unmanaged ones."""
        self._create(self._marker_paths(self._names()))

    def unmark(self, *, everyone: bool = False) -> None:
        """Remove this resource's markers, or those of all resources."""
        for path in self._marker_paths(self._names() if everyone else [self._instance]):
            self._files.remove(path)

    def _create(self, paths: set[str], content: bytes = b"") -> None:
        for path in paths:
            self._files.make_dir(path.rpartition("/")[0], 0o755)
            self._files.write(path, content, 0o644)

    def _scripts(self, names: Iterable[str]) -> set[str]:
        lists = (self._read(APACHE_USER.path(name, config=self._key)).decode(errors="replace") for name in names)
        return {script for text in lists for script in text.splitlines() if script.startswith("/")}

    def _marker_paths(self, names: Iterable[str]) -> set[str]:
        return {APPLICATION_STOPPED.path(config=self._key, script=script) for script in self._scripts(names)}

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
