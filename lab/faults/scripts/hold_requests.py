"""Keep 450 unfinished requests open to Apache on the port in the argument.

The script ends when /run/chaos.requests is removed, or after five minutes.
"""

import os
import socket
import sys
import time
from contextlib import suppress

port = int(sys.argv[1])
# With TLS, this is the start of a handshake record of 4096 bytes.
first_bytes = b"\x16\x03\x01\x10\x00\x01\x00\x0f\xfc" if port == 443 else b"GET / HTTP/1.1\r\nHost: localhost\r\n"
clients: dict[int, socket.socket] = {}
end = time.monotonic() + 300
while os.path.exists("/run/chaos.requests") and time.monotonic() < end:
    for number in range(450):
        try:
            clients[number].send(b"X-Slow: 1\r\n")
        except (KeyError, OSError):
            # mod_reqtimeout closes each connection after some time.
            with suppress(OSError):
                clients[number] = socket.create_connection(("127.0.0.1", port), 0.1)
                clients[number].send(first_bytes)
    time.sleep(1)
