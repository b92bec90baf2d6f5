"""The settings of the sentinel's daemon, which are the parameters of its resource."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.agents.common.parameters import parse_peers
from quorate.agents.sentinel.agent import Sentinel, parse_address, parse_ports, parse_watch
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.watch_records import is_valid_name
from quorate.lib.rc import ERR_CONFIGURED, OcfError


class Options:
    """The settings in *arguments*: the sentinel's resource id, and then its parameters as ``NAME=VALUE``.

    *run_dir* has the control socket, the watch records and the health leases. Raises OcfError for a bad argument.
    """

    def __init__(self, arguments: Sequence[str], run_dir: str = RUN_DIR) -> None:
        self.instance, *pairs = arguments or [""]
        given = {name: value for name, _, value in (pair.partition("=") for pair in pairs)}
        if not is_valid_name(self.instance):
            raise OcfError(ERR_CONFIGURED, f"'{self.instance}' is not a resource id")
        if unknown := given.keys() - {parameter.name for parameter in Sentinel.parameters}:
            raise OcfError(ERR_CONFIGURED, f"there is no parameter '{min(unknown)}'")
        params = Params(Sentinel.parameters, given)
        self.run_dir = run_dir
        self.peers = parse_peers(params.text("peers"))
        self.pid_files = parse_watch(params.text("watch"))
        self.readiness_port = params.number("readiness_port")
        self.isolated_ports = parse_ports(params.text("isolated_ports"))
        self.reports_only = params.text("sick_nodes") == "report"
        self.time_scale = params.number("time_scale")
        self.metrics_port = params.number("metrics_port")
        self.metrics_address = parse_address(params.text("metrics_address"))
