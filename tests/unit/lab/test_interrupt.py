"""Ctrl-C ends a run, and never its healing."""

from __future__ import annotations

import os
import pty
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.lab.interrupt import Interrupted, interrupts, terminable


def strike(number: signal.Signals = signal.SIGINT) -> None:
    os.kill(os.getpid(), number)


@pytest.fixture(autouse=True)
def _terminal() -> Iterator[None]:
    """These tests may be run with `nohup`."""
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    yield
    signal.signal(signal.SIGHUP, before)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_it_interrupts_at_once(number: signal.Signals) -> None:
    with interrupts(), pytest.raises(Interrupted, match=number.name):
        strike(number)


def test_who_said_nohup_wants_the_run_to_go_on() -> None:
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with terminable(), interrupts() as caught:
        strike(signal.SIGHUP)
        caught.check()
    assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN


HEALER = """
import signal, sys, time
from quorate.lab.interrupt import Interrupted, interrupts
with interrupts() as caught:
    try:
        print("broken", flush=True)
        for _ in range(600):  # a signal that comes just before a sleep is handled at its end
            time.sleep(0.1)
    except Interrupted:
        with caught.held():
            print("healing", flush=True)
            open(sys.argv[1], "w").write("healed")
"""


def test_a_closed_terminal_does_not_stop_the_healing(tmp_path: Path) -> None:
    """Writing to a terminal that is gone is an error, which must not come in between."""
    healed = tmp_path / "healed"
    master, slave = pty.openpty()
    with subprocess.Popen(
        [sys.executable, "-c", HEALER, str(healed)], stdin=slave, stdout=slave, stderr=slave, start_new_session=True
    ) as child:
        os.close(slave)
        # To the line's end: a terminal passes that on separately, and to close it in between fails the child's print.
        said = b""
        while b"\n" not in said:
            said += os.read(master, 100)
        os.close(master)
        child.send_signal(signal.SIGHUP)  # which the kernel sends to whoever the terminal controls
        assert child.wait(20) == 0
    assert healed.read_text() == "healed"


def test_what_is_held_is_raised_afterwards() -> None:
    healed = False
    with interrupts() as caught:
        with caught.deferred():
            strike()
            with caught.deferred():
                strike(signal.SIGTERM)
            healed = True
        with pytest.raises(Interrupted, match="SIGINT"):
            caught.check()
        caught.check()
    assert healed


def test_the_second_one_does_not_disturb_the_report() -> None:
    with interrupts() as caught:
        with pytest.raises(Interrupted):
            strike()
        strike()
        caught.check()


def test_handlers_are_put_back() -> None:
    before = signal.getsignal(signal.SIGINT)
    with interrupts():
        assert signal.getsignal(signal.SIGINT) != before
    assert signal.getsignal(signal.SIGINT) == before


def test_a_thread_that_cannot_have_signals_runs_without() -> None:
    seen = []

    def run() -> None:
        with interrupts() as caught:
            caught.check()
            seen.append("ran")

    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    assert seen == ["ran"]


def test_an_end_that_is_asked_for_between_two_runs_can_be_reported_like_ctrl_c() -> None:
    before = signal.getsignal(signal.SIGTERM)
    with terminable():
        with interrupts(), pytest.raises(Interrupted):
            strike(signal.SIGTERM)
        with pytest.raises(KeyboardInterrupt):
            strike(signal.SIGTERM)
    assert signal.getsignal(signal.SIGTERM) == before
