"""Find out whether a stopped broker would raise a disk alarm. See https://www.rabbitmq.com/docs/disk-alarms."""

from __future__ import annotations

import re

from quorate.agents.rabbitmq.server.broker import ENV_TIMEOUT, Broker
from quorate.agents.rabbitmq.server.layout import configured_settings
from quorate.lib.rc import OcfError

MEGABYTE = 10**6
DEFAULT_DISK_LIMIT = 50 * MEGABYTE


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
