"""Usage: pdu.py SETTINGS

One ssh session of the lab's PDU. It has those commands of an APC rack PDU that fence_apc uses.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path

from outlet import Outlet  # type: ignore[import-not-found]

# fence_apc chooses between menus and commands by this version.
BANNER = "Simulated rack PDU v6.0"


def answer(words: list[str], outlets: dict[str, Outlet]) -> str:
    match words:
        case ["olStatus", "all"]:
            states = {plug: "On" if outlet.is_on() else "Off" for plug, outlet in outlets.items()}
            return "\n".join(f" {plug}: {outlets[plug].node}: {state}" for plug, state in states.items())
        case ["olOff", plug] if plug in outlets:
            outlets[plug].switch_off()
        case ["olOn", plug] if plug in outlets:
            outlets[plug].switch_on()
        case _:
            return "E101: Command Not Found"
    return "E000: Success"


if __name__ == "__main__":
    settings = json.loads(Path(sys.argv[1]).read_text())
    outlets = {plug: Outlet(settings["agent"], node) for plug, node in settings["plugs"].items()}
    print(BANNER, end="\napc>", flush=True)
    for line in sys.stdin:
        if words := line.split():
            print(answer(words, outlets), end="\napc>", flush=True)
