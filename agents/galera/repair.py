"""Replace a damaged datadir by SST. See :mod:`quorate.agents.common.repair` for the rules.

A primary component has every transaction that any of its former members committed, unless it was bootstrapped without
that member. The timeline records such a bootstrap, and then only the operator may discard the data.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from quorate.agents.common import repair
from quorate.agents.common.recovery import COMMAND, Condition, DataState
from quorate.agents.galera.state import NO_UUID, RUN
from quorate.lib.rc import ERR_GENERIC, OcfError

if TYPE_CHECKING:
    from quorate.agents.galera.datadir import Datadir
    from quorate.agents.galera.state import GaleraStore
    from quorate.lib.ocf.agent import Context
    from quorate.lib.ocf.params import Params

# The server could not open its storage engines, grant tables or transaction log, or InnoDB crashed on a corrupt page.
DAMAGE = re.compile(
    r"Plugin '(?:InnoDB|Aria)' registration as a STORAGE ENGINE failed|Can't open and lock privilege tables"
    r"|Can't init tc log|Crash recovery failed|InnoDB: Assertion failure|\[FATAL\] InnoDB"
)
# Moving to another file system copies the data, which must not delay the start for long.
MAX_COPY_BYTES = 1 << 30
MOVE_TIMEOUT = 60.0
# Entries that belong to the file system, the operator or the agent.
KEPT = ("lost+found", ".*", "*.pem", "quorate.timeline", "grastate.dat")


def discard_if_damaged(context: Context, params: Params, store: GaleraStore, datadir: Datadir, log: list[str]) -> bool:
    """If the stopped server's *log* shows damage and the repair is safe, prepare an SST and return true.

    Raises OcfError if only the operator may discard it, ``repair_limit`` is reached, or the files cannot be moved.
    """
    damage = repair.find_damage(log, DAMAGE)
    if not damage or datadir.disk_full:
        return False
    grastate = datadir.grastate()
    cluster = grastate.uuid if grastate and grastate.uuid != NO_UUID else datadir.last_cluster()
    states, recovery = store.node_states(), store.recovery()
    running = [name for name, state in states.items() if name != store.node() and state.phase == RUN]
    if not repair.is_majority(len(running), len(store.peers())) or {states[name].uuid for name in running} != {cluster}:
        return False
    if not DataState(Condition.UNREADABLE).can_follow(recovery.timeline(), recovery.timeline_of(running)):
        command = f"{COMMAND} {context.instance} --discard {store.node()}"
        raise OcfError(ERR_GENERIC, f"Damaged data that may have diverged. Run: {command}; {damage}")
    target = repair.next_copy(context.host, f"{datadir.path}.damaged-", params.number("repair_limit"), damage)
    # The directory counts this attempt, even if it stays empty.
    context.host.files.make_dir(target, 0o700, params.text("user"))
    datadir.discard(cluster)
    moved = _move_aside(context, params.text("user"), datadir.path, target)
    fate = f"moved it to {target}" if moved else f"it is too large to keep in {target}"
    context.log.warning(f"start: requesting an SST, because the data is damaged ({damage}); {fate}")
    return True


def _move_aside(context: Context, user: str, path: str, target: str) -> bool:
    """Move the content of *path*, which may be a mount point, to *target*. Return false if there is no room or time."""
    host = context.host
    size = repair.disk_usage(host, path, user)
    same_device = host.file_id(path).rpartition(":")[0] == host.file_id(target).rpartition(":")[0]
    if size is None or 2 * size > host.files.free(target) or (size > MAX_COPY_BYTES and not same_device):
        return False
    exclusions = [word for pattern in KEPT for word in ("!", "-name", pattern)]
    argv = ["find", f"{path}/", "-mindepth", "1", "-maxdepth", "1", *exclusions, "-exec", "mv", "-t", target, "{}", "+"]
    result = host.run(argv, timeout=MOVE_TIMEOUT, user=user, env=repair.TOOL_ENVIRONMENT)
    if result.rc:
        raise OcfError(ERR_GENERIC, f"Cannot move the damaged data to {target}: {result.last_line()}")
    return True
