"""A member is removed only if it is confirmed to be down and no queue depends on it."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.admin.node.rabbitmq import forget, forget_command
from quorate.admin.node.rabbitmq.ctl import Ctl
from quorate.admin.node.rabbitmq.forget import (
    Members,
    QueueReplicas,
    decide,
    find_member,
    parse_members,
    parse_replicas,
)
from quorate.admin.node.rabbitmq.pacemaker import ActiveInstance, PacemakerStatus, read_status
from quorate.cli.access import Access
from quorate.cli.main import main, quorate_command
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed, Problem, Unavailable
from quorate.lib.system.host import Result
from tests.support.brokers import NODES, Brokers, status

N3 = "rabbit@n3"
MEMBERS = Members(NODES, NODES[:2])
PACEMAKER = PacemakerStatus(
    has_dc=True,
    quorate=True,
    nodes=("n1", "n2", "n3"),
    unclean=frozenset(),
    resources=(ActiveInstance("rabbitmq", "n1", "Started"),),
)
QUEUE = QueueReplicas("/", "conductor", kind="quorum", members=NODES, online=NODES[:2])


def crm_mon_xml(online: str = "false", unclean: str = "false", role: str = "Stopped", quorum: str = "true") -> str:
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


def parse(xml: str) -> PacemakerStatus:
    return read_status(Gateway(Brokers(crm_mon=Result(0, xml, "")), "n1"))


def test_crm_mon_output_is_parsed() -> None:
    pacemaker = parse(crm_mon_xml(online="true", role="Started"))
    assert pacemaker == PacemakerStatus(
        has_dc=True,
        quorate=True,
        nodes=("n1", "n2", "n3"),
        unclean=frozenset(),
        resources=(ActiveInstance("rabbitmq", "n1", "Started"), ActiveInstance("rabbitmq", "n3", "Started")),
        quorate_resources=("rabbitmq",),
    )
    assert parse(crm_mon_xml(unclean="true", quorum="false")) == replace(
        pacemaker, quorate=False, unclean=frozenset({"n3"}), resources=PACEMAKER.resources
    )


@pytest.mark.parametrize(
    ("result", "kind", "message"),
    [
        (Result(127, "", "crm_mon: not found"), Unavailable, "cannot run crm_mon"),
        (Result(102, "", "crm_mon: Not connected"), Failed, "cannot confirm that the node is down: crm_mon: Not"),
        (Result(0, "Cluster Summary:", ""), Failed, "crm_mon did not print XML"),
    ],
)
def test_crm_mon_errors(result: Result, kind: type[Exception], message: str) -> None:
    with pytest.raises(kind, match=message):
        read_status(Gateway(Brokers(crm_mon=result), "n1"))


# --- the decision


def test_stopped_member_may_be_removed() -> None:
    decision = decide(
        MEMBERS,
        PACEMAKER,
        (QUEUE, QueueReplicas("/", "a", kind="classic", members=(NODES[0],), online=(NODES[0],))),
        N3,
    )
    assert decision.refusal == ""
    assert decision.command == "rabbitmqctl forget_cluster_node rabbit@n3"
    assert decision.affected_queues == ("quorum queue 'conductor' in /",)


FIVE = tuple(f"rabbit@n{number}" for number in range(1, 6))
REFUSED: list[tuple[Members, PacemakerStatus, tuple[QueueReplicas, ...], str]] = [
    (replace(MEMBERS, running=NODES), PACEMAKER, (), "rabbit@n3 is still running: stop it first"),
    (MEMBERS, replace(PACEMAKER, has_dc=False), (), "has no DC"),
    (MEMBERS, replace(PACEMAKER, unclean=frozenset({"n3"})), (), "node n3 is UNCLEAN"),
    (
        MEMBERS,
        replace(PACEMAKER, resources=(ActiveInstance("rabbitmq", "n3", "Starting"),)),
        (),
        "resource rabbitmq is Starting on node n3",
    ),
    (MEMBERS, replace(PACEMAKER, quorate=False), (), "no quorum"),
    (replace(MEMBERS, partitions=("rabbit@n1 cannot reach rabbit@n2",)), PACEMAKER, (), "partitioned"),
    (Members((N3,), ()), PACEMAKER, (), "the only member"),
    (replace(MEMBERS, running=NODES[:1]), PACEMAKER, (), "only 1 of the 2 other members are running"),
    (Members(FIVE, FIVE[:2]), PACEMAKER, (), "only 2 of the 4 other members are running"),
    (
        MEMBERS,
        PACEMAKER,
        (QUEUE, replace(QUEUE, name="x", members=(N3,), online=())),
        "queue 'x' in / has its only replica",
    ),
    (
        MEMBERS,
        PACEMAKER,
        (replace(QUEUE, online=NODES[:1]),),
        "'conductor' in / has only 1 of its 3 members online without rabbit@n3",
    ),
    (MEMBERS, PACEMAKER, (replace(QUEUE, members=NODES[1:], online=NODES[1:2]),), "only 1 of its 2 members online"),
    (
        MEMBERS,
        PACEMAKER,
        (QueueReplicas("", "s", kind="stream", members=(N3,), online=()),),
        "stream 's' has its only replica",
    ),
    (
        MEMBERS,
        PACEMAKER,
        (QueueReplicas("/", "a", kind="classic", members=(N3,), online=(), down=True),),
        "classic queue 'a' in / exists only on rabbit@n3",
    ),
]


@pytest.mark.parametrize(("members", "pacemaker", "queues", "message"), REFUSED, ids=[case[3] for case in REFUSED])
def test_refusals(
    members: Members, pacemaker: PacemakerStatus, queues: tuple[QueueReplicas, ...], message: str
) -> None:
    assert message in decide(members, pacemaker, queues, N3).refusal


def test_transient_queue_does_not_prevent_removal() -> None:
    assert not decide(
        MEMBERS,
        PACEMAKER,
        (QueueReplicas("/", "a", kind="classic", members=(N3,), online=(), durable=False, down=True),),
        N3,
    ).refusal


def test_pacemaker_may_use_short_host_names() -> None:
    member = "rabbit@n3.example.org"
    members = Members(("rabbit@n1.example.org", "rabbit@n2.example.org", member), ())
    members = replace(members, running=members.nodes[:2])
    assert not decide(members, PACEMAKER, (), member).refusal
    pacemaker = replace(PACEMAKER, resources=(ActiveInstance("rabbitmq", "n3", "Started"),))
    assert "on node n3" in decide(members, pacemaker, (), member).refusal


@settings(max_examples=80)
@given(
    st.sets(st.sampled_from(FIVE)),
    st.sets(st.sampled_from(FIVE)),
    st.sets(st.sampled_from(FIVE), min_size=1),
    st.booleans(),
)
def test_removal_leaves_a_majority_of_the_cluster_and_of_each_queue(
    running: set[str], online: set[str], replicas: set[str], unclean: bool
) -> None:
    members = Members(FIVE, tuple(sorted(running)))
    queue = QueueReplicas(
        "/", "q", kind="quorum", members=tuple(sorted(replicas)), online=tuple(sorted(online & running & replicas))
    )
    pacemaker = replace(PACEMAKER, unclean=frozenset({"n3"} if unclean else ()))
    if decide(members, pacemaker, (queue,), N3).refusal:
        return
    assert N3 not in running
    assert not unclean
    assert len(running - {N3}) >= 3
    if N3 in replicas:
        left = set(queue.online) - {N3}
        assert len(left) > len(replicas) / 2
        assert left <= replicas - {N3}


# --- parsing


@pytest.mark.parametrize(
    ("data", "kind", "message"),
    [
        (Result(127, "", "rabbitmqctl: not found"), Unavailable, "cannot run rabbitmqctl on n1"),
        (Result(69, "", "noise\nError: unable to connect\n\nUsage"), Failed, "list_vhosts: Error: unable to connect"),
        (Result(0, "Error: {:badrpc}", ""), Failed, "list_vhosts: invalid JSON: 'Error: {:badrpc}'"),
        ({"message": "odd"}, Failed, "list_vhosts: expected a JSON list of objects"),
    ],
)
def test_rabbitmqctl_errors(data: object, kind: type[Exception], message: str) -> None:
    with pytest.raises(kind, match=message):
        Ctl(Gateway(Brokers(list_vhosts=data), "n1")).rows("list_vhosts")


def test_status_must_be_an_object() -> None:
    with pytest.raises(Failed, match="cluster_status: expected a JSON object"):
        forget.check_removal(Gateway(Brokers(cluster_status=[]), "n1"), "n3")


def test_partitions() -> None:
    found = parse_members(status(running=NODES[:2], partitions={"rabbit@n1": ["rabbit@n3"]}))
    assert found == Members(NODES, NODES[:2], ("rabbit@n1 cannot reach rabbit@n3",))


@pytest.mark.parametrize(
    ("row", "expected"),
    [
        (
            {"name": "q", "type": "quorum", "members": list(NODES), "online": [NODES[0]], "pid": "rabbit@n1"},
            QueueReplicas("/", "q", kind="quorum", members=NODES, online=NODES[:1]),
        ),
        (
            {"name": "c", "type": "classic", "durable": True, "state": "down", "pid": "<rabbit@n3.a.org.16.4.0>"},
            QueueReplicas("/", "c", kind="classic", members=("rabbit@n3.a.org",), online=(), down=True),
        ),
        (
            {"name": "c", "type": "classic", "durable": False, "state": "running", "pid": "<rabbit@n1.16.4.0>"},
            QueueReplicas("/", "c", kind="classic", members=("rabbit@n1",), online=("rabbit@n1",), durable=False),
        ),
        (
            {"name": "c", "type": "", "state": "", "pid": ""},
            QueueReplicas("/", "c", kind="classic", members=(), online=(), durable=False),
        ),
    ],
)
def test_rows(row: dict[str, Any], expected: QueueReplicas) -> None:
    assert parse_replicas("/", row) == expected


@pytest.mark.parametrize("name", ["n3", "rabbit@n3"])
def test_a_member_by_either_name(name: str) -> None:
    assert find_member(MEMBERS, name) == N3


def test_unknown_or_ambiguous_member() -> None:
    with pytest.raises(Problem, match=r"n9 is not a member of the cluster \(rabbit@n1, rabbit@n2, rabbit@n3\)"):
        find_member(MEMBERS, "n9")
    with pytest.raises(Problem, match="n1 matches several members"):
        find_member(Members(("rabbit@n1", "hare@n1"), ()), "n1")


# --- the command

ROWS = [{"name": "conductor", "type": "quorum", "members": list(NODES), "online": list(NODES[:2])}]


def cluster(**output: Any) -> Brokers:
    """Return a fake cluster of three members, in which n3 is down until forget_cluster_node removes it."""
    node = Brokers(
        **{
            "cluster_status": status(running=NODES[:2]),
            "list_queues": ROWS,
            "crm_mon": Result(0, crm_mon_xml(), ""),
            "crm_attribute": Result(0, "", ""),
            **output,
        }
    )

    def on_forget(argv: Sequence[str]) -> Result:
        node.responses["cluster_status"] = status(NODES[:2], NODES[:2])
        node.responses["list_queues"] = [{**ROWS[0], "members": list(NODES[:2])}]
        return Result(0, "", "")

    node.responses.setdefault("forget_cluster_node", on_forget)
    return node


def invoke(monkeypatch: pytest.MonkeyPatch, node: Brokers, *args: str) -> Any:
    monkeypatch.setattr(Access, "remote", lambda _: node)
    return CliRunner().invoke(quorate_command, ["rabbitmq", "forget", *args], standalone_mode=False)


def test_without_yes_nothing_is_done(monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster()
    result = invoke(monkeypatch, node, "n3")
    assert result.return_value == 0
    assert "would run: rabbitmqctl forget_cluster_node rabbit@n3" in result.output
    assert node.calls_to("forget_cluster_node") == []


def test_removal_is_carried_out_and_verified(monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster()
    result = invoke(monkeypatch, node, "n3", "--yes")
    assert result.return_value == 0
    assert "removed rabbit@n3; 1 queue(s) had a replica there" in result.output
    assert node.calls_to("forget_cluster_node") == [["forget_cluster_node", N3]]
    # The status is read again to verify the removal.
    assert node.calls[-3].argv[4] == "cluster_status"


def test_forget_writes_nothing_to_the_cib(monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster()
    result = invoke(monkeypatch, node, "n3", "--yes")
    assert not node.calls_to("crm_attribute")
    assert "the agent moves its data directory aside" in result.output


def test_yes_does_not_override_a_refusal(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    node = cluster(crm_mon=Result(0, crm_mon_xml(online="true", role="Started"), ""))
    monkeypatch.setattr(Access, "remote", lambda _: node)
    with pytest.raises(SystemExit) as raised:
        main(["rabbitmq", "forget", "n3", "--yes"])
    assert raised.value.code == 1
    output = capsys.readouterr().err
    assert output.startswith("quorate: cannot remove rabbit@n3: resource rabbitmq is Started on")
    assert output.count("\n") == 1
    assert node.calls_to("forget_cluster_node") == []


def test_a_refused_decision_is_never_carried_out() -> None:
    node = cluster()
    with pytest.raises(Failed, match="cannot remove rabbit@n3: it runs"):
        forget.remove_member(Gateway(node, "n1"), forget.Decision(N3, "it runs"))
    assert node.calls == []


@pytest.mark.parametrize(
    ("output", "message"),
    [
        (Result(64, "", "Error: node is still running"), "forget_cluster_node: Error: node is still running"),
        (Result(0, "", ""), "still a member although"),
    ],
)
def test_failed_removal_is_reported(monkeypatch: pytest.MonkeyPatch, output: Result, message: str) -> None:
    result = invoke(monkeypatch, cluster(forget_cluster_node=output), "n3", "--yes")
    assert isinstance(result.exception, Failed)
    assert message in str(result.exception)


def test_queue_that_still_lists_the_member_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    node = cluster()

    def on_forget(argv: Sequence[str]) -> Result:
        node.responses["cluster_status"] = status(NODES[:2], NODES[:2])
        return Result(0, json.dumps({"message": ""}), "")

    node.responses["forget_cluster_node"] = on_forget
    result = invoke(monkeypatch, node, "n3", "--yes")
    assert "run rabbitmq-queues shrink rabbit@n3" in str(result.exception)


@pytest.mark.parametrize("grows", [True, False])
def test_queues_get_their_third_replica_back(grows: bool) -> None:
    left = ("rabbit@n1", "rabbit@n2", "rabbit@n4", "rabbit@n5")
    queues = {"a": [left[0], left[3]], "b": [left[1], left[2]]}

    def grow(argv: Sequence[str]) -> Result:
        for members in queues.values():
            if grows and len(members) % 2 == 0 and argv[-2] not in members:
                members.append(argv[-2])
        return Result(0, "", "")

    def rows(argv: Sequence[str]) -> object:
        return [{"name": name, "type": "quorum", "members": members} for name, members in queues.items()]

    node = Brokers(**{"cluster_status": status(left, left), "list_queues": rows, "rabbitmq-queues": grow})
    decision = forget.Decision(N3, "", tuple(f"quorum queue {name!r} in /" for name in queues))
    if grows:
        forget.remove_member(Gateway(node, "n1"), decision)
        assert [len(members) for members in queues.values()] == [3, 3]
    else:
        with pytest.raises(Failed, match="two replicas left: run rabbitmq-queues grow rabbit@n2 even"):
            forget.remove_member(Gateway(node, "n1"), decision)
    assert node.calls_to("grow") == [["grow", left[0], "even"], ["grow", left[1], "even"]]


def test_the_first_running_broker_is_used_and_a_lost_removal_is_not_repeated() -> None:
    node = cluster()
    node.on("rabbitmqctl", Result(69, "", "Error: unable to perform an operation"), node="n1")
    node.on("rabbitmqctl --quiet --timeout 60 forget_cluster_node", Unreachable("lost"))
    with pytest.raises(Unreachable):
        forget_command.forget_member(node, "n3", dry_run=False)
    assert [call.node for call in node.calls if "forget_cluster_node" in call.argv] == ["n2"]


def test_the_node_command_takes_a_host(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("sys.argv", ["quorate-rabbitmq-forget", "n3", "--host", "n1", "--ssh", "false"])
    assert forget_command.main() == 1
    assert "n1: cannot log in" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["--node=rabbit@elsewhere", "$(reboot)@n3"])
def test_a_broker_cannot_put_an_option_or_shell_code_into_a_command(name: str) -> None:
    with pytest.raises(Failed, match="not the name of an Erlang node"):
        forget.parse_members({"disk_nodes": ["rabbit@n1"], "running_nodes": [name]})
