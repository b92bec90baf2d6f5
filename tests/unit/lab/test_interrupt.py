"""Signals end a run but never interrupt the healing of a fault."""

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


def send_signal(number: signal.Signals = signal.SIGINT) -> None:
    os.kill(os.getpid(), number)


@pytest.fixture(autouse=True)
def _terminal() -> Iterator[None]:
    """Reset SIGHUP to its default, in case the tests run under `nohup`."""
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    yield
    signal.signal(signal.SIGHUP, before)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_signal_interrupts_immediately(number: signal.Signals) -> None:
    with interrupts(), pytest.raises(Interrupted, match=number.name):
        send_signal(number)


def test_sighup_is_ignored_under_nohup() -> None:
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with terminable(), interrupts() as caught:
        send_signal(signal.SIGHUP)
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
        with caught.deferred():
            print("healing", flush=True)
            open(sys.argv[1], "w").write("healed")
"""


def test_a_closed_terminal_does_not_stop_the_healing(tmp_path: Path) -> None:
    """A failed write to the closed terminal must not abort the healing."""
    healed = tmp_path / "healed"
    master, slave = pty.openpty()
    with subprocess.Popen(
        [sys.executable, "-c", HEALER, str(healed)], stdin=slave, stdout=slave, stderr=slave, start_new_session=True
    ) as child:
        os.close(slave)
        # Read up to the newline. The terminal delivers it separately, and closing earlier fails the child's print.
        output = b""
        while b"\n" not in output:
            output += os.read(master, 100)
        os.close(master)
        child.send_signal(signal.SIGHUP)  # as the kernel does when a controlling terminal closes
        assert child.wait(120) == 0
    assert healed.read_text() == "healed"


def test_deferred_signal_is_raised_afterwards() -> None:
    healed = False
    with interrupts() as caught:
        with caught.deferred():
            send_signal()
            with caught.deferred():
                send_signal(signal.SIGTERM)
            healed = True
        with pytest.raises(Interrupted, match="SIGINT"):
            caught.check()
        caught.check()
    assert healed


def test_second_signal_is_ignored() -> None:
    with interrupts() as caught:
        with pytest.raises(Interrupted):
            send_signal()
        send_signal()
        caught.check()


def test_handlers_are_restored() -> None:
    before = signal.getsignal(signal.SIGINT)
    with interrupts():
        assert signal.getsignal(signal.SIGINT) != before
    assert signal.getsignal(signal.SIGINT) == before


def test_interrupts_has_no_effect_outside_the_main_thread() -> None:
    calls = []

    def run() -> None:
        with interrupts() as caught:
            caught.check()
            calls.append("ran")

    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    assert calls == ["ran"]


def test_sigterm_between_runs_raises_keyboard_interrupt() -> None:
    before = signal.getsignal(signal.SIGTERM)
    with terminable():
        with interrupts(), pytest.raises(Interrupted):
            send_signal(signal.SIGTERM)
        with pytest.raises(KeyboardInterrupt):
            send_signal(signal.SIGTERM)
    assert signal.getsignal(signal.SIGTERM) == before
