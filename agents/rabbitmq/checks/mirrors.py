"""Find out whether this broker's mirrors lack messages that only a queue's leader has.

See https://www.rabbitmq.com/docs/3.13/ha#unsynchronised-mirrors.
"""

from __future__ import annotations

from threading import Thread

from quorate.agents.rabbitmq.checks import erl_call
from quorate.agents.rabbitmq.checks.alarms import CTL_PAUSE, CTL_TIMEOUT
from quorate.agents.rabbitmq.server import erlang
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import PROBE_PREFIX
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import Process, age

# Seconds between two questions.
ERL_CALL_PAUSE = 2.0
# Seconds after its start from which a broker that cannot be asked counts as synchronised.
ASSUMED_SYNC_TIME = 600.0
# The results of check_mirrors.erl.
CURRENT = "mirrors_current"
BEHIND = "mirrors_behind"


class MirrorWatch:
    """Asks *broker* in the background until its mirrors are current. Replace it if the broker may have restarted."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._clock = broker.host.clock
        self._query: Thread | None = None
        self._ask_at = 0.0
        self._is_current = False

    def is_current(self, process: Process | None, timeout: float) -> bool:
        """Return False if a mirror in *process* is behind, or if that is unknown after *timeout* seconds."""
        broker = self._broker
        if self._is_current or broker.params.text("mirror") == "none" or broker.data_directory().needs_rabbitmq_4():
            return True
        if not broker.params.flag("inject_code"):
            return process is not None and age(broker.host, process) >= ASSUMED_SYNC_TIME
        is_asking = self._query is not None and self._query.is_alive()
        if not is_asking and self._clock.monotonic() >= self._ask_at:
            self._query = Thread(target=self._ask, name="rabbitmq mirrors", daemon=True)
            self._query.start()
            self._query.join(timeout)
        return self._is_current

    def _ask(self) -> None:
        code = erlang.call("check_mirrors", f'"{PROBE_PREFIX}"')
        pause = CTL_PAUSE
        try:
            output = erl_call.evaluate(self._broker, code, caller="quorate-mirrors")
            answer = output.strip().removeprefix("{ok, ").removesuffix("}")
            if answer in (CURRENT, BEHIND):
                pause = ERL_CALL_PAUSE
            else:
                answer = self._broker.control(Deadline(self._clock, CTL_TIMEOUT)).text("eval", code).strip()
            self._is_current = answer == CURRENT
        except OcfError:
            self._is_current = False
        finally:
            self._ask_at = self._clock.monotonic() + pause
