"""Print a JSON object with the addresses of each name in the JSON list on standard input. An unknown name has none."""

import json
import socket
import sys
from concurrent.futures import ThreadPoolExecutor


def addresses(name: str) -> list[str]:
    try:
        return sorted({str(info[4][0]) for info in socket.getaddrinfo(name, None)})
    except (OSError, UnicodeError):
        return []


if __name__ == "__main__":
    names = json.load(sys.stdin)
    with ThreadPoolExecutor(32) as pool:
        print(json.dumps(dict(zip(names, pool.map(addresses, names), strict=True))))
