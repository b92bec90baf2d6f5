"""The plan from mirrored to quorum queues, on literal cluster states."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

import pytest
from click.testing import CliRunner

from quorate.cli import rabbitmq as command
from quorate.cli.main import main, quorate_command
from quorate.lib.admin.rabbitmq import oslo
from quorate.lib.admin.rabbitmq.plan import Plan, plan
from quorate.lib.admin.rabbitmq.preflight import findings
from quorate.lib.admin.rabbitmq.render import WIDTH, render
from quorate.lib.admin.rabbitmq.state import Broker, Channel, Members, Parameter, Policy
from quorate.lib.admin.rabbitmq.steps import NOTHING, translate
from quorate.lib.errors import Problem
from tests.support.brokers import CLASSIC, FLAGS, MIRROR, NODES, answering, queue, with_members, with_queue


def titles(made: Plan) -> list[str]:
    return [step.title for step in made.steps]


def lines(made: Plan) -> list[str]:
    return [line for step in made.steps for line in step.commands]


def found(broker: Broker, level: str = "block") -> list[str]:
    return [f"{one.where}: {one.what}" for one in findings(broker) if one.level == level]


# --- findings


def test_a_whole_cluster_has_nothing_that_blocks() -> None:
    assert findings(CLASSIC) == ()


BLOCKING: list[tuple[Broker, str]] = [
    (with_members(nodes=NODES[:2], running=NODES[:2]), "cluster: it has 2 members"),
    (with_members(nodes=NODES[:1], running=NODES[:1]), "cluster: it has 1 member:"),
    (with_members(running=NODES[:2]), "cluster: not running: rabbit@n3"),
    (with_members(partitions=("rabbit@n1 does not see rabbit@n2",)), "cluster: it is partitioned"),
    (with_members(alarms=("disk on rabbit@n3",)), "cluster: an alarm stops every publisher: disk on rabbit@n3"),
    (
        with_members(versions={"rabbit@n1": "3.10.8", "rabbit@n2": "3.11.0"}),
        "different versions: rabbit@n1 3.10.8, rabbit@n2 3.11.0",
    ),
    (with_members(versions={}), "no member tells its version"),
    (with_members(versions={"rabbit@n1": "3.7.28"}), "RabbitMQ 3.7.28 has no quorum queues"),
    (with_members(flags=FLAGS | {"quorum_queue": "disabled"}), "feature flag quorum_queue: it is disabled"),
    (with_members(flags={"quorum_queue": "enabled"}), "feature flag stream_queue: it is not known"),
    (with_members(flags=FLAGS | {"khepri_db": "enabled"}), "feature flag khepri_db: it is enabled"),
    (
        with_queue(queue("jobs", arguments={"x-max-priority": 9})),
        "queue jobs in /: its client asks for x-max-priority",
    ),
    (with_queue(queue("jobs", arguments={"x-queue-mode": "lazy"})), "its client asks for x-queue-mode"),
    (with_queue(queue("jobs", arguments={"x-overflow": "reject-publish-dlx"})), "reject-publish-dlx"),
    (
        replace(
            with_queue(queue("jobs", arguments={"x-message-ttl": 5})),
            members=with_members(versions={"n": "3.9.1"}).members,
        ),
        "queue jobs in /: it limits the age of its messages",
    ),
    (
        with_queue(queue("notifications.info", messages=4, consumers=0)),
        "queue notifications.info in /: 4 messages that nobody consumes",
    ),
    (
        replace(CLASSIC, channels=(Channel("/", "openstack", "10.0.0.1:5 -> 10.0.0.2:5672", 20),)),
        "channel 10.0.0.1:5 -> 10.0.0.2:5672 of openstack in /: its prefetch limit (20) is global",
    ),
]


@pytest.mark.parametrize(("broker", "sentence"), BLOCKING, ids=[sentence for _, sentence in BLOCKING])
def test_what_blocks(broker: Broker, sentence: str) -> None:
    seen = found(broker)
    assert len(seen) == 1
    assert sentence in seen[0]
    made = plan(broker)
    assert made.blocked
    assert made.as_json()["blocked"] is True


WARNING: list[tuple[Broker, str]] = [
    (with_members(versions={"n": "3.9.1"}), "do not drop expired messages"),
    (with_members(flags=FLAGS | {"drop_unroutable_metric": "disabled"}), "not enabled: drop_unroutable_metric"),
    (with_queue(queue("amq.gen-x", exclusive=True)), "queue amq.gen-x in /: it is exclusive"),
    (with_queue(queue("jobs", auto_delete=True)), "queue jobs in /: it deletes itself"),
    (
        replace(CLASSIC, policies=(MIRROR, Policy("/", "p", ".*", "queues", {"max-priority": 4}))),
        "policy p in /: it sets max-priority",
    ),
    (
        replace(CLASSIC, policies=(MIRROR, Policy("/", "p", ".*", "classic_queues", {"expires": 4}))),
        "policy p in /: it is for classic queues only",
    ),
    (replace(CLASSIC, parameters=(Parameter("/", "shovel", "s"),)), "it has the parameter shovel 's'"),
]


@pytest.mark.parametrize(("broker", "sentence"), WARNING, ids=[sentence for _, sentence in WARNING])
def test_what_is_to_be_known_and_does_not_block(broker: Broker, sentence: str) -> None:
    assert found(broker) == []
    seen = found(broker, "warn")
    assert len(seen) == 1
    assert sentence in seen[0]
    assert not plan(broker).blocked


def test_flags_that_every_later_version_has_need_not_be_listed() -> None:
    assert found(with_members(versions={"n": "3.13.7"}, flags={"khepri_db": "disabled"})) == []


def test_a_policy_counts_as_much_as_an_argument() -> None:
    policy = Policy("/", "quorate-mirror", ".*", "queues", {"ha-mode": "all", "overflow": "reject-publish-dlx"})
    assert "queue compute in /: its overflow" in " ".join(found(replace(CLASSIC, policies=(policy,))))
    operator = Policy("/", "op", ".*", "queues", {"overflow": "reject-publish-dlx"}, operator=True)
    broker = replace(CLASSIC, queues=(queue("compute", operator_policy="op"),), policies=(MIRROR, operator))
    assert len(found(broker)) == 1


# --- oslo.messaging


@pytest.mark.parametrize(
    ("name", "role"),
    [
        ("reply_7f2a", oslo.REPLY),
        ("reply_h1:nova-compute:1", oslo.REPLY),
        ("compute_fanout_7f2a", oslo.FANOUT),
        ("compute_fanout", oslo.FANOUT),
        ("compute.h1", oslo.TOPIC),
        ("notifications.info", oslo.TOPIC),
        ("amq.gen-8uU", oslo.OTHER),
    ],
)
def test_roles(name: str, role: str) -> None:
    assert oslo.role(queue(name)) == role
    assert oslo.role(queue(name, exclusive=True)) == oslo.OTHER


def options(version: str, *, streams: bool = True) -> dict[str, str | None]:
    parsed = oslo.parse_version(version)
    return {one.option: one.value for one in oslo.settings(parsed, streams=streams)}


def test_the_settings_are_those_that_the_version_knows() -> None:
    zed = options("14.0.0", streams=False)
    assert zed["rabbit_quorum_queue"] == "true"
    assert zed["rabbit_ha_queues"] == "false"
    assert zed["heartbeat_in_pthread"] == "false"
    assert not {"rabbit_transient_quorum_queue", "use_queue_manager", "rabbit_stream_fanout"} & set(zed)
    caracal = options("14.7.0")
    assert [caracal[name] for name in ("rabbit_transient_quorum_queue", "use_queue_manager")] == ["true", "true"]
    assert caracal["rabbit_stream_fanout"] == "true"
    # A stream without a prefetch limit is a configuration error.
    assert int(caracal["rabbit_qos_prefetch_count"] or 0) > 0
    assert not {"rabbit_stream_fanout", "rabbit_qos_prefetch_count"} & set(options("14.7.0", streams=False))
    assert "heartbeat_in_pthread" not in options("18.0.0")


@pytest.mark.parametrize(("text", "sentence"), [("caracal", "looks like 14.7.0"), ("12.9.1", "came with")])
def test_bad_versions(text: str, sentence: str) -> None:
    with pytest.raises(Problem, match=sentence):
        plan(CLASSIC, oslo_version=text)


# --- the steps


def test_stop() -> None:
    made = plan(CLASSIC, "stop", "14.7.0")
    assert titles(made) == [
        "Keep a copy of the definitions",
        "Write the new settings, and restart nothing yet",
        "Stop every service that is connected",
        "Take the mirroring policies away",
        "Delete and make the vhost / anew",
        "Start the services",
        "Spread the leaders of the queues",
        "Upgrade RabbitMQ, one member after the other",
    ]
    commands = lines(made)
    assert commands.index("crm resource param rabbitmq set mirror none") < commands.index("rabbitmqctl delete_vhost /")
    made_anew = commands[commands.index("rabbitmqctl delete_vhost /") :]
    assert made_anew[:3] == [
        "rabbitmqctl delete_vhost /",
        "rabbitmqctl add_vhost /",
        "rabbitmqctl set_permissions --vhost / openstack '.*' '.*' '.*'",
    ]
    assert any("'nova-*'" in line for line in commands)
    assert not any("ha-mode" in line for line in commands)
    for step in made.steps:
        assert step.interrupts
        assert step.lasts or step.interrupts == NOTHING
        assert step.check
        assert step.back


def test_the_figures() -> None:
    (vhost,) = plan(CLASSIC, oslo_version="14.7.0").vhosts
    assert (vhost.mirrored, vhost.classic, vhost.quorum, vhost.streams) == (3, 3, 0, 0)
    assert (vhost.quorum_after, vhost.streams_after, vhost.clients) == (4, 1, 12)
    (vhost,) = plan(CLASSIC, oslo_version="14.7.0", streams=False).vhosts
    assert (vhost.quorum_after, vhost.streams_after) == (6, 0)
    (vhost,) = plan(CLASSIC, oslo_version="14.0.0").vhosts
    assert (vhost.quorum_after, vhost.streams_after) == (3, 0)


def test_new_vhost() -> None:
    made = plan(CLASSIC, "new-vhost")
    assert titles(made) == [
        "Keep a copy of the definitions",
        "Make the new vhosts",
        "Move nova from / to openstack",
        "See that the old vhosts are idle",
        "Take the mirroring policies away",
        "Remove the old vhosts",
        "Spread the leaders of the queues",
        "Upgrade RabbitMQ, one member after the other",
    ]
    move = made.steps[2]
    assert move.settings[0].line() == "transport_url = rabbit://…/openstack"
    assert any("update_cell" in line for line in move.commands)
    assert "rabbitmqctl set_permissions --vhost openstack openstack '.*' '.*' '.*'" in lines(made)
    # Nothing of the old vhost is touched before everybody has left it.
    commands = lines(made)
    assert commands.index("rabbitmqctl delete_vhost /") > commands.index("systemctl restart 'nova-*'")


def test_each_vhost_has_its_own_successor() -> None:
    broker = replace(
        CLASSIC,
        vhosts=("/", "/nova", "openstack", "quiet"),
        queues=(queue("conductor"), queue("compute", "/nova")),
    )
    commands = lines(plan(broker, "new-vhost"))
    assert "rabbitmqctl add_vhost openstack-quorum" in commands
    assert "rabbitmqctl add_vhost /nova-quorum" in commands
    assert not any("quiet" in line for line in commands)
    moves = plan(broker, "new-vhost")
    urls = [step.settings[0].value for step in moves.steps if step.title.startswith("Move")]
    assert urls == ["rabbit://…/openstack-quorum", "rabbit://…/%2Fnova-quorum"]


def test_flags_that_are_off_are_a_step() -> None:
    made = plan(with_members(flags=FLAGS | {"quorum_queue": "disabled"}))
    assert titles(made)[1] == "Enable the feature flags"
    assert "rabbitmqctl enable_feature_flag all" in made.steps[1].commands


def test_a_foreign_policy_keeps_what_is_left_of_it() -> None:
    foreign = Policy("/", "ha all", "^x", "classic_queues", {"ha-mode": "all", "expires": 9, "queue-mode": "lazy"}, 3)
    broker = replace(CLASSIC, policies=(foreign,), queues=(queue("compute", policy="ha all"),))
    kept = "rabbitmqctl set_policy --vhost / --priority 3 --apply-to queues 'ha all' '^x' '{\"expires\": 9}'"
    made = plan(broker)
    assert lines(made).count(kept) == 2  # once in place of the old one, once in the vhost made anew
    assert "crm resource param rabbitmq set mirror none" not in lines(made)
    unmirror = next(step for step in made.steps if step.title.startswith("Take the mirroring"))
    assert "ha-mode" in unmirror.back[0]
    gone = Policy("/", "ha", ".*", "queues", {"ha-mode": "all"}, operator=True)
    made = plan(replace(CLASSIC, policies=(gone,)))
    assert "rabbitmqctl clear_operator_policy --vhost / ha" in lines(made)
    assert translate(gone) is None


KEEPING: list[tuple[Broker, str]] = [
    (replace(CLASSIC, parameters=(Parameter("/", "shovel", "s"),)), "it has shovels"),
    (with_queue(queue("done", kind="quorum", durable=True)), "queues that are moved already (done)"),
    (with_queue(queue("jobs", arguments={"x-max-priority": 3})), "the queue jobs is not one of oslo.messaging"),
]


@pytest.mark.parametrize(("broker", "why"), KEEPING, ids=[why for _, why in KEEPING])
@pytest.mark.parametrize("strategy", ["stop", "new-vhost"])
def test_a_vhost_that_holds_more_is_not_deleted(broker: Broker, why: str, strategy: str) -> None:
    made = plan(broker, strategy)
    assert "rabbitmqctl delete_vhost /" not in lines(made)
    assert "rabbitmqctl delete_queue --vhost / conductor" in lines(made)
    assert "rabbitmqadmin --vhost=/ delete exchange name=nova" in lines(made)
    assert why in render(made).replace("\n         ", " ").replace("\n    ", " ")


@pytest.mark.parametrize(
    ("version", "path"),
    [("3.10.8", "3.11 → 3.12 → 3.13 → 4.0"), ("3.13.1", ": 4.0. Each"), ("3.8.9", "3.9 → 3.10 → 3.11")],
)
def test_the_way_to_version_4(version: str, path: str) -> None:
    made = plan(with_members(versions=dict.fromkeys(NODES, version)))
    assert path in made.steps[-1].why


def test_nothing_to_move() -> None:
    done = Broker(
        Members(NODES, NODES, {"n": "4.0.5"}),
        vhosts=("/",),
        queues=(queue("conductor", kind="quorum", policy="", durable=True), queue("amq.gen-1", exclusive=True)),
    )
    made = plan(done)
    assert made.steps == ()
    assert not made.blocked
    assert "Nothing to move" in render(made)


def test_an_unknown_strategy() -> None:
    with pytest.raises(Problem, match="no strategy 'both': known are stop, new-vhost"):
        plan(CLASSIC, "both")


# --- what is printed


@pytest.mark.parametrize("strategy", ["stop", "new-vhost"])
def test_the_text_has_every_command_whole(strategy: str) -> None:
    made = plan(CLASSIC, strategy)
    text = render(made)
    for line in lines(made):
        assert f"      {line}\n" in text
    for step in made.steps:
        for line in (*step.check, *step.back):
            assert line in text
        for setting in step.settings:
            assert setting.line() in text
    commands = {line for step in made.steps for line in (*step.commands, *step.check, *step.back)}
    prose = [line for line in text.splitlines() if not any(command in line for command in commands)]
    assert max(map(len, prose)) <= WIDTH


def test_the_json_is_the_plan() -> None:
    said = json.loads(json.dumps(plan(CLASSIC).as_json()))
    assert said["strategy"] == "stop"
    assert said["version"] == "3.10.8"
    assert said["steps"][0]["commands"][0].startswith("rabbitmqctl export_definitions")
    assert said["vhosts"][0]["mirrored"] == 3


def test_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[list[str]] = []
    said = answering(list_queues=[{"name": "conductor", "type": "classic", "messages": 1, "consumers": 0}])

    def local(via: Sequence[str] = ()) -> object:
        asked.append(list(via))
        return said

    monkeypatch.setattr(command, "local", local)
    runner = CliRunner()
    done = runner.invoke(
        quorate_command,
        ["rabbitmq", "migrate-plan", "--via", "ssh 'a b'", "--node", "n2", "--json"],
        standalone_mode=False,
    )
    assert done.return_value == 1
    assert json.loads(done.output)["blocked"] is True
    assert asked == [["ssh", "a b"]]
    assert said.calls[0][2:4] == ["--node", "rabbit@n2"]
    done = runner.invoke(
        quorate_command, ["rabbitmq", "migrate-plan", "--strategy", "new-vhost"], standalone_mode=False
    )
    assert "1 messages, 0 connections" in done.output
    assert "--node" not in said.calls[-1]


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        (["--via", "ssh 'n1"], "--via ssh 'n1: No closing quotation"),
        (["--via", "x", "--lab", "quorate"], "--via and --lab exclude each other"),
        (["--oslo", "4"], "--oslo 4: a version of oslo.messaging looks like"),
    ],
)
def test_bad_options(words: list[str], sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as end:
        main(["rabbitmq", "migrate-plan", *words])
    assert end.value.code == 2
    assert sentence in capsys.readouterr().err
