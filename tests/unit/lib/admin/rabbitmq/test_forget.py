"""Forgetting a member: refused unless it is down for sure and nothing depends on it."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.cli import rabbitmq as command
from quorate.cli.main import main, quorate_command
from quorate.lib.admin.rabbitmq import forget
from quorate.lib.admin.rabbitmq.forget import Copies, copies, decide, find_member
from quorate.lib.admin.rabbitmq.pacemaker import Seen, ask, parse
from quorate.lib.admin.rabbitmq.state import Members
from quorate.lib.errors import Failed, Problem, Unavailable
from quorate.lib.system.host import Result
from tests.support.brokers import NODES, Ctl, answering, status

N3 = "rabbit@n3"
TOLD = Members(NODES, NODES[:2])
SEEN = Seen(True, True, ("n1", "n2", "n3"), frozenset({"n1", "n2"}), frozenset(), (("rabbitmq", "n1", "Started"),))
WHOLE = Copies("/", "conductor", "quorum", NODES, NODES[:2])


def mon(online: str = "false", unclean: str = "false", role: str = "Stopped", quorum: str = "true") -> str:
    node = '<node name="n3" id="3" cached="true"/>' if role != "Stopped" else ""
    return f"""<pacemaker-result api-version="2.25" request="crm_mon">
  <summary><current_dc present="true" name="n1" id="1" with_quorum="{quorum}"/></summary>
  <nodes>
    <node name="n1" id="1" online="true" unclean="false"/>
    <node name="n2" id="2" online="true" unclean="false"/>
    <node name="n3" id="3" online="{online}" unclean="{unclean}"/>
  </nodes>
  <resources>
    <resource id="power" resource_agent="stonith:fence_x" role="Started"><node name="n3"/></resource>
    <clone id="rabbitmq-clone">
      <resource id="rabbitmq" resource_agent="ocf:quorate:rabbitmq" role="Started">
        <node name="n1" id="1" cached="true"/></resource>
      <resource id="rabbitmq" resource_agent="ocf:quorate:rabbitmq" role="{role}">{node}</resource>
    </clone>
  </resources>
  <status code="0" message="OK"/>
</pacemaker-result>"""


def test_pacemakers_view() -> None:
    seen = parse(mon(online="true", role="Started"))
    assert seen == Seen(
        True,
        True,
        ("n1", "n2", "n3"),
        frozenset({"n1", "n2", "n3"}),
        frozenset(),
        (("rabbitmq", "n1", "Started"), ("rabbitmq", "n3", "Started")),
        ("rabbitmq",),
    )
    assert parse(mon(unclean="true", quorum="false")) == replace(
        seen, quorate=False, online=SEEN.online, unclean=frozenset({"n3"}), resources=SEEN.resources
    )


@pytest.mark.parametrize(
    ("result", "kind", "sentence"),
    [
        (Result(127, "", "crm_mon: not found"), Unavailable, "crm_mon cannot be run here"),
        (Result(102, "", "crm_mon: Not connected"), Failed, "does not tell whether the node is down: crm_mon: Not"),
        (Result(0, "Cluster Summary:", ""), Failed, "crm_mon printed no XML"),
    ],
)
def test_a_pacemaker_that_does_not_tell(result: Result, kind: type[Exception], sentence: str) -> None:
    with pytest.raises(kind, match=sentence):
        ask(lambda argv, timeout: result)


# --- the decision


def test_a_member_that_is_down_and_not_needed_may_go() -> None:
    decision = decide(TOLD, SEEN, (WHOLE, Copies("/", "a", "classic", (NODES[0],), (NODES[0],))), N3)
    assert decision.refusal == ""
    assert decision.command == "rabbitmqctl forget_cluster_node rabbit@n3"
    assert decision.shrinks == ("quorum queue 'conductor' in /",)


FIVE = tuple(f"rabbit@n{number}" for number in range(1, 6))
REFUSED: list[tuple[Members, Seen, tuple[Copies, ...], str]] = [
    (replace(TOLD, running=NODES), SEEN, (), "rabbit@n3 runs: stop it first"),
    (TOLD, replace(SEEN, dc=False), (), "nobody who decides"),
    (TOLD, replace(SEEN, unclean=frozenset({"n3"})), (), "lost node n3 and not fenced it"),
    (
        TOLD,
        replace(SEEN, resources=(("rabbitmq", "n3", "Starting"),)),
        (),
        "Pacemaker has the resource rabbitmq as Starting on node n3",
    ),
    (TOLD, replace(SEEN, quorate=False), (), "no quorum"),
    (replace(TOLD, partitions=("rabbit@n1 does not see rabbit@n2",)), SEEN, (), "partitioned"),
    (Members((N3,), ()), SEEN, (), "the only member"),
    (replace(TOLD, running=NODES[:1]), SEEN, (), "only 1 of the 2 other members run"),
    (Members(FIVE, FIVE[:2]), SEEN, (), "only 2 of the 4 other members run"),
    (TOLD, SEEN, (WHOLE, replace(WHOLE, name="x", members=(N3,), online=())), "queue 'x' in / has its only copy"),
    (
        TOLD,
        SEEN,
        (replace(WHOLE, online=NODES[:1]),),
        "'conductor' in / has only 1 of its 3 members online beside rabbit@n3",
    ),
    (TOLD, SEEN, (replace(WHOLE, members=NODES[1:], online=NODES[1:2]),), "only 1 of its 2 members online"),
    (TOLD, SEEN, (Copies("", "s", "stream", (N3,), ()),), "stream 's' has its only copy"),
    (TOLD, SEEN, (Copies("/", "a", "classic", (N3,), (), down=True),), "classic queue 'a' in / is on rabbit@n3 alone"),
]


@pytest.mark.parametrize(("told", "seen", "queues", "sentence"), REFUSED, ids=[case[3] for case in REFUSED])
def test_refusals(told: Members, seen: Seen, queues: tuple[Copies, ...], sentence: str) -> None:
    assert sentence in decide(told, seen, queues, N3).refusal


def test_a_queue_that_dies_with_its_node_keeps_nobody() -> None:
    assert not decide(TOLD, SEEN, (Copies("/", "a", "classic", (N3,), (), durable=False, down=True),), N3).refusal


def test_pacemakers_names_may_be_the_short_ones() -> None:
    member = "rabbit@n3.example.org"
    told = Members(("rabbit@n1.example.org", "rabbit@n2.example.org", member), ())
    told = replace(told, running=told.nodes[:2])
    assert not decide(told, SEEN, (), member).refusal
    seen = replace(SEEN, resources=(("rabbitmq", "n3", "Started"),))
    assert "on node n3" in decide(told, seen, (), member).refusal


@settings(max_examples=80)
@given(
    st.sets(st.sampled_from(FIVE)),
    st.sets(st.sampled_from(FIVE)),
    st.sets(st.sampled_from(FIVE), min_size=1),
    st.booleans(),
)
def test_what_may_go_leaves_a_majority_of_the_cluster_and_of_each_queue(
    running: set[str], online: set[str], places: set[str], unclean: bool
) -> None:
    told = Members(FIVE, tuple(sorted(running)))
    queue = Copies("/", "q", "quorum", tuple(sorted(places)), tuple(sorted(online & running & places)))
    seen = replace(SEEN, unclean=frozenset({"n3"} if unclean else ()))
    if decide(told, seen, (queue,), N3).refusal:
        return
    assert N3 not in running
    assert not unclean
    assert len(running - {N3}) >= 3
    if N3 in places:
        left = set(queue.online) - {N3}
        assert len(left) > len(places) / 2
        assert left <= places - {N3}


# --- what RabbitMQ says


@pytest.mark.parametrize(
    ("row", "expected"),
    [
        (
            {"name": "q", "type": "quorum", "members": list(NODES), "online": [NODES[0]], "pid": "rabbit@n1"},
            Copies("/", "q", "quorum", NODES, NODES[:1]),
        ),
        (
            {"name": "c", "type": "classic", "durable": True, "state": "down", "pid": "<rabbit@n3.a.org.16.4.0>"},
            Copies("/", "c", "classic", ("rabbit@n3.a.org",), (), down=True),
        ),
        (
            {"name": "c", "type": "classic", "durable": False, "state": "running", "pid": "<rabbit@n1.16.4.0>"},
            Copies("/", "c", "classic", ("rabbit@n1",), ("rabbit@n1",), durable=False),
        ),
        ({"name": "c", "type": "", "state": "", "pid": ""}, Copies("/", "c", "classic", (), (), durable=False)),
    ],
)
def test_rows(row: dict[str, Any], expected: Copies) -> None:
    assert copies("/", row) == expected


@pytest.mark.parametrize("name", ["n3", "rabbit@n3"])
def test_a_member_by_either_name(name: str) -> None:
    assert find_member(TOLD, name) == N3


def test_who_is_no_member() -> None:
    with pytest.raises(Problem, match=r"n9 is no member of the cluster \(rabbit@n1, rabbit@n2, rabbit@n3\)"):
        find_member(TOLD, "n9")
    with pytest.raises(Problem, match="n1 names several members"):
        find_member(Members(("rabbit@n1", "hare@n1"), ()), "n1")


# --- doing it

ROWS = [{"name": "conductor", "type": "quorum", "members": list(NODES), "online": list(NODES[:2])}]


def cluster(**said: Any) -> Ctl:
    """Three members, n3 down, which a forget_cluster_node takes away."""
    node = answering(
        **{
            "cluster_status": status(running=NODES[:2]),
            "list_queues": ROWS,
            "crm_mon": Result(0, mon(), ""),
            "crm_attribute": Result(0, "", ""),
            **said,
        }
    )

    def forgotten(argv: Sequence[str]) -> Result:
        node.responses["cluster_status"] = status(NODES[:2], NODES[:2])
        node.responses["list_queues"] = [{**ROWS[0], "members": list(NODES[:2])}]
        return Result(0, "", "")

    node.responses.setdefault("forget_cluster_node", forgotten)
    return node


def forgets(node: Ctl) -> list[list[str]]:
    return [argv[argv.index("forget_cluster_node") :] for argv in node.calls if "forget_cluster_node" in argv]


def invoke(monkeypatch: pytest.MonkeyPatch, node: Ctl, *words: str) -> Any:
    monkeypatch.setattr(command, "local", lambda via: node)
    return CliRunner().invoke(quorate_command, ["rabbitmq", "forget", *words], standalone_mode=False)


def test_without_yes_nothing_is_done(monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster()
    done = invoke(monkeypatch, node, "n3")
    assert done.return_value == 0
    assert "would run: rabbitmqctl forget_cluster_node rabbit@n3" in done.output
    assert forgets(node) == []


def test_with_yes_it_is_done_and_seen(monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster()
    done = invoke(monkeypatch, node, "n3", "--yes")
    assert done.return_value == 0
    assert "rabbit@n3 is forgotten; 1 queues had a member there" in done.output
    assert forgets(node) == [["forget_cluster_node", N3]]
    # Looked at again afterwards.
    assert sum("cluster_status" in argv for argv in node.calls) == 2


def test_forget_writes_nothing_to_the_cib(monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster()
    done = invoke(monkeypatch, node, "n3", "--yes")
    assert not [argv for argv in node.calls if "crm_attribute" in argv]
    assert "the agent moves its data directory aside" in done.output


def test_refused_with_one_sentence_even_with_yes(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    node = cluster(crm_mon=Result(0, mon(online="true", role="Started"), ""))
    monkeypatch.setattr(command, "local", lambda via: node)
    with pytest.raises(SystemExit) as end:
        main(["rabbitmq", "forget", "n3", "--yes"])
    assert end.value.code == 1
    said = capsys.readouterr().err
    assert said.startswith("quorate: rabbit@n3 is not forgotten: Pacemaker has the resource rabbitmq as Started on")
    assert said.count("\n") == 1
    assert forgets(node) == []


def test_a_refused_decision_is_never_carried_out() -> None:
    node = cluster()
    with pytest.raises(Failed, match="not forgotten: it runs"):
        forget.carry_out(node, forget.Decision(N3, "it runs"))
    assert node.calls == []


@pytest.mark.parametrize(
    ("said", "sentence"),
    [
        (Result(64, "", "Error: node is still running"), "forget_cluster_node: Error: node is still running"),
        (Result(0, "", ""), "still a member although"),
    ],
)
def test_a_forget_that_did_not_happen(monkeypatch: pytest.MonkeyPatch, said: Result, sentence: str) -> None:
    done = invoke(monkeypatch, cluster(forget_cluster_node=said), "n3", "--yes")
    assert isinstance(done.exception, Failed)
    assert sentence in str(done.exception)


def test_a_queue_that_keeps_the_member_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster()

    def forgotten(argv: Sequence[str]) -> Result:
        node.responses["cluster_status"] = status(NODES[:2], NODES[:2])
        return Result(0, json.dumps({"message": ""}), "")

    node.responses["forget_cluster_node"] = forgotten
    done = invoke(monkeypatch, node, "n3", "--yes")
    assert "run rabbitmq-queues shrink rabbit@n3" in str(done.exception)
