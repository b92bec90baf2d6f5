"""The Galera and RabbitMQ agents with real services on a host without Pacemaker."""

from __future__ import annotations

import pytest

from tests.support.lab.sandbox import Sandbox

pytestmark = pytest.mark.stage("agents")

COOKIE = "/var/lib/rabbitmq/.erlang.cookie"


@pytest.mark.parametrize("name", ["galera", "rabbitmq"])
def test_ocf_tester_passes_without_pacemaker(sandbox: Sandbox, name: str) -> None:
    sandbox.sh(f"echo standalone >{COOKIE}; chown rabbitmq: {COOKIE}; chmod 0400 {COOKIE}")
    sandbox.assert_ocf_tester_passes(name)
