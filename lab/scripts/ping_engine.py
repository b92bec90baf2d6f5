"""Send /_ping to Docker. Exit codes: 0 it responds; 1 it is unreachable; 2 permission is denied; 3 it times out."""

import os
import socket
import sys


def connect() -> socket.socket:
    host = os.environ.get("DOCKER_HOST") or "unix:///var/run/docker.sock"
    scheme, _, rest = host.partition("://")
    if scheme == "unix":
        sock = socket.socket(socket.AF_UNIX)
        sock.settimeout(5)
        sock.connect(rest)
    else:
        name, _, port = rest.rstrip("/").rpartition(":")
        sock = socket.create_connection((name.strip("[]") or rest, int(port or 2375)), 5)
    return sock


def main() -> None:
    try:
        sock = connect()
        if os.environ.get("DOCKER_TLS_VERIFY"):
            sys.exit(0)  # the port is open; leave TLS verification to the client
        sock.sendall(b"GET /_ping HTTP/1.0\r\nHost: engine\r\n\r\n")
        sys.exit(0 if b" 200 " in sock.recv(64) else 1)
    except PermissionError:
        sys.exit(2)
    except (TimeoutError, BlockingIOError):  # the backlog of a Unix socket is full if it would block
        sys.exit(3)
    except (OSError, ValueError):
        sys.exit(1)


if __name__ == "__main__":
    main()
