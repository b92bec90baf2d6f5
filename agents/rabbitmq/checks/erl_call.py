"""Evaluate Erlang code in the local broker with erl_call, which costs milliseconds of CPU."""

from __future__ import annotations

from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.ctl import PATH
from quorate.lib.system.addresses import is_ipv6

# Seconds.
TIMEOUT = 2.0


def evaluate(broker: Broker, code: str, *, caller: str) -> str:
    """Return the printed result of *code*, or "". erl_call reads the cookie from HOME, and knows neither TLS nor IPv6.

    caller: A fixed node name, because the broker keeps an atom for each one. Concurrent calls need different names.
    """
    params = broker.params
    address, port = broker.endpoint("distribution_port")
    if not params.flag("inject_code") or params.number("tls_port") or is_ipv6(address):
        return ""
    return broker.host.run(
        ["erl_call", "-address", f"{address}:{port}", "-h", caller, "-e"],
        timeout=TIMEOUT,
        user=params.text("user"),
        env={"PATH": PATH, "HOME": params.text("home")},
        stdin=f"{code}\n".encode(),
    ).out
