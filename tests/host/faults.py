"""Use what depends on the host's kernel: the io controller, and the fencing gateway, which AppArmor confines.

Whole scenarios would say nothing here, because their time limits do not suit software emulation.
"""

from __future__ import annotations

import random

from quorate.lab import layout
from quorate.lab.docker import engine
from quorate.lab.docker.lab import open_lab
from quorate.lab.faults.composed.aliases import service_fault


def main() -> None:
    lab = open_lab(layout.DEFAULT_NAME, engine.connect())
    # The fault measures the write rate, and raises an error if the limit has no effect.
    with service_fault("slow-disk-galera").inject(lab, random.Random(0)) as injected:
        print(injected)

    start_of_init = ["cut", "-d ", "-f22", "/proc/1/stat"]
    before = lab.exec("n3", start_of_init).out
    lab.exec("n1", ["stonith_admin", "--reboot", "n3", "--timeout", "240"], timeout=300)
    lab.wait_online(600)
    assert lab.exec("n3", start_of_init).out != before
    print("n3 was fenced, and has rejoined")


if __name__ == "__main__":
    main()
