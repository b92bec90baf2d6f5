"""Effects inside one service, whose processes keep running and answering.

A restart of the service ends each of these effects.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from quorate.lab.cluster import database
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.composed.effect import Effect, EffectAction, Hit
from quorate.lab.faults.incidents import command_for
from quorate.lab.healing import healed_by
from quorate.lib.errors import Failed

_COMMAND_TIMEOUT = 60.0


@contextmanager
def _undone_by(hit: Hit, script: str) -> Iterator[None]:
    """Run the idempotent shell *script* on the node after the block.

    On a real cluster, the script also runs if this program is killed.
    """
    undo = partial(hit.cluster.exec, hit.node, ["sh", "-ec", script], timeout=_COMMAND_TIMEOUT)
    retried = partial(helpers.retry_while_powered, hit.cluster, hit.node, undo, _COMMAND_TIMEOUT)
    with hit.cluster.undo_timer((hit.node,), script), healed_by(retried):
        yield


@contextmanager
def _lock_tables(hit: Hit) -> Iterator[None]:
    """Lock the tables to which the SQL clients write, as a dump does. The member then cannot apply their writes."""
    cluster, node = hit.cluster, hit.node
    query = "SELECT table_schema FROM information_schema.tables WHERE table_name = 'numbers';"
    schemas = cluster.exec(node, database.CLIENT, stdin=query, timeout=_COMMAND_TIMEOUT).out.split()
    tables = [f"{name}.numbers" for name in schemas if re.fullmatch(rf"{cluster.prefix}chaos_\w+", name)]
    if not tables:
        raise NotInjected(f"node {node}: no SQL workload has created its table")
    lock = command_for("hold_lock.sh", f"LOCK TABLES {', '.join(f'{table} READ' for table in tables)}")
    with _undone_by(hit, "rm -f /run/chaos.lock /run/chaos.backup"):
        try:
            cluster.exec(node, ["sh", "-ec", lock], timeout=_COMMAND_TIMEOUT)
        except Failed as failure:
            raise NotInjected(f"cannot lock {tables[0]}: {failure}") from failure
        yield


def _missing_database_reason(cluster: ClusterUnderTest) -> str:
    return "" if cluster.on_ndb else helpers.missing_service_reason(cluster, "galera")


def _evaluate(hit: Hit, expression: str) -> str:
    return hit.cluster.exec(hit.node, ["rabbitmqctl", "eval", expression], timeout=_COMMAND_TIMEOUT).out.strip()


def _broker_pid(hit: Hit) -> str:
    pid = _evaluate(hit, "list_to_integer(os:getpid()).")
    if not pid.isdecimal():
        raise NotInjected(f"node {hit.node}: the broker did not report its pid")
    return pid


@dataclass(frozen=True)
class _Threshold:
    """The Erlang functions that *read* and *write* the threshold of an alarm, and a value that raises the alarm."""

    read: str
    write: str
    alarming: str


_THRESHOLDS = {
    "disk": _Threshold(
        read="rabbit_disk_monitor:get_disk_free_limit",
        write="rabbit_disk_monitor:set_disk_free_limit",
        alarming=str(1 << 60),
    ),
    "memory": _Threshold(
        read="vm_memory_monitor:get_vm_memory_high_watermark",
        write="vm_memory_monitor:set_vm_memory_high_watermark",
        alarming="{absolute,1}",
    ),
}
_THRESHOLD_VALUE = re.compile(r'[\d.]+|\{absolute,(\d+|"\w+")\}')


@contextmanager
def _raise_alarm(resource: str, hit: Hit) -> Iterator[None]:
    """Raise an alarm by changing its threshold. See https://www.rabbitmq.com/docs/alarms."""
    threshold = _THRESHOLDS[resource]
    before = _evaluate(hit, f"{threshold.read}().")
    if not _THRESHOLD_VALUE.fullmatch(before):
        raise NotInjected(f"node {hit.node}: the broker's threshold {before[:80]!r} could not be restored")
    # A broker that has been stopped meanwhile reads its threshold from its configuration again.
    restore = shlex.join(["rabbitmqctl", "eval", f"{threshold.write}({before})."])
    restore += f" || [ ! -e /proc/{_broker_pid(hit)} ]"
    is_raised = f"lists:keymember({{resource_limit, {resource}, node()}}, 1, rabbit_alarm:get_alarms())."
    # One command raises and confirms the alarm, because the broker may be stopped before a second command has run.
    raise_alarm = f"{threshold.write}({threshold.alarming}), timer:sleep(200), {is_raised}"
    with _undone_by(hit, restore):
        helpers.wait_until(f"the alarm on {hit.node}", lambda: _evaluate(hit, raise_alarm) == "true", _COMMAND_TIMEOUT)
        yield


@contextmanager
def _forget_bindings(hit: Hit) -> Iterator[None]:
    """Empty the broker's own copy of Mnesia's table. Only a restart copies the table from a peer again."""
    table = "rabbit_topic_trie_binding"
    with _undone_by(hit, "pkill -KILL -x --pidfile /run/chaos.broker beam.smp || true"):
        hit.cluster.exec(hit.node, ["tee", "/run/chaos.broker"], stdin=_broker_pid(hit))
        removed = _evaluate(hit, f"Size = ets:info({table}, size), ets:delete_all_objects({table}), Size.")
        if removed == "0":
            raise NotInjected(f"node {hit.node}: the broker had no topic bindings")
        yield


_missing_broker_reason = partial(helpers.missing_service_reason, name="rabbitmq")
INTERNALS = (
    Effect(
        name=f"{EffectAction.STOP}-applier",
        clause="a session locks a table that the clients write to",
        occupies=frozenset({"database"}),
        hold=_lock_tables,
        unavailable_reason=_missing_database_reason,
        can_pulse=False,
        runs_commands=True,
        needs_machines=False,
    ),
    *(
        Effect(
            name=f"{EffectAction.LIMIT}-{resource}-threshold",
            clause=f"the broker has a {resource} alarm",
            occupies=frozenset({"broker"}),
            hold=partial(_raise_alarm, resource),
            unavailable_reason=_missing_broker_reason,
            can_pulse=False,
            runs_commands=True,
            needs_machines=False,
        )
        for resource in _THRESHOLDS
    ),
    Effect(
        name=f"{EffectAction.REMOVE}-bindings",
        clause="the broker loses its topic bindings",
        occupies=frozenset({"broker"}),
        hold=_forget_bindings,
        unavailable_reason=_missing_broker_reason,
        can_pulse=False,
        runs_commands=True,
    ),
)
