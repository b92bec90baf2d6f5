"""Print the CPU time and memory of all processes as JSON. See proc(5) for the fields of /proc/PID/stat."""

import json
import os
import time


def main() -> None:
    tick = os.sysconf("SC_CLK_TCK")
    page = os.sysconf("SC_PAGE_SIZE")
    processes = []
    for pid in os.listdir("/proc"):
        if not pid.isdigit() or int(pid) == os.getpid():
            continue
        try:
            with open(f"/proc/{pid}/stat") as file:
                head, _, tail = file.read().rpartition(")")
            with open(f"/proc/{pid}/cmdline", "rb") as file:
                argv = file.read().decode("utf-8", "replace").split(chr(0))[:6]
        except OSError:
            continue
        fields = tail.split()
        own = int(fields[11]) + int(fields[12])
        children = int(fields[13]) + int(fields[14])
        processes.append(
            {
                "pid": int(pid),
                "start": int(fields[19]),
                "command": head.partition(" (")[2],
                "argv": argv,
                "own": own / tick,
                "children": children / tick,
                "rss": int(fields[21]) * page,
            }
        )
    print(json.dumps({"at": time.monotonic(), "processes": processes}))


if __name__ == "__main__":
    main()
