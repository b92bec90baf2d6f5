"""Routine work that can look like a fault. Each job runs in the background, and the healing waits for its end."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from quorate.agents.common.sql_readiness import TABLE as READINESS_TABLE
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.composed.effect import Effect, EffectAction, Hit
from quorate.lab.faults.incidents import command_for
from quorate.lab.healing import retry
from quorate.lib.errors import Failed

_JOB_TIMEOUT = 180.0
_DELETED_ROWS = 250_000
_ALTERED_ROWS = 500
_SLOW_COMMIT_SECONDS = 2


@contextmanager
def _in_background(script: str, hit: Hit) -> Iterator[None]:
    """Run the shell *script* on the node. Retry if the script fails at once, because the node may be paused."""
    job = partial(hit.cluster.exec, hit.node, ["sh", "-ec", script, "sh", hit.node], timeout=_JOB_TIMEOUT)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(retry, job)
        yield
    try:
        running.result()
    except Failed as failure:
        raise NotInjected(f"the job did not finish: {failure}") from failure


def _job(name: str, clause: str, script: str, service: str = "galera") -> Effect:
    """Return the effect that runs *script*. The script gets the name of its node as its argument."""
    return Effect(
        name=f"{EffectAction.RUN}-{name}",
        clause=clause,
        occupies=frozenset({"database" if service == "galera" else "broker"}),
        hold=partial(_in_background, script),
        unavailable_reason=partial(helpers.missing_service_reason, name=service),
        can_pulse=False,
    )


def _fill_tokens(cluster: ClusterUnderTest) -> None:
    script = command_for("fill_tokens.sh", str(_DELETED_ROWS))
    cluster.exec(cluster.writer(), ["sh", "-ec", script], timeout=_JOB_TIMEOUT)


def _rejoin(title: str, service: str) -> Effect:
    restart = f'crm_resource --restart --resource {service}-clone --node "$1"'
    job = _job(f"{title}-rejoin", f"the {title} is restarted, and rejoins its cluster", restart, service)
    return replace(job, restarts=(service,))


ROUTINE = (
    replace(
        _job(
            "delete",
            f"one transaction deletes {_DELETED_ROWS:,} rows",
            "mariadb -e 'DELETE FROM chaos_tokens.tokens WHERE expires < NOW(); DROP DATABASE chaos_tokens'",
        ),
        prepare=_fill_tokens,
    ),
    _job(
        "alter",
        "an ALTER TABLE copies its table",
        f"{command_for('copy_table.sh', str(_ALTERED_ROWS))}; mariadb -e 'DROP DATABASE chaos_alter'",
    ),
    _job(
        "backup",
        "mariabackup makes a backup",
        "mariabackup --backup --galera-info --user=root --stream=xbstream --target-dir=/tmp >/dev/null",
    ),
    _job(
        "slow-check",
        f"one test write of the sentinel takes {_SLOW_COMMIT_SECONDS} s",
        f"mariadb -e \"BEGIN; SELECT 1 FROM {READINESS_TABLE} WHERE node = '$1' FOR UPDATE;"
        f' DO SLEEP({_SLOW_COMMIT_SECONDS}); ROLLBACK" | grep -q 1',
    ),
    _rejoin("database", "galera"),
    _rejoin("broker", "rabbitmq"),
)
