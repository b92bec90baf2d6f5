"""An action ends before Pacemaker's timer, which has been running since the process was created."""

import os
import subprocess
import sys
import time

import pytest

from quorate.lib.system.deadline import Deadline
from tests.support.fake_host import FakeClock

# A monitor that prints the monotonic time until which it would wait for a service.
AGENT = """
import sys, time
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import Action
from quorate.lib.ocf.dispatch import run

class Waiting(Agent):
    name = "waiting"
    actions = (Action("monitor", 20),)

    def monitor(self, depth):
        print(time.monotonic() + self.deadline.remaining())
        return 0

sys.exit(run(Waiting, ["monitor"], "1"))
"""
TIMEOUT = 20
SLOW_START = 2


def seconds_until_the_deadline(**meta: str) -> float:
    """Return when the deadline passes after the creation of a process that needs SLOW_START seconds to run Python."""
    environment = {**os.environ, **{f"OCF_RESKEY_CRM_meta_{name}": value for name, value in meta.items()}}
    argv = ["sh", "-c", f'sleep {SLOW_START}; exec "$@"', "launcher", sys.executable, "-c", AGENT]
    with subprocess.Popen(argv, env=environment, stdout=subprocess.PIPE) as agent:
        created = time.monotonic()
        return float(agent.communicate()[0]) - created


def test_a_slow_start_counts_towards_pacemakers_timeout() -> None:
    assert TIMEOUT - SLOW_START - 1 < seconds_until_the_deadline(timeout=f"{TIMEOUT}000", on_node="n1") < TIMEOUT


def test_a_call_by_hand_gets_the_whole_timeout() -> None:
    assert seconds_until_the_deadline(timeout=f"{TIMEOUT}000") > TIMEOUT


def test_a_wrong_age_leaves_half_of_the_time_and_does_not_change_the_length() -> None:
    """A monitor tolerates an overloaded service only if its deadline is as long as check_timeout."""
    usual, late = (Deadline.of_action(FakeClock(), TIMEOUT, spent) for spent in (0, 10**6))
    assert late.length == usual.length
    assert late.remaining() == pytest.approx(usual.remaining() / 2)
