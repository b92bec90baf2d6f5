"""Monitoring of a RabbitMQ TLS listener and its certificate."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from quorate.admin.node.status.command import collect
from quorate.admin.workstation.cluster import File
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lib.rc import DEGRADED, SUCCESS
from tests.support.lab.agent_actions import NODE, exit_reason, run_action
from tests.support.lab.tables import kill

# With a health lease from the sentinel, the depth-0 monitor would not run the agent.
pytestmark = [pytest.mark.stage("agents"), pytest.mark.usefixtures("polling")]

TLS_DIR = "/etc/rabbitmq/tls"
CONFIG = "/etc/rabbitmq/conf.d/tls.conf"
PORT = "5671"
DAYS = 10
SETTINGS = f"""\
listeners.ssl.1 = {PORT}
ssl_options.cacertfile = {TLS_DIR}/node.pem
ssl_options.certfile = {TLS_DIR}/node.pem
ssl_options.keyfile = {TLS_DIR}/node.key
ssl_options.verify = verify_none
ssl_options.fail_if_no_peer_cert = false
"""
ISSUE = f"""\
set -eu
mkdir -p {TLS_DIR} {CONFIG.rpartition("/")[0]}
cd {TLS_DIR}
openssl req -x509 -newkey rsa:2048 -nodes -days {DAYS} -subj /CN=quorate-lab -keyout node.key -out node.pem 2>/dev/null
chown rabbitmq node.key
"""


def restart_broker(lab: Lab) -> None:
    """Kill the broker on NODE, so that Pacemaker restarts it with the current configuration."""
    kill(lab, NODE, name="rabbitmq")
    health.wait_serving(lab)


@pytest.fixture
def encrypted(lab: Lab) -> Iterator[Lab]:
    """The lab with an additional TLS listener on one broker."""
    lab.exec(NODE, ["sh", "-c", ISSUE], timeout=60)
    lab.put(NODE, [File(CONFIG, SETTINGS.encode())])
    try:
        restart_broker(lab)
        yield lab
    finally:
        lab.exec(NODE, ["rm", "-rf", TLS_DIR, CONFIG])
        restart_broker(lab)


def test_the_monitor_checks_the_tls_listener_and_the_status_its_certificate(encrypted: Lab) -> None:
    for depth in (0, 10, 20):
        result = run_action(encrypted, "rabbitmq", "monitor", depth=depth, params={"tls_port": PORT})
        assert result.rc == SUCCESS, f"level {depth}"
        assert exit_reason(result) == "", f"level {depth}"
    shortages = collect(encrypted.remote, timeout=60).shortages
    assert [warning.subject for warning in shortages] == [f"{TLS_DIR}/node.pem"]
    refused = run_action(encrypted, "rabbitmq", "monitor", depth=10, params={"tls_port": "5670"})
    assert refused.rc == DEGRADED
    assert exit_reason(refused) == "127.0.0.1:5670: connection refused"
