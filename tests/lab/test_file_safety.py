"""Real programs must not open a service user's paths as root."""

from __future__ import annotations

import pytest

from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("agents")


def test_mariadb_starts_and_recovers_unprivileged_on_a_symlinked_datadir(sandbox: Sandbox) -> None:
    sandbox.sh(
        r"""
        [ -d /var/lib/mysql/mysql ] || mariadb-install-db --user=mysql --wsrep-on=OFF
        cp -a /var/lib/mysql /srv/mysql; ln -s /srv/mysql /var/lib/linked
        install -m 666 /dev/null /srv/users
        printf '#!/bin/sh\nid -un >>/srv/users\nexec /usr/sbin/mariadbd "$@"\n' >/srv/mariadbd; chmod 755 /srv/mariadbd
        """
    )
    parameters = {"binary": "/srv/mariadbd", "datadir": "/var/lib/linked"}
    for _ in range(2):
        started = sandbox.agent("galera", "start", **parameters)
        assert started.rc == 0, started.output
        sandbox.sh("kill -9 $(cat /run/mysqld/mysqld.pid)")
        assert sandbox.agent("galera", "stop", **parameters).rc == 0
    users = sandbox.sh("cat /srv/users").split()
    assert len(users) >= 3
    assert set(users) == {"mysql"}


def test_rabbitmqctl_runs_unprivileged(sandbox: Sandbox) -> None:
    sandbox.sh("umask 077; echo cookie >/var/lib/rabbitmq/.erlang.cookie", user="rabbitmq")
    sandbox.sh(
        r"""
        install -m 666 /dev/null /srv/users
        printf '#!/bin/sh\nid -un >>/srv/users\nexec rabbitmqctl "$@"\n' >/usr/sbin/ctl; chmod 755 /usr/sbin/ctl
        """
    )
    started = sandbox.agent("rabbitmq", "start", ctl="/usr/sbin/ctl")
    assert started.rc == 0, started.output
    assert sandbox.agent("rabbitmq", "monitor", depth=10, ctl="/usr/sbin/ctl").rc == 0
    assert set(sandbox.sh("cat /srv/users").split()) == {"rabbitmq"}
