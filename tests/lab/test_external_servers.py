"""Real servers that were started outside the agent, and real attempts to impersonate a service."""

from __future__ import annotations

import pytest

from quorate.lib.rc import ERR_GENERIC, NOT_RUNNING, SUCCESS
from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("agents")


def wait_for(sandbox: Sandbox, condition: str) -> None:
    assert sandbox.run("timeout", "120", "sh", "-c", f"until {condition}; do sleep 0.2; done").rc == 0, condition


def test_standalone_mariadb_is_detected_and_stopped(sandbox: Sandbox) -> None:
    sandbox.sh("[ -d /var/lib/mysql/mysql ] || mariadb-install-db --user=mysql --wsrep-on=OFF")
    sandbox.sh("install -d -o mysql /run/mysqld; mysqld_safe --wsrep-on=OFF --skip-networking >/dev/null 2>&1 &")
    wait_for(sandbox, "mariadb -e 'select 1'")
    outcome = sandbox.agent("galera", "start", timeout=15)
    assert outcome.rc == ERR_GENERIC
    assert f"pid {sandbox.sh('pgrep -x mariadbd')}" in outcome.output
    sandbox.sh("rm -r /run/quorate")
    assert sandbox.agent("galera", "monitor", CRM_meta_interval=0).rc == ERR_GENERIC
    assert sandbox.agent("galera", "stop").rc == SUCCESS
    assert sandbox.run("pgrep", "mariadbd|mysqld").output == ""


def test_manually_started_broker_is_detected_and_stopped(sandbox: Sandbox) -> None:
    sandbox.sh("rabbitmq-server >/dev/null 2>&1 &")
    wait_for(sandbox, "ss -ltn | grep -q ':5672 '")
    assert sandbox.agent("rabbitmq", "monitor", CRM_meta_interval=0, instance="b", nodename="b").rc == NOT_RUNNING
    assert sandbox.agent("rabbitmq", "monitor", CRM_meta_interval=0).rc == SUCCESS
    sandbox.sh("rabbitmqctl stop_app; rm -r /run/quorate")
    assert sandbox.agent("rabbitmq", "stop").rc == SUCCESS
    assert sandbox.run("pgrep", "beam").output == ""


def test_setuid_program_cannot_impersonate_a_root_service(sandbox: Sandbox) -> None:
    sandbox.sh("install -m 4755 /usr/bin/python3 /usr/bin/impostor")
    code = "import os, time; os.setuid(0); os.setgid(0); time.sleep(300)"
    sandbox.sh(f"QUORATE_INSTANCE=sentinel setsid impostor -c '{code}' >/dev/null 2>&1 &", user="nobody")
    wait_for(sandbox, "pgrep -U 0 impostor")
    assert sandbox.agent("sentinel", "monitor", CRM_meta_interval=0).rc == NOT_RUNNING
    assert sandbox.agent("sentinel", "stop").rc == SUCCESS
    sandbox.sh("pgrep impostor")
