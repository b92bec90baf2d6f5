"""Check the DNS aliases in the sentinel, so that their depth-0 monitors can be skipped (see health leases).

The check costs far less in the sentinel than in a new Python process.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from quorate.agents.network.dns_alias import DnsAlias
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError

if TYPE_CHECKING:
    from quorate.agents.sentinel.observe.configuration import Configuration
    from quorate.lib.system.host import Host

# The interval and the timeout of an alias's check, in seconds.
CHECK_INTERVAL = 5.0
CHECK_TIMEOUT = 1.0


class AliasChecks:
    """Checks the DNS aliases without changing a record."""

    def __init__(self, host: Host, log: Log, cluster: Cluster) -> None:
        self._host = host
        self._log = log
        self._cluster = cluster
        self._settled_until: dict[str, float] = {}

    def run(self, configuration: Configuration) -> None:
        """Repeat the checks for ever. If this thread ends or hangs, the real monitors run again."""
        while True:
            self._host.clock.sleep(CHECK_INTERVAL)
            self.check(configuration.settings.aliases)

    def check(self, aliases: Mapping[str, dict[str, str]]) -> None:
        """Check each of the *aliases* (``{resource id: parameters}``) once."""
        until = self._host.clock.monotonic() + CHECK_INTERVAL + CHECK_TIMEOUT
        self._settled_until = {
            alias: until if self._is_settled(alias, parameters) else 0.0 for alias, parameters in aliases.items()
        }

    def results(self, now: float) -> dict[str, bool]:
        """Return by resource id whether a depth-0 monitor can be skipped at the monotonic time *now*."""
        return {alias: now < until for alias, until in self._settled_until.items()}

    def _is_settled(self, alias: str, parameters: dict[str, str]) -> bool:
        node = self._cluster.known_node
        context = ActionContext(
            self._host, self._log, instance=alias, action="monitor", timeout=CHECK_TIMEOUT, node=node
        )
        try:
            return DnsAlias(context, Params(DnsAlias.parameters, parameters, lenient=True)).is_settled()
        except (HealthCheckError, OcfError, OSError):
            return False
