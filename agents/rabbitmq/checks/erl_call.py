"""Evaluate Erlang code in the local broker with erl_call, which costs milliseconds of CPU."""

from __future__ import annotations

from quorate.agents.rabbitmq.checks import tls_relay
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.ctl import PATH
from quorate.lib.system.addresses import is_ipv6

# Seconds for one run of erl_call.
TIMEOUT = 2.0


def is_usable(broker: Broker) -> bool:
    """Return whether :func:`evaluate` is allowed and can reach *broker*. erl_call knows neither TLS nor IPv6.

    The relay adds both, but it needs the rendered certificate.
    """
    address, _ = broker.endpoint("distribution_port")
    needs_relay = bool(broker.params.number("tls_port")) or is_ipv6(address)
    return broker.params.flag("inject_code") and (_has_relay(broker) or not needs_relay)


def _has_relay(broker: Broker) -> bool:
    return bool(broker.params.number("tls_port")) and broker.host.files.exists(tls_relay.CERTIFICATE)


def evaluate(broker: Broker, code: str, *, caller: str, timeout: float = TIMEOUT) -> str:
    """Return the printed result of *code*, or "". erl_call reads the cookie from HOME. Raises OSError.

    caller: A fixed node name, because the broker keeps an atom for each one. Concurrent calls need different names.
    """
    if not is_usable(broker):
        return ""
    endpoint = broker.endpoint("distribution_port")
    if not _has_relay(broker):
        return _run(broker, endpoint, code, caller, timeout)
    with tls_relay.relayed(endpoint, timeout) as relay:
        return _run(broker, relay, code, caller, timeout)


def _run(broker: Broker, endpoint: tuple[str, int], code: str, caller: str, timeout: float) -> str:
    params = broker.params
    address, port = endpoint
    return broker.host.run(
        ["erl_call", "-address", f"{address}:{port}", "-h", caller, "-e"],
        timeout=timeout,
        user=params.text("user"),
        env={"PATH": PATH, "HOME": params.text("home")},
        stdin=f"{code}\n".encode(),
    ).out
