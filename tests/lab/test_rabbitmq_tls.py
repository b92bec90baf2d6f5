"""Monitoring of a RabbitMQ TLS listener and its certificate."""

from __future__ import annotations

import pytest

from quorate.admin.node.status.command import collect
from quorate.admin.workstation.cluster import File
from quorate.lab.docker.lab import Lab
from quorate.lib.rc import DEGRADED, SUCCESS
from tests.support.lab.agent_actions import NODE, exit_reason, run_action

# With a health lease from the sentinel, the depth-0 monitor would not run the agent.
pytestmark = [pytest.mark.stage("agents"), pytest.mark.usefixtures("polling")]

CERTIFICATE = "/etc/rabbitmq/expiring.pem"
CONFIG = "/etc/rabbitmq/conf.d/expiring.conf"
ISSUE = f"openssl req -x509 -newkey rsa:2048 -nodes -days 10 -subj /CN=test -keyout /dev/null -out {CERTIFICATE}"


def test_the_monitor_checks_the_tls_listener(lab: Lab) -> None:
    for depth in (0, 10, 20):
        result = run_action(lab, "rabbitmq", "monitor", depth=depth, params={"tls_port": "5671"})
        assert (result.rc, exit_reason(result)) == (SUCCESS, ""), f"level {depth}"
    refused = run_action(lab, "rabbitmq", "monitor", depth=10, params={"tls_port": "5670"})
    assert refused.rc == DEGRADED
    assert exit_reason(refused).endswith(":5670: connection refused")


def test_the_status_warns_of_a_configured_certificate_that_expires(lab: Lab) -> None:
    try:
        lab.exec(NODE, ISSUE.split(), timeout=60)
        lab.put(NODE, [File(CONFIG, f"ssl_options.certfile = {CERTIFICATE}\n".encode())])
        shortages = collect(lab.remote, timeout=60).shortages
    finally:
        lab.exec(NODE, ["rm", "-f", CERTIFICATE, CONFIG])
    assert [warning.subject for warning in shortages] == [CERTIFICATE]
