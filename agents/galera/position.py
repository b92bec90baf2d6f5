"""Determine the position (cluster UUID and seqno) of a stopped server's datadir."""

from __future__ import annotations

from collections.abc import Callable
from signal import SIGKILL

from quorate.agents.galera.client import DISABLED
from quorate.agents.galera.datadir import Datadir, parse_position
from quorate.agents.galera.state import (
    INCOMPLETE_SST,
    INTERRUPTED_DDL,
    NO_UUID,
    NORMAL,
    RECOVERED,
    SAFE_TO_BOOTSTRAP,
    STANDALONE,
    UNKNOWN,
    WAIT,
    NodeState,
)
from quorate.lib.ocf.log import Log
from quorate.lib.ocf.log_excerpt import first_error
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.host import TIMED_OUT, Result

# Exit codes that say nothing about the data: timed out, killed (e.g. out of memory), or not executable.
INTERRUPTED_EXIT_CODES = (TIMED_OUT, -SIGKILL, 126, 127)


class UnreadableData(OcfError):
    """The datadir has no position that can be read. The cause may be damage, or a mistake in the configuration."""

    def __init__(self, reason: str) -> None:
        super().__init__(ERR_GENERIC, reason)


def read_position(datadir: Datadir, wsrep_recover: Callable[[], Result], log: Log) -> NodeState:
    """Return the WAIT state for *datadir*. Call *wsrep_recover* unless ``grastate.dat`` records a clean shutdown.

    Raises:
        UnreadableData: There is data without a position, and no unfinished join explains that.
        OcfError: The recovery was interrupted. The data may still be intact, and the newest.
    """
    grastate = datadir.grastate()
    # Galera removes the UUID from the file during DDL and during an SST.
    intact = grastate is not None and grastate.uuid != NO_UUID
    if grastate and not intact and datadir.joining:
        return _after_failed_join(datadir, wsrep_recover)
    cluster = grastate.uuid if grastate and intact else datadir.last_cluster()
    try:
        if grastate and grastate.seqno >= 0:
            uuid = grastate.uuid
            seqno = grastate.seqno
        else:
            uuid, seqno = _parse_recovery(wsrep_recover())
    except UnreadableData as error:
        if intact or datadir.disk_full or not datadir.joining:
            raise
        log.warning(f"start: {error.reason}")
        return NodeState(WAIT, condition=INCOMPLETE_SST)
    if seqno < 0 and grastate and (interrupted_bootstrap := datadir.pending_bootstrap()):
        uuid, seqno = interrupted_bootstrap
        intact = intact and seqno >= 0
    if seqno < 0:
        return _without_position(datadir, cluster if intact else NO_UUID)
    if grastate is None and datadir.joining and uuid == cluster:
        # InnoDB's files may have arrived before the rest of an SST, or a backup was restored after a failed join.
        return NodeState(WAIT, cluster, condition=UNKNOWN)
    if grastate is None:
        return NodeState(WAIT, uuid, seqno, RECOVERED, view=datadir.view())
    if grastate.safe:
        return NodeState(WAIT, uuid, seqno, SAFE_TO_BOOTSTRAP, view=datadir.view())
    return NodeState(WAIT, uuid, seqno, NORMAL if intact else INTERRUPTED_DDL, view=datadir.view())


def _after_failed_join(datadir: Datadir, wsrep_recover: Callable[[], Result]) -> NodeState:
    """Classify a datadir whose server exited after it had requested a state transfer. Raises as ``read_position``."""
    before = datadir.untouched_position()
    if before is None or _parse_recovery(wsrep_recover()) != before:
        return NodeState(WAIT, condition=INCOMPLETE_SST)
    datadir.restore_position(*before)
    return NodeState(WAIT, *before)


def _without_position(datadir: Datadir, cluster: str) -> NodeState:
    """Classify a datadir in which InnoDB has no position. *cluster* is the UUID in ``grastate.dat``, if any."""
    if not datadir.has_user_data():
        return NodeState(WAIT, condition=INCOMPLETE_SST if datadir.joining and not datadir.initialised else NORMAL)
    if cluster == NO_UUID:
        return NodeState(WAIT, condition=STANDALONE)
    if not datadir.joining:
        raise UnreadableData("InnoDB has lost its Galera position")
    return NodeState(WAIT, condition=INCOMPLETE_SST)


def _parse_recovery(result: Result) -> tuple[str, int]:
    for line in reversed((result.err + result.out).splitlines()):
        _, marker, value = line.partition("Recovered position:")
        if marker:
            uuid, _, seqno = value.strip().partition(":")
            if position := parse_position(uuid, seqno.partition(",")[0]):
                return position
    if "WSREP: disabled" in result.err:
        raise OcfError(ERR_GENERIC, DISABLED)
    if result.rc in INTERRUPTED_EXIT_CODES:
        raise OcfError(
            ERR_GENERIC,
            f"InnoDB crash recovery did not finish ({result.last_line()}): increase the start timeout or the memory",
        )
    raise UnreadableData(first_error(result.err.splitlines()) or result.last_line())
