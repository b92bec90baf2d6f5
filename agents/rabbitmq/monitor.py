"""The deep monitors: level 10 uses the broker as a client does, level 20 asks for the state of the whole cluster.

What they find is DEGRADED, for a restart mends none of it; failed is only a broker that twice in a row gives no answer,
or no message back, and has not much to do, and one beside which the majority goes on. Each question is one command with
an answer in JSON, within the action's own time.
"""

from __future__ import annotations

from functools import partial

from quorate.agents.rabbitmq import cluster_status as health
from quorate.agents.rabbitmq import definitions as access
from quorate.agents.rabbitmq import orphaned_consumers as deaf
from quorate.agents.rabbitmq import partitions as yielding
from quorate.agents.rabbitmq import quorum_members as members
from quorate.agents.rabbitmq.ctl import LATE, UNASKED, USAGE, Control, ControlError
from quorate.agents.rabbitmq.overload import work
from quorate.agents.rabbitmq.policies import NAME, WITHOUT_MIRRORS, release
from quorate.agents.rabbitmq.queue_repair import unblock_queues
from quorate.agents.rabbitmq.status_cache import Known
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.agents.rabbitmq.agent import RabbitMQ
    from quorate.lib.system.host import Result

# So many quorum queues that look doubtful are asked for what their members hold.
LOOKS = 3
# Seconds without which no further command is begun.
LEAST = 3.0


def inspect(agent: RabbitMQ, depth: int) -> None:
    """Raises OcfError: DEGRADED with what was found, ERR_GENERIC for a broker that does not serve."""
    known, control = Known(agent), agent.control()
    if known.changed:
        deaf.expect(agent)
    # None: not sent yet. It tells whether the broker serves, and an alarm holds it up.
    message = _message(agent) if known.status and agent.params.text("credentials_file") else None
    problems: list[str] = []
    if message != [] or (depth >= 20 and known.vhosts is None):
        # Whatever comes of it short of a good answer, the next look asks again.
        known.forget()
        status = _status(agent, control, sent=message is not None)
        problems = health.serving(status)
        yielding.to_majority(agent, status)
        if status.get("alarms"):
            # It makes publishers wait on purpose.
            _served(agent, "message")
        elif message is None:
            message = _message(agent)
        problems += message or []
        if not problems:
            known.whole(status)
    else:
        status = known.status
    if agent.params.number("tls_port"):
        problems += _tls(agent)
    if depth >= 20:
        problems += Deep(agent, control, status, known.vhosts).problems(known)
    if problems:
        raise OcfError(DEGRADED, "; ".join(problems))
    if depth < 20:
        # Last, for it may take all the time that is left.
        deaf.look(agent, control)


def _status(agent: RabbitMQ, control: Control, *, sent: bool) -> dict[str, object]:
    """What the broker says of its cluster. Raises OcfError as :func:`inspect`. *sent*: this look has sent a message."""
    try:
        status = control.facts("cluster_status")
    except ControlError as error:
        # All brokers of a machine or a cluster with too much to do would be restarted for it, and at the same time.
        if error.status == UNASKED:
            if sent:
                # Nor was the broker late then.
                _served(agent, "message")
            raise OcfError(DEGRADED, error.reason) from None
        # One that says no has failed. One that is late may have much to do, and a restart would add to it.
        if error.status != LATE:
            raise
        raise OcfError(DEGRADED, _unserved(agent, "status", error.reason)) from None
    _served(agent, "status")
    return status


def after_pause(agent: RabbitMQ) -> None:
    """This broker goes on: who led a queue meanwhile may wait for a mirror here, or have forgotten it. Never raises."""
    if agent.params.text("mirror") == "none" or not agent.may_change("repair mirrors"):
        return
    control = agent.control(agent.deadline.share(0.8))
    try:
        status = control.facts("cluster_status")
        if release(status, agent.broker(agent.node())) < WITHOUT_MIRRORS:
            unblock_queues(agent.log, control)
            if Deep(agent, control, status).refill():
                # Every queue of the policy is synchronised anew for it, and may wait once more.
                unblock_queues(agent.log, control)
    except OcfError as error:
        agent.log.info(f"monitor: the mirrors are left to a deep check: {error.reason}")


def _message(agent: RabbitMQ) -> list[str]:
    """Send a message and get it. Raises OcfError(ERR_GENERIC) when that failed twice in a row at one level."""
    from quorate.agents.rabbitmq import amqp_check as probe

    path = agent.params.text("credentials_file")
    if not path:
        return []
    # Monitors of different depth may run at the same time; their queues are two.
    queue = f"quorate-probe-{agent.node()}-{agent.context.depth}"
    try:
        login = probe.read_login(agent.host, path)
        seconds = agent.deadline.at_most(2 * agent.params.seconds("check_timeout"))
        probe.publish_and_get(agent.params.number("port"), login, queue, seconds)
    except OcfError as error:
        return [error.reason]
    except ImportError:
        return ["no message can be sent to the broker: python3-pika is not installed"]
    except (probe.Refused, probe.HeldUp) as error:
        # It answers, whatever it answers.
        _served(agent, "message")
        return [str(error)]
    except HealthCheckError as error:
        return [_unserved(agent, "message", error.detail)]
    _served(agent, "message")
    return []


def _unserved(agent: RabbitMQ, what: str, seen: str) -> str:
    """What to say of a broker that was late: *what* did not come, as *seen*.

    Raises OcfError(ERR_GENERIC) when it did not come at this level's last look either, and the broker stands still.
    """
    # Once can be a busy moment, which monitors of two levels may both meet.
    files, path, now = agent.host.files, agent.unserved_path(), agent.host.clock.time()
    mark, since = f"{agent.context.depth} {what}", now
    if files.exists(path):
        before, _, moment = files.read(path).decode("ascii", "replace").partition(" since ")
        # It is as old for a monitor of another level.
        since = float(moment or now)
        if before == mark:
            busy = work(agent, since)
            if not busy:
                raise OcfError(ERR_GENERIC, f"{seen}, for the second time")
            seen += f", but {busy}"
    files.write(path, f"{mark} since {since:.3f}".encode())
    return seen


def _served(agent: RabbitMQ, what: str) -> None:
    files, path = agent.host.files, agent.unserved_path()
    if files.exists(path) and files.read(path).split()[1:2] == [what.encode()]:
        files.remove(path)


def _tls(agent: RabbitMQ) -> list[str]:
    from quorate.agents.rabbitmq.amqp_check import tls_greeting

    try:
        tls_greeting(agent.host, agent.params.number("tls_port"), agent.check_deadline())
    except HealthCheckError as error:
        return [error.detail]
    return []


class Deep:
    """One look of level 20 at the cluster, through the broker of this node."""

    def __init__(
        self, agent: RabbitMQ, control: Control, status: dict[str, object], vhosts: list[str] | None = None
    ) -> None:
        """*vhosts*: the virtual hosts, if they are known."""
        self._agent = agent
        self._vhosts = vhosts
        self._control = control
        self._status = status
        self._deadline: Deadline = agent.deadline
        self._release = release(status, agent.broker(agent.node()))
        self._nodes = len(agent.peers())
        self._serving = self._served_by()
        # What is wrong with which queue; those to look at closely, and those of ours with a mirror that nobody is
        # synchronising (virtual host, name).
        self._found: list[tuple[str, str]] = []
        self._doubtful: list[tuple[str, str]] = []
        self._stalled: list[tuple[str, str]] = []
        # Whether there are quorum queues, and which of them have a member at this broker that is down.
        self._agreed = False
        self._memberless: list[tuple[str, str]] = []
        # Quorum queues that are listed as led by this broker, and are not.
        self._unled: list[tuple[str, str]] = []
        # Virtual hosts with a queue of ours that has fewer mirrors than its policy says.
        self._lacking: set[str] = set()

    def refill(self) -> bool:
        """Only the mirrors that queues lack; whether RabbitMQ was told to make any. Raises ControlError."""
        self._look()
        return self._refill()

    def problems(self, known: Known) -> list[str]:
        """Phrases for the operator; a question that found no answer is one of them."""
        agent = self._agent
        for note in health.away(self._status, [agent.broker(node) for node in agent.peers()]):
            agent.log.info(f"monitor: {note}")
        if self._vhosts is not None:
            found = self._state()
            if not found:
                return []
            if self._deadline.remaining() < 4 * LEAST:
                known.forget()
                return found
            # Whatever it is, it is judged by what holds now.
            self._vhosts = None
        found = self._state() + self._settings()
        if found or agent.skipped_changes():
            known.forget()
        else:
            known.settled(self._vhosts or [])
        return found

    def _state(self) -> list[str]:
        found = health.maintained(self._status)
        found += self._ask("the queues", self._queues)
        return found + access.apply(self._agent, self._control)

    def _settings(self) -> list[str]:
        """What nobody but an operator changes, put right where the parameters say how it shall be."""
        agent = self._agent
        found = self._ask("the policies", self._repair)
        if agent.params.number("tls_port"):
            found += self._ask("the certificates", self._certificates)
        if "partition_handling" in agent.params.given:
            found += self._ask("the configuration", self._partition_handling)
        return found

    def _ask(self, what: str, question: Callable[[], list[str]]) -> list[str]:
        if self._deadline.remaining() < LEAST:
            return [f"no time was left to ask for {what}"]
        try:
            return question()
        except ControlError as error:
            return [f"{what} could not be asked for: {error.reason}"]

    def _repair(self) -> list[str]:
        from quorate.agents.rabbitmq.queues import apply

        return apply(self._agent, self._control, self._release)

    def _queues(self) -> list[str]:
        unasked = self._look()
        if any([self._refill(), self._synchronise()]):
            unasked = self._look()
        dead: list[str] = []
        if self._agreed:
            dead = self._ask("the logs of quorum queues", self._see_to_members)
        if self._memberless:
            # A queue that is being declared looks like this for a moment.
            before = self._memberless
            unasked = self._look()
            if self._renew_members([each for each in self._memberless if each in before]):
                unasked = self._look()
        doubtful = dict.fromkeys([*self._doubtful, *self._unled])
        for vhost, name in list(doubtful)[:LOOKS]:
            dead += self._ask(f"the members of {name}", partial(self._members, vhost, name))
        return dead + health.summary(self._found) + unasked

    def _look(self) -> list[str]:
        """Judge all queues anew; which questions found no answer."""
        self._found, self._doubtful, self._stalled, self._memberless, self._lacking = [], [], [], [], set()
        unasked: list[str] = []
        if self._vhosts is None:
            self._vhosts = [str(row.get("name")) for row in self._control.rows("list_vhosts", "name")]
        for vhost in self._vhosts:
            unasked += self._ask(f"the queues of {vhost}", partial(self._judge, vhost))
        return unasked

    def _judge(self, vhost: str) -> list[str]:
        columns: tuple[str, ...] = health.COLUMNS
        if self._release < WITHOUT_MIRRORS:
            columns += health.MIRROR_COLUMNS
        for row in self._listed(vhost, columns):
            name = str(row.get("name"))
            kind = health.judge(row, self._nodes, self._serving, self._mirrors() if row.get("policy") == NAME else 1)
            if kind == health.UNMIRRORED and row.get("policy") == NAME:
                self._lacking.add(vhost)
            if kind:
                self._found.append((kind, name if vhost == "/" else f"{name} ({vhost})"))
            if kind == health.UNSYNCHRONISED and row.get("policy") == NAME and row.get("state") in health.IDLE:
                self._stalled.append((vhost, name))
            self._agreed = self._agreed or row.get("type") == "quorum"
            if health.stopped_at(row, self._agent.broker(self._agent.node())):
                self._memberless.append((vhost, name))
            if health.doubtful(row, self._nodes):
                self._doubtful.append((vhost, name))
        return []

    def _listed(self, vhost: str, columns: tuple[str, ...]) -> list[dict[str, object]]:
        """The queues of *vhost*. Those that answer nobody are made to, if a mirror is what they wait for."""
        question = ("list_queues", "--vhost", vhost, *columns)
        try:
            # There shall be time for the rest.
            return self._agent.control(self._deadline.share(0.5)).rows(*question)
        except ControlError as error:
            late = error.status in (LATE, UNASKED) or "unresponsive" in error.reason
            if not late or self._release >= WITHOUT_MIRRORS or not self._agent.may_change("unblock queues"):
                raise
            if not unblock_queues(self._agent.log, self._control):
                raise
        return self._control.rows(*question)

    def _served_by(self) -> list[str]:
        """The brokers that can have queues: RabbitMQ lists one as running before it has begun with its own."""
        from quorate.agents.rabbitmq.election import RUN

        agent, running = self._agent, self._status.get("running_nodes")
        began = {agent.broker(node) for node, word in agent.published_states().items() if word == RUN}
        return [name for name in running if name in began] if isinstance(running, list) else []

    def _mirrors(self) -> int:
        """How many mirrors a queue of our policy has while as many brokers serve."""
        p, most = self._agent.params, len(self._serving)
        return (min(most, p.number("mirror_count")) if p.text("mirror") == "exactly" else most) - 1

    def _refill(self) -> bool:
        """Have RabbitMQ give queues the mirrors that it forgot; whether any has been told to.

        It does not replace one whose node it took for dead in a partition, while that node itself went on.
        """
        from quorate.agents.rabbitmq.queues import renew

        done = False
        for vhost in sorted(self._lacking & set(self._agent.vhosts())):
            if not self._agent.may_change("add mirrors"):
                break
            try:
                renew(self._agent, self._control, vhost)
            except ControlError as error:
                self._agent.log.warning(f"monitor: queues of {vhost} still lack mirrors: {error.reason}")
                continue
            self._agent.log.info(f"monitor: queues of {vhost} lacked mirrors, which RabbitMQ was told to make")
            done = True
        return done

    def _synchronise(self) -> bool:
        """Have queues give their messages to mirrors that RabbitMQ forgot; whether any has done so.

        A mirror that joins while its queue sees to another one is overlooked. It stays without the messages until the
        next one joins, and the queue has a copy less than its policy says.
        """
        agent = self._agent
        if agent.params.text("mirror_sync") != "automatic":
            return False
        # The rest is for the other questions. A queue that is not done by then goes on by itself.
        time = self._deadline.share(0.5)
        done = False
        for vhost, name in self._stalled:
            if time.remaining() < LEAST or not agent.may_change("synchronise mirrors"):
                break
            try:
                agent.control(time).text("sync_queue", "--vhost", vhost, name)
            except ControlError as error:
                agent.log.warning(f"monitor: the mirrors of {name} are not synchronised yet: {error.reason}")
            else:
                done = True
                agent.log.info(
                    f"monitor: the mirrors of {name} are synchronised, which RabbitMQ had not done by itself"
                )
        return done

    def _see_to_members(self) -> list[str]:
        repair = self._release < members.PUTS_RIGHT and self._agent.may_change("repair names.dets")
        self._unled = members.see_to(self._agent.log, self._control, repair=repair)
        return []

    def _renew_members(self, queues: list[tuple[str, str]]) -> bool:
        """Whether any of *queues* has a new member at this broker."""
        agent, done = self._agent, False
        for queue in queues:
            if self._deadline.remaining() < 2 * LEAST or not agent.may_change("replace quorum queue members"):
                break
            done = members.renew(agent.log, self._control, agent.broker(agent.node()), queue) or done
        return done

    def _members(self, vhost: str, name: str) -> list[str]:
        rows = self._control.rows("quorum_status", "--vhost", vhost, name, tool="rabbitmq-queues")
        return health.members_say(name, rows)

    def _certificates(self) -> list[str]:
        days = self._agent.params.text("certificate_days")
        result: Result = self._control.run(
            "rabbitmq-diagnostics",
            *("check_certificate_expiration", "--unit", "days", "--within", days, "--formatter", "json"),
        )
        found = health.expiring(result.err) or health.expiring(result.out)
        if result.rc not in (0, USAGE) and not found:
            raise ControlError("rabbitmq-diagnostics check_certificate_expiration", result)
        return found

    def _partition_handling(self) -> list[str]:
        given = self._agent.params.text("partition_handling")
        has = yielding.handling(self._control)
        if has in (None, given):
            return []
        return [f"RabbitMQ's own configuration sets cluster_partition_handling to {has}, not to {given}"]
