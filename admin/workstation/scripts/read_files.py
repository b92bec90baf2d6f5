"""Print the size or the text of files, by path. The argument is the JSON request that node_files.py builds.

The result is JSON because logs can contain arbitrary bytes. Service accounts own the directories, and can replace
any name in them with a link or a FIFO, so each name is opened relative to its directory and examined afterwards.
"""

from __future__ import annotations

import json
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial


def age(directory: int, name: str) -> float:
    try:
        return -os.lstat(name, dir_fd=directory).st_mtime
    except OSError:
        return 0


def walk(paths: list[str]) -> Iterator[tuple[str, str, int | None]]:
    """Yield the path, name and directory descriptor of each file at or below *paths*, newest first in a directory."""
    for top in paths:
        if not os.path.isdir(top):
            yield top, top, None
            continue
        for folder, _, names, directory in os.fwalk(os.path.join(top, "")):
            for name in sorted(names, key=partial(age, directory)):
                yield os.path.join(folder, name), name, directory


def absolute_offset(start: int, size: int) -> int:
    if start < 0:
        return max(0, size + start)
    return start if start <= size else 0


def main() -> None:
    request = json.loads(sys.argv[1])
    flags = os.O_RDONLY | os.O_NONBLOCK | (0 if request.get("follow_links") else os.O_NOFOLLOW)
    budget = request.get("total") or sys.maxsize
    result: dict[str, int | str] = {}
    for path, name, directory in walk(request["paths"]):
        if not any(fnmatchcase(name, pattern) for pattern in request.get("names") or ["*"]):
            continue
        with suppress(OSError), open(os.open(name, flags, dir_fd=directory), "rb") as file:
            status = os.fstat(file.fileno())
            size = status.st_size
            if not stat.S_ISREG(status.st_mode):
                continue
            if not request["read"]:
                result[path] = size
            elif request.get("beginning"):
                data = file.read(min(request["each"], budget))
                budget -= len(data)
                result[path] = data[: data.rfind(b"\n") + 1].decode("utf-8", "replace")
            elif not path.endswith(tuple(request["skip"])):
                start = absolute_offset(request["start"].get(path, 0), size)
                cut = max(start, size - min(request["each"] or size, budget))
                file.seek(cut)
                # Stop at the initial size, because a log can grow as fast as it is read.
                data = file.read(size - cut)
                budget -= len(data)
                if cut > start:
                    # Drop the partial first line, which could have a secret without the name by which the secret is
                    # recognised.
                    data = b"(earlier lines were left out)\n" + data.partition(b"\n")[2]
                result[path] = data.decode("utf-8", "replace")
    print(json.dumps(result))


if __name__ == "__main__":
    main()
