"""Timelines, the forced-start policy and ``quorate-recover``, with the Galera agent on fake nodes."""

from __future__ import annotations

import io

import pytest

from quorate.admin.node import recover as recover_command
from quorate.agents.common import timeline
from quorate.agents.common.recovery import Approval, Condition, DataState, RecoveryReport
from quorate.agents.common.timeline import Fork, Survey, Timeline
from quorate.agents.galera.state import NO_UUID, WAIT, GaleraState
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from quorate.lib.system.host import Result
from tests.support.damage import DAMAGES
from tests.support.fake_host import FakeCluster, FakeProcess
from tests.support.galera_node import GaleraNode, U, others_probed

NODES = ("n1", "n2", "n3")
WITHOUT_N1: Timeline = (Fork(1, 42, ("n1",)),)
WITHOUT_N3: Timeline = (Fork(1, 42, ("n3",)),)
HINT = "Run: quorate-recover galera"


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(NODES)


def peer_runs(node: GaleraNode, on: Timeline) -> None:
    node.host.cluster.write("n2", "quorate-galera-data", RecoveryReport(NODES, on).encode())
    node.host.cluster.write("n2", "quorate-galera", f"run:{U}")
    node.host.serve(("10.0.0.2", 4567))


@pytest.fixture
def waiting(cluster: FakeCluster) -> GaleraNode:
    """n1 at seqno 42. It and n2 (41) have each failed to start once, because n3 is absent."""
    cluster.partition(["n1", "n2"], ["n3"])
    for name, seqno in (("n2", 41), ("n1", 42)):
        node = GaleraNode(cluster, name)
        node.grastate(seqno, 0)
        assert node.act("start")[1].endswith(HINT)
    return node


def approve(cluster: FakeCluster, position: int, valid_for: int = 600) -> None:
    data = DataState(Condition.USABLE, U, position)
    approval = Approval(("n3",), data, int(cluster.clock.time()) + valid_for)
    cluster.write("n2", "quorate-galera-approval", approval.encode())


@pytest.mark.parametrize("damage", sorted(DAMAGES.keys() - {"missing"}))
def test_a_damaged_timeline_shares_no_data_with_an_intact_one(damage: str) -> None:
    text = timeline.encode(WITHOUT_N3 * 4)
    assert timeline.decode(text) == WITHOUT_N3 * 4
    found = timeline.decode((DAMAGES[damage](text.encode()) or b"").decode(errors="replace"))
    assert not timeline.can_follow((), 1, found)


def test_the_latest_timeline_wins_over_a_higher_position() -> None:
    survey = Survey(3, {"n1": WITHOUT_N3, "n2": WITHOUT_N3, "n3": ()}, {"n1": 43, "n2": 42, "n3": 900})
    assert survey.position == 43
    assert survey.diverged == {"n3"}
    assert survey.is_current


def test_a_fork_without_writes_costs_no_data_but_voids_proofs() -> None:
    survey = Survey(3, {"n1": WITHOUT_N3, "n3": ()}, {"n1": 42, "n3": 900})
    assert survey.position == 900
    assert survey.diverged == set()
    assert not survey.is_current


@pytest.mark.parametrize("recorded", [(), ("n1",), ("n2",), ("n1", "n2")])
def test_all_nodes_compute_the_same_fork(recorded: tuple[str, ...]) -> None:
    assert Survey(3, dict.fromkeys(recorded, WITHOUT_N3), {"n1": 42, "n2": 41}).fork(["n3"]) == WITHOUT_N3


def test_an_absent_node_is_awaited_indefinitely(waiting: GaleraNode) -> None:
    for _ in range(10):
        waiting.host.clock.sleep(200)
        assert waiting.act("start")[1].endswith(HINT)


def test_the_last_node_to_leave_bootstraps_only_if_no_peer_knows_a_later_fork(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(50, 1)
    assert node.act("start")[1].endswith(HINT), "no peer has reported"
    cluster.write("n2", "quorate-galera-data", RecoveryReport(NODES, WITHOUT_N1).encode())
    assert node.act("start")[1].endswith(HINT)
    others_probed(cluster)
    assert node.act("start") == (SUCCESS, "")


@pytest.mark.parametrize(("position", "valid_for"), [(41, 600), (42, -1)], ids=["other position", "expired"])
def test_a_stale_approval_is_ignored(waiting: GaleraNode, position: int, valid_for: int) -> None:
    approve(waiting.host.cluster, position, valid_for)
    assert waiting.act("start")[1].endswith(HINT)


def test_a_forced_bootstrap_waits_until_the_peers_have_stored_the_fork(waiting: GaleraNode) -> None:
    approve(waiting.host.cluster, 42)
    assert waiting.act("start")[0] == ERR_GENERIC
    assert waiting.host.spawned == []
    waiting.host.cluster.write("n2", "quorate-galera-data", RecoveryReport(NODES, WITHOUT_N3).encode())
    assert waiting.act("start") == (SUCCESS, "")


def test_a_diverged_node_stays_out_with_its_data_unchanged(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(43, 1)
    before = dict(node.host.files.content)
    peer_runs(node, WITHOUT_N1)
    assert node.act("start")[1].endswith(HINT)
    assert node.host.spawned == []
    assert before.items() <= node.host.files.content.items()


def test_an_interrupted_ist_past_the_fork_is_not_divergence(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(42, 0)
    peer_runs(node, WITHOUT_N1)

    def die_during_ist(process: FakeProcess) -> None:
        node.grastate(55, 0)
        process.end(1)

    node.host.on_spawn = die_during_ist
    assert node.act("start")[0] == ERR_GENERIC
    node.act("stop")
    node.host.on_spawn = lambda process: node.set_status()
    assert node.act("start") == (SUCCESS, "")


@pytest.mark.parametrize("answer", ["", "no\n", "y\n"])
def test_the_command_shows_the_risk_and_changes_nothing_without_confirmation(
    waiting: GaleraNode, answer: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO(answer))
    writes = len(waiting.host.cluster.history)
    assert recover_command.run(["galera"], waiting.host) == 1
    assert len(waiting.host.cluster.history) == writes
    output = capsys.readouterr().out
    assert [line.split()[:2] for line in output.splitlines()[1:4]] == [
        ["n1", f"{U}:42"],
        ["n2", f"{U}:41"],
        ["n3", "-"],
    ]
    assert "committed on n3 after position 42" in output


@pytest.mark.parametrize("argv", [["galera-clone"], ["galera", "--without", "n9"], ["galera", "--without", ""]])
def test_the_command_rejects_bad_input(waiting: GaleraNode, argv: list[str]) -> None:
    writes = len(waiting.host.cluster.history)
    assert recover_command.run([*argv, "--yes"], waiting.host) == 1
    assert len(waiting.host.cluster.history) == writes


def test_a_bootstrap_from_safe_to_bootstrap_records_the_missing_nodes(cluster: FakeCluster) -> None:
    """The flag may have been set by hand, on data older than that of a missing node."""
    node = GaleraNode(cluster)
    node.grastate(42, 1)
    others_probed(cluster)
    assert node.act("start") == (SUCCESS, "")
    assert node.host.files.content["/var/lib/mysql/quorate.timeline"] == b"[1@42@n2+n3]\n"


def test_a_reinstalled_node_does_not_rule_out_a_forced_start(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(42, 1)
    GaleraNode(cluster, "n2").act("monitor", probe=True)
    assert node.act("start")[1].endswith(HINT)


@pytest.mark.parametrize(
    ("note", "innodb"),
    [("timeline", f"{NO_UUID}:-1"), ("joining", f"{U}:50")],
    ids=["volume not mounted", "restored after a failed join"],
)
def test_a_former_member_without_grastate_may_have_newer_data(cluster: FakeCluster, note: str, innodb: str) -> None:
    former = GaleraNode(cluster, "n3")
    former.host.files.put(f"/var/lib/mysql.{note}", "[]" if note == "timeline" else U)
    former.host.commands["/usr/sbin/mariadbd"] = Result(0, "", f"Recovered position: {innodb}")
    former.act("start")
    cluster.write("n2", "quorate-galera", GaleraState(WAIT, U, 41).encode())
    node = GaleraNode(cluster)
    node.grastate(42, 0)
    assert node.act("start")[1].endswith(f"n3 may have newer data. {HINT}")


def test_a_returning_volume_keeps_its_own_timeline(cluster: FakeCluster) -> None:
    node = GaleraNode(cluster)
    node.grastate(43, 0)
    node.host.files.put("/var/lib/mysql.timeline", timeline.encode(WITHOUT_N1))
    node.host.files.put("/var/lib/mysql/quorate.timeline", "[]")
    peer_runs(node, WITHOUT_N1)
    assert node.act("start")[1].startswith("Data diverged")


def test_the_warning_covers_everything_that_a_diverged_node_has_alone(cluster: FakeCluster) -> None:
    for name, own, position in (("n1", WITHOUT_N3, 90), ("n3", (), 50)):
        cluster.write(
            name, "quorate-galera-data", RecoveryReport(NODES, own, DataState(Condition.USABLE, U, position)).encode()
        )
    warning = recover_command.Situation(GaleraNode(cluster).host, "galera").plan_start().warning
    assert "after position 42" in warning
