"""The steps that the election, a bootstrap and a join have in common. All times are in seconds."""

from __future__ import annotations

from quorate.agents.common.decision import StartDecision, StartStep
from quorate.agents.common.rebuild import advise_rebuild
from quorate.agents.common.recovery import Condition, DataState
from quorate.agents.common.timeline import Survey
from quorate.agents.galera import divergence, election, layout, options, transfer
from quorate.agents.galera.datadir import Datadir
from quorate.agents.galera.position import UnreadableData, read_position
from quorate.agents.galera.state import (
    NORMAL,
    STANDALONE,
    UNKNOWN,
    WAIT,
    GaleraState,
    GaleraStore,
)
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Command
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.addresses import with_port

# Seconds between two polls of the peers' states. Each poll runs several Pacemaker commands.
POLL_INTERVAL = 0.5
# A shorter poll interval for the first FAST_POLL_PERIOD of a start, within which most starts finish. The nodes start in
# turn, so every node's polling delay postpones the next node.
FAST_POLL_INTERVAL = 0.2
FAST_POLL_PERIOD = 10.0
# Seconds that a start waits for peers that Pacemaker is not starting. The start then fails, so that Pacemaker can start
# all nodes together.
PEER_START_TIMEOUT = 15.0
# Seconds that a bootstrap waits for online peers whose data it does not need. A starting peer usually publishes its
# state within this time.
LATE_PEER_TIMEOUT = 5.0
# Time for the server to parse its options. It usually needs 0.1 s.
DRY_RUN_TIMEOUT = 10.0
# Lines of the error log that are searched for rejected options.
LOG_LINES = 500


class StartingNode:
    """The local node during one start action. *command* runs the server, and has no option to bootstrap or to join.

    Attributes:
        published_as_starting: Whether the last published state says that this node is bootstrapping or joining.
    """

    def __init__(self, daemon: Daemon, store: GaleraStore, datadir: Datadir, command: Command) -> None:
        self.daemon = daemon
        self.store = store
        self.datadir = datadir
        self.deadline = daemon.deadline
        self.name = store.node()
        self.peers = tuple(store.peers())
        self.recovery = store.recovery()
        self.guard = divergence.Guard(daemon.context, store, datadir)
        self.published_as_starting = False
        self._host = daemon.host
        self._params = daemon.params
        self._instance = daemon.context.instance
        self._command = command

    def read_and_report(self) -> GaleraState:
        """Read the position and publish the report. Raises OcfError if the data cannot be read."""
        try:
            own = self.position()
        except UnreadableData as error:
            self.recovery.publish(DataState(Condition.UNREADABLE))
            raise advise_rebuild(error.reason, self._instance, self.name) from None
        if cause := self.datadir.divergence():
            self.recovery.publish(DataState(Condition.DIVERGED, own.uuid, own.seqno))
            self.store.clear()
            raise self.guard.error(cause)
        self.recovery.publish(
            self.recovery.empty_state() if own.empty and own.condition == NORMAL else _data_state(own)
        )
        # Count a rejected option as one failed start, so that this node loses ties in the election and joins last. The
        # option does not prove that the server will crash. But if the first joiner did crash, the bootstrap node would
        # lose its quorum.
        own.failures = self.store.failed_starts() or int(bool(self.rejected_options()))
        return own

    def position(self) -> GaleraState:
        """Return the state of the datadir. See :func:`read_position` for errors."""
        argv = [*self._command.argv, self.cluster_address()]
        return read_position(self.daemon, self.datadir, Command(argv, user=self._command.user))

    def rejected_options(self) -> set[str]:
        timeout = self.deadline.at_most(DRY_RUN_TIMEOUT)
        return options.rejected_by_dry_run(self._host, self._command, timeout)

    def publish(self, state: GaleraState) -> None:
        self.published_as_starting = state.phase != WAIT
        self.store.publish(state.encode())

    def decide(self, states: dict[str, GaleraState]) -> StartDecision:
        survey = self.survey(states)
        decision = election.decide(
            self.name,
            self.peers,
            states,
            quorate=self._host.attributes.quorate(),
            lost=self.recovery.approved_absent(survey.position),
            ineligible=survey.ineligible,
            timeline_is_current=survey.is_current,
        )
        if decision.action is StartStep.BOOTSTRAP or decision.unproven:
            timelines = self.recovery.timelines()
            current = {name: state for name, state in states.items() if timelines.get(name, ()) == survey.timeline}
            if rivals := election.rival_claims(self.peers, current):
                return StartDecision(
                    StartStep.REFUSE, f"Split brain: {' and '.join(rivals)} were each primary without the other"
                )
        # After a split brain, the proof that an absent peer has no newer data is wrong. Only that peer's state shows
        # the split brain, so wait briefly for a peer that is online.
        early = self.deadline.length - self.deadline.remaining() < LATE_PEER_TIMEOUT
        proven = decision.without if early and not decision.unproven else ()
        if proven and (late := sorted(self._host.attributes.members().intersection(proven))):
            return StartDecision(StartStep.WAIT, f"{', '.join(late)} may be about to report a position")
        return decision

    def survey(self, states: dict[str, GaleraState]) -> Survey:
        return self.recovery.survey({name: state.seqno for name, state in states.items() if state.comparable})

    def wait_for_next_poll(self) -> None:
        early = self.deadline.length - self.deadline.remaining() < FAST_POLL_PERIOD
        self._host.clock.sleep(FAST_POLL_INTERVAL if early else POLL_INTERVAL)

    def checked_settings(self) -> dict[str, str]:
        """Return MariaDB's settings. Raises OcfError if the server would keep its position outside the datadir."""
        settings = layout.server_options(self._host, self._params, self.deadline)
        layout.require_state_in_datadir(settings, self.datadir.path)
        return settings

    def cluster_address(self) -> str:
        group_port = self._params.number("group_port")
        addresses = ",".join(with_port(address, group_port) for address in self.store.peers().values())
        return f"--wsrep-cluster-address=gcomm://{addresses}"

    def spawn(self, *extra: str) -> None:
        command = self._command
        self.daemon.spawn(Command([*command.argv, *extra], user=command.user, log=command.log))

    def explain_exit(self, error: OcfError) -> OcfError:
        """Return the error for a server that has exited: the logged cause, and the command that rebuilds the node."""
        # If the agent itself has stopped the server, for example because Galera is disabled, the error already names
        # the cause.
        if not self.daemon.startup.spawned:
            return error
        if failure := transfer.find_failure(self.daemon.boot_log(LOG_LINES)):
            return OcfError(ERR_GENERIC, failure.describe())
        return advise_rebuild(self.daemon.logged_error() or error.reason, self._instance, self.name)


def _data_state(position: GaleraState) -> DataState:
    if position.comparable:
        return DataState(Condition.USABLE, position.uuid, position.seqno)
    conditions = {STANDALONE: Condition.STANDALONE, UNKNOWN: Condition.UNREADABLE}
    return DataState(conditions.get(position.condition, Condition.EMPTY))


def start_position_option(position: GaleraState) -> tuple[str, ...]:
    """Return ``--wsrep-start-position``, without which a crashed server would create a new cluster UUID."""
    if position.fresh or position.seqno < 0:
        return ()
    return (f"--wsrep-start-position={position.uuid}:{position.seqno}",)
