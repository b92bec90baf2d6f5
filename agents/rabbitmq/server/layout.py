"""Refuse RabbitMQ network settings with which the agent or the peers could not reach the broker.

Only certain problems are reported. A file that cannot be read, and a setting in Erlang syntax, are left to RabbitMQ.
See https://www.rabbitmq.com/docs/networking.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.server.environment import ENV_FILE, read_variables
from quorate.lib.ocf.params import Params
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.addresses import excludes, is_ipv6, with_port

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


CONFIG_DIR = "/etc/rabbitmq"
SERVER_FLAGS = ("SERVER_ERL_ARGS", "SERVER_ADDITIONAL_ERL_ARGS", "SERVER_START_ARGS")
COMMON_FLAGS = ("ERL_FLAGS", "ERL_AFLAGS", "ERL_ZFLAGS")
PATHS = ("CONFIG_FILE", "CONFIG_FILES", "ADVANCED_CONFIG_FILE")
VARIABLES = ("NODENAME", "USE_LONGNAME", "NODE_IP_ADDRESS", "ERL_EPMD_ADDRESS", "CTL_ERL_ARGS")


def require_supported(host: Host, params: Params, address: str, timeout: float) -> None:
    """Raise OcfError(ERR_ARGS) with the first problem and its fix.

    Args:
        address: Where the peers connect to this node, or "" if there are none.
        timeout: Seconds allowed for evaluating ``rabbitmq-env.conf``.
    """
    env = read_variables(host, params, (*VARIABLES, *PATHS, *SERVER_FLAGS, *COMMON_FLAGS), timeout)
    if not env:
        return
    settings = _read_settings(host, env)
    problems = [*_name_problems(env), *_distribution_problems(env, address)]
    if settings is not None:
        problems += _listener_problems(env, settings, params, address)
    if problems:
        raise OcfError(ERR_ARGS, problems[0])


def configured_settings(host: Host, params: Params, timeout: float) -> dict[str, str]:
    """Return the settings of ``rabbitmq.conf`` and ``conf.d``, or none if they are not certain."""
    env = read_variables(host, params, PATHS, timeout)
    if not env:
        return {}
    return _read_settings(host, env) or {}


def _name_problems(env: dict[str, str]) -> Iterator[str]:
    long_names = env["USE_LONGNAME"].lower() in ("1", "true", "yes")
    hostname = env["NODENAME"].partition("@")[2] or env["host"]
    if is_ipv6(hostname):
        yield f"An IPv6 address in the node name is not supported: use a host name for NODENAME in {ENV_FILE}"
    elif "." in hostname and not long_names:
        yield f"The node name is fully qualified: set USE_LONGNAME=true in {ENV_FILE}"
    elif "." not in hostname and long_names:
        yield f"USE_LONGNAME needs a host name with a domain: correct 'hostname -f', or NODENAME in {ENV_FILE}"


def _distribution_problems(env: dict[str, str], address: str) -> Iterator[str]:
    server = " ".join(env[name] for name in (*SERVER_FLAGS, *COMMON_FLAGS))
    tools = " ".join(env[name] for name in ("CTL_ERL_ARGS", *COMMON_FLAGS))
    if "-args_file" not in server + tools:
        fix = "add '-proto_dist inet6_tcp' to"
        if is_ipv6(address) and "inet6_t" not in server:
            yield f"Peers have IPv6 addresses: {fix} SERVER_ADDITIONAL_ERL_ARGS and CTL_ERL_ARGS in {ENV_FILE}"
        if "inet6_t" in server and "inet6_t" not in tools:
            yield f"rabbitmqctl cannot reach a broker that uses IPv6: {fix} CTL_ERL_ARGS in {ENV_FILE}"
    epmd = env["ERL_EPMD_ADDRESS"].replace(",", " ").split()
    # epmd always listens on the loopback addresses, in addition to those in ERL_EPMD_ADDRESS.
    if epmd and all(excludes(bind, address, 0) for bind in (*epmd, "127.0.0.1", "::1")):
        yield f"epmd would not listen on {address} (parameter peers): add it to ERL_EPMD_ADDRESS in {ENV_FILE}"


def _listener_problems(env: dict[str, str], settings: dict[str, str], params: Params, address: str) -> Iterator[str]:
    port = params.number("port")
    configured = [value for name, value in settings.items() if name.startswith("listeners.tcp.")]
    if f"127.0.0.1:{port}" in configured:
        # The monitor uses the plain listener on 127.0.0.1. The peers only test whether the port answers, so a TLS
        # listener is enough for them.
        configured += [value for name, value in settings.items() if name.startswith("listeners.ssl.")]
    # RabbitMQ writes an IPv6 listener without brackets, and a listener on all addresses as a bare port.
    listeners = [f"[{bound.strip('[]')}]:{number}" for bound, _, number in (v.rpartition(":") for v in configured)]
    if settings.get("listeners.tcp") == "none":
        yield f"A broker with only TLS listeners is not supported: replace 'listeners.tcp = none' with port {port}"
    elif all(excludes(listener, address, port) for listener in listeners or [env["NODE_IP_ADDRESS"]]):
        where = with_port(address, port) if address else f"port {port}"
        yield f"No AMQP listener on {where}: add it to listeners.tcp in rabbitmq.conf, or correct peers and port"
    if excludes(settings.get("distribution.listener.interface", ""), address, 0):
        yield f"distribution.listener.interface is not {address}: correct rabbitmq.conf or parameter peers"


def _read_settings(host: Host, env: dict[str, str]) -> dict[str, str] | None:
    """Return the settings of ``rabbitmq.conf`` and ``conf.d``, or None if something else may override them."""
    main = (env["CONFIG_FILE"] or f"{CONFIG_DIR}/rabbitmq").removesuffix(".conf").removesuffix(".config")
    directory = (env["CONFIG_FILES"] or f"{CONFIG_DIR}/conf.d").removesuffix("/*.conf")
    paths = [f"{main}.config", env["ADVANCED_CONFIG_FILE"] or f"{CONFIG_DIR}/advanced.config", f"{main}.conf"]
    try:
        with suppress(FileNotFoundError):
            paths += sorted(f"{directory}/{name}" for name in host.files.listdir(directory) if name.endswith(".conf"))
        text = b"\n".join(host.files.read(path) for path in paths if host.files.exists(path)).decode(errors="replace")
    except OSError:
        return None
    lines = [line.partition("#")[0].partition("%")[0].strip() for line in text.splitlines()]
    if "*" in directory or any("tcp_listeners" in line or line.startswith("include ") for line in lines):
        return None
    return {name.strip(): value.strip() for name, _, value in (line.partition("=") for line in lines)}
