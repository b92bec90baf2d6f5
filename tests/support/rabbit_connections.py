"""The names of the fake brokers, the probe's login file, and their connections."""

from __future__ import annotations

from quorate.lib.system.listeners import Connection

LOGIN = "/etc/quorate/probe.login"
BROKERS = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
TO_N2 = Connection(("10.0.0.1", 41000), ("10.0.0.2", 25672))
FROM_N3 = Connection(("10.0.0.1", 25672), ("10.0.0.3", 41001))
CLIENT = Connection(("10.0.0.1", 5672), ("10.0.0.2", 41009))
