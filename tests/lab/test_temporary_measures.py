"""A temporary measure ends by itself, even if the agent that took it is killed at once."""

from __future__ import annotations

import pytest

from tests.support.lab.pacemaker_shell import start_pacemaker
from tests.support.lab.sandbox import Sandbox

pytestmark = [pytest.mark.stage("agents"), pytest.mark.timeout(600)]

# Each tool kills its caller as soon as it has forged a fail count.
KILLING_TOOLS = r"""
for tool in attrd_updater cibadmin; do
    mv /usr/sbin/$tool /usr/local/bin/
    printf '%s\n' '#!/bin/sh' "/usr/local/bin/$tool"' "$@" || exit' \
        'case "$*" in *backoff*INFINITY*) kill -9 $PPID; touch /tmp/killed ;; esac' > /usr/sbin/$tool
    chmod +x /usr/sbin/$tool
done
printf '%s\n' '#!/bin/sh' 'date +%s >> /tmp/starts' '[ -e /tmp/killed ] && exec /usr/bin/uwsgi_python3 "$@"' \
    > /usr/local/bin/uwsgi-fails
chmod +x /usr/local/bin/uwsgi-fails
install -m 666 /dev/null /tmp/starts
openssl rand -base64 32 | tr +/ -_ > /etc/keystone/fernet-keys/0
install -d -o keystone /run/keystone
"""
CLUSTER = """
property stonith-enabled=false start-failure-is-fatal=false load-threshold=9000%
primitive keystone ocf:quorate:keystone params binary=/usr/local/bin/uwsgi-fails op start timeout=240s
clone keystone-clone keystone meta migration-threshold=10
"""
PORT_BLOCK = """
import logging, socket, sys, time
sys.path.insert(0, "/usr/lib/ocf/lib")
from quorate.lib.system import deadline, host, port_block
block = port_block.PortBlock(host.RealHost(), logging, "test", 9100, "127.0.0.1", lifetime=4, loopback=True)
block.apply(deadline.Deadline(time, 30))
server = socket.create_server(("127.0.0.1", 9100))
assert socket.socket().connect_ex(("127.0.0.1", 9100))
time.sleep(5)
socket.create_connection(("127.0.0.1", 9100))
assert block.remove(deadline.Deadline(time, 30))
"""


def wait_until(sandbox: Sandbox, condition: str, seconds: int) -> None:
    sandbox.sh(f"until {condition}; do [ $SECONDS -lt {seconds} ] || {{ crm_mon -1rf; exit 1; }}; sleep 1; done")


def test_retry_delay_ends_although_the_agent_is_killed(sandbox: Sandbox) -> None:
    start_pacemaker(sandbox)
    sandbox.sh(f"{KILLING_TOOLS}\necho '{CLUSTER}' | crm -F configure load update -")
    wait_until(sandbox, "crm_mon -1f | grep fail-count=1000000", 120)
    wait_until(sandbox, "[ $(wc -l < /tmp/starts) = 3 ]", 60)
    _, second, third = map(int, sandbox.sh("cat /tmp/starts").split())
    assert third - second >= 20
    wait_until(sandbox, "crm_resource --locate --quiet --resource keystone | grep -x n1", 240)
    wait_until(sandbox, "! cibadmin --query | grep backoff", 240)


def test_port_block_expires(sandbox: Sandbox) -> None:
    assert sandbox.run("python3", "-c", PORT_BLOCK) == (0, "")
    assert "quorate" not in sandbox.sh("iptables -S INPUT")
