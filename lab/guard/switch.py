"""Faults of the switch port on which a node has its own *address*. They last through a reboot.

The port is the host's end of the node's veth pair. A packet that is dropped there gives its sender no error, and the
node's own firewall cannot prevent the drop. If a node reboots, the fault is applied to its new port before any service
starts.
"""

from __future__ import annotations

import json
import os
import socket
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from shutil import which

from quorate.lab.guard.container import Container, is_exiting, processes
from quorate.lab.guard.mechanism import Mechanism, Watch, run, undo_with

_INTERFACES = Path("/sys/class/net")
_IFF_UP = 0x1


class _SwitchPort:
    """The host's end of a node's veth pair. Each boot of the container creates a new port."""

    def __init__(self, container: Container, address: str) -> None:
        self._cgroup = container.process_cgroup()
        self._address = address
        self._name = ""
        self._pid = 0

    def exists(self) -> bool:
        """Return whether the port belongs to the current boot. The port of an earlier boot can remain for minutes."""
        return bool(self._name) and not is_exiting(self._pid) and (_INTERFACES / self._name).exists()

    def name(self) -> str:
        """Return the name of the present port. Raises OSError while the node is off."""
        if not self.exists():
            self._pid, self._name = self._find()
        return self._name

    def is_down(self) -> bool:
        return not int((_INTERFACES / self.name() / "flags").read_text(), 16) & _IFF_UP

    def _find(self) -> tuple[int, str]:
        """Return a process of the container, and the name of the port."""
        for pid in sorted(processes(self._cgroup))[:3]:
            with suppress(OSError):
                output = run(
                    "nsenter", f"--target={pid}", "--net", "ip", "-json", "address", "show", "to", self._address
                )
                for link in json.loads(output):
                    if "link_index" in link:
                        return pid, socket.if_indextoname(link["link_index"])
        raise OSError(f"the node has no interface with the address {self._address}")


@dataclass(frozen=True)
class PullCable(Mechanism):
    """Take the port down, so that the node sees no carrier."""

    address: str
    survives_reboot = True

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        port = _SwitchPort(container, self.address)

        def pull() -> None:
            if not port.is_down():
                run("ip", "link", "set", "dev", port.name(), "down")

        def plug_in() -> None:
            try:
                run("ip", "link", "set", "dev", port.name(), "up")
            except OSError:
                # The port disappears a moment after its node has been powered off.
                time.sleep(1)
                if port.exists():
                    raise

        pull()
        undo.callback(plug_in)
        return Watch(has_effect=port.is_down, remains=port.is_down, renew=pull)


@dataclass(frozen=True)
class DropPackets(Mechanism):
    """Drop a *share* of the frames that fit one of the nftables expressions *matches*.

    An empty expression matches all frames. The fault has an effect once it has dropped a frame, or at once if the node
    *may_be_silent*.
    """

    address: str
    matches: tuple[str, ...] = ("",)
    share: float = 1.0
    inbound: bool = True
    outbound: bool = True
    may_be_silent: bool = False
    survives_reboot = True

    def unavailable_reason(self, container: Container) -> str:
        missing_program = "" if which("nft") else "dropping packets requires the package nftables on this host"
        return super().unavailable_reason(container) or missing_program

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        port = _SwitchPort(container, self.address)
        table = f"netdev quorate_guard_{os.getpid()}"
        filtered_ports = set()

        def attach() -> None:
            if (name := port.name()) not in filtered_ports:
                run("nft", "--file", "-", stdin=self._ruleset(table, name))
                filtered_ports.add(name)

        attach()
        undo_with(undo, run, "nft", f"delete table {table}")
        return Watch(
            has_effect=lambda: "packets 0 " not in run("nft", f"list counter {table} dropped") or self.may_be_silent,
            remains=lambda: f"table {table}" in run("nft", "list tables").splitlines(),
            renew=attach,
        )

    def _ruleset(self, table: str, port: str) -> str:
        sampling = f"numgen random mod 1000 < {round(1000 * self.share)}" if self.share < 1 else ""
        lines = [f"add table {table}", f"add counter {table} dropped"]
        # A frame that leaves the port arrives at the node.
        for hook, is_wanted in (("egress", self.inbound), ("ingress", self.outbound)):
            if is_wanted:
                chain = f"{table} {hook}_{port}"
                lines.append(f'add chain {chain} {{ type filter hook {hook} device "{port}" priority 0; }}')
                lines += [f"add rule {chain} {match} {sampling} counter name dropped drop" for match in self.matches]
        return "\n".join(lines) + "\n"
