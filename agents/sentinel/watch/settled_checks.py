"""Grant health leases to the resources that have no process: the DNS aliases and the carrier monitors.

Their checks cost far less in the sentinel than in a new Python process.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping
from typing import TYPE_CHECKING

from quorate.agents.network.carrier import MAX_LEASE_DELAY, Carrier
from quorate.agents.network.dns_alias import DnsAlias
from quorate.agents.sentinel.observe.configuration import Configuration
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.agents.sentinel.watch.health_checks import DEFAULT_CHECK_TIMEOUT
from quorate.agents.sentinel.watch.health_lease import HealthLeases
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

ALIAS_INTERVAL = 5.0


class SettledChecks:
    """Finds the resources whose depth-0 monitor would have nothing to do. The checks change no resource."""

    def __init__(self, host: Host, log: Log, cluster: Cluster, leases: HealthLeases) -> None:
        self._host = host
        self._log = log
        self._cluster = cluster
        self._leases = leases

    def start(self, configuration: Configuration) -> None:
        """Repeat the checks in the background. If a thread ends or hangs, the real monitors run again."""

        def run(agent: type[DnsAlias | Carrier], interval: float) -> None:
            while True:
                self._host.clock.sleep(interval)
                settings = configuration.settings
                self.check(agent, settings.aliases if agent is DnsAlias else settings.carriers, interval)

        for agent, interval in ((DnsAlias, ALIAS_INTERVAL), (Carrier, MAX_LEASE_DELAY)):
            threading.Thread(target=run, args=(agent, interval), name=f"{agent.name} leases", daemon=True).start()

    def check(self, agent: type[DnsAlias | Carrier], resources: Mapping[str, dict[str, str]], interval: float) -> None:
        """Check each of the *resources* (``{resource id: parameters}``) once. The next call is due after *interval*."""
        node = self._cluster.known_node
        for name, parameters in resources.items():
            context = ActionContext(
                self._host, self._log, instance=name, action="monitor", timeout=DEFAULT_CHECK_TIMEOUT, node=node
            )
            try:
                is_settled = agent(context, Params(agent.parameters, parameters, lenient=True)).is_settled()
            except (HealthCheckError, OcfError, OSError):
                is_settled = False
            if is_settled:
                self._leases.grant(name, interval + DEFAULT_CHECK_TIMEOUT)
            else:
                self._leases.revoke(name)
