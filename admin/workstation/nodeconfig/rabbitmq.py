"""RabbitMQ's settings, its Erlang cookie, and the login of the services and the monitor."""

from __future__ import annotations

import ipaddress
import struct
from collections.abc import Iterator, Sequence
from urllib.parse import quote

from quorate.admin.workstation.nodeconfig import tls
from quorate.admin.workstation.nodeconfig.certificates import Authority
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import LOOPBACK, Deployed, Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents.rabbitmq.server.cluster_status import MIRRORING_REMOVED_IN
from quorate.lib.errors import Problem
from quorate.lib.system.addresses import numeric

AMQP_USER = "openstack"
PASSWORD_SECRET = "amqp-password"
HYPERVISOR_USER = "hypervisor"
_CONTROLLER_TOPICS = r"(conductor|scheduler|q-(\w+-)?plugin|q-server-|cinder|heat|engine)"
# A hypervisor's permissions in RabbitMQ, as regular expressions. They list the forbidden names instead of the allowed
# ones, because any driver can add its own topics.
HYPERVISOR_DECLARES = rf"^(?!{_CONTROLLER_TOPICS})|^scheduler_fanout$"
"""The names that a hypervisor may create, bind or delete.

The controllers' queues are excluded. nova-compute sends to one fanout exchange of the controllers, and must declare it.
"""
HYPERVISOR_CONSUMES = rf"^(?!{_CONTROLLER_TOPICS}|(versioned_)?notifications\.)"
HYPERVISOR_SUBSCRIBES = rf"^(?!{_CONTROLLER_TOPICS}|[#*])"
"""The routing keys with which a hypervisor can bind a queue to the exchanges in SHARED_EXCHANGES."""
SHARED_EXCHANGES = ("nova", "neutron", "openstack")
# The rabbitmq.conf of RabbitMQ 3.10 cannot escape a comment, a quote or a $(substitution). oslo.messaging 14 passes a
# slash to kombu without encoding it again.
_NOT_IN_PASSWORDS = "#'(/"
_LOGIN = "/etc/quorate/rabbitmq.login"
_INETRC = "/etc/rabbitmq/erl_inetrc"
_TLS = "/etc/rabbitmq/quorate-tls"
_EPMD_SOCKET = "/etc/systemd/system/epmd.socket.d/60-quorate.conf"
# An idle scheduler would otherwise spin, and take CPU time from the other services. See
# https://www.rabbitmq.com/docs/runtime#busy-waiting.
_NO_BUSY_WAITING = "+sbwt none +sbwtdcpu none +sbwtdio none"
# One supervisor starts all connections of a listener, one after another. On a busy broker, each start waits several
# times for all other processes, so the clients of a failed broker would time out. Give each of the 10 acceptors its
# own supervisor. rabbitmq.conf has no key for this: see boot() in rabbit_networking.erl.
_PARALLEL_ACCEPTS = "-rabbit num_conns_sups 10"
# The option TCP_USER_TIMEOUT for all accepted sockets. A hypervisor that has lost its path to this broker moves to
# another, and this broker must then stop delivering its messages, long before the heartbeats are missed.
_UNACKNOWLEDGED_LIMIT = "-kernel inet_default_listen_options [{{raw,6,18,<<{milliseconds}:32/native>>}}]"
_UNACKNOWLEDGED_SECONDS = 30
# oslo.messaging gives its streams a maximum age, but RabbitMQ deletes only whole segments, of 500 MB or 256,000 chunks.
# So make the segments smaller. Unlike the policy key stream-max-segment-size-bytes, this Erlang flag also reaches
# existing streams, and displaces no other policy. See init() in osiris_log.erl, and update_config() in
# rabbit_stream_coordinator.erl of RabbitMQ 4.0.
_SMALL_SEGMENTS = "-osiris max_segment_size_chunks 2000"


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield RabbitMQ's files for *host*. Raises Problem if the brokers' names or addresses do not suit Erlang."""
    broker = site.on(host, "rabbitmq")
    if broker is None:
        return
    if len({"." in name for name in broker.hosts}) > 1:
        raise Problem("nodes: RabbitMQ cannot mix short and fully qualified node names; use one form for all brokers")
    if named := [name for name, member in broker.hosts.items() if not numeric(member.address)]:
        raise Problem(f"remotes: RabbitMQ listens on the address of {named[0]}, so that must be an IP address")
    parameters = broker.parameters
    user = parameters["user"]
    vhost = services_vhost(broker)
    account, password = login(secrets)
    # Generate the hypervisors' account even if the topology has no service that hypervisors use yet.
    hypervisor_login(site, secrets)
    settings = {
        **_listeners(site, broker, host),
        "distribution.listener.interface": host.address,
        # Keep the backlog short behind a proxy. A client abandons a connection after 5 s, so with a long backlog, a
        # busy broker would accept only abandoned connections. A proxy retries when the backlog is full. A consumer that
        # connects directly would stall instead, and therefore gets the long backlog.
        "tcp_listen_options.backlog": "128" if site.manages_brokers else "4096",
        # Each worker runs one Mnesia transaction, and mostly waits for the peers. A failover needs several for every
        # queue. The default is one worker for each core.
        "default_worker_pool_size": "64",
        # The level info has several lines for each mirrored queue whenever a broker fails or returns.
        "log.mirroring.level": "warning",
        "cluster_partition_handling": parameters["partition_handling"],
        # Detect an unresponsive peer after about 15 s instead of 60 s.
        "net_ticktime": "15",
        # A new database gets this user in place of guest.
        "default_vhost": vhost,
        "default_user": account,
        "default_pass": password,
        "default_user_tags.administrator": "false",
    } | site.config.options("rabbitmq")
    content = render_template("settings.conf", settings=settings)
    needs_mirrors = len(broker.hosts) > 1 and not uses_quorum_queues(site, secrets)
    check = render_template("mirrors.sh").decode() if needs_mirrors else ""
    yield ConfigFile("/etc/rabbitmq/conf.d/60-quorate.conf", content, group=user, mode=0o640, precondition=check)
    variables = _environment(site, broker, host)
    # The peers' connections get that limit too, so it must not cut an operator's longer net_ticktime short.
    ticktime = int(settings["net_ticktime"]) if settings["net_ticktime"].isdecimal() else 0
    flags = [
        _PARALLEL_ACCEPTS,
        _UNACKNOWLEDGED_LIMIT.format(milliseconds=1000 * max(_UNACKNOWLEDGED_SECONDS, 2 * ticktime)),
    ]
    if uses_quorum_queues(site, secrets):
        flags.append(_SMALL_SEGMENTS)
    for flag in flags:
        _, key, _ = flag.split()
        if key not in variables["SERVER_ADDITIONAL_ERL_ARGS"]:
            variables["SERVER_ADDITIONAL_ERL_ARGS"] += f" {flag}"
    content = render_template("rabbitmq-env.conf", variables=variables, inetrc=_INETRC)
    same_protocol = render_template("erlang-tls.sh", user=user, tls=site.tls_everywhere).decode()
    yield ConfigFile("/etc/rabbitmq/rabbitmq-env.conf", content, precondition=same_protocol)
    if site.tls_everywhere:
        yield from tls.server_files(site, host, secrets, _TLS, user)
        yield from _distribution_files(host, secrets, user)
    addresses = {name: _erlang_address(member.address) for name, member in broker.hosts.items()}
    yield ConfigFile(_INETRC, render_template("erl_inetrc", addresses=addresses, ipv6=site.ipv6))
    # The CLI tools and the broker register with epmd on the loopback address.
    listen = dict.fromkeys((host.address, LOOPBACK, *(("::1",) if site.ipv6 else ())))
    yield ConfigFile(_EPMD_SOCKET, render_template("epmd.socket", addresses=listen))
    credentials = {"username": account, "password": password, "vhost": vhost}
    if uses_quorum_queues(site, secrets):
        credentials["queue_type"] = "quorum"
    content = render_template("settings.conf", settings=credentials)
    yield ConfigFile(parameters["credentials_file"] or _LOGIN, content, mode=0o400)
    cookie = f"{parameters['home']}/.erlang.cookie"
    yield ConfigFile(
        cookie, secrets.password("erlang-cookie").encode(), owner=user, group=user, mode=0o400, key_store=cookie
    )


def transport_url(broker: Deployed, servers: Sequence[str], credentials: tuple[str, str]) -> str:
    """Return the oslo.messaging URL for *broker* at *servers* (``ADDRESS:PORT``). *credentials* is (user, password)."""
    account, password = credentials
    prefix = f"{account}:{quote(password, safe='')}"
    hosts = ",".join(f"{prefix}@{server}" for server in servers)
    vhost = services_vhost(broker)
    return f"rabbit://{hosts}/{'' if vhost == '/' else quote(vhost, safe='')}"


def uses_quorum_queues(site: Site, secrets: Secrets) -> bool:
    """Return whether the services declare quorum queues. Raises Problem if they ask for mirrors that do not exist."""
    broker = site.services.get("rabbitmq")
    if broker is None:
        return False
    has_mirroring = secrets.broker_version < MIRRORING_REMOVED_IN[0]
    if site.config.queues in ("mirrored", "transient") and not has_mirroring:
        raise Problem(f"config.queues: RabbitMQ {secrets.broker_version} has no mirrored queues; remove this key")
    if site.config.queues:
        return site.config.queues == "quorum"
    if secrets.suits_any_broker and not _asks_for_mirrors(site):
        return True
    return not has_mirroring or broker.parameters["default_queue_type"] == "quorum"


def _asks_for_mirrors(site: Site) -> bool:
    stated = (dict(service.parameters) for service in site.topology.services if service.name == "rabbitmq")
    return any(parameters.get("mirror", "none") != "none" for parameters in stated)


def _listeners(site: Site, broker: Deployed, host: Host) -> dict[str, str]:
    if not site.tls_everywhere:
        addresses = enumerate(site.listen_addresses(broker, host), 1)
        return {f"listeners.tcp.{number}": f"{address}:{broker.port}" for number, address in addresses}
    return {
        # Only the local monitor speaks plain AMQP.
        "listeners.tcp.1": f"{LOOPBACK}:{broker.port}",
        "listeners.ssl.1": f"{site.listen_address(broker, host)}:{broker.parameters['tls_port']}",
        # The peers' agents connect to this port to see whether the broker is serving.
        **({"listeners.ssl.2": f"{host.address}:{broker.port}"} if host.address != LOOPBACK else {}),
        "ssl_options.cacertfile": f"{_TLS}/ca.pem",
        "ssl_options.certfile": f"{_TLS}/node.crt",
        "ssl_options.keyfile": f"{_TLS}/node.key",
        # Do not ask for a client certificate, because clients log in with a password.
        "ssl_options.verify": "verify_none",
        "ssl_options.fail_if_no_peer_cert": "false",
    }


def _distribution_files(host: Host, secrets: Secrets, user: str) -> Iterator[ConfigFile]:
    authority = Authority(secrets, "erlang-tls", mutual=True)
    # The certificate has the host's name, because Erlang verifies the host part of the node name.
    certificate, key = authority.identity(host.name, [host.name])
    yield ConfigFile(f"{_TLS}/erlang-ca.pem", authority.trusted)
    yield ConfigFile(f"{_TLS}/erlang.crt", certificate)
    yield ConfigFile(f"{_TLS}/erlang.key", key, owner="root", group=user, mode=0o640)
    yield ConfigFile(f"{_TLS}/erlang.config", render_template("erlang-tls.config", directory=_TLS))


def login(secrets: Secrets) -> tuple[str, str]:
    """Return the user and the password of the services and the monitor."""
    return secrets.account(AMQP_USER), secrets.password(PASSWORD_SECRET, forbidden=_NOT_IN_PASSWORDS)


def hypervisor_login(site: Site, secrets: Secrets) -> tuple[str, str]:
    """Return the user and the password of the hypervisors.

    If the broker does not run under Quorate's agent, it may lose added users, so the hypervisors get the services'
    login.
    """
    if not site.manages_brokers:
        return login(secrets)
    return secrets.account(HYPERVISOR_USER), secrets.password("hypervisor-amqp-password", forbidden=_NOT_IN_PASSWORDS)


def services_vhost(broker: Deployed) -> str:
    """Return the virtual host that the services use."""
    return next(iter(broker.parameters["vhosts"].split()), "/")


def _environment(site: Site, broker: Deployed, host: Host) -> dict[str, str]:
    variables = {
        "NODENAME": f"{broker.parameters['nodename']}@{host.name}",
        "DIST_PORT": broker.parameters["distribution_port"],
        # The listen address of an epmd that Erlang starts itself, which happens without systemd. epmd adds the loopback
        # addresses.
        "ERL_EPMD_ADDRESS": host.address,
    }
    if "." in host.name:
        variables["USE_LONGNAME"] = "true"
    variables |= {name.removeprefix("RABBITMQ_"): value for name, value in site.config.options("rabbitmq-env").items()}
    # Bind the CLI tools to the node's address too, because a running CLI tool accepts distribution connections.
    flags = f"-kernel inet_dist_use_interface {_erlang_address(host.address)}"
    if site.tls_everywhere:
        flags += f" -proto_dist inet{'6' if site.ipv6 else ''}_tls -ssl_dist_optfile {_TLS}/erlang.config"
    elif site.ipv6:
        # https://www.rabbitmq.com/docs/networking#distribution-ipv6
        flags += " -proto_dist inet6_tcp"
    for name in ("SERVER_ADDITIONAL_ERL_ARGS", "CTL_ERL_ARGS"):
        # Erlang uses the last of two equal flags, so the operator's come last.
        variables[name] = f"{flags} {_NO_BUSY_WAITING} {variables.get(name, '')}".strip()
    if site.tls_everywhere:
        # The CLI tools of RabbitMQ 3 would search every plugin's directory for each module of Erlang's TLS. That
        # doubles their CPU time, and on a busy node exceeds the broker's 7 s for the handshake. The shell expands this.
        variables["CTL_ERL_ARGS"] = f"-pa /usr/lib/erlang/lib/*/ebin {variables['CTL_ERL_ARGS']}"
    return variables


def _erlang_address(address: str) -> str:
    """Return the IP *address* as an Erlang tuple without spaces, such as ``{192,0,2,1}``."""
    packed = ipaddress.ip_address(address).packed
    numbers = packed if len(packed) == 4 else struct.unpack("!8H", packed)
    return f"{{{','.join(map(str, numbers))}}}"
