"""Run HAProxy until standard input ends. This program runs in a container of the lab's node image.

The first line of standard input is a JSON list: a broker's address, and the configuration. The only line of standard
output is this machine's address in the broker's network, which the configuration has as ``${ADDRESS}``.
"""

import json
import socket
import subprocess
import sys
import tempfile


def main() -> None:
    broker, configuration = json.loads(sys.stdin.readline())
    with socket.socket(type=socket.SOCK_DGRAM) as route:
        route.connect((broker, 1))
        address = route.getsockname()[0]
    with tempfile.NamedTemporaryFile("w") as file:
        print(configuration, file=file, flush=True)
        argv = ["/usr/sbin/haproxy", "-f", file.name]
        environment = {"ADDRESS": address}
        subprocess.run([*argv, "-c"], env=environment, stdout=sys.stderr, check=True)
        # Without -q, Docker would copy a line for each host whenever a broker changes.
        haproxy = subprocess.Popen([*argv, "-q"], env=environment, stdout=sys.stderr)
        try:
            print(address, flush=True)
            sys.stdin.read()
        finally:
            haproxy.kill()
            haproxy.wait()


if __name__ == "__main__":
    main()
