"""The wait of a data node for a CPU, with real processes."""

from __future__ import annotations

import signal
import subprocess
import time
from pathlib import Path

import pytest

from quorate.agents.ndb.engine import await_cpu_time
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline
from tests.support.waiting import until


@pytest.mark.parametrize("script", ["exec sleep 60", "while :; do :; done"], ids=["idle", "busy"])
def test_only_a_process_that_gets_no_cpu_time_is_late(script: str) -> None:
    with subprocess.Popen(["sh", "-c", script]) as process:
        try:
            await_cpu_time([process.pid], Deadline(time, 20))
            process.send_signal(signal.SIGSTOP)
            until(lambda: ") T " in Path(f"/proc/{process.pid}/stat").read_text(), 20)
            with pytest.raises(HealthCheckError, match="no CPU time"):
                await_cpu_time([process.pid], Deadline(time, 0.1))
        finally:
            process.kill()
