"""The power of one lab node, as a BMC or a PDU sees it. The fencing gateway does the switching."""

from __future__ import annotations

import subprocess
from contextlib import suppress


class Outlet:
    """Switches *node* with *agent*, the command line of fence_quorate_lab. Methods raise CalledProcessError."""

    def __init__(self, agent: list[str], node: str) -> None:
        self.node = node
        self._agent = agent
        # A fault can keep a node from booting. It has power all the same, and a fence agent waits to see that.
        self._is_on_without_booting = False

    def is_on(self) -> bool:
        return self._is_running() or self._is_on_without_booting

    def switch_off(self) -> None:
        if self._is_running():
            self._call("off")
        self._is_on_without_booting = False

    def switch_on(self) -> None:
        # The gateway refuses this for a node whose plug has been pulled.
        with suppress(subprocess.CalledProcessError):
            self._call("on")
        self._is_on_without_booting = not self._is_running()

    def _is_running(self) -> bool:
        return f"{self.node},,off" not in self._call("list-status").split()

    def _call(self, action: str) -> str:
        options = f"action={action}\nplug={self.node}\n"
        return subprocess.run(self._agent, input=options, stdout=subprocess.PIPE, text=True, check=True).stdout
