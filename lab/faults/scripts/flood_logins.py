"""Run 50 login loops against Keystone on each node in the arguments. Keystone hashes a wrong password too."""

import json
import sys
import threading
import time
import urllib.request


def main() -> None:
    user = {"name": "admin", "domain": {"id": "default"}, "password": "wrong"}
    body = json.dumps({"auth": {"identity": {"methods": ["password"], "password": {"user": user}}}}).encode()

    def log_in(node: str) -> None:
        while True:
            url = f"http://{node}:5000/v3/auth/tokens"
            request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
            try:
                urllib.request.urlopen(request).read()
            except OSError:
                time.sleep(0.1)

    for node in sys.argv[1:] * 50:
        threading.Thread(target=log_in, args=[node]).start()


if __name__ == "__main__":
    main()
