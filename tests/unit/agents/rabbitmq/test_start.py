"""RabbitMQ after a total outage that one node does not come back from, and that node's return."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.agents.rabbitmq.absent_nodes import Claim, plain, precedence, resumption, succession, welcome
from quorate.agents.rabbitmq.election import DATA, FAILED, FORM, FRESH, LEFT, PAUSED, RUN
from quorate.agents.rabbitmq.in_doubt import Standstill
from quorate.agents.rabbitmq.membership import Membership
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from tests.support.fake_host import AMQP_START, FakeCluster
from tests.support.rabbit_node import RabbitNode, publish_states

PEERS = ("n1", "n2", "n3")
GONE = frozenset({"n3"})
MARK = "quorate-rabbitmq-membership"


def removed(node: RabbitNode, peer: str) -> bool:
    """Whether the record on the disk of *node* has *peer* as removed."""
    path = "/var/lib/rabbitmq/quorate-rabbitmq.membership"
    return Membership(node.host, path, MARK, PEERS, node.name, f"rabbit@{node.name}").is_removed(peer)


def claim(written: float, given_up: frozenset[str] = GONE) -> str:
    return Claim(written, given_up).encode()


@pytest.mark.parametrize(
    ("said", "expected"),
    [
        ({"n1": claim(9), "n2": claim(8)}, "succeed"),
        ({"n1": claim(8), "n2": claim(9)}, "wait"),
        # The order of the peers decides between equals.
        ({"n1": claim(9), "n2": claim(9)}, "succeed"),
        # It still waits for n3: its broker may be running.
        ({"n1": claim(9), "n2": DATA}, "wait"),
        ({"n1": claim(9)}, "wait"),
        ({"n1": claim(9), "n2": FRESH}, "succeed"),
        # Its data count for nothing, and it waits for nobody that could be given up.
        ({"n1": claim(9), "n2": LEFT}, "succeed"),
    ],
)
def test_who_goes_first_without_a_node_that_is_lost(said: dict[str, str], expected: str) -> None:
    decision = succession("n1", PEERS, said)
    assert decision.action == expected
    assert decision.peers == (("n3",) if expected == "succeed" else ())


@given(
    st.tuples(*[st.tuples(st.sampled_from([DATA, FRESH, None]), st.floats(0, 9).map(lambda time: round(time, 3)))] * 4),
    st.frozensets(st.sampled_from(["n5"]), min_size=1),
)
def test_never_two_go_first(nodes: tuple[tuple[str | None, float], ...], lost: frozenset[str]) -> None:
    peers = ("n1", "n2", "n3", "n4", "n5")
    words = {name: node for name, node in zip(peers, nodes, strict=False) if node[0]}
    said = {name: claim(written, lost) if word == DATA else FRESH for name, (word, written) in words.items()}
    holders = {name: written for name, (word, written) in words.items() if word == DATA}
    first = [name for name in holders if succession(name, peers, said).action == "succeed"]
    assert len(first) <= 1
    if first:
        assert holders[first[0]] == max(holders.values())


def ended(outlived: str = "", written: float = 9.0) -> str:
    return Claim(written, outlived=frozenset(outlived.split())).encode()


@pytest.mark.parametrize(
    ("said", "expected"),
    [
        ({"n1": ended(), "n2": ended("n1 n3"), "n3": ended("n1")}, "wait"),
        ({"n1": ended("n2 n3"), "n2": ended(), "n3": ended("n2")}, "lead"),
        # The others are away, and had gone before.
        ({"n1": ended("n2 n3")}, "lead"),
        # All ended at the same moment.
        ({"n1": ended(), "n2": ended(), "n3": ended()}, "rejoin"),
        # One had gone before the two others ended together: RabbitMQ could take its tables.
        ({"n1": ended("n3", 9), "n2": ended("n3", 8), "n3": ended()}, "lead"),
        ({"n1": ended("n3", 8), "n2": ended("n3", 9), "n3": ended()}, "wait"),
        ({"n1": ended(), "n2": ended("n1"), "n3": ended("n1")}, "wait"),
        # A partition: each side thinks that it has outlived the other, and one went on writing.
        ({"n1": ended("n2 n3", 7), "n2": ended("n1", 9), "n3": ended("n1", 8)}, "wait"),
        ({"n1": ended("n3", 9), "n2": ended("n3", 8), "n3": ended("n1 n2", 7)}, "lead"),
        # So it is when that one stays away: the others wait for each other, not for it.
        ({"n1": ended("n3", 9), "n2": ended("n3", 8)}, "lead"),
        # Who is away may have run longer.
        ({"n1": ended("n3"), "n3": ended()}, "rejoin"),
        ({"n1": ended(), "n2": FRESH, "n3": LEFT}, "rejoin"),
        # The last one has its tables: nobody waits for the last but one.
        ({"n1": ended(), "n2": ended("n1"), "n3": DATA}, "rejoin"),
        ({"n1": ended(), "n2": ended("n1"), "n3": RUN}, "rejoin"),
    ],
)
def test_who_begins_when_nobody_is_lost(said: dict[str, str], expected: str) -> None:
    assert precedence("n1", PEERS, said).action == expected


@given(st.permutations(PEERS))
def test_of_brokers_that_stopped_one_after_the_other_only_the_last_begins(order: list[str]) -> None:
    said = {name: ended(" ".join(order[:place])) for place, name in enumerate(order)}
    assert [precedence(name, PEERS, said).action for name in order] == ["wait", "wait", "lead"]


@given(st.tuples(*[st.tuples(st.frozensets(st.sampled_from(PEERS)), st.integers(1, 5))] * 3))
def test_never_two_lead(nodes: tuple[tuple[frozenset[str], int], ...]) -> None:
    said = {name: Claim(time, outlived=gone - {name}).encode() for name, (gone, time) in zip(PEERS, nodes, strict=True)}
    actions = [precedence(name, PEERS, said).action for name in PEERS]
    assert actions.count("lead") <= 1
    assert set(actions) != {"wait"}


@pytest.mark.parametrize(
    ("members", "said", "expected"),
    [
        (("n1", "n2"), {"n1": RUN, "n2": RUN}, "return"),
        # A quorum queue of three members could not agree that this one is none any more.
        (("n1", "n2"), {"n1": RUN, "n2": DATA}, "wait"),
        (("n1", "n2"), {"n1": DATA, "n2": DATA}, "wait"),
        (("n1",), {"n1": RUN, "n2": LEFT}, "return"),
        (("n1",), {"n2": LEFT}, "wait"),
    ],
)
def test_how_a_forgotten_node_comes_back(members: tuple[str, ...], said: dict[str, str], expected: str) -> None:
    assert welcome(members, {**said, "n3": LEFT}).action == expected


@pytest.mark.parametrize(
    "made", [Claim(12.345, GONE), Claim(0.0, frozenset({"n2", "n3"})), Claim(9.0, outlived=GONE), Claim()]
)
def test_a_claim_comes_back(made: Claim) -> None:
    back = Claim.decode(made.encode())
    assert back is not None
    assert (back.written, back.given_up, back.outlived) == (made.written, made.given_up, made.outlived)


def test_only_a_node_with_data_claims() -> None:
    assert [Claim.decode(word) for word in (FRESH, LEFT, FORM, RUN)] == [None] * 4
    assert plain({"n1": claim(9), "n2": RUN}) == {"n1": DATA, "n2": RUN}


@pytest.fixture
def cluster() -> FakeCluster:
    """Three nodes, of which n3 is away."""
    made = FakeCluster(PEERS)
    made.partition(["n1", "n2"], ["n3"])
    return made


def dead(cluster: FakeCluster, written: float) -> RabbitNode:
    """A node whose broker waits for n3, as its log says, until n3 is forgotten."""
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    node.host.files.times[f"{node.data}/queue"] = written

    def boots(process: object) -> None:
        if node.calls_to("forget_cluster_node"):
            node.come_up(process)
        else:
            node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] Waiting for Mnesia tables for 30000 ms\n")
            # A broker that waits writes, too.
            node.host.files.times[f"{node.data}/queue"] = cluster.clock.time()

    node.host.on_spawn = boots
    return node


def test_a_node_that_stays_away_is_given_up_and_forgotten(cluster: FakeCluster) -> None:
    node = dead(cluster, written=1000.0)
    publish_states(cluster, n2="data")
    began = cluster.clock.now
    while cluster.clock.now - began < 60:
        rc, reason = node.act("start", timeout=240, absent_node_timeout="60s")
        assert rc == ERR_GENERIC
        assert "nobody has started n3" in reason
        assert node.act("stop") == (SUCCESS, "")
    assert node.act("start", timeout=240, absent_node_timeout="60s")[0] == ERR_GENERIC, "n2 still waits for it"
    publish_states(cluster, n2=claim(999.0))
    assert node.act("start", timeout=240, absent_node_timeout="60s") == (SUCCESS, "")
    assert node.calls_to("forget_cluster_node") == [["--offline", "rabbit@n3"]]
    assert removed(node, "n3")
    assert any("n3 is forgotten as a member" in line for line in node.log.lines)
    # Another life of the data has begun.
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.ended")


def outlasted(cluster: FakeCluster, running: str) -> RabbitNode:
    """A node with data, whose broker saw *running* when it ended, and which comes up when it is started."""
    cluster.partition(PEERS)
    node = dead(cluster, written=1000.0)
    node.host.on_spawn = node.come_up
    node.host.files.put(f"{node.data}/nodes_running_at_shutdown", f"[{running}].\n")
    return node


def said_by(cluster: FakeCluster, node: str) -> list[str | None]:
    return [word for name, key, word in cluster.history if key != MARK and name == node]


def test_after_a_planned_stop_of_all_the_last_has_its_tables_before_the_others_begin(cluster: FakeCluster) -> None:
    node = outlasted(cluster, "rabbit@n1,'rabbit@n2',rabbit@n3")
    began = cluster.clock.now
    # The others are heard a moment later.
    cluster.clock.at(1, lambda: publish_states(cluster, n2=ended("n1 n3"), n3=ended("n1")))
    cluster.clock.at(8, lambda: publish_states(cluster, n2=DATA))
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert 8 <= cluster.clock.now - began < 10
    assert said_by(cluster, "n1") == [ended(written=1000.0), RUN]


@pytest.mark.parametrize(
    ("said", "first"),
    [
        # Who ended first has to wait for tables, whatever its name.
        ({"n1": ended(), "n2": PAUSED, "n3": ended("n1")}, "n1"),
        ({"n1": ended("n3"), "n2": PAUSED, "n3": ended()}, "n3"),
        ({"n1": ended(), "n2": PAUSED, "n3": ended()}, "n1"),
        ({"n2": PAUSED, "n3": ended("n1")}, "n3"),
    ],
)
def test_one_alone_wakes_a_broker_that_has_paused(said: dict[str, str], first: str) -> None:
    actions = {name: resumption(name, PEERS, said).action for name in said if said[name] != PAUSED}
    assert actions == {name: "wake" if name == first else "wait" for name in actions}


def test_who_need_not_or_cannot_wake_it_alone_starts() -> None:
    assert resumption("n3", PEERS, {"n1": DATA, "n2": PAUSED, "n3": ended()}).action == "rejoin", "n1 has tables"
    five = {**dict.fromkeys(("n1", "n3", "n4", "n5"), ended()), "n2": PAUSED}
    assert {resumption(name, tuple(sorted(five)), five).action for name in five} == {"rejoin"}


def test_nobody_wakes_a_broker_that_the_others_went_on_without() -> None:
    said = {"n1": ended("n2"), "n2": PAUSED, "n3": ended("n1 n2")}
    assert {resumption(name, PEERS, said).action for name in ("n1", "n3")} == {"wait"}


def beside_paused(cluster: FakeCluster, running: str) -> RabbitNode:
    """As :func:`outlasted`; n2's broker has paused, and n3 is about to start, too."""
    node = outlasted(cluster, running)
    publish_states(cluster, n2="run", n3=ended("n1"))
    node.host.serve(("10.0.0.2", 25672))
    return node


def test_the_first_to_end_starts_beside_a_broker_that_has_paused(cluster: FakeCluster) -> None:
    node = beside_paused(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    began = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert cluster.clock.now - began < 2
    assert said_by(cluster, "n1") == [ended(written=1000.0), FORM, RUN]


def test_the_other_one_starts_when_a_broker_runs(cluster: FakeCluster) -> None:
    """With all three booting at once, Mnesia would take the tables of n1, which ended before n2 went on alone."""
    node = beside_paused(cluster, "rabbit@n1,rabbit@n2")
    publish_states(cluster, n3=ended())
    cluster.clock.at(1, lambda: publish_states(cluster, n3=FORM))
    cluster.clock.at(8, lambda: node.host.serve(("10.0.0.2", 5672), AMQP_START))
    cluster.clock.at(9, lambda: publish_states(cluster, n3=DATA))
    began = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert 9 <= cluster.clock.now - began < 11
    assert FORM not in said_by(cluster, "n1")


def beside_failed(cluster: FakeCluster) -> RabbitNode:
    """As :func:`outlasted`, but its broker gets no tables; n2's runs, and n3's will have failed after 4 s."""
    node = outlasted(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    publish_states(cluster, n2=RUN, n3=RUN)
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    node.host.serve(("10.0.0.2", 25672))
    node.host.serve(("10.0.0.3", 5672))
    node.host.on_spawn = lambda process: node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] boots\n")
    cluster.clock.at(4, lambda: publish_states(cluster, n3=FAILED))
    return node


def test_a_start_ends_for_a_peer_that_pacemaker_has_to_end_first(cluster: FakeCluster) -> None:
    """A frozen broker keeps this one from its tables until the one that still serves pauses."""
    node = beside_failed(cluster)
    began = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "n3's broker has failed" in reason
    assert 4 <= cluster.clock.now - began < 5


@pytest.mark.parametrize("word", [FAILED, RUN])
def test_beside_a_peer_that_nobody_ends_a_start_ends_only_when_the_last_one_has_paused(
    cluster: FakeCluster, word: str
) -> None:
    """A frozen broker that goes on by itself would give this one what it had. In maintenance nobody monitors it."""
    node = beside_failed(cluster)
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert node.act("stop") == (SUCCESS, "")
    publish_states(cluster, n3=word)

    def pause() -> None:
        del node.host.sockets["10.0.0.2", 5672]

    cluster.clock.at(40, pause)
    began = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "n3's has to be ended" in reason
    assert 44 < cluster.clock.now - began < 49


def test_a_broker_that_serves_makes_room_anew(cluster: FakeCluster) -> None:
    node = beside_failed(cluster)
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.room")
    assert node.act("stop") == (SUCCESS, "")
    node.host.on_spawn = node.come_up
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.room")


def test_a_broker_that_boots_lets_go_when_the_last_one_pauses(cluster: FakeCluster) -> None:
    """It ran when this start began; now another one is to start beside it."""
    node = beside_paused(cluster, "rabbit@n1,rabbit@n2")
    log = "/var/log/rabbitmq/rabbit@n1.log"
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    publish_states(cluster, n3=ended())
    boots = node.host.on_spawn
    node.host.on_spawn = lambda process: node.host.files.put(log, "[info] Waiting for Mnesia tables for 30000 ms\n")

    def pause() -> None:
        del node.host.sockets["10.0.0.2", 5672]
        node.host.on_spawn = boots

    cluster.clock.at(2, pause)
    cluster.clock.at(4, lambda: publish_states(cluster, n3=FORM))
    cluster.clock.at(9, lambda: node.host.serve(("10.0.0.2", 5672), AMQP_START))
    cluster.clock.at(9, lambda: publish_states(cluster, n3=DATA))
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert len(node.host.spawned) == 2
    assert any("begins anew: wait: n2 has paused" in line for line in node.log.lines)


@pytest.mark.parametrize(("others", "seconds"), [({"n2": ended(), "n3": ended()}, 9), ({}, 16)])
def test_the_last_waits_for_nobody_s_broker_and_says_when_the_others_can_begin(
    cluster: FakeCluster, others: dict[str, str], seconds: float
) -> None:
    node = outlasted(cluster, "rabbit@n1")
    publish_states(cluster, **others)

    def boots(process: object) -> None:
        node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] Successfully synced tables from a peer\n")
        cluster.clock.at(5, lambda: node.come_up(process))

    node.host.on_spawn = boots
    began = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    # But for a word of the others, who are here: for a while, if none comes.
    assert cluster.clock.now - began < seconds
    assert said_by(cluster, "n1") == [ended("n2 n3", 1000.0), FORM, DATA, RUN]


LOG = "/var/log/rabbitmq/rabbit@n1.log"


def test_a_first_broker_that_stands_still_has_the_others_start_beside_it() -> None:
    """A change of its tables was cut off, and only the broker of n3 knows what became of it; n4 had gone before."""
    cluster = FakeCluster([*PEERS, "n4"])
    node = outlasted(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    cluster.partition([*PEERS, "n4"])
    publish_states(cluster, n2=ended("n4", 999.0), n3=ended("n4", 998.0), n4=ended())
    node.host.on_spawn = lambda process: node.host.files.put(LOG, "[info] Feature flags\n")
    publish = cluster.write

    def write(name: str, attribute: str, value: str) -> None:
        publish(name, attribute, value)
        if value == f"{FORM}:n2,n3":
            cluster.clock.at(3, lambda: node.come_up(None))

    cluster.write = write  # type: ignore[method-assign]
    began = cluster.clock.now
    peers = "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 n4=10.0.0.4"
    assert node.act("start", timeout=240, peers=peers) == (SUCCESS, "")
    assert said_by(cluster, "n1")[1:] == [FORM, f"{FORM}:n2", f"{FORM}:n2,n3", RUN]
    assert node.host.spawned[0][-1] == "60000"
    assert 19 <= cluster.clock.now - began < 23


def test_who_is_asked_by_the_first_broker_starts_and_the_others_wait(cluster: FakeCluster) -> None:
    node = outlasted(cluster, "rabbit@n1,rabbit@n2")
    publish_states(cluster, n2=f"{FORM}:n3", n3=ended())
    cluster.clock.at(5, lambda: publish_states(cluster, n2=f"{FORM}:n3,n1"))
    began = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert 5 <= cluster.clock.now - began < 7


def test_a_broker_that_outlived_all_others_does_not_wait_for_what_they_know(cluster: FakeCluster) -> None:
    node = outlasted(cluster, "rabbit@n1")
    publish_states(cluster, n2=ended("n3"), n3=ended())
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert node.host.spawned[0][-3:] == ["-mnesia", "max_wait_for_decision", "1000"]


def test_a_broker_that_logs_is_not_standing_still_and_one_that_would_not_wait_is_not_asked() -> None:
    clock = FakeCluster(PEERS).clock
    said = {"n1": FORM, "n2": ended("n1"), "n3": FRESH, "n4": ended()}
    watch = Standstill("n1", frozenset({"n4"}), clock)
    for second in range(60):
        assert watch.word([f"line {second // 7}"], {**said, "n3": ended()}) == FORM
        clock.sleep(1)
    for _ in range(60):
        assert watch.word(["line"], said) == FORM
        clock.sleep(1)


def test_a_broker_that_others_outlived_gives_its_tables_to_nobody(cluster: FakeCluster) -> None:
    """n3 had stopped; n1 and n2 lost their power together, and each would wait for the other's tables."""
    node = outlasted(cluster, "rabbit@n1,rabbit@n2")
    publish_states(cluster, n2=ended("n3", 999.0), n3=ended())
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert len(node.calls_to("force_boot")) == 1
    assert said_by(cluster, "n1")[:2] == [ended("n3", 1000.0), FORM]


def test_what_a_broker_outlived_is_read_before_the_first_start_that_fails(cluster: FakeCluster) -> None:
    """One that boots takes over what a peer says that boots: as if n3 had left before the outage."""
    node = outlasted(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    cluster.partition(["n1", "n2"], ["n3"])
    publish_states(cluster, n2=ended())

    def boots(process: object) -> None:
        node.host.files.put(f"{node.data}/nodes_running_at_shutdown", "[rabbit@n2].\n")
        node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] Waiting for Mnesia tables for 30000 ms\n")

    node.host.on_spawn = boots
    for _ in range(2):
        assert "nobody has started n3" in node.act("start", timeout=240)[1]
        assert node.act("stop") == (SUCCESS, "")
    assert not node.calls_to("force_boot")
    assert set(said_by(cluster, "n1")) == {ended(written=1000.0), None}
    node.host.on_spawn = node.come_up
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.outlived")


def test_who_ran_longer_and_tries_again_is_waited_for(cluster: FakeCluster) -> None:
    """n1 was cut off, and thinks that it has outlived the others; n2 went on without it, and waits for n3 in vain."""
    node = outlasted(cluster, "rabbit@n1")
    publish_states(cluster, n2=ended("n1", 2000.0))
    cluster.clock.at(5, lambda: publish_states(cluster, n2=None))
    cluster.partition(["n1", "n2"], ["n3"])
    rc, reason = node.act("start", timeout=240)
    assert (rc, node.host.spawned) == (ERR_GENERIC, [])
    assert "the broker of n2 ran longer" in reason


def test_a_broker_that_was_cut_off_remembers_who_ran_longer(cluster: FakeCluster) -> None:
    """Both starts fail for want of n3, and n1 begins anew while n2 still ends."""
    node = outlasted(cluster, "rabbit@n1")
    cluster.partition(["n1", "n2"], ["n3"])
    publish_states(cluster, n2=ended("n1", 2000.0))
    cluster.clock.at(1, lambda: publish_states(cluster, n2=None))
    for _ in range(3):
        rc, reason = node.act("start", timeout=240)
        assert (rc, node.host.spawned) == (ERR_GENERIC, [])
        assert "the broker of n2 ran longer" in reason
        assert node.act("stop") == (SUCCESS, "")
    node.host.files.remove("/var/lib/rabbitmq/quorate-rabbitmq.claims")
    # What it has not heard of, it waits for, as long as that can come.
    began = cluster.clock.now
    cluster.clock.at(8, lambda: publish_states(cluster, n2=ended("n1", 2000.0)))
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert cluster.clock.now - began > 8
    assert node.host.spawned == []


def test_without_quorum_nobody_is_made_to_boot_first(cluster: FakeCluster) -> None:
    """RabbitMQ decides itself whether it can boot alone, and pauses then."""
    node = outlasted(cluster, "rabbit@n1")
    cluster.partition(["n1"], ["n2"], ["n3"])
    assert node.act("start", timeout=60) == (SUCCESS, "")
    assert not node.calls_to("force_boot")


@pytest.mark.parametrize("theirs", [{"n2": ended("n1 n3"), "n3": ended("n1")}, {"n2": FORM, "n3": ended()}])
def test_a_broker_without_tables_is_not_there_when_another_one_leads(
    cluster: FakeCluster, theirs: dict[str, str]
) -> None:
    """With all three there and none with tables, Mnesia takes those of the first name."""
    node = outlasted(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    booted: list[float] = []

    def boots(process: object) -> None:
        booted.append(cluster.clock.now)
        if len(booted) > 1:
            node.come_up(process)
        node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] Waiting for Mnesia tables for 30000 ms\n")

    node.host.on_spawn = boots
    began = cluster.clock.now
    # Past the time in which a start waits for a word of the others.
    cluster.clock.at(10, lambda: publish_states(cluster, **theirs))
    cluster.clock.at(20, lambda: publish_states(cluster, n2=DATA))
    assert node.act("start", timeout=240) == (SUCCESS, "")
    first, second = booted
    assert first - began < 5
    assert 20 <= second - began < 22
    (waited, serves) = node.host.processes.values()
    assert (waited.gone, serves.gone) == (True, False)


def test_data_of_a_broker_that_went_over_to_khepri_are_data(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    cluster.partition(PEERS)
    node.host.files.put(f"{node.data}/coordination", "")
    publish_states(cluster, n2=ended(), n3=ended())
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert FRESH not in said_by(cluster, "n1")


def test_whose_data_are_older_lets_the_other_one_go_first(cluster: FakeCluster) -> None:
    node = dead(cluster, written=1000.0)
    publish_states(cluster, n2=claim(1001.0))
    node.act("start", timeout=240, absent_node_timeout="1s")
    node.act("stop")

    def comes_up() -> None:
        publish_states(cluster, n2="run")
        node.host.serve(("10.0.0.2", 5672), AMQP_START)
        node.host.on_spawn = node.come_up

    cluster.clock.at(8, comes_up)
    assert node.act("start", timeout=240, absent_node_timeout="1s") == (SUCCESS, "")
    assert not node.calls_to("forget_cluster_node")


def test_two_that_go_first_at_once_look_again(cluster: FakeCluster) -> None:
    """The other one's word comes after this node has decided: whoever reads both lets go."""
    node = dead(cluster, written=1000.0)
    publish_states(cluster, n2=claim(999.0))
    node.act("start", timeout=240, absent_node_timeout="1s")
    node.act("stop")
    publish = cluster.write

    def write(name: str, attribute: str, value: str) -> None:
        publish(name, attribute, value)
        if (name, value) == ("n1", FORM):
            publish("n2", attribute, FORM)
            cluster.clock.at(20, lambda: publish("n2", attribute, claim(999.0)))

    cluster.write = write  # type: ignore[method-assign]
    began = cluster.clock.now
    node.act("start", timeout=15, absent_node_timeout="1s")
    assert cluster.clock.now - began >= 10
    assert not node.calls_to("forget_cluster_node")
    assert any("not going first after all: n2 is forming the cluster" in line for line in node.log.lines)


def test_one_that_was_forgotten_while_it_waited_does_not_start_with_its_data(cluster: FakeCluster) -> None:
    cluster.partition(PEERS)
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    publish_states(cluster, n2=FORM)

    def forgotten() -> None:
        cluster.write("n2", MARK, "rabbit@n2/n1:1")
        publish_states(cluster, n2="run")
        node.host.serve(("10.0.0.2", 5672), AMQP_START)

    cluster.clock.at(5, forgotten)
    rc, reason = node.act("start", timeout=60)
    assert rc == ERR_GENERIC
    assert "the others went on without this node" in reason
    assert node.host.spawned == []


def test_a_forgotten_node_keeps_nobody_from_going_on(cluster: FakeCluster) -> None:
    """In the next outage it is here, and another one stays away."""
    cluster.partition(["n1", "n2"], ["n3"])
    forgotten = RabbitNode(cluster, "n2")
    forgotten.host.files.put(f"{forgotten.data}/cluster_nodes.config", "old")
    cluster.write("n1", MARK, "rabbit@n1/n2:1")
    assert forgotten.act("start", timeout=20)[0] == ERR_GENERIC
    assert {word for name, key, word in cluster.history if key != MARK and name == "n2"} == {LEFT, None}
    node = dead(cluster, written=1000.0)
    publish_states(cluster, n2=LEFT)
    node.act("start", timeout=240, absent_node_timeout="1s")
    node.act("stop")
    assert node.act("start", timeout=240, absent_node_timeout="1s") == (SUCCESS, "")
    assert node.calls_to("forget_cluster_node") == [["--offline", "rabbit@n3"]]


def test_a_node_is_forgotten_once_though_the_start_that_did_it_got_no_further(cluster: FakeCluster) -> None:
    node = dead(cluster, written=1000.0)
    publish_states(cluster, n2=claim(999.0))
    node.act("start", timeout=240, absent_node_timeout="1s")
    node.act("stop")
    node.members.remove("rabbit@n3")
    assert node.act("start", timeout=240, absent_node_timeout="1s") == (SUCCESS, "")
    assert len(node.calls_to("force_boot")) == 1
    assert removed(node, "n3")


def test_without_patience_s_end_or_quorum_nobody_is_forgotten(cluster: FakeCluster) -> None:
    node = dead(cluster, written=1000.0)
    publish_states(cluster, n2=claim(999.0))
    for _ in range(30):
        node.act("start", timeout=240, absent_node_timeout="0")
        node.act("stop")
    cluster.partition(["n1"], ["n2"], ["n3"])
    for _ in range(30):
        node.act("start", timeout=240, absent_node_timeout="60s")
        node.act("stop")
    assert not node.calls_to("forget_cluster_node")


def test_a_forgotten_node_joins_anew_and_keeps_its_old_data(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    cluster.write("n2", MARK, "rabbit@n2/n1:1")
    cluster.partition(PEERS)
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "joins them when most of them run" in reason
    assert node.host.spawned == []
    publish_states(cluster, n3="run")
    node.host.serve(("10.0.0.3", 5672), AMQP_START)
    node.running = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    assert node.act("start") == (SUCCESS, "")
    assert node.calls_to("shrink") == [["rabbit@n1", "--errors-only", "--node", "rabbit@n2", "--formatter", "json"]]
    assert node.calls_to("grow") == [["rabbit@n1", "all"]]
    (aside,) = [path for path, content in node.host.files.content.items() if content == b"old"]
    assert ".set-aside-" in aside
    assert not removed(node, "n1")
    # The next start is one like any other.
    assert node.act("stop") == (SUCCESS, "")
    del node.host.sockets["127.0.0.1", 5672]
    assert node.act("start") == (SUCCESS, "")
    assert len(node.calls_to("shrink")) == 1


def running(cluster: FakeCluster, release: str = "3.10.8") -> RabbitNode:
    """The node n1, whose broker does not run, while those of the others do."""
    cluster.partition(PEERS)
    node = RabbitNode(cluster, release=release)
    node.running = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    publish_states(cluster, n2="run", n3="run")
    for address in ("10.0.0.2", "10.0.0.3"):
        node.host.serve((address, 5672), AMQP_START)
    return node


@pytest.mark.parametrize(("release", "forgotten"), [("3.10.8", False), ("4.0.5", True)])
def test_a_member_with_a_new_disk_gets_its_copies_anew(cluster: FakeCluster, release: str, forgotten: bool) -> None:
    """With an empty log it could help to elect a leader that lacks messages."""
    node = running(cluster, release)
    node.theirs = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    assert node.act("start") == (SUCCESS, "")
    commands = [argv[4] for argv in node.host.ran if argv[4:] and "rabbit" in argv[0]]
    steps = [command for command in commands if command in ("shrink", "forget_cluster_node", "grow")]
    assert steps == ["shrink", *(["forget_cluster_node"] if forgotten else []), "grow"]
    assert node.calls_to("forget_cluster_node") == [["rabbit@n1", "--node", "rabbit@n2"]] * forgotten
    assert not removed(node, "n1")


def test_a_node_that_was_never_a_member_just_joins(cluster: FakeCluster) -> None:
    node = running(cluster)
    assert node.act("start") == (SUCCESS, "")
    assert not node.calls_to("shrink")
    assert not node.calls_to("grow")


def disowned(node: RabbitNode) -> None:
    """The others have forgotten the node's broker, which ends over that until it begins anew."""
    node.put_database()
    node.host.files.put(f"{node.data}/rabbit_user.DCD", "old")

    def boots(process: object) -> None:
        if not node.calls_to("shrink"):
            node.host.files.put(LOG, "[error] node rabbit@n1 thinks it's clustered with rabbit@n2, which disagrees\n")
            node.host.processes[max(node.host.processes)].gone = True
        else:
            node.come_up(process)

    node.host.on_spawn = boots


def test_a_member_that_was_forgotten_by_hand_joins_anew(cluster: FakeCluster) -> None:
    node = running(cluster)
    disowned(node)
    assert node.act("start") == (SUCCESS, "")
    assert any("is none any more: it joins as a new one" in line for line in node.log.lines)
    assert len([path for path in node.host.files.content if ".set-aside-" in path and "schema" in path]) == 1
    assert node.calls_to("grow") == [["rabbit@n1", "all"]]


def test_who_still_is_a_member_keeps_its_data_whatever_its_log_says(cluster: FakeCluster) -> None:
    node = running(cluster)
    disowned(node)
    node.theirs = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "the service ended while starting" in reason
    assert not node.calls_to("shrink")
    assert not [path for path in node.host.files.content if ".set-aside-" in path]


def test_a_broker_that_was_reset_by_hand_disowns_nobody(cluster: FakeCluster) -> None:
    """It runs alone and empty: whoever has data keeps them, and says what is wrong."""
    node = running(cluster)
    disowned(node)
    node.running = node.theirs = ["rabbit@n2"]
    publish_states(cluster, n3=None)
    assert node.act("start")[0] == ERR_GENERIC
    assert not [path for path in node.host.files.content if ".set-aside-" in path]
    assert not removed(node, "n1")


def test_data_that_a_queue_has_nowhere_else_are_not_set_aside(cluster: FakeCluster) -> None:
    node = running(cluster)
    disowned(node)
    node.shrunk = [{"name": "orders", "result": "error: the last node cannot be removed"}]
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "quorum queue orders still has this node as a member" in reason
    assert not [path for path in node.host.files.content if ".set-aside-" in path]


def test_a_queue_that_was_on_a_lost_disk_alone_keeps_nobody_out(cluster: FakeCluster) -> None:
    node = running(cluster)
    node.theirs = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    node.shrunk = [{"name": "orders", "result": "error: the last node cannot be removed"}]
    assert node.act("start") == (SUCCESS, "")
    assert any("quorum queue orders was on this node alone, and begins empty" in line for line in node.log.lines)


def with_khepri(cluster: FakeCluster) -> RabbitNode:
    node = RabbitNode(cluster, release="4.0.5")
    cluster.partition(PEERS)
    node.host.files.put(f"{node.data}/coordination", "")
    node.host.files.put(f"{node.data}-feature_flags", "[detailed_queues_endpoint,khepri_db,message_containers].")
    return node


def test_with_khepri_nobody_goes_first(cluster: FakeCluster) -> None:
    node = with_khepri(cluster)
    publish_states(cluster, n2=DATA, n3=DATA)
    began = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert cluster.clock.now - began < 1
    assert said_by(cluster, "n1") == [DATA, RUN]
    assert not node.calls_to("force_boot")


@pytest.mark.parametrize(("here", "comes_up"), [({"n2": DATA}, True), ({"n2": FRESH}, False), ({}, False)])
def test_with_khepri_most_of_the_members_suffice(cluster: FakeCluster, here: dict[str, str], comes_up: bool) -> None:
    """The third one may be away for as long as it likes."""
    node = with_khepri(cluster)
    publish_states(cluster, **here)

    def boots(process: object) -> None:
        node.host.files.put(LOG, "[info] Feature flags: list of feature flags found\n")
        if comes_up:
            cluster.clock.at(25, lambda: node.come_up(process))

    node.host.on_spawn = boots
    rc, reason = node.act("start", timeout=240)
    assert rc == (SUCCESS if comes_up else ERR_GENERIC)
    assert comes_up or "nobody has started " in reason


def test_a_quorum_queue_that_keeps_a_lost_member_keeps_it_out(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    cluster.write("n2", MARK, "rabbit@n2/n1:1")
    cluster.partition(PEERS)
    publish_states(cluster, n2="run", n3="run")
    for address in ("10.0.0.2", "10.0.0.3"):
        node.host.serve((address, 5672), AMQP_START)
    node.shrunk = [{"name": "orders", "result": "error: the operation timed out"}]
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "quorum queue orders still has this node as a member, whose data are old: error: the operation" in reason
    assert node.host.spawned == []


CRASHED = "[error] Mnesia(rabbit@n1): ** ERROR ** (ignoring core) ** FATAL ** mnesia_monitor crashed: {{badmatch,"
ABORTED = "[error] {{error,{aborted,{killed,{gen_server,call,[<46140.1256.0>,{connect_nodes,[rabbit@n2]},infinity]}}}},"


def boots_twice(node: RabbitNode, line: str, *, ends: bool) -> float:
    """How long after the first boot, which came to *line*, the second one began (s)."""
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    began: list[float] = []

    def boots(process: object) -> None:
        began.append(node.host.clock.monotonic())
        if len(began) == 1:
            node.host.files.put(LOG.replace("n1", node.name), f"{line}\n")
            node.host.processes[max(node.host.processes)].gone = ends
        else:
            node.come_up(process)

    node.host.on_spawn = boots
    assert node.act("start") == (SUCCESS, "")
    assert sum("and Mnesia crashed over it" in line for line in node.log.lines) == 1
    first, second = began
    return second - first


@pytest.mark.parametrize(("line", "ends"), [(CRASHED, False), (ABORTED, True)])
def test_a_broker_that_another_one_kept_from_booting_boots_again(cluster: FakeCluster, line: str, ends: bool) -> None:
    """Lines of real brokers (4.0.5). The one whose Mnesia has crashed would hang for ten seconds before it ends."""
    assert boots_twice(running(cluster), line, ends=ends) < 2


def test_two_that_boot_again_do_so_one_after_the_other() -> None:
    cluster = FakeCluster(("n1", "n2", "n3"))
    node = RabbitNode(cluster, "n3")
    publish_states(cluster, n1="data", n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    assert 2 <= boots_twice(node, CRASHED, ends=False) < 4


def test_a_mnesia_that_crashes_again_has_another_reason(cluster: FakeCluster) -> None:
    node = running(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    began: list[object] = []

    def boots(process: object) -> None:
        began.append(process)
        node.host.files.put(LOG, f"{CRASHED}\n" * len(began))
        node.host.processes[max(node.host.processes)].gone = True

    node.host.on_spawn = boots
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "mnesia_monitor crashed" in reason
    assert len(began) == 2
