"""Print which peers are reachable over TCP, as JSON. The argument is a JSON request.

"Connection refused" counts as reachable. The script also sends UDP packets, so that the rule counters increase.
"""

import json
import socket
import sys
import threading


def main() -> None:
    request = json.loads(sys.argv[1])
    reachable: dict[str, bool] = {}

    def connect(name: str, address: str) -> None:
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        sock.settimeout(request["timeout"])
        try:
            sock.connect((address, request["port"]))
            reachable[name] = True
        except OSError as error:
            reachable[name] = isinstance(error, ConnectionRefusedError)
        sock.close()

    def send_udp(address: str) -> None:
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        for _ in range(request["packets"]):
            try:
                sock.sendto(b"?", (address, request["udp_port"]))
            except OSError:
                pass

    threads = [threading.Thread(target=connect, args=item) for item in request["peers"].items()]
    for thread in threads:
        thread.start()
    for address in request["peers"].values():
        send_udp(address)
    for thread in threads:
        thread.join()
    print(json.dumps(reachable))


if __name__ == "__main__":
    main()
