"""The keystoneauth plugin ``quorate_password``, which the node package installs as the module ``quorate_auth``.

keystonemiddleware logs in at ``auth_url``, but validates tokens at the internal endpoint in Keystone's catalog. It has
no option to change that. The endpoint is one floating address, so the APIs on all nodes would wait while it moves.
See https://docs.openstack.org/keystoneauth/latest/authentication-plugins.html#creating-authentication-plugins.
"""

from __future__ import annotations

from typing import Any

from keystoneauth1 import identity
from keystoneauth1.loading._plugins.identity import generic


class Password(identity.Password):
    """Like ``password``, but uses ``auth_url`` as Keystone's internal endpoint if it names version 3 of the API."""

    def get_endpoint(
        self, session: Any, service_type: str | None = None, interface: Any = None, *args: Any, **kwargs: Any
    ) -> str | None:
        url = str(self.auth_url).rstrip("/")
        if (service_type, interface) == ("identity", "internal") and url.endswith("/v3"):
            return url
        return super().get_endpoint(session, service_type, interface, *args, **kwargs)


class PasswordLoader(generic.Password):
    """Has the options of ``password``."""

    @property
    def plugin_class(self) -> type[Password]:
        return Password
