"""Starting RabbitMQ after an outage: boot order, absent and paused peers, and the return of removed nodes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.admin.node import recover
from quorate.agents.common.recovery import APPROVAL_ATTRIBUTE, Approval, DataState
from quorate.agents.rabbitmq.election import (
    decide_after_removal,
    elect_after_outage,
    elect_to_unpause,
    elect_without_absent,
)
from quorate.agents.rabbitmq.server.boot import InDoubtResolver
from quorate.agents.rabbitmq.state import (
    DATA,
    FAILED,
    FORM,
    FRESH,
    LEFT,
    PAUSED,
    RUN,
    Candidate,
    statuses_of,
)
from quorate.lib.rc import ERR_GENERIC, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import Result
from tests.support.fake_host import AMQP_START, FakeCluster
from tests.support.rabbit_node import RabbitNode, approve_start_without, publish_states
from tests.support.rabbit_starts import (
    ABSENT,
    MEMBERSHIP_ATTRIBUTE,
    PEERS,
    given_up_state,
    is_removed,
    published_by,
    stopped_node,
    waiting_for_n3,
    with_running_peers,
)


@pytest.mark.parametrize(
    ("states", "expected"),
    [
        ({"n1": given_up_state(9), "n2": given_up_state(8)}, "forget-absent"),
        ({"n1": given_up_state(8), "n2": given_up_state(9)}, "wait"),
        # Peer order breaks the tie.
        ({"n1": given_up_state(9), "n2": given_up_state(9)}, "forget-absent"),
        # n2 is still waiting for n3, so its broker may be booting.
        ({"n1": given_up_state(9), "n2": DATA}, "wait"),
        ({"n1": given_up_state(9)}, "wait"),
        ({"n1": given_up_state(9), "n2": FRESH}, "forget-absent"),
        # A removed node takes no part in the election.
        ({"n1": given_up_state(9), "n2": LEFT}, "forget-absent"),
    ],
)
def test_election_without_an_absent_node(states: dict[str, str], expected: str) -> None:
    decision = elect_without_absent("n1", PEERS, states)
    assert decision.action == expected
    assert decision.peers == (("n3",) if expected == "forget-absent" else ())


@given(
    st.tuples(*[st.tuples(st.sampled_from([DATA, FRESH, None]), st.floats(0, 9).map(lambda time: round(time, 3)))] * 4),
    st.frozensets(st.sampled_from(["n5"]), min_size=1),
)
def test_only_the_newest_node_forgets_absent_peers(
    nodes: tuple[tuple[str | None, float], ...], absent: frozenset[str]
) -> None:
    peers = ("n1", "n2", "n3", "n4", "n5")
    present = {name: node for name, node in zip(peers, nodes, strict=False) if node[0]}
    states = {
        name: given_up_state(last_write, absent) if state == DATA else FRESH
        for name, (state, last_write) in present.items()
    }
    write_times = {name: last_write for name, (state, last_write) in present.items() if state == DATA}
    first = [name for name in write_times if elect_without_absent(name, peers, states).action == "forget-absent"]
    assert len(first) <= 1
    if first:
        assert write_times[first[0]] == max(write_times.values())


def candidate_state(stopped_earlier: str = "", last_write: float = 9.0) -> str:
    return Candidate(last_write, stopped_earlier=frozenset(stopped_earlier.split())).encode()


@pytest.mark.parametrize(
    ("states", "expected"),
    [
        ({"n1": candidate_state(), "n2": candidate_state("n1 n3"), "n3": candidate_state("n1")}, "wait"),
        ({"n1": candidate_state("n2 n3"), "n2": candidate_state(), "n3": candidate_state("n2")}, "force-boot"),
        # The absent nodes stopped earlier.
        ({"n1": candidate_state("n2 n3")}, "force-boot"),
        # All stopped at the same time.
        ({"n1": candidate_state(), "n2": candidate_state(), "n3": candidate_state()}, "rejoin"),
        # One node stopped before the other two. RabbitMQ could pick its outdated tables.
        ({"n1": candidate_state("n3", 9), "n2": candidate_state("n3", 8), "n3": candidate_state()}, "force-boot"),
        ({"n1": candidate_state("n3", 8), "n2": candidate_state("n3", 9), "n3": candidate_state()}, "wait"),
        ({"n1": candidate_state(), "n2": candidate_state("n1"), "n3": candidate_state("n1")}, "wait"),
        # A partition: each side saw the other stop, and one side kept writing.
        ({"n1": candidate_state("n2 n3", 7), "n2": candidate_state("n1", 9), "n3": candidate_state("n1", 8)}, "wait"),
        (
            {"n1": candidate_state("n3", 9), "n2": candidate_state("n3", 8), "n3": candidate_state("n1 n2", 7)},
            "force-boot",
        ),
        # The majority does not wait for an absent minority node.
        ({"n1": candidate_state("n3", 9), "n2": candidate_state("n3", 8)}, "force-boot"),
        # The absent node may have stopped last.
        ({"n1": candidate_state("n3"), "n3": candidate_state()}, "rejoin"),
        ({"n1": candidate_state(), "n2": FRESH, "n3": LEFT}, "rejoin"),
        # Once the last node has loaded its tables, all others may boot.
        ({"n1": candidate_state(), "n2": candidate_state("n1"), "n3": DATA}, "rejoin"),
        ({"n1": candidate_state(), "n2": candidate_state("n1"), "n3": RUN}, "rejoin"),
    ],
)
def test_election_after_an_outage(states: dict[str, str], expected: str) -> None:
    assert elect_after_outage("n1", PEERS, states).action == expected


@given(st.permutations(PEERS))
def test_last_broker_to_stop_boots_first(order: list[str]) -> None:
    states = {name: candidate_state(" ".join(order[:place])) for place, name in enumerate(order)}
    assert [elect_after_outage(name, PEERS, states).action for name in order] == ["wait", "wait", "force-boot"]


@given(st.tuples(*[st.tuples(st.frozensets(st.sampled_from(PEERS)), st.integers(1, 5))] * 3))
def test_at_most_one_node_force_boots(nodes: tuple[tuple[frozenset[str], int], ...]) -> None:
    states = {
        name: Candidate(time, stopped_earlier=gone - {name}).encode()
        for name, (gone, time) in zip(PEERS, nodes, strict=True)
    }
    actions = [elect_after_outage(name, PEERS, states).action for name in PEERS]
    assert actions.count("force-boot") <= 1
    assert set(actions) != {"wait"}


@pytest.mark.parametrize(
    ("members", "states", "expected"),
    [
        (("n1", "n2"), {"n1": RUN, "n2": RUN}, "join-as-new"),
        # A quorum queue with three members has no majority to remove this one.
        (("n1", "n2"), {"n1": RUN, "n2": DATA}, "wait"),
        (("n1", "n2"), {"n1": DATA, "n2": DATA}, "wait"),
        (("n1",), {"n1": RUN, "n2": LEFT}, "join-as-new"),
        (("n1",), {"n2": LEFT}, "wait"),
    ],
)
def test_removed_node_joins_only_a_running_majority(
    members: tuple[str, ...], states: dict[str, str], expected: str
) -> None:
    assert decide_after_removal(members, {**states, "n3": LEFT}).action == expected


@pytest.mark.parametrize(
    "candidate",
    [
        Candidate(12.345, ABSENT),
        Candidate(0.0, frozenset({"n2", "n3"})),
        Candidate(9.0, stopped_earlier=ABSENT),
        Candidate(),
    ],
)
def test_candidate_encoding_round_trips(candidate: Candidate) -> None:
    decoded = Candidate.decode(candidate.encode())
    assert decoded is not None
    assert decoded.last_write == candidate.last_write
    assert decoded.given_up == candidate.given_up
    assert decoded.stopped_earlier == candidate.stopped_earlier


def test_only_a_node_with_data_is_a_candidate() -> None:
    assert [Candidate.decode(state) for state in (FRESH, LEFT, FORM, RUN)] == [None] * 4
    assert statuses_of({"n1": given_up_state(9), "n2": RUN}) == {"n1": DATA, "n2": RUN}


@pytest.fixture
def cluster() -> FakeCluster:
    """Three nodes, of which n3 is absent."""
    cluster = FakeCluster(PEERS)
    cluster.partition(["n1", "n2"], ["n3"])
    return cluster


WAITS_FOR_N3 = "Cannot boot: n3 may have newer data. Run: quorate-recover rabbitmq"


def test_absent_node_is_removed_once_all_candidates_have_given_it_up(cluster: FakeCluster) -> None:
    node = waiting_for_n3(cluster, last_write=1000.0)
    publish_states(cluster, n2="data")
    approve_start_without(cluster, "n3")
    assert node.act("start", timeout=240)[0] == ERR_GENERIC, "n2 still waits for it"
    publish_states(cluster, n2=given_up_state(999.0))
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert node.calls_to("forget_cluster_node") == [["--offline", "rabbit@n3"]]
    assert is_removed(node, "n3")
    assert any("removing absent member n3" in line for line in node.log.lines)
    # The saved write time is obsolete once the broker serves.
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.last-write")


@pytest.mark.parametrize("case", ["valid", "expired", "about another node", "the node is back"])
def test_absent_node_is_removed_with_the_operators_approval(cluster: FakeCluster, case: str) -> None:
    node = waiting_for_n3(cluster, last_write=1000.0)
    publish_states(cluster, n2="data")
    assert node.act("start", timeout=240)[1] == WAITS_FOR_N3
    node.act("stop")
    expires = int(cluster.clock.time()) + (-1 if case == "expired" else 600)
    approval = Approval(("n2",) if case == "about another node" else ("n3",), DataState(), expires)
    node.host.attributes.set(APPROVAL_ATTRIBUTE.name("rabbitmq"), approval.encode())
    if case == "the node is back":
        cluster.partition(PEERS)
    publish_states(cluster, n2=given_up_state(999.0))
    assert (node.act("start", timeout=240)[0] == SUCCESS) == is_removed(node, "n3") == (case == "valid")


@pytest.mark.parametrize(
    ("reason", "option", "refusal"),
    [
        (WAITS_FOR_N3, "--timeout=5", "Not confirmed"),
        (WAITS_FOR_N3, "--without=n2", "only offline nodes"),
        ("Start timed out after 240 s", "--yes", "No broker has failed to start for want of n3"),
    ],
)
def test_recover_gives_up_no_node_unless_a_broker_and_the_operator_agree(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, reason: str, option: str, refusal: str
) -> None:
    node = waiting_for_n3(cluster, last_write=1000.0)
    RabbitNode(cluster, "n2")
    cluster.partition(["n1", "n2"], ["n3"])
    monkeypatch.setattr("builtins.input", lambda prompt: "no")
    options = recover.argument_parser().parse_args(["rabbitmq", option])
    with pytest.raises(recover.Refused, match=refusal):
        recover.start_brokers(node.host, options, PEERS, {"n1": reason})
    assert cluster.history == []


def test_node_waits_until_the_last_broker_to_stop_has_loaded_its_tables(cluster: FakeCluster) -> None:
    node = stopped_node(cluster, "rabbit@n1,'rabbit@n2',rabbit@n3")
    started_at = cluster.clock.now
    # The peers publish their states a moment later.
    cluster.clock.at(1, lambda: publish_states(cluster, n2=candidate_state("n1 n3"), n3=candidate_state("n1")))
    cluster.clock.at(8, lambda: publish_states(cluster, n2=DATA))
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert 8 <= cluster.clock.now - started_at < 10
    assert published_by(cluster, "n1") == [candidate_state(last_write=1000.0), RUN]


@pytest.mark.parametrize(
    ("states", "first"),
    [
        # The node that stopped first is chosen, regardless of its name.
        ({"n1": candidate_state(), "n2": PAUSED, "n3": candidate_state("n1")}, "n1"),
        ({"n1": candidate_state("n3"), "n2": PAUSED, "n3": candidate_state()}, "n3"),
        ({"n1": candidate_state(), "n2": PAUSED, "n3": candidate_state()}, "n1"),
        ({"n2": PAUSED, "n3": candidate_state("n1")}, "n3"),
    ],
)
def test_only_one_node_boots_to_unpause_a_broker(states: dict[str, str], first: str) -> None:
    actions = {name: elect_to_unpause(name, PEERS, states).action for name in states if states[name] != PAUSED}
    assert actions == {name: "unpause" if name == first else "wait" for name in actions}


def test_node_rejoins_if_unpausing_alone_is_unnecessary_or_impossible() -> None:
    assert elect_to_unpause("n3", PEERS, {"n1": DATA, "n2": PAUSED, "n3": candidate_state()}).action == "rejoin", (
        "n1 has tables"
    )
    five = {**dict.fromkeys(("n1", "n3", "n4", "n5"), candidate_state()), "n2": PAUSED}
    assert {elect_to_unpause(name, tuple(sorted(five)), five).action for name in five} == {"rejoin"}


def test_outdated_broker_is_not_unpaused() -> None:
    states = {"n1": candidate_state("n2"), "n2": PAUSED, "n3": candidate_state("n1 n2")}
    assert {elect_to_unpause(name, PEERS, states).action for name in ("n1", "n3")} == {"wait"}


def with_paused_peer(cluster: FakeCluster, running: str) -> RabbitNode:
    """Return a stopped node while n2 is paused and n3 is also starting."""
    node = stopped_node(cluster, running)
    publish_states(cluster, n2="run", n3=candidate_state("n1"))
    node.host.serve(("10.0.0.2", 25672))
    return node


def test_first_node_to_stop_unpauses_the_peer(cluster: FakeCluster) -> None:
    node = with_paused_peer(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    started_at = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert cluster.clock.now - started_at < 2
    assert published_by(cluster, "n1") == [candidate_state(last_write=1000.0), FORM, RUN]


def test_other_node_waits_until_the_paused_broker_resumes(cluster: FakeCluster) -> None:
    """If all three booted together, Mnesia would pick the tables of n1, which are older than those of n2."""
    node = with_paused_peer(cluster, "rabbit@n1,rabbit@n2")
    publish_states(cluster, n3=candidate_state())
    cluster.clock.at(1, lambda: publish_states(cluster, n3=FORM))
    cluster.clock.at(8, lambda: node.host.serve(("10.0.0.2", 5672), AMQP_START))
    cluster.clock.at(9, lambda: publish_states(cluster, n3=DATA))
    started_at = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert 9 <= cluster.clock.now - started_at < 11
    assert FORM not in published_by(cluster, "n1")


def with_endless_boot(cluster: FakeCluster) -> RabbitNode:
    """Return the node that is elected to unpause n2, and never loads its tables."""
    node = with_paused_peer(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    log = "/var/log/rabbitmq/rabbit@n1.log"
    node.host.on_spawn = lambda process: node.host.files.put(log, "[info] boots\n" * (1 + len(node.host.spawned)))
    return node


def test_node_that_cannot_boot_gives_way_in_every_other_turn(cluster: FakeCluster) -> None:
    node = with_endless_boot(cluster)
    for gives_way in (True, False, True):
        started_at = cluster.clock.now
        rc, reason = node.act("start", timeout=240)
        assert rc == ERR_GENERIC
        assert ("n3 boots instead" in reason) == gives_way
        assert (cluster.clock.now - started_at < 60) == gives_way
        assert node.act("monitor")[0] == NOT_RUNNING, "its broker must not boot together with that of n3"
        assert node.act("stop") == (SUCCESS, "")


def test_node_that_cannot_boot_lets_the_others_join_a_resumed_broker(cluster: FakeCluster) -> None:
    node = with_endless_boot(cluster)
    seen = []
    cluster.clock.at(5, lambda: node.host.serve(("10.0.0.2", 5672), AMQP_START))
    for seconds in (4, 7):
        cluster.clock.at(seconds, lambda: seen.append(published_by(cluster, "n1")[-1]))
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert seen == [FORM, DATA]


def with_failing_peer(cluster: FakeCluster) -> RabbitNode:
    """Return a node that never loads its tables. n2 is running, and n3 fails after 4 s."""
    node = stopped_node(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    publish_states(cluster, n2=RUN, n3=RUN)
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    node.host.serve(("10.0.0.2", 25672))
    node.host.serve(("10.0.0.3", 5672))
    node.host.on_spawn = lambda process: node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] boots\n")
    cluster.clock.at(4, lambda: publish_states(cluster, n3=FAILED))
    return node


def test_start_is_aborted_so_that_a_failed_peer_can_be_stopped(cluster: FakeCluster) -> None:
    """A frozen peer would block the table sync until the last serving broker pauses."""
    node = with_failing_peer(cluster)
    started_at = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "failed broker on n3" in reason
    assert 4 <= cluster.clock.now - started_at < 5


@pytest.mark.parametrize("state", [FAILED, RUN])
def test_hung_peer_aborts_the_start_again_only_when_another_broker_pauses(cluster: FakeCluster, state: str) -> None:
    """If the frozen peer resumed, it would provide outdated tables. In maintenance mode it is not monitored."""
    node = with_failing_peer(cluster)
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert node.act("stop") == (SUCCESS, "")
    publish_states(cluster, n3=state)

    def pause() -> None:
        del node.host.sockets["10.0.0.2", 5672]

    cluster.clock.at(40, pause)
    started_at = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "blocked by unresponsive peer n3" in reason
    assert 44 < cluster.clock.now - started_at < 49


def test_successful_start_clears_the_aborted_for_marker(cluster: FakeCluster) -> None:
    node = with_failing_peer(cluster)
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.aborted-for")
    assert node.act("stop") == (SUCCESS, "")
    node.host.on_spawn = node.come_up
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.aborted-for")


def test_boot_is_cancelled_when_the_last_running_broker_pauses(cluster: FakeCluster) -> None:
    """n2 was running when this start began. After it pauses, n3 is elected to unpause it."""
    node = with_paused_peer(cluster, "rabbit@n1,rabbit@n2")
    log = "/var/log/rabbitmq/rabbit@n1.log"
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    publish_states(cluster, n3=candidate_state())
    on_spawn = node.host.on_spawn
    node.host.on_spawn = lambda process: node.host.files.put(log, "[info] Waiting for Mnesia tables for 30000 ms\n")

    def pause() -> None:
        del node.host.sockets["10.0.0.2", 5672]
        node.host.on_spawn = on_spawn

    cluster.clock.at(2, pause)
    cluster.clock.at(4, lambda: publish_states(cluster, n3=FORM))
    cluster.clock.at(9, lambda: node.host.serve(("10.0.0.2", 5672), AMQP_START))
    cluster.clock.at(9, lambda: publish_states(cluster, n3=DATA))
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert len(node.host.spawned) == 2
    assert any("changed to wait: n2 is paused" in line for line in node.log.lines)


@pytest.mark.parametrize(("others", "seconds"), [({"n2": candidate_state(), "n3": candidate_state()}, 9), ({}, 16)])
def test_last_broker_boots_alone_and_publishes_when_its_tables_are_loaded(
    cluster: FakeCluster, others: dict[str, str], seconds: float
) -> None:
    node = stopped_node(cluster, "rabbit@n1")
    publish_states(cluster, **others)

    def on_spawn(process: object) -> None:
        node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] Successfully synced tables from a peer\n")
        cluster.clock.at(5, lambda: node.come_up(process))

    node.host.on_spawn = on_spawn
    started_at = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    # It waits a limited time for online peers to publish their states.
    assert cluster.clock.now - started_at < seconds
    assert published_by(cluster, "n1") == [candidate_state("n2 n3", 1000.0), FORM, DATA, RUN]


LOG = "/var/log/rabbitmq/rabbit@n1.log"


def test_stalled_bootstrap_node_asks_peers_to_boot() -> None:
    """Only n3 knows the outcome of an in-doubt transaction. n4 stopped earlier."""
    cluster = FakeCluster([*PEERS, "n4"])
    node = stopped_node(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    cluster.partition([*PEERS, "n4"])
    publish_states(cluster, n2=candidate_state("n4", 999.0), n3=candidate_state("n4", 998.0), n4=candidate_state())
    node.host.on_spawn = lambda process: node.host.files.put(LOG, "[info] Feature flags\n")
    publish = cluster.write

    def write(name: str, attribute: str, value: str) -> None:
        publish(name, attribute, value)
        if value == f"{FORM}:n2,n3":
            cluster.clock.at(3, lambda: node.come_up(None))

    cluster.write = write  # type: ignore[method-assign]
    started_at = cluster.clock.now
    peers = "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 n4=10.0.0.4"
    assert node.act("start", timeout=240, peers=peers) == (SUCCESS, "")
    assert published_by(cluster, "n1")[1:] == [FORM, f"{FORM}:n2", f"{FORM}:n2,n3", RUN]
    assert node.host.spawned[0][-1] == "60000"
    assert 19 <= cluster.clock.now - started_at < 23


def test_node_boots_only_when_the_bootstrap_node_asks_it_to(cluster: FakeCluster) -> None:
    node = stopped_node(cluster, "rabbit@n1,rabbit@n2")
    publish_states(cluster, n2=f"{FORM}:n3", n3=candidate_state())
    cluster.clock.at(5, lambda: publish_states(cluster, n2=f"{FORM}:n3,n1"))
    started_at = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert 5 <= cluster.clock.now - started_at < 7


def test_last_broker_to_stop_uses_the_short_in_doubt_timeout(cluster: FakeCluster) -> None:
    node = stopped_node(cluster, "rabbit@n1")
    publish_states(cluster, n2=candidate_state("n3"), n3=candidate_state())
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert node.host.spawned[0][-3:] == ["-mnesia", "max_wait_for_decision", "1000"]


def test_no_peer_is_asked_while_the_log_advances_or_none_is_eligible() -> None:
    clock = FakeCluster(PEERS).clock
    states = {"n1": FORM, "n2": candidate_state("n1"), "n3": FRESH, "n4": candidate_state()}
    resolver = InDoubtResolver("n1", frozenset({"n4"}), clock)
    for second in range(60):
        assert resolver.poll([f"line {second // 7}"], {**states, "n3": candidate_state()}) == FORM
        clock.sleep(1)
    for _ in range(60):
        assert resolver.poll(["line"], states) == FORM
        clock.sleep(1)


def test_force_boot_prevents_loading_outdated_tables(cluster: FakeCluster) -> None:
    """n3 stopped first. n1 and n2 then lost power together, so each would wait for the other's tables."""
    node = stopped_node(cluster, "rabbit@n1,rabbit@n2")
    publish_states(cluster, n2=candidate_state("n3", 999.0), n3=candidate_state())
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert len(node.calls_to("force_boot")) == 1
    assert published_by(cluster, "n1")[:2] == [candidate_state("n3", 1000.0), FORM]


def test_stop_order_is_saved_before_the_first_boot_attempt(cluster: FakeCluster) -> None:
    """A booting broker copies another booting peer's view, in which n3 appears to have stopped earlier."""
    node = stopped_node(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    cluster.partition(["n1", "n2"], ["n3"])
    publish_states(cluster, n2=candidate_state())

    def on_spawn(process: object) -> None:
        node.host.files.put(f"{node.data}/nodes_running_at_shutdown", "[rabbit@n2].\n")
        node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] Waiting for Mnesia tables for 30000 ms\n")

    node.host.on_spawn = on_spawn
    for _ in range(2):
        assert node.act("start", timeout=240)[1] == WAITS_FOR_N3
        assert node.act("stop") == (SUCCESS, "")
    assert not node.calls_to("force_boot")
    assert set(published_by(cluster, "n1")) == {candidate_state(last_write=1000.0), None}
    node.host.on_spawn = node.come_up
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.stopped-earlier")


def test_node_waits_for_a_newer_peer_that_is_retrying_its_start(cluster: FakeCluster) -> None:
    """n1 was isolated and saw the others leave. n2 kept running, and its start now fails because n3 is absent."""
    node = stopped_node(cluster, "rabbit@n1")
    publish_states(cluster, n2=candidate_state("n1", 2000.0))
    cluster.clock.at(5, lambda: publish_states(cluster, n2=None))
    cluster.partition(["n1", "n2"], ["n3"])
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert node.host.spawned == []
    assert "n2 stopped later" in reason


def test_candidates_are_remembered_across_start_attempts(cluster: FakeCluster) -> None:
    """Both starts fail because n3 is absent, and n1 retries while n2 is still stopping."""
    node = stopped_node(cluster, "rabbit@n1")
    cluster.partition(["n1", "n2"], ["n3"])
    publish_states(cluster, n2=candidate_state("n1", 2000.0))
    cluster.clock.at(1, lambda: publish_states(cluster, n2=None))
    for _ in range(3):
        rc, reason = node.act("start", timeout=240)
        assert rc == ERR_GENERIC
        assert node.host.spawned == []
        assert "n2 stopped later" in reason
        assert node.act("stop") == (SUCCESS, "")
    node.host.files.remove("/var/lib/rabbitmq/quorate-rabbitmq.candidates")
    # Without the marker, it still waits for an online peer to publish its state.
    started_at = cluster.clock.now
    cluster.clock.at(8, lambda: publish_states(cluster, n2=candidate_state("n1", 2000.0)))
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert cluster.clock.now - started_at > 8
    assert node.host.spawned == []


def test_no_force_boot_without_quorum(cluster: FakeCluster) -> None:
    """RabbitMQ decides by itself whether it can boot alone, and then pauses."""
    node = stopped_node(cluster, "rabbit@n1")
    cluster.partition(["n1"], ["n2"], ["n3"])
    assert node.act("start", timeout=60) == (SUCCESS, "")
    assert not node.calls_to("force_boot")


@pytest.mark.parametrize(
    "others", [{"n2": candidate_state("n1 n3"), "n3": candidate_state("n1")}, {"n2": FORM, "n3": candidate_state()}]
)
def test_boot_is_cancelled_when_another_node_is_elected(cluster: FakeCluster, others: dict[str, str]) -> None:
    """If all three boot and none has loaded its tables, Mnesia picks those of the first node name."""
    node = stopped_node(cluster, "rabbit@n1,rabbit@n2,rabbit@n3")
    booted: list[float] = []

    def on_spawn(process: object) -> None:
        booted.append(cluster.clock.now)
        if len(booted) > 1:
            node.come_up(process)
        node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] Waiting for Mnesia tables for 30000 ms\n")

    node.host.on_spawn = on_spawn
    started_at = cluster.clock.now
    # After the start has stopped waiting for the peers' states.
    cluster.clock.at(10, lambda: publish_states(cluster, **others))
    cluster.clock.at(20, lambda: publish_states(cluster, n2=DATA))
    assert node.act("start", timeout=240) == (SUCCESS, "")
    first, second = booted
    assert first - started_at < 5
    assert 20 <= second - started_at < 22
    (waited, serves) = node.host.processes.values()
    assert waited.gone is True
    assert serves.gone is False


def test_khepri_database_is_not_fresh(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    cluster.partition(PEERS)
    node.host.files.put(f"{node.data}/coordination", "")
    publish_states(cluster, n2=candidate_state(), n3=candidate_state())
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert FRESH not in published_by(cluster, "n1")


def test_node_with_older_data_lets_the_peer_boot_first(cluster: FakeCluster) -> None:
    node = waiting_for_n3(cluster, last_write=1000.0)
    publish_states(cluster, n2=given_up_state(1001.0))
    approve_start_without(cluster, "n3")

    def comes_up() -> None:
        publish_states(cluster, n2="run")
        node.host.serve(("10.0.0.2", 5672), AMQP_START)
        node.host.on_spawn = node.come_up

    cluster.clock.at(8, comes_up)
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert not node.calls_to("forget_cluster_node")


def test_concurrent_bootstrap_claim_is_withdrawn(cluster: FakeCluster) -> None:
    """The peer's claim arrives after this node has decided. A node that sees both claims backs off."""
    node = waiting_for_n3(cluster, last_write=1000.0)
    publish_states(cluster, n2=given_up_state(999.0))
    approve_start_without(cluster, "n3")
    publish = cluster.write

    def write(name: str, attribute: str, value: str) -> None:
        publish(name, attribute, value)
        if (name, value) == ("n1", FORM):
            publish("n2", attribute, FORM)
            cluster.clock.at(20, lambda: publish("n2", attribute, given_up_state(999.0)))

    cluster.write = write  # type: ignore[method-assign]
    started_at = cluster.clock.now
    node.act("start", timeout=15)
    assert cluster.clock.now - started_at >= 10
    assert not node.calls_to("forget_cluster_node")
    assert any("bootstrap cancelled: n2 is bootstrapping the cluster" in line for line in node.log.lines)


def test_node_removed_while_waiting_does_not_boot_its_database(cluster: FakeCluster) -> None:
    cluster.partition(PEERS)
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    publish_states(cluster, n2=FORM)

    def forgotten() -> None:
        cluster.write("n2", MEMBERSHIP_ATTRIBUTE, "rabbit@n2/n1:1")
        publish_states(cluster, n2="run")
        node.host.serve(("10.0.0.2", 5672), AMQP_START)

    cluster.clock.at(5, forgotten)
    rc, reason = node.act("start", timeout=60)
    assert rc == ERR_GENERIC
    assert "this node was removed" in reason
    assert node.host.spawned == []


def test_removed_node_does_not_block_a_later_election(cluster: FakeCluster) -> None:
    """In the next outage, the removed node is present and another node is absent."""
    cluster.partition(["n1", "n2"], ["n3"])
    forgotten = RabbitNode(cluster, "n2")
    forgotten.host.files.put(f"{forgotten.data}/cluster_nodes.config", "old")
    cluster.write("n1", MEMBERSHIP_ATTRIBUTE, "rabbit@n1/n2:1")
    assert forgotten.act("start", timeout=20)[0] == ERR_GENERIC
    assert {state for name, key, state in cluster.history if key != MEMBERSHIP_ATTRIBUTE and name == "n2"} == {
        LEFT,
        None,
    }
    node = waiting_for_n3(cluster, last_write=1000.0)
    publish_states(cluster, n2=LEFT)
    approve_start_without(cluster, "n3")
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert node.calls_to("forget_cluster_node") == [["--offline", "rabbit@n3"]]


def test_interrupted_removal_is_completed_with_force_boot(cluster: FakeCluster) -> None:
    node = waiting_for_n3(cluster, last_write=1000.0)
    publish_states(cluster, n2=given_up_state(999.0))
    approve_start_without(cluster, "n3")
    node.members.remove("rabbit@n3")
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert len(node.calls_to("force_boot")) == 1
    assert is_removed(node, "n3")


def test_no_removal_without_approval_or_quorum(cluster: FakeCluster) -> None:
    node = waiting_for_n3(cluster, last_write=1000.0)
    publish_states(cluster, n2=given_up_state(999.0))
    for _ in range(30):
        node.act("start", timeout=240)
        node.act("stop")
    cluster.partition(["n1"], ["n2"], ["n3"])
    approve_start_without(cluster, "n3")
    for _ in range(30):
        node.act("start", timeout=240)
        node.act("stop")
    assert not node.calls_to("forget_cluster_node")


def test_removed_node_joins_as_new_and_keeps_its_old_data(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    cluster.write("n2", MEMBERSHIP_ATTRIBUTE, "rabbit@n2/n1:1")
    cluster.partition(PEERS)
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "needs a running majority" in reason
    assert node.host.spawned == []
    publish_states(cluster, n3="run")
    node.host.serve(("10.0.0.3", 5672), AMQP_START)
    node.running = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    assert node.act("start") == (SUCCESS, "")
    assert node.calls_to("shrink") == [["rabbit@n1", "--errors-only", "--node", "rabbit@n2", "--formatter", "json"]]
    assert node.calls_to("grow") == [["rabbit@n1", "all"]]
    (aside,) = [path for path, content in node.host.files.content.items() if content == b"old"]
    assert ".set-aside-" in aside
    assert not is_removed(node, "n1")
    # The next start is a normal rejoin.
    assert node.act("stop") == (SUCCESS, "")
    del node.host.sockets["127.0.0.1", 5672]
    assert node.act("start") == (SUCCESS, "")
    assert len(node.calls_to("shrink")) == 1


@pytest.mark.parametrize("release", ["3.10.8", "4.0.5"])
def test_member_with_an_empty_disk_gets_new_replicas(cluster: FakeCluster, release: str) -> None:
    """With an empty Raft log, it could vote for a leader that lacks messages."""
    node = with_running_peers(cluster, release)
    node.peer_members = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    assert node.act("start") == (SUCCESS, "")
    commands = [argv[4] for argv in node.host.ran if argv[4:] and "rabbit" in argv[0]]
    steps = [command for command in commands if command in ("shrink", "forget_cluster_node", "grow")]
    assert steps == ["shrink", "forget_cluster_node", "grow"]
    assert node.calls_to("forget_cluster_node") == [["rabbit@n1", "--node", "rabbit@n2"]]
    assert not is_removed(node, "n1")


def test_new_node_gets_replicas_of_the_quorum_queues(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    assert node.act("start") == (SUCCESS, "")
    assert not node.calls_to("shrink")
    assert node.calls_to("grow") == [["rabbit@n1", "all"]]


def test_new_node_gets_replicas_of_the_streams(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    node.queues = [{"name": "scheduler_fanout", "type": "stream", "members": ["rabbit@n2", "rabbit@n3"]}]
    assert node.act("start") == (SUCCESS, "")
    assert node.queues[0]["members"] == ["rabbit@n2", "rabbit@n3", "rabbit@n1"]


def test_reload_follows_the_peers_without_a_restart(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    assert node.act("start") == (SUCCESS, "")
    cluster.write("n2", MEMBERSHIP_ATTRIBUTE, "rabbit@n2/n4:1")
    three = "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3"
    assert node.act("reload-agent", peers=f"{three} n4=10.0.0.4") == (SUCCESS, "")
    assert node.host.attributes.all(MEMBERSHIP_ATTRIBUTE)["n1"] == "rabbit@n1/n4:1"
    assert node.act("reload-agent", peers=three) == (SUCCESS, "")
    assert node.host.attributes.all(MEMBERSHIP_ATTRIBUTE)["n1"] == "rabbit@n1/"
    assert len(node.host.spawned) == 1


def remove_manually(node: RabbitNode) -> None:
    """Simulate a manual forget_cluster_node: the broker exits at boot until it joins as a new member."""
    node.put_database()
    node.host.files.put(f"{node.data}/rabbit_user.DCD", "old")

    def on_spawn(process: object) -> None:
        if not node.calls_to("shrink"):
            node.host.files.put(LOG, "[error] node rabbit@n1 thinks it's clustered with rabbit@n2, which disagrees\n")
            node.host.processes[max(node.host.processes)].gone = True
        else:
            node.come_up(process)

    node.host.on_spawn = on_spawn


def test_manually_removed_member_joins_as_new(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    remove_manually(node)
    assert node.act("start") == (SUCCESS, "")
    assert any("no longer a cluster member: joining as a new member" in line for line in node.log.lines)
    assert len([path for path in node.host.files.content if ".set-aside-" in path and "schema" in path]) == 1
    assert node.calls_to("grow") == [["rabbit@n1", "all"]]


def test_member_keeps_its_data_even_if_the_log_suggests_removal(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    remove_manually(node)
    node.peer_members = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "which disagrees" in reason
    assert not node.calls_to("shrink")
    assert not [path for path in node.host.files.content if ".set-aside-" in path]


def test_manually_reset_peer_does_not_cause_a_removal(cluster: FakeCluster) -> None:
    """The peer runs alone and empty. A node with data keeps it and fails its start."""
    node = with_running_peers(cluster)
    remove_manually(node)
    node.running = node.peer_members = ["rabbit@n2"]
    publish_states(cluster, n3=None)
    assert node.act("start")[0] == ERR_GENERIC
    assert not [path for path in node.host.files.content if ".set-aside-" in path]
    assert not is_removed(node, "n1")


def test_only_replica_of_a_queue_is_not_set_aside(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    remove_manually(node)
    node.shrink_errors = [{"name": "orders", "result": "error: the last node cannot be removed"}]
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "outdated replica of quorum queue orders" in reason
    assert not [path for path in node.host.files.content if ".set-aside-" in path]


def test_queue_without_a_leader_is_named(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    node = with_running_peers(cluster)
    remove_manually(node)
    out = 'error: {no_more_servers_to_try,[{error,noproc}]}[\n{"vhost":"/","name":"orders","size":3,"result":"ok"}\n]'
    err = (
        "11:47:52.753 [warning] queue 'orders' in vhost '/': failed to remove member (replica) on node :rabbit@n1, "
        "error: {:no_more_servers_to_try, [error: :noproc]}"
    )
    monkeypatch.setattr(node, "ctl_shrink", lambda args, vhost: Result(0, out, err))
    assert node.act("start")[1].startswith("Cannot join while quorum queue orders has no leader")
    assert not [path for path in node.host.files.content if ".set-aside-" in path]


def test_queue_lost_with_the_disk_does_not_block_the_join(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    node.peer_members = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    node.shrink_errors = [{"name": "orders", "result": "error: the last node cannot be removed"}]
    assert node.act("start") == (SUCCESS, "")
    assert any("quorum queue orders had its only replica on this node" in line for line in node.log.lines)


def with_khepri(cluster: FakeCluster) -> RabbitNode:
    node = RabbitNode(cluster, release="4.0.5")
    cluster.partition(PEERS)
    node.host.files.put(f"{node.data}/coordination", "")
    node.host.files.put(f"{node.data}-feature_flags", "[detailed_queues_endpoint,khepri_db,message_containers].")
    return node


def test_khepri_needs_no_boot_order(cluster: FakeCluster) -> None:
    node = with_khepri(cluster)
    publish_states(cluster, n2=DATA, n3=DATA)
    started_at = cluster.clock.now
    assert node.act("start", timeout=240) == (SUCCESS, "")
    assert cluster.clock.now - started_at < 1
    assert published_by(cluster, "n1") == [DATA, RUN]
    assert not node.calls_to("force_boot")


@pytest.mark.parametrize(("others", "comes_up"), [({"n2": DATA}, True), ({"n2": FRESH}, False), ({}, False)])
def test_khepri_needs_only_a_majority(cluster: FakeCluster, others: dict[str, str], comes_up: bool) -> None:
    node = with_khepri(cluster)
    publish_states(cluster, **others)

    def on_spawn(process: object) -> None:
        node.host.files.put(LOG, "[info] Feature flags: list of feature flags found\n")
        if comes_up:
            cluster.clock.at(25, lambda: node.come_up(process))

    node.host.on_spawn = on_spawn
    rc, reason = node.act("start", timeout=240)
    assert rc == (SUCCESS if comes_up else ERR_GENERIC)
    assert comes_up or "not starting: " in reason


def test_failed_shrink_blocks_the_join(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    cluster.write("n2", MEMBERSHIP_ATTRIBUTE, "rabbit@n2/n1:1")
    cluster.partition(PEERS)
    publish_states(cluster, n2="run", n3="run")
    for address in ("10.0.0.2", "10.0.0.3"):
        node.host.serve((address, 5672), AMQP_START)
    node.shrink_errors = [{"name": "orders", "result": "error: the operation timed out"}]
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "outdated replica of quorum queue orders: error: the operation" in reason
    assert node.host.spawned == []


CRASHED = "[error] Mnesia(rabbit@n1): ** ERROR ** (ignoring core) ** FATAL ** mnesia_monitor crashed: {{badmatch,"
ABORTED = "[error] {{error,{aborted,{killed,{gen_server,call,[<46140.1256.0>,{connect_nodes,[rabbit@n2]},infinity]}}}},"


def retry_delay(node: RabbitNode, line: str, *, exits: bool) -> float:
    """Make the first boot log *line*, and return the seconds until the second boot."""
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    started_at: list[float] = []

    def on_spawn(process: object) -> None:
        started_at.append(node.host.clock.monotonic())
        if len(started_at) == 1:
            node.host.files.put(LOG.replace("n1", node.name), f"{line}\n")
            node.host.processes[max(node.host.processes)].gone = exits
        else:
            node.come_up(process)

    node.host.on_spawn = on_spawn
    assert node.act("start") == (SUCCESS, "")
    assert sum("Mnesia crashed because" in line for line in node.log.lines) == 1
    first, second = started_at
    return second - first


@pytest.mark.parametrize(("line", "exits"), [(CRASHED, False), (ABORTED, True)])
def test_boot_is_retried_after_a_collision(cluster: FakeCluster, line: str, exits: bool) -> None:
    """The lines are from RabbitMQ 4.0.5. A broker whose Mnesia has crashed hangs for ten seconds before exiting."""
    assert retry_delay(with_running_peers(cluster), line, exits=exits) < 2


def test_retries_after_a_collision_are_staggered() -> None:
    cluster = FakeCluster(("n1", "n2", "n3"))
    node = RabbitNode(cluster, "n3")
    publish_states(cluster, n1="data", n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    assert 2 <= retry_delay(node, CRASHED, exits=False) < 4


def test_second_mnesia_crash_fails_the_start(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "old")
    node.peer_members = node.members
    started_at: list[object] = []

    def on_spawn(process: object) -> None:
        started_at.append(process)
        node.host.files.put(LOG, f"{CRASHED}\n" * len(started_at))
        node.host.processes[max(node.host.processes)].gone = True

    node.host.on_spawn = on_spawn
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "mnesia_monitor crashed" in reason
    assert len(started_at) == 2
