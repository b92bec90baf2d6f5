"""Keep 450 unfinished requests open to the local Apache, until /run/chaos.requests is removed or five minutes pass."""

import os
import socket
import time
from contextlib import suppress

clients: dict[int, socket.socket] = {}
end = time.monotonic() + 300
while os.path.exists("/run/chaos.requests") and time.monotonic() < end:
    for number in range(450):
        try:
            clients[number].send(b"X-Slow: 1\r\n")
        except (KeyError, OSError):
            # mod_reqtimeout closes each connection after some time.
            with suppress(OSError):
                clients[number] = socket.create_connection(("127.0.0.1", 80), 0.1)
                clients[number].send(b"GET / HTTP/1.1\r\nHost: localhost\r\n")
    time.sleep(1)
