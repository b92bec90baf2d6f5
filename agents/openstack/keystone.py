"""The ``keystone`` agent: OpenStack's identity service."""

from __future__ import annotations

from quorate.agents.openstack.api import ApiService


class Keystone(ApiService):
    name = "keystone"
    project = "keystone"
    default_unit = "keystone"
    port = 5000
    health_path = "/v3"
    starts_after = ("galera", "ndb-sql", "rabbitmq")
    wsgi_scripts = ("*keystone*",)
    shortdesc = "Manages OpenStack's identity service (keystone)"
    longdesc = (
        "Runs Keystone under uWSGI or Apache on every node. The monitor requests the version document, which needs no "
        "database. At depth 10 it also logs in to the database with Keystone's credentials. If only the database is "
        "down, the service is reported as degraded, because a restart would not help. All nodes must share the Fernet "
        "keys and the database."
    )
