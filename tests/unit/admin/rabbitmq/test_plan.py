"""Planning the migration from mirrored to quorum queues, on literal cluster snapshots."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

import pytest
from click.testing import CliRunner

from quorate.admin.rabbitmq import oslo
from quorate.admin.rabbitmq.plan import Plan, plan
from quorate.admin.rabbitmq.preflight import findings
from quorate.admin.rabbitmq.render import WIDTH, render
from quorate.admin.rabbitmq.state import Broker, Channel, Members, Parameter, Policy
from quorate.admin.rabbitmq.steps import NO_IMPACT, translate
from quorate.cli import rabbitmq as command
from quorate.cli.main import main, quorate_command
from quorate.lib.errors import Problem
from tests.support.brokers import CLASSIC, FLAGS, MIRROR, NODES, answering, queue, with_members, with_queue


def titles(migration: Plan) -> list[str]:
    return [step.title for step in migration.steps]


def lines(migration: Plan) -> list[str]:
    return [line for step in migration.steps for line in step.commands]


def finding_messages(broker: Broker, level: str = "block") -> list[str]:
    return [f"{item.where}: {item.message}" for item in findings(broker) if item.level == level]


# --- findings


def test_healthy_cluster_has_no_findings() -> None:
    assert findings(CLASSIC) == ()


BLOCKING: list[tuple[Broker, str]] = [
    (with_members(nodes=NODES[:2], running=NODES[:2]), "cluster: it has 2 members"),
    (with_members(nodes=NODES[:1], running=NODES[:1]), "cluster: it has 1 member:"),
    (with_members(running=NODES[:2]), "cluster: not running: rabbit@n3"),
    (with_members(partitions=("rabbit@n1 cannot reach rabbit@n2",)), "cluster: it is partitioned"),
    (with_members(alarms=("disk on rabbit@n3",)), "cluster: an alarm is blocking all publishers: disk on rabbit@n3"),
    (
        with_members(versions={"rabbit@n1": "3.10.8", "rabbit@n2": "3.11.0"}),
        "different versions: rabbit@n1 3.10.8, rabbit@n2 3.11.0",
    ),
    (with_members(versions={}), "no member reports its version"),
    (with_members(versions={"rabbit@n1": "3.7.28"}), "RabbitMQ 3.7.28 has no quorum queues"),
    (with_members(flags=FLAGS | {"quorum_queue": "disabled"}), "feature flag quorum_queue: it is disabled"),
    (with_members(flags={"quorum_queue": "enabled"}), "feature flag stream_queue: it is unknown"),
    (with_members(flags=FLAGS | {"khepri_db": "enabled"}), "feature flag khepri_db: it is enabled"),
    (
        with_queue(queue("jobs", arguments={"x-max-priority": 9})),
        "queue jobs in /: declared with x-max-priority",
    ),
    (with_queue(queue("jobs", arguments={"x-queue-mode": "lazy"})), "declared with x-queue-mode"),
    (with_queue(queue("jobs", arguments={"x-overflow": "reject-publish-dlx"})), "reject-publish-dlx"),
    (
        replace(
            with_queue(queue("jobs", arguments={"x-message-ttl": 5})),
            members=with_members(versions={"n": "3.9.1"}).members,
        ),
        "queue jobs in /: has a message TTL",
    ),
    (
        with_queue(queue("notifications.info", messages=4, consumers=0)),
        "queue notifications.info in /: 4 messages without a consumer",
    ),
    (
        replace(CLASSIC, channels=(Channel("/", "openstack", "10.0.0.1:5 -> 10.0.0.2:5672", 20),)),
        "channel 10.0.0.1:5 -> 10.0.0.2:5672 of openstack in /: its prefetch limit (20) is global",
    ),
]


@pytest.mark.parametrize(("broker", "message"), BLOCKING, ids=[message for _, message in BLOCKING])
def test_blocking_findings(broker: Broker, message: str) -> None:
    messages = finding_messages(broker)
    assert len(messages) == 1
    assert message in messages[0]
    migration = plan(broker)
    assert migration.blocked
    assert migration.as_json()["blocked"] is True


WARNING: list[tuple[Broker, str]] = [
    (with_members(versions={"n": "3.9.1"}), "do not drop expired messages"),
    (with_members(flags=FLAGS | {"drop_unroutable_metric": "disabled"}), "not enabled: drop_unroutable_metric"),
    (with_queue(queue("amq.gen-x", exclusive=True)), "queue amq.gen-x in /: it is exclusive"),
    (with_queue(queue("jobs", auto_delete=True)), "queue jobs in /: is auto-delete"),
    (
        replace(CLASSIC, policies=(MIRROR, Policy("/", "p", ".*", "queues", {"max-priority": 4}))),
        "policy p in /: it sets max-priority",
    ),
    (
        replace(CLASSIC, policies=(MIRROR, Policy("/", "p", ".*", "classic_queues", {"expires": 4}))),
        "policy p in /: applies only to classic queues",
    ),
    (replace(CLASSIC, parameters=(Parameter("/", "shovel", "s"),)), "it has the parameter shovel 's'"),
]


@pytest.mark.parametrize(("broker", "message"), WARNING, ids=[message for _, message in WARNING])
def test_warnings_do_not_block(broker: Broker, message: str) -> None:
    assert finding_messages(broker) == []
    messages = finding_messages(broker, "warn")
    assert len(messages) == 1
    assert message in messages[0]
    assert not plan(broker).blocked


def test_mandatory_flags_need_not_be_listed() -> None:
    assert finding_messages(with_members(versions={"n": "3.13.7"}, flags={"khepri_db": "disabled"})) == []


def test_policies_are_checked_like_arguments() -> None:
    policy = Policy("/", "quorate-mirror", ".*", "queues", {"ha-mode": "all", "overflow": "reject-publish-dlx"})
    assert "queue compute in /: its overflow" in " ".join(finding_messages(replace(CLASSIC, policies=(policy,))))
    operator = Policy("/", "op", ".*", "queues", {"overflow": "reject-publish-dlx"}, operator=True)
    broker = replace(CLASSIC, queues=(queue("compute", operator_policy="op"),), policies=(MIRROR, operator))
    assert len(finding_messages(broker)) == 1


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
    return {item.option: item.value for item in oslo.settings(parsed, streams=streams)}


def test_settings_match_the_oslo_version() -> None:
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


@pytest.mark.parametrize(
    ("text", "message"), [("caracal", "such as 14.7.0"), ("12.9.1", "require oslo.messaging 12.13")]
)
def test_bad_versions(text: str, message: str) -> None:
    with pytest.raises(Problem, match=message):
        plan(CLASSIC, oslo_version=text)


# --- the steps


def test_stop() -> None:
    migration = plan(CLASSIC, "stop", "14.7.0")
    assert titles(migration) == [
        "Back up the definitions",
        "Write the new settings without restarting",
        "Stop all connected services",
        "Remove the mirroring policies",
        "Delete and recreate vhost /",
        "Start the services",
        "Rebalance the queue leaders",
        "Upgrade RabbitMQ one member at a time",
    ]
    commands = lines(migration)
    assert commands.index("crm resource param rabbitmq set mirror none") < commands.index("rabbitmqctl delete_vhost /")
    recreation = commands[commands.index("rabbitmqctl delete_vhost /") :]
    assert recreation[:3] == [
        "rabbitmqctl delete_vhost /",
        "rabbitmqctl add_vhost /",
        "rabbitmqctl set_permissions --vhost / openstack '.*' '.*' '.*'",
    ]
    assert any("'nova-*'" in line for line in commands)
    assert not any("ha-mode" in line for line in commands)
    for step in migration.steps:
        assert step.impact
        assert step.duration or step.impact == NO_IMPACT
        assert step.check
        assert step.rollback


def test_vhost_summary() -> None:
    (vhost,) = plan(CLASSIC, oslo_version="14.7.0").vhosts
    assert (vhost.mirrored, vhost.classic, vhost.quorum, vhost.streams) == (3, 3, 0, 0)
    assert (vhost.quorum_after, vhost.streams_after, vhost.clients) == (4, 1, 12)
    (vhost,) = plan(CLASSIC, oslo_version="14.7.0", streams=False).vhosts
    assert (vhost.quorum_after, vhost.streams_after) == (6, 0)
    (vhost,) = plan(CLASSIC, oslo_version="14.0.0").vhosts
    assert (vhost.quorum_after, vhost.streams_after) == (3, 0)


def test_new_vhost() -> None:
    migration = plan(CLASSIC, "new-vhost")
    assert titles(migration) == [
        "Back up the definitions",
        "Create the new vhosts",
        "Move nova from / to openstack",
        "Verify that the old vhosts are idle",
        "Remove the mirroring policies",
        "Remove the old vhosts",
        "Rebalance the queue leaders",
        "Upgrade RabbitMQ one member at a time",
    ]
    move = migration.steps[2]
    assert move.settings[0].line() == "transport_url = rabbit://…/openstack"
    assert any("update_cell" in line for line in move.commands)
    assert "rabbitmqctl set_permissions --vhost openstack openstack '.*' '.*' '.*'" in lines(migration)
    # The old vhost is deleted only after all projects have moved.
    commands = lines(migration)
    assert commands.index("rabbitmqctl delete_vhost /") > commands.index("systemctl restart 'nova-*'")


def test_each_vhost_gets_an_unused_new_name() -> None:
    broker = replace(
        CLASSIC,
        vhosts=("/", "/nova", "openstack", "quiet"),
        queues=(queue("conductor"), queue("compute", "/nova")),
    )
    commands = lines(plan(broker, "new-vhost"))
    assert "rabbitmqctl add_vhost openstack-quorum" in commands
    assert "rabbitmqctl add_vhost /nova-quorum" in commands
    assert not any("quiet" in line for line in commands)
    migration = plan(broker, "new-vhost")
    urls = [step.settings[0].value for step in migration.steps if step.title.startswith("Move")]
    assert urls == ["rabbit://…/openstack-quorum", "rabbit://…/%2Fnova-quorum"]


def test_disabled_flags_add_a_step() -> None:
    migration = plan(with_members(flags=FLAGS | {"quorum_queue": "disabled"}))
    assert titles(migration)[1] == "Enable the feature flags"
    assert "rabbitmqctl enable_feature_flag all" in migration.steps[1].commands


def test_custom_policy_keeps_its_other_keys() -> None:
    foreign = Policy("/", "ha all", "^x", "classic_queues", {"ha-mode": "all", "expires": 9, "queue-mode": "lazy"}, 3)
    broker = replace(CLASSIC, policies=(foreign,), queues=(queue("compute", policy="ha all"),))
    kept = "rabbitmqctl set_policy --vhost / --priority 3 --apply-to queues 'ha all' '^x' '{\"expires\": 9}'"
    migration = plan(broker)
    assert lines(migration).count(kept) == 2  # once in place of the old one, once in the recreated vhost
    assert "crm resource param rabbitmq set mirror none" not in lines(migration)
    remove_mirroring = next(step for step in migration.steps if step.title.startswith("Remove the mirroring"))
    assert "ha-mode" in remove_mirroring.rollback[0]
    mirror_only = Policy("/", "ha", ".*", "queues", {"ha-mode": "all"}, operator=True)
    migration = plan(replace(CLASSIC, policies=(mirror_only,)))
    assert "rabbitmqctl clear_operator_policy --vhost / ha" in lines(migration)
    assert translate(mirror_only) is None


KEPT_VHOSTS: list[tuple[Broker, str]] = [
    (replace(CLASSIC, parameters=(Parameter("/", "shovel", "s"),)), "it has shovels"),
    (with_queue(queue("done", kind="quorum", durable=True)), "already migrated queues (done)"),
    (with_queue(queue("jobs", arguments={"x-max-priority": 3})), "the queue jobs does not belong to oslo.messaging"),
]


@pytest.mark.parametrize(("broker", "reason"), KEPT_VHOSTS, ids=[reason for _, reason in KEPT_VHOSTS])
@pytest.mark.parametrize("strategy", ["stop", "new-vhost"])
def test_vhost_with_other_content_is_not_deleted(broker: Broker, reason: str, strategy: str) -> None:
    migration = plan(broker, strategy)
    assert "rabbitmqctl delete_vhost /" not in lines(migration)
    assert "rabbitmqctl delete_queue --vhost / conductor" in lines(migration)
    assert "rabbitmqadmin --vhost=/ delete exchange name=nova" in lines(migration)
    assert reason in render(migration).replace("\n         ", " ").replace("\n    ", " ")


@pytest.mark.parametrize(
    ("version", "path"),
    [("3.10.8", "3.11 → 3.12 → 3.13 → 4.0"), ("3.13.1", ": 4.0. Each"), ("3.8.9", "3.9 → 3.10 → 3.11")],
)
def test_upgrade_path(version: str, path: str) -> None:
    migration = plan(with_members(versions=dict.fromkeys(NODES, version)))
    assert path in migration.steps[-1].reason


def test_nothing_to_migrate() -> None:
    result = Broker(
        Members(NODES, NODES, {"n": "4.0.5"}),
        vhosts=("/",),
        queues=(queue("conductor", kind="quorum", policy="", durable=True), queue("amq.gen-1", exclusive=True)),
    )
    migration = plan(result)
    assert migration.steps == ()
    assert not migration.blocked
    assert "Nothing to migrate" in render(migration)


def test_an_unknown_strategy() -> None:
    with pytest.raises(Problem, match="unknown strategy 'both': choose from stop, new-vhost"):
        plan(CLASSIC, "both")


# --- output


@pytest.mark.parametrize("strategy", ["stop", "new-vhost"])
def test_commands_are_not_wrapped(strategy: str) -> None:
    migration = plan(CLASSIC, strategy)
    text = render(migration)
    for line in lines(migration):
        assert f"      {line}\n" in text
    for step in migration.steps:
        for line in (*step.check, *step.rollback):
            assert line in text
        for setting in step.settings:
            assert setting.line() in text
    commands = {line for step in migration.steps for line in (*step.commands, *step.check, *step.rollback)}
    prose = [line for line in text.splitlines() if not any(command in line for command in commands)]
    assert max(map(len, prose)) <= WIDTH


def test_json_output() -> None:
    data = json.loads(json.dumps(plan(CLASSIC).as_json()))
    assert data["strategy"] == "stop"
    assert data["version"] == "3.10.8"
    assert data["steps"][0]["commands"][0].startswith("rabbitmqctl export_definitions")
    assert data["vhosts"][0]["mirrored"] == 3


def test_migrate_plan_command(monkeypatch: pytest.MonkeyPatch) -> None:
    prefixes: list[list[str]] = []
    ctl = answering(list_queues=[{"name": "conductor", "type": "classic", "messages": 1, "consumers": 0}])

    def local(via: Sequence[str] = ()) -> object:
        prefixes.append(list(via))
        return ctl

    monkeypatch.setattr(command, "local", local)
    runner = CliRunner()
    result = runner.invoke(
        quorate_command,
        ["rabbitmq", "migrate-plan", "--via", "ssh 'a b'", "--node", "n2", "--json"],
        standalone_mode=False,
    )
    assert result.return_value == 1
    assert json.loads(result.output)["blocked"] is True
    assert prefixes == [["ssh", "a b"]]
    assert ctl.calls[0][2:4] == ["--node", "rabbit@n2"]
    result = runner.invoke(
        quorate_command, ["rabbitmq", "migrate-plan", "--strategy", "new-vhost"], standalone_mode=False
    )
    assert "1 messages, 0 connections" in result.output
    assert "--node" not in ctl.calls[-1]


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["--via", "ssh 'n1"], "--via ssh 'n1: No closing quotation"),
        (["--via", "x", "--lab", "quorate"], "--via and --lab are mutually exclusive"),
        (["--oslo", "4"], "--oslo 4: expected an oslo.messaging version such as"),
    ],
)
def test_bad_options(args: list[str], message: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as raised:
        main(["rabbitmq", "migrate-plan", *args])
    assert raised.value.code == 2
    assert message in capsys.readouterr().err
