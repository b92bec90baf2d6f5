"""Each kind of composed fault shows in a node, and is gone after its end, after Ctrl-C and after SIGKILL.

This uses the running lab, which must have lab/topologies/vip.yaml. The cluster is in maintenance mode meanwhile.
The probes do not use the guards' own checks.
"""

from __future__ import annotations

import random
import signal
import subprocess
import sys

import pytest

from quorate.lab.docker import engine
from quorate.lab.docker.lab import open_lab
from quorate.lab.faults.operations import Maintenance
from tests.support.lab.environment import NAME
from tests.support.lab.recovery import wait_until

pytestmark = pytest.mark.stage("address")

NODE = "n3"
REQUESTER = """
import random, sys, time
from quorate.lab.docker import engine
from quorate.lab.docker.lab import open_lab
from quorate.lab.faults.composed.names import parse
with parse(sys.argv[2]).inject(open_lab(sys.argv[1], engine.connect()), random.Random(0)):
    print("held", flush=True)
    time.sleep(300)
"""
ASK_CACHE = "echo version | timeout 0.5 socat - TCP:172.30.77.13:11211 | grep -q VERSION"
PING_RING = "ping -c 1 -W 0.5 172.28.77.13"
PROBES = {
    "stop-cache": ("n1", ASK_CACHE),
    "stop-cache-20s-every-21s": ("n1", ASK_CACHE),
    "limit-dashboard-files": (NODE, "grep -Eq 'open files +[0-9]{4}' /proc/$(pgrep -o apache2)/limits"),
    "drop-service-tcp11211-out": ("n1", ASK_CACHE),
    "stop-ring-link": ("n1", PING_RING),
    "remove-ring-link": ("n1", PING_RING),
    "drop-ring-link-in": ("n1", PING_RING),
    "drop-large-packets": ("n1", "ping -c 1 -W 0.5 -s 1420 172.30.77.13"),
    "limit-ports": (NODE, "python3 -ISc 'import socket; socket.socket().bind((\"\", 0))'"),
    "stop-broker-disk": (NODE, "touch /var/lib/rabbitmq >/dev/null 2>&1 & sleep 0.3; ! pgrep -x touch"),
}
"""A node, and a command there that succeeds only without the fault."""


@pytest.fixture(scope="module")
def lab():
    opened = open_lab(NAME, engine.connect())
    assert opened.layout.further_networks, "run: quorate lab up --topology lab/topologies/vip.yaml"
    opened.wait_healthy(400)
    with Maintenance().inject(opened, random.Random(0)):
        yield opened
    opened.cleanup()


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGKILL], ids=lambda ending: ending.name)
@pytest.mark.parametrize("effect", PROBES)
def test_a_fault_shows_and_ends_with_its_requester(lab, effect, ending):
    node, probe = PROBES[effect]

    def works():
        return lab.exec(node, ["sh", "-c", probe], check=False, timeout=10).rc == 0

    wait_until("the probe works", works, 20)
    argv = [sys.executable, "-c", REQUESTER, lab.name, f"{effect}-on-3"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as requester:
        try:
            assert requester.stdout.readline() == "held\n"
            wait_until("the fault shows", lambda: not works(), 3)
        finally:
            requester.send_signal(ending)
    wait_until("the fault is gone", works, 10)
