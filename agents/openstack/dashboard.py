"""The ``dashboard`` agent: Horizon under Apache."""

from __future__ import annotations

from quorate.agents.openstack.http_service import HttpService


class Dashboard(HttpService):
    name = "dashboard"
    default_unit = "apache2"
    port = 80
    health_path = "/horizon/auth/login/"
    health_text = b"csrfmiddlewaretoken"
    url_prefix = "/horizon"
    starts_after = ("nova-api",)
    wsgi_scripts = ("*openstack[-_]dashboard*", "*horizon*")
    shortdesc = "Manages OpenStack's dashboard (horizon) in Apache"
    longdesc = (
        "Runs Horizon in Apache on every node. The monitor requests the login page, which checks both Apache and "
        "Horizon. Other resources may share the same Apache. Sessions must be valid on all nodes: use signed cookies "
        "or a shared cache."
    )

    def choose_host(self, server_names: list[str]) -> str:
        from quorate.agents.openstack import horizon_settings

        return horizon_settings.choose_host(horizon_settings.allowed_hosts(self.host.files), server_names)
