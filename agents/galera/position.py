"""Determine the position (cluster UUID and seqno) of a stopped server's datadir."""

from __future__ import annotations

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
    GaleraState,
)
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Command
from quorate.lib.ocf.log_excerpt import first_error
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.host import TIMED_OUT, Result
from quorate.lib.system.process import BASE_PATH, TAG

# The exit codes of a recovery run that do not indicate damaged data: the run timed out, was killed (e.g. out of
# memory), or could not be executed.
INTERRUPTED_EXIT_CODES = (TIMED_OUT, -SIGKILL, 126, 127)


class UnreadableData(OcfError):
    """The datadir has no position that can be read. The cause may be damage, or a mistake in the configuration."""

    def __init__(self, reason: str) -> None:
        super().__init__(ERR_GENERIC, reason)


def read_position(daemon: Daemon, datadir: Datadir, server: Command) -> GaleraState:
    """Return the WAIT state for *datadir*.

    Unless ``grastate.dat`` records a clean shutdown, this runs the command *server* with ``--wsrep-recover``.

    Raises:
        UnreadableData: There is data without a position, and no unfinished join explains that.
        OcfError: The recovery was interrupted. The data may still be intact, and the newest.
    """
    grastate = datadir.grastate()
    # Galera removes the cluster's UUID from grastate.dat during a DDL statement and during an SST.
    intact = grastate is not None and grastate.uuid != NO_UUID
    if grastate and not intact and datadir.joining:
        return _after_failed_join(daemon, datadir, server)
    cluster = grastate.uuid if grastate and intact else datadir.last_cluster()
    try:
        if grastate and grastate.seqno >= 0:
            uuid = grastate.uuid
            seqno = grastate.seqno
        else:
            uuid, seqno = _parse_recovery(_run_wsrep_recover(daemon, server))
    except UnreadableData as error:
        if intact or datadir.disk_full or not datadir.joining:
            raise
        daemon.log.warning(f"start: {error.reason}")
        return GaleraState(WAIT, condition=INCOMPLETE_SST)
    if seqno < 0 and grastate and (interrupted_bootstrap := datadir.pending_bootstrap()):
        uuid, seqno = interrupted_bootstrap
        intact = intact and seqno >= 0
    if seqno < 0:
        return _without_position(datadir, cluster if intact else NO_UUID)
    if grastate is None and datadir.joining and uuid == cluster:
        # The position cannot be trusted. An interrupted SST may have delivered only InnoDB's files, or a backup was
        # restored after a failed join.
        return GaleraState(WAIT, cluster, condition=UNKNOWN)
    if grastate is None:
        return GaleraState(WAIT, uuid, seqno, RECOVERED, view=datadir.view())
    if grastate.safe:
        return GaleraState(WAIT, uuid, seqno, SAFE_TO_BOOTSTRAP, view=datadir.view())
    return GaleraState(WAIT, uuid, seqno, NORMAL if intact else INTERRUPTED_DDL, view=datadir.view())


def _after_failed_join(daemon: Daemon, datadir: Datadir, server: Command) -> GaleraState:
    """Classify a datadir whose server exited after it had requested a state transfer. Raises as ``read_position``."""
    before = datadir.untouched_position()
    if before is None or _parse_recovery(_run_wsrep_recover(daemon, server)) != before:
        return GaleraState(WAIT, condition=INCOMPLETE_SST)
    datadir.restore_position(*before)
    return GaleraState(WAIT, *before)


def _without_position(datadir: Datadir, cluster: str) -> GaleraState:
    """Classify a datadir in which InnoDB has no position. *cluster* is the UUID in ``grastate.dat``, if any."""
    if not datadir.has_user_data():
        return GaleraState(WAIT, condition=INCOMPLETE_SST if datadir.joining and not datadir.initialised else NORMAL)
    if cluster == NO_UUID:
        return GaleraState(WAIT, condition=STANDALONE)
    if not datadir.joining:
        raise UnreadableData("InnoDB has lost its Galera position")
    return GaleraState(WAIT, condition=INCOMPLETE_SST)


def _run_wsrep_recover(daemon: Daemon, server: Command) -> Result:
    daemon.require_datadir_unused()
    return daemon.host.run(
        [*server.argv, "--wsrep-recover", "--skip-log-error", "--skip-networking"],
        # Give the crash recovery most of the start's time. The server does not repeat the recovery, so it then starts
        # quickly.
        timeout=daemon.deadline.share(0.9).remaining(),
        user=server.user,
        # The resource's name in the environment lets a stop find the recovery process if the agent is killed meanwhile.
        env={"PATH": BASE_PATH, "LANG": "C.UTF-8", TAG: daemon.context.instance},
    )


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
