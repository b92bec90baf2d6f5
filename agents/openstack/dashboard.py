"""The ``dashboard`` agent: Horizon under Apache."""

from __future__ import annotations

from quorate.agents.openstack.client_check import INVALID_CREDENTIAL, ClientRequest
from quorate.agents.openstack.http_service import HttpService

# Django accepts any CSRF token that equals the cookie.
CSRF_TOKEN = "0" * 32
LOGIN = ClientRequest(
    "Login",
    "check Keystone and OPENSTACK_KEYSTONE_URL",
    "",
    f"Content-Type: application/x-www-form-urlencoded\r\nAccept-Language: en\r\nCookie: csrftoken={CSRF_TOKEN}\r\n",
    f"csrfmiddlewaretoken={CSRF_TOKEN}&region=default&domain=Default"
    f"&username={INVALID_CREDENTIAL}&password={INVALID_CREDENTIAL}",
    # From openstack_auth/plugin/base.py in Horizon.
    ("Unable to establish connection to keystone", "An error occurred authenticating"),
    ("csrfmiddlewaretoken",),
)


class Dashboard(HttpService):
    name = "dashboard"
    default_unit = "apache2"
    port = 80
    health_path = "/horizon/auth/login/"
    health_text = b"csrfmiddlewaretoken"
    client_requests = (LOGIN,)
    url_prefix = "/horizon"
    starts_after = ("nova-api",)
    wsgi_scripts = ("*openstack[-_]dashboard*", "*horizon*")
    shortdesc = "Manages OpenStack's dashboard (horizon) in Apache"
    longdesc = (
        "Runs Horizon in Apache on every node. The monitor requests the login page, which checks both Apache and "
        "Horizon. At depth 10 it tries to log in as an unknown user, which checks that Horizon can use Keystone. Other "
        "resources may share the same Apache. Sessions must be valid on all nodes: use signed cookies or a shared "
        "cache."
    )

    def choose_host(self, server_names: list[str]) -> str:
        from quorate.agents.openstack import horizon_settings

        return horizon_settings.choose_host(horizon_settings.allowed_hosts(self.host.files), server_names)
