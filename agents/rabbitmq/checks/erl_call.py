"""Evaluate Erlang code in the local broker with erl_call, which costs milliseconds of CPU."""

from __future__ import annotations

from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.ctl import PATH
from quorate.lib.system.addresses import is_ipv6

# Seconds.
TIMEOUT = 2.0


def is_usable(broker: Broker) -> bool:
    """Return whether :func:`evaluate` is allowed and can reach *broker*. erl_call knows neither TLS nor IPv6."""
    address, _ = broker.endpoint("distribution_port")
    return broker.params.flag("inject_code") and not broker.params.number("tls_port") and not is_ipv6(address)


def evaluate(broker: Broker, code: str, *, caller: str, timeout: float = TIMEOUT) -> str:
    """Return the printed result of *code*, or "". erl_call reads the cookie from HOME.

    caller: A fixed node name, because the broker keeps an atom for each one. Concurrent calls need different names.
    """
    if not is_usable(broker):
        return ""
    params = broker.params
    address, port = broker.endpoint("distribution_port")
    return broker.host.run(
        ["erl_call", "-address", f"{address}:{port}", "-h", caller, "-e"],
        timeout=timeout,
        user=params.text("user"),
        env={"PATH": PATH, "HOME": params.text("home")},
        stdin=f"{code}\n".encode(),
    ).out
