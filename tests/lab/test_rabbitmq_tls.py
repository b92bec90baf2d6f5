"""AMQP over TLS, as RabbitMQ's own configuration sets it up on one node, and what the agent's monitors say of it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from quorate.lab.cluster import health
from quorate.lab.cluster.lab import Lab
from quorate.lab.docker.archive import File
from quorate.lib.rc import DEGRADED, SUCCESS
from tests.support.lab.by_hand import NODE, act, reason
from tests.support.lab.tables import kill

FOLDER = "/etc/rabbitmq/tls"
CONFIG = "/etc/rabbitmq/conf.d/tls.conf"
PORT = "5671"
DAYS = 10
SETTINGS = f"""\
listeners.ssl.1 = {PORT}
ssl_options.cacertfile = {FOLDER}/node.pem
ssl_options.certfile = {FOLDER}/node.pem
ssl_options.keyfile = {FOLDER}/node.key
ssl_options.verify = verify_none
ssl_options.fail_if_no_peer_cert = false
"""
ISSUE = f"""\
set -eu
mkdir -p {FOLDER} {CONFIG.rpartition("/")[0]}
cd {FOLDER}
openssl req -x509 -newkey rsa:2048 -nodes -days {DAYS} -subj /CN=quorate-lab -keyout node.key -out node.pem 2>/dev/null
chown rabbitmq node.key
"""


def start_anew(lab: Lab) -> None:
    """The broker of the node, by Pacemaker, with the configuration that is there now."""
    kill(lab, NODE, name="rabbitmq")
    health.wait_serving(lab)


@pytest.fixture
def encrypted(lab: Lab) -> Iterator[Lab]:
    """The lab, where one broker has a TLS listener, too."""
    lab.exec(NODE, ["sh", "-c", ISSUE], timeout=60)
    lab.put(NODE, [File(CONFIG, SETTINGS.encode())])
    try:
        start_anew(lab)
        yield lab
    finally:
        lab.exec(NODE, ["rm", "-rf", FOLDER, CONFIG])
        start_anew(lab)


def test_a_tls_listener_is_greeted_and_its_certificate_watched(encrypted: Lab) -> None:
    long_enough = {"tls_port": PORT, "certificate_days": str(DAYS // 2)}
    for depth in (0, 10, 20):
        result = act(encrypted, "rabbitmq", "monitor", depth=depth, given=long_enough)
        assert (result.rc, reason(result)) == (SUCCESS, ""), f"level {depth}"
    ending = act(encrypted, "rabbitmq", "monitor", depth=20, given={"tls_port": PORT})
    assert ending.rc == DEGRADED
    assert f"the certificate {FOLDER}/node.pem expires on " in reason(ending)
    nobody = act(encrypted, "rabbitmq", "monitor", depth=10, given={"tls_port": "5670"})
    assert (nobody.rc, reason(nobody)) == (DEGRADED, "127.0.0.1:5670: connection refused")
