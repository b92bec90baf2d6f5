"""Usage: bmc.py SETTINGS

The BMC of one lab node. pyghmi speaks IPMI 2.0, and an :class:`Outlet` does the switching.
"""

from __future__ import annotations

import json
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from outlet import Outlet  # type: ignore[import-not-found]
from pyghmi.ipmi.bmc import Bmc  # type: ignore[import-not-found]


class NodeBmc(Bmc):  # type: ignore[misc]
    """Like a real BMC, it acknowledges a command at once, and the power follows seconds later."""

    def __init__(self, outlet: Outlet, logins: dict[str, str], address: str, port: int) -> None:
        super().__init__(logins, address=address, port=port)
        self._outlet = outlet
        self._commands = ThreadPoolExecutor(max_workers=1)

    def get_power_state(self) -> str:
        return "on" if self._outlet.is_on() else "off"

    def power_off(self) -> None:
        print("power off", flush=True)
        self._commands.submit(self._outlet.switch_off).add_done_callback(Future.result)

    def power_on(self) -> None:
        print("power on", flush=True)
        self._commands.submit(self._outlet.switch_on).add_done_callback(Future.result)


if __name__ == "__main__":
    settings = json.loads(Path(sys.argv[1]).read_text())
    (node,) = settings["plugs"].values()
    logins = {settings["username"]: settings["password"]}
    NodeBmc(Outlet(settings["agent"], node), logins, settings["address"], settings["port"]).listen()
