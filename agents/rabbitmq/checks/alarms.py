"""Find out whether this broker has an alarm, or is near one. See https://www.rabbitmq.com/docs/alarms.

An alarm blocks the publishers on all brokers, and ``connection.blocked`` does not say whose it is.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from threading import Thread

from quorate.agents.rabbitmq.checks import erl_call
from quorate.agents.rabbitmq.server import erlang
from quorate.agents.rabbitmq.server.broker import ENV_TIMEOUT, Broker
from quorate.agents.rabbitmq.server.layout import configured_settings
from quorate.lib.ocf.symptoms import Cause, Symptom
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

Symptoms = tuple[Symptom, ...]

# Seconds. erl_call costs milliseconds of CPU, and rabbitmqctl about a second.
ERL_CALL_PAUSE = 0.4
CTL_TIMEOUT = 15.0
CTL_PAUSE = 5.0
# Seconds for which an answer is used if no newer one arrives.
MAX_AGE = 12.0
# Only an alarm has the severity 1.
MAX_NEARNESS = 0.99
MEGABYTE = 10**6
DEFAULT_DISK_LIMIT = 50 * MEGABYTE


class AlarmWatch:
    """Asks *broker* for its alarms in the background, because that can take longer than an examination."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._clock = broker.host.clock
        self._query: Thread | None = None
        self._ask_at = 0.0
        self._answer: Symptoms | None = None
        self._expires = 0.0

    def symptoms(self, timeout: float) -> Symptoms | None:
        """Return a symptom for the memory and one for the disk, or None if they are unknown after *timeout* seconds."""
        is_asking = self._query is not None and self._query.is_alive()
        if not is_asking and self._clock.monotonic() >= self._ask_at:
            self._query = Thread(target=self._ask, name="rabbitmq alarms", daemon=True)
            self._query.start()
            self._query.join(timeout)
        return self._answer if self._clock.monotonic() < self._expires else None

    def _ask(self) -> None:
        pause = CTL_PAUSE
        try:
            answer = _ask_with_erl_call(self._broker)
            if answer:
                pause = ERL_CALL_PAUSE
            else:
                answer = _ask_with_ctl(self._broker)
            self._answer = answer
            self._expires = self._clock.monotonic() + MAX_AGE
        except OcfError:
            self._answer = None
        finally:
            self._ask_at = self._clock.monotonic() + pause


def _ask_with_erl_call(broker: Broker) -> Symptoms | None:
    """Return the symptoms, or None if erl_call cannot be used or gets no answer."""
    output = erl_call.evaluate(broker, erlang.call("read_alarms"), caller="quorate-alarms")
    symptoms = []
    for resource, describe in (("memory", memory_symptom), ("disk", disk_symptom)):
        match = re.search(resource + r', (true|false), "(\d{1,30})", "(\d{1,30})"', output)
        if not match:
            return None
        symptoms.append(describe(int(match[2]), int(match[3]), has_alarm=match[1] == "true"))
    return tuple(symptoms)


def _ask_with_ctl(broker: Broker) -> Symptoms:
    status = broker.control(Deadline(broker.host.clock, CTL_TIMEOUT)).mapping("status")
    alarms = status.get("alarms")
    memory = status.get("memory")
    if not isinstance(alarms, list) or not isinstance(memory, dict) or not isinstance(memory.get("total"), dict):
        raise OcfError(ERR_GENERIC, "rabbitmqctl status does not show the alarms and the memory")
    own = [each.get("resource") for each in alarms if isinstance(each, dict) and each.get("node") == broker.name()]
    used = _bytes(memory["total"], str(memory.get("strategy"))) or _bytes(memory["total"], "erlang")
    return (
        memory_symptom(used, _bytes(status, "vm_memory_high_watermark_limit"), has_alarm="memory" in own),
        disk_symptom(_bytes(status, "disk_free"), _bytes(status, "disk_free_limit"), has_alarm="disk" in own),
    )


def _bytes(values: Mapping[str, object], name: str) -> int:
    value = values.get(name)
    return value if isinstance(value, int) else 0


def memory_symptom(used: int, watermark: int, *, has_alarm: bool) -> Symptom:
    """Without an alarm, the severity exceeds 0.25 above half of the watermark. Sizes are bytes, or 0 if unknown."""
    measured = f"uses {used // MEGABYTE} MB of memory, and its watermark is {watermark // MEGABYTE} MB"
    if has_alarm:
        return Symptom(Cause.MEMORY_ALARM, f"The broker has a memory alarm: it {measured}")
    nearness = (used / watermark) ** 2 if watermark else 0.0
    return Symptom(Cause.MEMORY_ALARM, f"The broker {measured}", min(nearness, MAX_NEARNESS))


def disk_symptom(free: int, limit: int, *, has_alarm: bool) -> Symptom:
    """Without an alarm, the severity exceeds 0.25 below twice the limit. Sizes are bytes, or 0 if unknown."""
    measured = f"has {free // MEGABYTE} MB of free disk space, and its limit is {limit // MEGABYTE} MB"
    if has_alarm:
        return Symptom(Cause.DISK_ALARM, f"The broker has a disk alarm: it {measured}")
    nearness = (limit / free) ** 2 if free else 0.0
    return Symptom(Cause.DISK_ALARM, f"The broker {measured}", min(nearness, MAX_NEARNESS))


def expected_disk_alarm(broker: Broker) -> str:
    """Return why the stopped *broker* would raise a disk alarm, or "" if it would not, or if that is unknown."""
    files = broker.host.files
    try:
        limit = disk_free_limit(broker)
        directory = broker.env().directory
        free = files.free(directory)
    except (OSError, OcfError, ValueError):
        return ""
    if free >= limit:
        return ""
    return f"Only {free // MEGABYTE} MB are free in {directory}, and disk_free_limit is {limit // MEGABYTE} MB"


def disk_free_limit(broker: Broker) -> int:
    """Return the configured free bytes below which *broker* raises an alarm. Raises OSError, OcfError or ValueError."""
    settings = configured_settings(broker.host, broker.params, broker.deadline().at_most(ENV_TIMEOUT))
    if absolute := settings.get("disk_free_limit.absolute"):
        return parse_size(absolute)
    if relative := settings.get("disk_free_limit.relative"):
        if override := settings.get("total_memory_available_override_value"):
            return int(float(relative) * parse_size(override))
        total = re.search(rb"MemTotal: *(\d+) kB", broker.host.files.read("/proc/meminfo"))
        return int(float(relative) * int(total[1]) * 1024) if total else 0
    return DEFAULT_DISK_LIMIT


def parse_size(text: str) -> int:
    """Return the bytes of a size in ``rabbitmq.conf``, where MB is decimal, and M and MiB are binary.

    Raises ValueError.
    """
    match = re.fullmatch(r"(\d+)(?:([KMGTP])(B|IB|I)?)?", text.strip("'\"").upper())
    if not match:
        raise ValueError(text)
    base = 1000 if match[3] == "B" else 1024
    exponent = "KMGTP".index(match[2]) + 1 if match[2] else 0
    return int(match[1]) * int(base**exponent)
