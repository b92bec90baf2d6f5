"""Horizon under Apache."""

from __future__ import annotations

from quorate.agents.openstack import horizon_settings
from quorate.agents.openstack.apache.server import Apache


class HorizonApache(Apache):
    """Django rejects a request whose Host header is not in ALLOWED_HOSTS, so the health check takes one from there."""

    def choose_host(self, server_names: list[str]) -> str:
        return horizon_settings.choose_host(horizon_settings.allowed_hosts(self.host.files), server_names)
