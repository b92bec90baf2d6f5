"""Load the packet filter, and have :mod:`.holder` keep it against a flush of the host's firewall.

The rules can be changed only by starting a new holder process, and the kernel deletes the table when the old holder's
socket is closed. So an ordinary copy of the new table is loaded first, and deleted last.

Invariants:

* During a change, the old or the new rules are in force at every moment.
* Rules that the kernel refuses change nothing.
* If no holder starts, the copy stays. It protects the ports until a flush.
* With systemd, the last rules are in force again before a boot configures the network.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from quorate.agents.common.filter_record import FILTER_RECORD, TABLE, Record
from quorate.agents.common.packet_filter import holder
from quorate.agents.common.packet_filter.rules import PortGuard, TcpSettings, table_body
from quorate.lib.ocf.declare import StateFile
from quorate.lib.ocf.supervised import LOG_DIR
from quorate.lib.rc import ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system import systemd
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import SIGKILL, PidRecord, read_process, read_recorded_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Host

COPY = "quorate_filter_copy"
UNIT = "quorate-filter"
DEFAULT_FIRST_EPHEMERAL_PORT = 32768
COMMAND_NOT_FOUND = 127
# Seconds for one run of nft.
NFT_TIMEOUT = 8.0
HOLDER_TIMEOUT = 8.0
POLL_INTERVAL = 0.02

FILTER_RULES = StateFile(
    "{run}/packet-filter.nft",
    purpose="The rules that `quorate-filter.service` loads.",
    lifetime="Until no resource has the parameter packet_filter.",
    if_lost="The unit cannot restart until the next monitor has written them again.",
)
FILTER_SAVED = StateFile(
    "/var/lib/quorate/packet-filter/{name}",
    purpose="Copies of `packet-filter.nft` and of each `ID.packet-filter`, which `quorate-filter.service` restores.",
    lifetime="As long as the originals, but across boots.",
    if_lost="After the next boot, the packet filter is missing until Pacemaker's first probe.",
)
FILTER_LOCK = StateFile(
    "{run}/packet-filter.change",
    purpose="Locked by the agent that changes the packet filter.",
    lifetime="The lock ends with its holder. The file stays.",
    if_lost="Of two simultaneous changes, one could be missing until the next change.",
)
FILTER_HOLDER = StateFile(
    "{run}/packet-filter.holder",
    purpose="On a host without systemd, the pid and start time of the process that owns the packet filter.",
    lifetime="Until the rules change.",
    if_lost="The rules cannot change until that process has been ended.",
)


class NotHeld(OcfError):
    """The packet filter is in force, but no holder process owns its table, so ``nft flush ruleset`` would remove it."""

    def __init__(self, cause: str) -> None:
        super().__init__(ERR_GENERIC, f"The packet filter would not survive a flush: {cause}")


class FilterTable:
    """Changes the rules of resource *instance* in the node's nftables table, before the *deadline*.

    The methods raise OcfError or OSError.
    """

    def __init__(self, host: Host, instance: str, deadline: Deadline) -> None:
        self._host = host
        self._files = host.files
        self._instance = instance
        self._deadline = deadline

    def set_guards(self, guards: Sequence[PortGuard], *, peers: str, inputs: str) -> None:
        """Replace the resource's guards, and write its :class:`Record`. Raises NotHeld."""
        path = FILTER_RECORD.path(self._instance)
        with self._locked():
            try:
                self._load([*self._guards_of_others(), *guards])
            except NotHeld:
                self._files.write(path, Record(peers, "", json.dumps(guards)).encode())
                raise
            self._files.write(path, Record(peers, inputs, json.dumps(guards)).encode())
            self._save_for_boot()

    def remove_guards(self) -> None:
        """Open the resource's ports, and delete its record."""
        with self._locked():
            with suppress(NotHeld):
                self._load(list(self._guards_of_others()))
            self._files.remove(FILTER_RECORD.path(self._instance))
            self._save_for_boot()

    def _save_for_boot(self) -> None:
        """Update FILTER_SAVED. A full or read-only disk must not prevent a start, and the next start tries again."""
        if not systemd.is_booted(self._host):
            return
        with suppress(OSError):
            self._files.make_dir(FILTER_SAVED.directory(name=""), 0o700)
            for path in (FILTER_RECORD.path(self._instance), FILTER_RULES.path()):
                saved = FILTER_SAVED.path(name=path.rpartition("/")[2])
                if not (content := self._content(path)):
                    self._files.remove(saved)
                elif content != self._content(saved):
                    self._files.write(saved, content)

    @contextmanager
    def _locked(self) -> Iterator[None]:
        self._files.make_dir(FILTER_LOCK.directory(), 0o700)
        for _ in self._deadline.polls(POLL_INTERVAL):
            if (unlock := self._files.try_lock(FILTER_LOCK.path())) is not None:
                break
        else:
            raise OcfError(ERR_GENERIC, "Another resource is still changing the packet filter")
        try:
            yield
        finally:
            unlock()

    def _guards_of_others(self) -> Iterator[PortGuard]:
        for name in self._files.listdir(FILTER_RECORD.directory()):
            instance = name.rpartition(".")[0]
            if instance != self._instance and FILTER_RECORD.path(instance).endswith(f"/{name}"):
                for fields in json.loads(Record.read(self._files, instance).guards):
                    yield PortGuard(*fields)

    def _load(self, guards: list[PortGuard]) -> None:
        body = table_body(guards, self._tcp_settings())
        # Also remove the separate table that Galera's agent had in 0.4.0. That table would keep rejecting an added
        # node.
        removal = _removal(COPY) + _removal(f"quorate-{self._instance}")
        if not body:
            self._files.remove(FILTER_RULES.path())
            self._stop_holder()
            self._run_nft(removal)
            return
        if not (self._is_held() and self._content(FILTER_RULES.path()) == body.encode()):
            self._run_nft(f"{removal}table inet {COPY} {{\n{body}}}\n")
            try:
                # Stop the holder before writing the rules file, which must never list rules that the running holder
                # lacks.
                self._stop_holder()
                self._files.write(FILTER_RULES.path(), body.encode())
                self._start_holder()
            except OcfError as error:
                raise NotHeld(error.reason) from None
        self._run_nft(removal)

    def _is_held(self) -> bool:
        return bool(self._host.nftables_snapshot(TABLE))

    def _content(self, path: str) -> bytes:
        return self._files.read(path) if self._files.exists(path) else b""

    def _tcp_settings(self) -> TcpSettings:
        first_port = self._sysctl("ip_local_port_range", DEFAULT_FIRST_EPHEMERAL_PORT)
        return TcpSettings(min(first_port, DEFAULT_FIRST_EPHEMERAL_PORT), self._sysctl("tcp_syncookies", 1) == 2)

    def _sysctl(self, name: str, default: int) -> int:
        try:
            return int(self._files.read(f"/proc/sys/net/ipv4/{name}").split()[0])
        except FileNotFoundError:
            return default

    def _run_nft(self, script: str) -> None:
        timeout = self._deadline.at_most(NFT_TIMEOUT)
        result = self._host.run(["nft", "--file", "-"], timeout=timeout, stdin=script.encode())
        if result.rc == COMMAND_NOT_FOUND:
            raise OcfError(ERR_INSTALLED, "nft is missing, but the packet filter needs it: install nftables")
        if result.rc:
            # Report only the first line of nft's error. The other lines quote and underline the rule.
            cause = result.err.partition("\n")[0].rpartition("Error: ")[2] or result.last_line()
            raise OcfError(ERR_GENERIC, f"nft cannot load the packet filter: {cause}")

    # --- the holder

    def _stop_holder(self) -> None:
        if systemd.is_booted(self._host):
            systemd.Unit(self._host, UNIT).control(self._deadline, "stop")
        elif self._files.exists(FILTER_HOLDER.path()):
            record = PidRecord.decode(self._files.read(FILTER_HOLDER.path()))
            if record and read_recorded_process(self._host, record):
                self._host.kill(record.pid, SIGKILL)
        self._wait_for_table(is_held=False, failure=f"another process owns the table {TABLE.strip()}")

    def _start_holder(self) -> None:
        if systemd.is_booted(self._host):
            systemd.Unit(self._host, UNIT).control(self._deadline, "start")
            self._wait_for_table(is_held=True, failure=f"see 'journalctl -u {UNIT}'")
            # The unit is never disabled again, because it does nothing at boot if no rules are saved.
            enable = ["systemctl", "enable", "--no-reload", f"{UNIT}.service"]
            self._host.run(enable, timeout=self._deadline.at_most(HOLDER_TIMEOUT))
            return
        log = f"{LOG_DIR}/{UNIT}.out"
        self._files.make_dir(LOG_DIR, 0o750)
        argv = [sys.executable, "-IS", holder.__file__, FILTER_RULES.path()]
        pid = self._host.spawn(argv, user="root", env={}, log=log, cwd="/")
        process = read_process(self._host, pid)
        self._files.write(FILTER_HOLDER.path(), PidRecord(pid, process.start if process else 0).encode())
        self._wait_for_table(is_held=True, failure=f"see {log}")

    def _wait_for_table(self, *, is_held: bool, failure: str) -> None:
        for _ in self._deadline.within(HOLDER_TIMEOUT).polls(POLL_INTERVAL):
            if self._is_held() == is_held:
                return
        raise OcfError(ERR_GENERIC, failure)


def _removal(table: str) -> str:
    # Add the table before deleting it, because deleting a missing table is an error, and `destroy` needs Linux 6.3.
    return f"add table inet {table}\ndelete table inet {table}\n"
