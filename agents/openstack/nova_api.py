"""The ``nova-api`` agent: OpenStack's compute API under uWSGI."""

from __future__ import annotations

from quorate.agents.openstack.uwsgi import UwsgiApi, actions, parameters


class NovaApi(UwsgiApi):
    name = "nova-api"
    starts_after = ("keystone",)
    shortdesc = "Manages OpenStack's compute API (nova-api)"
    longdesc = (
        "Runs nova-api under uWSGI on every node. The monitor requests the list of API versions, which needs neither "
        "a token nor a database. At depth 10 it also logs in to both Nova databases with Nova's credentials. If only "
        "a database is down, the service is reported as degraded, not failed. nova-api cannot start while its "
        "database is down."
    )
    database_sections = ("api_database", "database")
    parameters = parameters(
        "nova",
        ini="/etc/nova/nova-api-uwsgi.ini",
        config="/etc/nova/nova.conf",
        user="nova",
        port=8774,
        path="/",
        log="/var/log/nova/nova-api.log",
    )
    actions = actions(start=120)
