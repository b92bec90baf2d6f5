"""Run 50 login loops against Keystone on each node in the arguments. Keystone hashes a wrong password too."""

import json
import os
import ssl
import sys
import threading
import time
import urllib.request

CA_FILE = "/etc/quorate/tls/ca.pem"


def main() -> None:
    tls = ssl.create_default_context(cafile=CA_FILE) if os.path.exists(CA_FILE) else None
    user = {"name": "admin", "domain": {"id": "default"}, "password": "wrong"}
    body = json.dumps({"auth": {"identity": {"methods": ["password"], "password": {"user": user}}}}).encode()

    def log_in(node: str) -> None:
        while True:
            url = f"{'https' if tls else 'http'}://{node}:5000/v3/auth/tokens"
            request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
            try:
                urllib.request.urlopen(request, context=tls).read()
            except OSError:
                time.sleep(0.1)

    for node in sys.argv[1:] * 50:
        threading.Thread(target=log_in, args=[node]).start()


if __name__ == "__main__":
    main()
