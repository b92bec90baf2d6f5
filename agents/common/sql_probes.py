"""The sentinel's probes of a peer's SQL server. They use the account of HAProxy's check, which has no privileges."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.engine import Send
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes import mysql, mysql_client
from quorate.lib.probes.haproxy import CHECK_USER
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

FULL_SIZED_READ = f"SELECT '{'x' * 1500}' AS padding"
"""Both the statement and its result fill a whole packet, so that the probe notices an MTU problem."""


@contextmanager
def reads(host: Host, endpoint: tuple[str, int], statement: str, setup: str, deadline: Deadline) -> Iterator[Send]:
    """Log in, run *setup* unless it is empty, and yield the function that runs *statement*. See :data:`Probe`."""
    try:
        with mysql_client.session(host, endpoint, CHECK_USER, deadline) as execute:
            if setup:
                execute(setup, deadline)
            yield partial(execute, statement)
    except mysql.SqlError as error:
        if error.code in mysql.ACCOUNT_LIMITS:
            raise Unverified(error.detail) from None
        raise
