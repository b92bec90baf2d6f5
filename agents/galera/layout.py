"""The addresses and directories in MariaDB's own configuration, and whether the peers can reach the server."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from quorate.lib.ocf.params import Params
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, OcfError
from quorate.lib.system import addresses
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds for reading MariaDB's option files.
READ_TIMEOUT = 5.0
DEFAULT_SST_PORT = 4444
# The options that put an engine's files outside the datadir, and how the names of these files begin.
ENGINE_DIRECTORIES = {
    "innodb_data_home_dir": ("ibdata", "ib_buffer_pool"),
    "innodb_log_group_home_dir": ("ib_logfile",),
    "innodb_undo_directory": ("undo",),
    "aria_log_dir_path": ("aria_log",),
}


def server_options(host: Host, params: Params, deadline: Deadline) -> dict[str, str]:
    """Return the settings from the option files and parameter ``options``, or none if they cannot be read.

    Names are spelled with underscores. Values may be secret.
    """
    argv = [params.text("binary"), "--print-defaults"]
    result = host.run(argv, timeout=deadline.at_most(READ_TIMEOUT), user=params.text("user"), env={})
    if result.rc:
        return {}
    arguments = " ".join(f"{result.out} {params.text('options')}".split())
    pairs = (option.partition("=") for option in arguments.split(" --")[1:])
    return {name.replace("-", "_").removeprefix("loose_"): value for name, _, value in pairs}


def engine_files(host: Host, options: dict[str, str], datadir: str) -> list[str]:
    """Return the paths of the storage engines' files outside *datadir*, which an SST replaces too. Raises OSError."""
    paths = []
    for option, prefixes in ENGINE_DIRECTORIES.items():
        directory = os.path.normpath(os.path.join(datadir, options.get(option, "")))
        if host.files.exists(directory) and not f"{directory}/".startswith(f"{datadir}/"):
            paths += [f"{directory}/{name}" for name in host.files.listdir(directory) if name.startswith(prefixes)]
    return paths


def require_state_in_datadir(options: dict[str, str], datadir: str) -> None:
    """Raise OcfError(ERR_GENERIC) if Galera would not find its position in *datadir*, and so would request an SST."""
    for name, value in (options | _provider_options(options)).items():
        moves_state = name in ("wsrep_data_home_dir", "base_dir")
        if moves_state and os.path.realpath(os.path.join(datadir, value)) != os.path.realpath(datadir):
            raise OcfError(ERR_GENERIC, f"Remove the option {name}: the agent needs grastate.dat in {datadir}")


def _provider_options(options: dict[str, str]) -> dict[str, str]:
    pairs = (option.partition("=") for option in options.get("wsrep_provider_options", "").split(";"))
    return {name.strip(): value.strip() for name, _, value in pairs}


def replication_ports(options: dict[str, str], group_port: int) -> list[int]:
    """Return the TCP ports of group communication, IST and SST, for a server with these *options*."""
    provider = _provider_options(options)

    def port_of(url: str, default: int) -> int:
        address = url.rpartition("://")[2].partition("?")[0].partition("/")[0]
        _, port = addresses.split_port(address)
        return int(port) if port.isdecimal() else default

    ports = {group_port, port_of(options.get("wsrep_sst_receive_address", ""), DEFAULT_SST_PORT)}
    for name in ("recv_addr", "recv_bind"):
        url = options.get(f"wsrep_provider_ist_{name}") or provider.get(f"ist.{name}", "")
        ports.add(port_of(url, group_port + 1))
    return sorted(ports)


def client_address(options: dict[str, str]) -> str:
    """Return an address at which the server will accept local TCP clients."""
    return addresses.connectable(options.get("bind_address", "").partition(",")[0] or "*")


def require_reachable(options: dict[str, str], address: str, port: int) -> None:
    """Raise OcfError(ERR_ARGS) if group communication will certainly not listen on *address* and *port*.

    Peers connect there to verify that this node is running, and before they bootstrap. Galera listens only on IPv4 by
    default (https://mariadb.com/kb/en/wsrep_provider_options/#gmcastlisten_addr).
    """
    provider = _provider_options(options)
    url = options.get("wsrep_provider_gmcast_listen_addr") or provider.get("gmcast.listen_addr", addresses.ANY_IPV4)
    listener = url.rpartition("://")[2].partition("?")[0]
    if options and addresses.excludes(listener, address, port):
        raise OcfError(
            ERR_ARGS,
            f"Galera would listen on {listener}: set gmcast.listen_addr=tcp://{addresses.with_port(address, port)} "
            "in wsrep_provider_options, or correct parameters peers and group_port",
        )
