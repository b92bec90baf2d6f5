"""Brokers that a total outage does not bring back: who goes on without them, and how they belong again.

RabbitMQ before Khepri waits for every member that may have been the last to run. When one of them has been away for
longer than the agent's patience, the broker among those that are here whose data were written last forgets it and
starts: a message that was confirmed after another one had gone was written after it had gone. The others start when
that one runs. Who was forgotten keeps its data, set aside, and joins as a new member.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.ctl import ControlError
from quorate.agents.rabbitmq.election import DATA, PAUSED, RUN, Decision
from quorate.agents.rabbitmq.policies import WITHOUT_MIRRORS, release
from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from quorate.agents.rabbitmq.agent import RabbitMQ


class Claim:
    """The word of a node with data whose broker does not have its tables yet.

    It holds when they were *written* last (s since the epoch), whom the node has *given_up*, and the peers that its
    broker has *outlived*. All are one word, so that nobody sees a new one beside an old one.
    """

    __slots__ = ("given_up", "outlived", "written")

    def __init__(
        self, written: float = 0.0, given_up: frozenset[str] = frozenset(), outlived: frozenset[str] = frozenset()
    ) -> None:
        self.written = written
        self.given_up = given_up
        self.outlived = outlived

    def encode(self) -> str:
        if not (self.written or self.given_up or self.outlived):
            return DATA
        return f"{DATA}:{self.written:.3f}:{','.join(sorted(self.given_up))}:{','.join(sorted(self.outlived))}"

    @classmethod
    def decode(cls, text: str) -> Claim | None:
        """None for the word of a node without data, or that runs."""
        word, _, rest = text.partition(":")
        if word != DATA:
            return None
        written, _, names = rest.partition(":")
        given_up, _, outlived = names.partition(":")
        try:
            return cls(float(written or 0), _names(given_up), _names(outlived))
        except ValueError:
            return cls()


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split(",")) - {""}


def plain(said: Mapping[str, str]) -> dict[str, str]:
    """What each has *said*, without its claim."""
    return {name: text.partition(":")[0] for name, text in said.items()}


def precedence(me: str, peers: tuple[str, ...], said: Mapping[str, str]) -> Decision:
    """Who begins when no broker runs and nobody is given up: ``lead`` (first, and by force).

    Mnesia leaves it to chance or to the names of the brokers whose tables all others take, when they boot together and
    none is sure that it ran longest. With the tables of one that ended earlier come its old queues and messages.
    And even one that is sure waits for peers which it never saw leave since it was the first to go on.
    """
    claims = {name: claim for name, text in said.items() if (claim := Claim.decode(text))}
    ready = [name for name, text in said.items() if text == RUN or (name in claims and not claims[name].written)]
    if ready:
        return Decision("rejoin", f"{ready[0]} has the tables, and this node starts with its data")
    last = _last([name for name in peers if name in claims], peers, claims)
    if me not in last:
        return Decision("wait", f"the broker of {', '.join(last)} ran longer: it goes first")
    others = frozenset(peers) - {me}
    if others and others <= claims[me].outlived and not others & {n for n in claims if me in claims[n].outlived}:
        return Decision("lead", "this node's broker ran longest")
    gone_before = frozenset(peers).intersection(*[claims[name].outlived for name in last])
    away = others - said.keys() - (gone_before if 2 * len(last) > len(peers) else frozenset())
    if away:
        return Decision("rejoin", f"{', '.join(sorted(away))} is away, and may have run longer")
    if not any(claims[name].outlived for name in last):
        return Decision("rejoin", "all brokers ended together")
    first = max(last, key=lambda name: (claims[name].written, -peers.index(name)))
    if first != me:
        return Decision("wait", f"the data of {first} were written last: it goes first")
    return Decision("lead", "no tables are newer than this node's, and some are older")


def resumption(me: str, peers: tuple[str, ...], said: Mapping[str, str]) -> Decision:
    """Who starts beside a broker that has paused, while none runs: ``wake``, one alone, if that is enough for it.

    It goes on when it sees the majority, and boots for that like the others. When all members boot together and none
    has its tables yet, Mnesia takes those of the first name, with its old queues: what the one that paused confirmed
    since is lost. So the others wait until a broker runs. First comes who ended first: it has to wait for tables.
    """
    paused = [name for name in peers if said.get(name) == PAUSED]
    claims = {name: claim for name, text in said.items() if (claim := Claim.decode(text))}
    if 2 * (len(paused) + 1) <= len(peers) or not all(claim.written for claim in claims.values()):
        return Decision("rejoin", f"{paused[0]} has the tables, and this node starts with its data")
    here = [name for name in peers if name in claims]
    newer = [name for name in here if claims[name].outlived.intersection(paused)]
    if newer:
        # It was cut off, and they went on. Its monitor has it started anew, and then whoever ran longest goes first.
        return Decision("wait", f"{paused[0]} has paused, and {newer[0]} ran longer")
    last = _last(here, peers, claims)
    first = next((name for name in here if name not in last), here[0])
    if first == me:
        return Decision("wake", f"{paused[0]} has paused, and goes on when it sees this node")
    return Decision("wait", f"{paused[0]} has paused, and goes on when it sees {first}")


def _last(names: list[str], peers: tuple[str, ...], claims: Mapping[str, Claim]) -> list[str]:
    """Those of *names* whose brokers ran longest. In a circle of partitions everybody was outlived."""
    behind = _behind(peers, claims)

    def ran_longer(one: str, other: str) -> bool:
        """After a partition, or when one was started again since, each may have seen the other one leave."""
        if other not in claims[one].outlived or one not in claims[other].outlived:
            return other in claims[one].outlived
        if (other in behind[one]) is not (one in behind[other]):
            return other in behind[one]
        return claims[one].written > claims[other].written

    return [name for name in names if not any(ran_longer(other, name) for other in names)] or names


def _behind(peers: tuple[str, ...], claims: Mapping[str, Claim]) -> dict[str, set[str]]:
    """For each, those that its broker ran longer than, whatever the clocks say."""
    left = {name: claim.outlived & claims.keys() for name, claim in claims.items()}
    behind = _followed({name: {each for each in gone if name not in left[each]} for name, gone in left.items()})
    if not claims.keys() >= set(peers):
        return behind
    # All have spoken, and a third one does not know of two that saw each other leave: that was a partition, and the
    # side with most of the peers went on.
    went_on = {name for name, claim in claims.items() if 2 * len(claim.outlived) < len(peers)}
    for name in went_on:
        others = left[name] - went_on - behind[name]
        behind[name] |= {each for each in others if name not in behind[each]}
    return _followed(behind)


def _followed(behind: dict[str, set[str]]) -> dict[str, set[str]]:
    """With those behind the ones behind."""
    found = {}
    for name, directly in behind.items():
        seen: set[str] = set()
        new = directly
        while new:
            seen = seen | new
            new = set().union(*(behind[each] for each in new)) - seen
        found[name] = seen
    return found


def succession(me: str, peers: tuple[str, ...], said: Mapping[str, str]) -> Decision:
    """Who starts first without those that *me* has given up, when no broker runs and this partition has quorum.

    All that are here must have given up the same: a broker that still waits for one of them is running.
    """
    claims = {name: claim for name, text in said.items() if (claim := Claim.decode(text))}
    lost = claims[me].given_up
    present = [name for name in peers if name not in lost]
    silent = [name for name in present if name not in said]
    if silent:
        return Decision("wait", f"{', '.join(silent)} has not said yet whether it has data")
    holders = [name for name in present if name in claims]
    patient = [name for name in holders if claims[name].given_up != lost]
    if patient:
        return Decision("wait", f"{patient[0]} still waits for {', '.join(sorted(lost))}")
    # The clocks of different machines decide only between those that ended together.
    last = max(_last(holders, peers, claims), key=lambda name: (claims[name].written, -peers.index(name)))
    if last != me:
        return Decision("wait", f"the data of {last} were written last: it goes first")
    return Decision("succeed", "this node's data were written last", tuple(sorted(lost)))


def welcome(members: tuple[str, ...], said: Mapping[str, str]) -> Decision:
    """How a node that the *members* went on without comes back: its data are no longer theirs, and count for nothing.

    Most of them must run, to agree that it is no member any more.
    """
    running = tuple(name for name in members if said.get(name) == RUN)
    if 2 * len(running) > len(members):
        return Decision("return", f"{', '.join(running)} went on without this node", running)
    return Decision("wait", "the others went on without this node, which joins them when most of them run")


def forget(agent: RabbitMQ, lost: tuple[str, ...]) -> None:
    """Make this node's stopped broker one that starts without those that are *lost*."""
    control = agent.control()
    membership, members = agent.membership(), agent.data_directory().members()
    for node in lost:
        if agent.broker(node) not in members and node not in membership.absent_from(members):
            raise OcfError(
                ERR_GENERIC,
                f"RabbitMQ node name of absent peer {node} is unknown: run rabbitmqctl forget_cluster_node --offline",
            )
        agent.log.warning(f"start: {node} is forgotten as a member; what only its broker holds is on its disk")
        try:
            control.text("forget_cluster_node", "--offline", agent.broker(node))
        except ControlError as error:
            if "not_a_cluster_node" not in error.reason:
                raise
            # So an earlier start did, but it got no further.
            control.text("force_boot")
        membership.record_removal(node)


def standing(agent: RabbitMQ, node: str) -> bool | None:
    """Whether the cluster of *node*'s broker, which runs, counts this node's as a member. Raises ControlError.

    None when it is not for that cluster to say: most of the peers do not run in it. A broker that was reset by hand,
    and that nobody has joined again, is one, too.
    """
    status = agent.control().facts("cluster_status", "--node", agent.broker(node))
    members = [*_listed(status, "disk_nodes"), *_listed(status, "ram_nodes")]
    peers = [agent.broker(name) for name in agent.peers()]
    running = [name for name in _listed(status, "running_nodes") if name in peers]
    if 2 * len(running) <= len(peers) or agent.broker(node) not in members:
        return None
    return agent.broker(agent.node()) in members


def _listed(status: Mapping[str, object], kind: str) -> list[str]:
    names = status.get(kind)
    return [str(name) for name in names] if isinstance(names, list) else []


def come_back(agent: RabbitMQ, running: tuple[str, ...], *, empty: bool) -> None:
    """Prepare this node for joining those that are *running* as a new member: its data are not the cluster's, or gone.

    *empty*: it has none.
    """
    me, control = agent.broker(agent.node()), agent.control()
    # A member of a quorum queue that comes back without its log could help to elect a leader that lacks messages.
    other = ("--node", agent.broker(running[0]))
    for row in control.rows("shrink", me, "--errors-only", *other, tool="rabbitmq-queues"):
        name, why = row.get("name"), str(row.get("result"))
        if not (empty and "last node" in why):
            raise OcfError(
                ERR_GENERIC, f"quorum queue {name} still has this node as a member, whose data are old: {why}"
            )
        agent.log.warning(f"start: quorum queue {name} was on this node alone, and begins empty")
    status = control.facts("cluster_status", *other)
    # Before 4.0 who is still listed can join, and its classic queues keep their bindings.
    if me in _listed(status, "disk_nodes") and release(status, agent.broker(running[0])) >= WITHOUT_MIRRORS:
        agent.log.warning("start: this node's old member is forgotten, and with it classic queues that it alone had")
        control.text("forget_cluster_node", me, *other)
    agent.set_data_aside()


def belong(agent: RabbitMQ) -> None:
    """This node, which had been forgotten, is a member again: it gets copies of the quorum queues."""
    # Before anything else: from here on its data are the cluster's.
    agent.membership().record_join()
    grown = agent.control().run("rabbitmq-queues", "grow", agent.broker(agent.node()), "all")
    if grown.rc != 0:
        agent.log.warning(f"start: not every quorum queue has a member here again: {grown.last_line()}")
