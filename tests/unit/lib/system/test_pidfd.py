"""Signals through a process's descriptor, with real processes."""

import os
import signal
import subprocess

import pytest

from quorate.lib.system import pidfd


def test_a_signal_reaches_the_process_only_while_it_exists():
    with subprocess.Popen(["/bin/sleep", "60"]) as process:
        descriptor = pidfd.open_process(process.pid)
        pidfd.send_signal(descriptor, signal.SIGTERM)
    assert process.returncode == -signal.SIGTERM
    with pytest.raises(ProcessLookupError):
        pidfd.send_signal(descriptor, signal.SIGCONT)
    os.close(descriptor)
    with pytest.raises(ProcessLookupError):
        pidfd.open_process(process.pid)
