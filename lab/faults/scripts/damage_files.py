"""Suspend processes, damage files, and kill the processes.

Usage: damage_files.py truncate|zero|delete 'PID...' FILE...

One process damages all files, because Pacemaker restarts a suspended service within seconds.
"""

import os
import signal
import sys


def damage(path: str, kind: str) -> None:
    size = os.path.getsize(path)
    if kind == "truncate":
        os.truncate(path, size // 2)
    elif kind == "zero":
        os.truncate(path, 0)
        os.truncate(path, size)
    else:
        os.unlink(path)


def main() -> None:
    kind, pids, *paths = sys.argv[1:]
    if not any(map(os.path.exists, paths)):
        sys.exit("there is no such file")
    for pid in pids.split():
        os.kill(int(pid), signal.SIGSTOP)
    for path in filter(os.path.exists, paths):
        damage(path, kind)
    for pid in pids.split():
        os.kill(int(pid), signal.SIGKILL)


if __name__ == "__main__":
    main()
