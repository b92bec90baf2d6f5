"""Find out whether this broker's mirrors lack messages that only a queue's leader has.

See https://www.rabbitmq.com/docs/3.13/ha#unsynchronised-mirrors.
"""

from __future__ import annotations

from threading import Thread

from quorate.agents.rabbitmq.checks import erl_call
from quorate.agents.rabbitmq.checks.alarms import CTL_PAUSE
from quorate.agents.rabbitmq.server import erlang
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import PROBE_PREFIX
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

# Seconds for which an answer counts, from when its question began.
MAX_AGE = 5.0
# Seconds from the start of one question to the next. An answer must arrive before the previous one is too old.
# erl_call costs milliseconds of CPU, and rabbitmqctl about a second.
ERL_CALL_INTERVAL = 1.0
CTL_INTERVAL = MAX_AGE / 2
# The results of check_mirrors.erl.
CURRENT = "mirrors_current"
BEHIND = "mirrors_behind"


class MirrorWatch:
    """Keeps asking *broker* in the background, because a mirror can fall behind at any time."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._clock = broker.host.clock
        self._query: Thread | None = None
        self._ask_at = 0.0
        self._current_until = 0.0

    def is_current(self, timeout: float) -> bool:
        """Return False if a mirror is behind, or if there is no recent answer after *timeout* seconds."""
        broker = self._broker
        if broker.params.text("mirror") == "none" or broker.data_directory().needs_rabbitmq_4():
            return True
        if not broker.params.flag("inject_code"):
            # list_queues asks each queue's leader, which may be the sick broker.
            return False
        is_asking = self._query is not None and self._query.is_alive()
        if not is_asking and self._clock.monotonic() >= self._ask_at:
            self._query = Thread(target=self._ask, name="rabbitmq mirrors", daemon=True)
            self._query.start()
            self._query.join(timeout)
        return self._clock.monotonic() < self._current_until

    def _ask(self) -> None:
        code = erlang.call("check_mirrors", f'"{PROBE_PREFIX}"')
        asked_at = self._clock.monotonic()
        answer = self._ask_with_erl_call(code)
        if answer:
            self._ask_at = asked_at + ERL_CALL_INTERVAL
        else:
            asked_at = self._clock.monotonic()
            answer = self._ask_with_ctl(code)
            self._ask_at = asked_at + CTL_INTERVAL if answer == CURRENT else self._clock.monotonic() + CTL_PAUSE
        self._current_until = asked_at + MAX_AGE if answer == CURRENT else 0.0

    def _ask_with_erl_call(self, code: str) -> str:
        """Return CURRENT or BEHIND, or "" if erl_call cannot be used or gets no answer."""
        try:
            output = erl_call.evaluate(self._broker, code, caller="quorate-mirrors")
        except OcfError:
            return ""
        answer = output.strip().removeprefix("{ok, ").removesuffix("}")
        return answer if answer in (CURRENT, BEHIND) else ""

    def _ask_with_ctl(self, code: str) -> str:
        """Return what rabbitmqctl prints, or "" if it fails or its answer would be too old."""
        try:
            return self._broker.control(Deadline(self._clock, MAX_AGE)).text("eval", code).strip()
        except OcfError:
            return ""
