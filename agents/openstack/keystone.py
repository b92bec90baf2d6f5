"""The ``keystone`` agent: OpenStack's identity service under uWSGI."""

from __future__ import annotations

from quorate.agents.openstack.uwsgi import UwsgiApi, actions, parameters


class Keystone(UwsgiApi):
    name = "keystone"
    starts_after = ("galera", "ndb-sql", "rabbitmq")
    shortdesc = "Manages OpenStack's identity service (keystone)"
    longdesc = (
        "Runs Keystone under uWSGI on every node. The monitor requests the version document, which needs no database. "
        "At depth 10 it also logs in to the database with Keystone's credentials. If only the database is down, the "
        "service is reported as degraded, because a restart would not help. All nodes must share the Fernet keys and "
        "the database."
    )
    parameters = parameters(
        "keystone",
        ini="/etc/keystone/keystone-uwsgi.ini",
        config="/etc/keystone/keystone.conf",
        user="keystone",
        port=5000,
        path="/v3",
        log="/var/log/keystone/keystone.log",
    )
    actions = actions(start=90)
