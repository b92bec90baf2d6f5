"""The settings of the sentinel's daemon. The ``sentinel`` agent passes its parameters as these options."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.ocf.watch_records import is_valid_name
from quorate.lib.system.addresses import numeric

METRICS_ADDRESS = "127.0.0.1"


@dataclass(frozen=True, kw_only=True)
class Options:
    """The settings.

    Attributes:
        instance: The sentinel's own resource id.
        peers: The address of each node, including this one.
        pid_files: The pid file by resource id, for resources that use other OCF providers.
        readiness_port: The UDP port on which the peers exchange their reports, or 0.
        isolated_ports: The TCP ports on which lost nodes are blocked.
        reports_only: Whether cut-offs and evictions are only reported.
        time_scale: The factor for the times of :mod:`.decide.rule`.
        metrics_port: The TCP port on *metrics_address* for Prometheus, or 0.
        run_dir: The directory for the control socket, the watch records and the health leases.
    """

    instance: str = ""
    peers: Mapping[str, str] = field(default_factory=dict)
    pid_files: Mapping[str, str] = field(default_factory=dict)
    readiness_port: int = 0
    isolated_ports: tuple[int, ...] = ()
    reports_only: bool = False
    time_scale: int = 1
    metrics_port: int = 0
    metrics_address: str = METRICS_ADDRESS
    run_dir: str = RUN_DIR


def parse_options(arguments: Sequence[str], *, run_dir: str = RUN_DIR) -> Options:
    """Parse the *arguments* of ``quorate-sentinel daemon``. Prints an error and raises SystemExit(2) for a bad one."""
    parser = argparse.ArgumentParser(prog="quorate-sentinel daemon", usage="%(prog)s [OPTION]...", allow_abbrev=False)
    parser.add_argument("--instance", type=resource_id)
    parser.add_argument("--peer", type=peer, action="append", default=[], metavar="NODE=ADDRESS")
    parser.add_argument("--watch", type=pid_file, action="append", default=[], metavar="RESOURCE=PIDFILE")
    parser.add_argument("--readiness", type=port, default=0, metavar="PORT")
    parser.add_argument("--isolated", type=port_list, metavar="PORT[,PORT]...")
    parser.add_argument("--report-only", action="store_true")
    parser.add_argument("--time-scale", type=int, choices=range(1, 11), default=1, metavar="FACTOR")
    parser.add_argument("--metrics", type=port, default=0, metavar="PORT")
    parser.add_argument("--metrics-address", type=ip_address, default=METRICS_ADDRESS, metavar="ADDRESS")
    given = parser.parse_args(arguments)
    return Options(
        instance=given.instance or "",
        peers=dict(given.peer),
        pid_files=dict(given.watch),
        readiness_port=given.readiness,
        isolated_ports=given.isolated or (),
        reports_only=given.report_only,
        time_scale=given.time_scale,
        metrics_port=given.metrics,
        metrics_address=given.metrics_address,
        run_dir=run_dir,
    )


# argparse puts the names of these functions in its messages, as in "invalid port value".


def resource_id(text: str) -> str:
    if not is_valid_name(text):
        raise ValueError(text)
    return text


def peer(text: str) -> tuple[str, str]:
    node, _, address = text.partition("=")
    if not node or not address:
        raise ValueError(text)
    return node, address


def pid_file(text: str) -> tuple[str, str]:
    resource, _, path = text.partition("=")
    if not path.startswith("/"):
        raise ValueError(text)
    return resource_id(resource), path


def port(text: str) -> int:
    if not text.isdecimal() or int(text) > 65535:
        raise ValueError(text)
    return int(text)


def port_list(text: str) -> tuple[int, ...]:
    return tuple(map(port, text.split(",")))


def ip_address(text: str) -> str:
    if not numeric(text):
        raise ValueError(text)
    return numeric(text)
