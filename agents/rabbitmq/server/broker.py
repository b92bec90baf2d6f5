"""Client for the local broker: its identity, data directory, command lines, processes and ports.

Nothing is read until it is needed, because a stop must work with an invalid configuration.
"""

# A probe or a failing depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.common.parameters import parse_peers
from quorate.agents.common.state import local_node
from quorate.agents.rabbitmq.endpoints import local_endpoint
from quorate.agents.rabbitmq.server import erlang
from quorate.agents.rabbitmq.server.ctl import Control
from quorate.agents.rabbitmq.server.environment import NodeEnv, resolve
from quorate.agents.rabbitmq.server.membership import MembershipRecord
from quorate.agents.rabbitmq.state import DOWN, PAUSED, RUN
from quorate.lib.ocf.declare import Command
from quorate.lib.probes.tcp import accepts, refuses, tcp_check
from quorate.lib.rc import OcfError
from quorate.lib.system import ownership

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.agents.rabbitmq.server.datadir import DataDirectory
    from quorate.agents.rabbitmq.state import BrokerState, ObservedStatus
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.params import Params
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.process import Process

# Seconds for a TCP connection to a broker's port.
CONNECT_TIMEOUT = 1.0
ENV_TIMEOUT = 10.0
# How long Mnesia waits for a peer to resolve an in-doubt transaction before aborting it. Its default is to wait
# forever. The wait is short if no peer can help, because many such transactions may be waited for in sequence.
IN_DOUBT_TIMEOUT_MS = 60_000
IN_DOUBT_TIMEOUT_ALONE_MS = 1_000


class Broker:
    """The local broker. *may_change* is :meth:`Agent.may_change`, which reads the CIB only once a change is due."""

    def __init__(
        self,
        context: ActionContext,
        params: Params,
        state: BrokerState,
        may_change: Callable[[str], bool],
    ) -> None:
        self.context = context
        self.host = context.host
        self.log = context.log
        self.params = params
        self.state = state
        self.may_change = may_change
        self._env: NodeEnv | None = None
        self._membership: MembershipRecord | None = None
        self._env_unreadable = False

    def deadline(self) -> Deadline:
        """Return the deadline of the current action or check."""
        return self.context.deadline

    # --- identity and data

    def node(self) -> str:
        """Return the Pacemaker node name, which may need a command. Raises OcfError."""
        return local_node(self.context, self.params)

    def peers(self) -> dict[str, str]:
        """Return ``{node: address}`` for all nodes, including this one, in the configured order."""
        return parse_peers(self.params.text("peers"))

    def other_peers(self) -> dict[str, str]:
        return {node: address for node, address in self.peers().items() if node != self.node()}

    def name(self) -> str:
        """Return this broker's Erlang node name."""
        return self.env().name

    def name_of(self, node: str) -> str:
        """Return the Erlang node name of the broker on *node*."""
        return self.name() if node == self.node() else self.membership().name_of(node)

    def env(self) -> NodeEnv:
        """Return the name and directory that the broker was started with, or else the configured ones."""
        if self._env is None:
            try:
                self._env = NodeEnv.decode(self.state.node_env.read())
            except (OSError, ValueError):
                self._env = self._configured_env()
        return self._env

    def pin_configured_env(self) -> None:
        """Save the configured name and directory, so that later edits take effect only at the next start."""
        self._env = self._configured_env()
        self._membership = None
        self.state.node_env.write(self._env.encode())

    def _configured_env(self) -> NodeEnv:
        return resolve(self.host, self.params, self.deadline().at_most(ENV_TIMEOUT))

    def last_database(self) -> NodeEnv | None:
        """Return the name and directory of the database that last served on this node, or None if unknown."""
        try:
            return NodeEnv.decode(self.state.last_database.read())
        except (OSError, ValueError):
            return None

    def record_database(self) -> None:
        """Record the serving broker's database for :meth:`last_database`. Errors are only logged."""
        try:
            last = self.last_database()
            current = self.env().encode()
            if not last or last.encode() != current:
                self.state.last_database.write(current)
        except (OSError, OcfError) as error:
            self.log.warning(f"{self.context.action}: cannot write {self.state.last_database.path}: {error}")

    def needs_rebuild(self, cause: str, *, certain: bool = True) -> OcfError:
        """Return the error that quotes *cause* and names the command that rebuilds this node from its peers."""
        from quorate.agents.common.rebuild import advise_rebuild

        return advise_rebuild(cause, self.context.instance, self.node(), certain=certain)

    def data_directory(self) -> DataDirectory:
        from quorate.agents.rabbitmq.server.datadir import DataDirectory

        return DataDirectory(self.host, self.env(), self.params.text("user"))

    def record_last_write(self) -> None:
        """Save the database's modification time, once per outage: later boot attempts also write to the database."""
        marker = self.state.last_write
        if not self.state.last_write_time():
            try:
                marker.write(f"{self.host.files.newest(self.env().directory):.3f}")
            except (OSError, OcfError) as error:
                self.log.warning(f"{self.context.action}: cannot write {marker.path}: {error}")

    def membership(self) -> MembershipRecord:
        if self._membership is None:
            self._membership = MembershipRecord(
                self.host, self.state, peers=self.peers(), node=self.node(), name=self.name()
            )
        return self._membership

    def synchronise_membership(self) -> None:
        """Exchange the membership record (Erlang node names and removed nodes) with the peers. Raises OcfError."""
        # Ignore the broker's list of members while it boots, because it may have copied an outdated list from a peer.
        booting = self.state.is_booting()
        try:
            self.membership().synchronise(None if booting else self.data_directory().members())
        except OSError as error:
            self.log.warning(f"{self.context.action}: cannot store the membership record: {error}")

    def try_synchronise_membership(self) -> None:
        """Exchange the membership record, but only log errors: they must not fail a stop or a monitor."""
        try:
            self.synchronise_membership()
        except Exception as error:
            self.log.warning(f"{self.context.action}: cannot update the membership record: {error}")

    # --- command lines

    def command(self, join: tuple[str, ...] = (), *, alone: bool = False) -> Command:
        """Return the command that starts the broker.

        Args:
            join: The nodes whose cluster an empty broker joins.
            alone: Whether no peer can resolve this broker's in-doubt transactions.
        """
        params = self.params
        env = self._variables()
        if params.flag("inject_code"):
            env["ERL_AFLAGS"] = erlang.boot_flags()
        prefix, _, hostname = self.name().partition("@")
        log = params.text("log").replace("{nodename}", prefix).replace("{node}", hostname)
        argv = [params.text("binary"), "-rabbit", "cluster_partition_handling", params.text("partition_handling")]
        argv += _mnesia_flags(alone=alone)
        if join:
            # Pass the cluster nodes as arguments. RABBITMQ_SERVER_START_ARGS is not used, because rabbitmq-env.conf may
            # set options such as -proto_dist in that variable.
            names = ",".join(f"'{self.name_of(node)}'" for node in join)
            argv += ["-rabbit", "cluster_nodes", f"{{[{names}],disc}}"]
        return Command(argv, user=params.text("user"), env=env, cwd=params.text("home"), log=log)

    def control(self, deadline: Deadline | None = None) -> Control:
        """Return the CLI tools, limited by *deadline* (default: the action's)."""
        # Pass Mnesia's flags to the CLI tools too. Offline commands start Mnesia themselves, so in-doubt transactions
        # also block them.
        env = {**self._variables(), "ERL_AFLAGS": " ".join(_mnesia_flags(alone=True))}
        return Control(
            self.host,
            deadline or self.deadline(),
            program=self.params.text("ctl"),
            environment=env,
            user=self.params.text("user"),
        )

    def _variables(self) -> dict[str, str]:
        return {
            "HOME": self.params.text("home"),
            "RABBITMQ_NODENAME": self.name(),
            "RABBITMQ_NODE_PORT": str(self.params.number("port")),
            "RABBITMQ_DIST_PORT": str(self.params.number("distribution_port")),
            "RABBITMQ_PID_FILE": f"/run/rabbitmq/{self.context.instance}.pid",
            # This variable makes RabbitMQ's start script exec the Erlang VM, so that there is only one pid to track.
            "RUNNING_UNDER_SYSTEMD": "true",
        }

    # --- ports and processes

    def endpoint(self, port_parameter: str = "port") -> tuple[str, int]:
        """Return the address and port at which to reach the local broker. See :func:`local_endpoint`."""
        return local_endpoint(self.context, self.params, port_parameter)

    def status_at(self, address: str) -> ObservedStatus:
        """Check the ports of the broker at *address*. A booting broker is indistinguishable from a paused one."""
        connected = tcp_check(self.host, (address, self.params.number("port")), CONNECT_TIMEOUT)
        if connected:
            return RUN
        if not accepts(self.host, (address, self.params.number("distribution_port")), CONNECT_TIMEOUT):
            return DOWN
        # The Erlang VM listens for peers. A broker that pause_minority has paused refuses AMQP connections. One that
        # does not answer is running, and has a full backlog, as when the clients of a failed broker arrive.
        return PAUSED if connected is False else RUN

    def serving_peers(self) -> list[str]:
        """Return the other nodes that publish ``run`` and accept AMQP connections. Raises OcfError."""
        states = self.state.published_states()
        others = self.other_peers().items()
        return [node for node, address in others if states.get(node) == RUN and self.status_at(address) == RUN]

    def is_paused(self) -> bool:
        amqp_closed = refuses(self.host, self.endpoint(), CONNECT_TIMEOUT)
        return amqp_closed and accepts(self.host, self.endpoint("distribution_port"), CONNECT_TIMEOUT)

    def find_processes(self) -> list[Process]:
        """Return the broker processes that use this resource's data, whoever started them."""
        host = self.host
        vms = ownership.running_programs(host, ("beam.smp", "beam"), self.params.text("user"))
        brokers = [p for p in vms if b"\0-s\0rabbit\0boot\0" in ownership.read_proc(host, p.pid, "cmdline")]
        if all(ownership.claimed_instance(host, p.pid) == self.context.instance for p in brokers):
            # Finding a normally running broker must not depend on a readable configuration.
            return [p for p in brokers if ownership.in_our_pid_namespace(host, p.pid)]
        if self._env_unreadable:
            return []
        try:
            directory = self.env().directory
            log_name = f"/{self.name()}.log"
        except (OcfError, OSError, ValueError) as error:
            # Do not read rabbitmq-env.conf again. A stop calls this method repeatedly, and each attempt may run until
            # its timeout.
            self._env_unreadable = True
            self.log.warning(f"Cannot check for a manually started broker: {error}")
            return []

        def writes_our_log(pid: int) -> bool:
            paths = ownership.open_files(host, pid)
            return ownership.in_our_pid_namespace(host, pid) and any(log_name in path for path in paths)

        # Also recognise the broker by its open log file, because a paused broker, or one after stop_app, has closed its
        # data files.
        return [p for p in brokers if ownership.has_open_file_in(host, p.pid, directory) or writes_our_log(p.pid)]


def _mnesia_flags(*, alone: bool) -> list[str]:
    return ["-mnesia", "max_wait_for_decision", str(IN_DOUBT_TIMEOUT_ALONE_MS if alone else IN_DOUBT_TIMEOUT_MS)]
