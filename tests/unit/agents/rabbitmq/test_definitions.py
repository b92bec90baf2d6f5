"""The definitions file is imported initially and on change, stays secret, and never blocks a member's start."""

from __future__ import annotations

import json

import pytest

from quorate.agents.rabbitmq.definitions import replaces_guest
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_PERM, SUCCESS
from tests.support.fake_host import AMQP_START, FakeCluster
from tests.support.rabbit_node import RabbitNode, publish_states, started

PATH = "/etc/quorate/definitions.json"
USERS = [{"name": "nova", "password_hash": "sesame", "tags": []}, {"name": "root", "tags": ["administrator"]}]
TEXT = json.dumps({"users": USERS, "vhosts": [{"name": "/nova"}]})


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


def formed(cluster: FakeCluster, text: str = TEXT, **params: str) -> RabbitNode:
    node = RabbitNode(cluster)
    node.host.files.put(PATH, text, 0o600)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start", definitions=PATH, **params) == (SUCCESS, "")
    return node


def imports(node: RabbitNode) -> int:
    return len(node.calls_to("import_definitions"))


@pytest.mark.parametrize(
    ("users", "expected"),
    [
        (USERS, True),
        ([{"name": "root", "tags": "monitoring, administrator"}], True),
        ([{"name": "nova", "tags": ["management"]}], False),
        ([{"name": "root", "tags": ["administrator"]}, {"name": "guest", "tags": []}], False),
        ([{"name": "guest", "tags": ["administrator"]}], False),
        (["root"], False),
        ({}, False),
    ],
)
def test_guest_is_replaced_only_by_another_administrator(users: object, expected: bool) -> None:
    assert replaces_guest({"users": users}) == expected
    assert not replaces_guest({})


def test_definitions_are_imported_before_the_policy_and_once(cluster: FakeCluster) -> None:
    node = formed(cluster, vhosts="/ /nova")
    assert node.users == {"nova", "root"}
    assert [row["vhost"] for row in node.policies] == ["/", "/nova"]
    for action, depth in (("reload-agent", 0), ("monitor", 20), ("monitor", 10)):
        assert node.act(action, depth=depth, definitions=PATH, vhosts="/ /nova") == (SUCCESS, "")
    assert imports(node) == 1
    copies = [path for path, content in node.host.files.content.items() if b"password_hash" in content]
    assert copies == [PATH], "no copy is left"


@pytest.mark.parametrize("action", ["reload-agent", "monitor"])
def test_a_changed_file_is_imported(cluster: FakeCluster, action: str) -> None:
    node = formed(cluster)
    node.host.files.put(PATH, json.dumps({"users": [*USERS, {"name": "cinder"}]}), 0o600)
    assert node.act(action, depth=20, definitions=PATH) == (SUCCESS, "")
    assert "cinder" in node.users
    assert imports(node) == 2


def test_import_is_repeated_for_a_new_database_but_not_after_a_restart(cluster: FakeCluster) -> None:
    node = formed(cluster)

    def restart() -> None:
        node.act("stop")
        node.host.sockets = {key: value for key, value in node.host.sockets.items() if key[0] != "127.0.0.1"}
        assert node.act("start", definitions=PATH) == (SUCCESS, "")

    restart()
    assert imports(node) == 1
    node.host.files.rename(node.data, "/var/lib/rabbitmq/away")
    node.running = ["rabbit@n1", "rabbit@n2"]
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    restart()
    assert imports(node) == 2


BAD = [
    (None, 0o600, ERR_ARGS, "cannot be read: no such file or directory (parameter definitions)"),
    (TEXT, 0o644, ERR_PERM, "use 0640 or stricter (parameter definitions)"),
    ('{"users": [\n{"password_hash": "sesame"]}', 0o600, ERR_ARGS, "is not JSON at line 2"),
    ("[]", 0o600, ERR_ARGS, "must be one JSON object"),
]


@pytest.mark.parametrize(("text", "mode", "rc", "message"), BAD)
def test_unusable_file_prevents_forming_a_cluster(
    cluster: FakeCluster, text: str | None, mode: int, rc: int, message: str
) -> None:
    node = RabbitNode(cluster)
    if text is not None:
        node.host.files.put(PATH, text, mode)
    publish_states(cluster, n2="fresh", n3="fresh")
    for action in ("start", "validate-all"):
        actual_rc, reason = node.act(action, definitions=PATH)
        assert actual_rc == rc
        assert message in reason
        assert "sesame" not in reason
    assert node.host.spawned == []
    assert "form" not in [value for _, _, value in cluster.history]


@pytest.mark.parametrize(("text", "mode", "rc", "message"), BAD)
def test_member_starts_with_an_unusable_file_and_reports_it(
    cluster: FakeCluster, text: str | None, mode: int, rc: int, message: str
) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    if text is not None:
        node.host.files.put(PATH, text, mode)
    assert node.act("start", definitions=PATH) == (SUCCESS, "")
    assert any(line.startswith("WARNING: start: ") and message in line for line in node.log.lines)
    actual_rc, reason = node.act("monitor", depth=20, definitions=PATH)
    assert actual_rc == DEGRADED
    assert message in reason
    assert imports(node) == 0


def test_failed_import_is_reported_without_content_and_retried(
    cluster: FakeCluster,
) -> None:
    node = RabbitNode(cluster)
    node.refuses_definitions = True
    node.host.files.put(PATH, TEXT, 0o600)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start", definitions=PATH) == (SUCCESS, "")
    actual_rc, reason = node.act("monitor", depth=20, definitions=PATH)
    assert (actual_rc, imports(node)) == (DEGRADED, 2)
    assert "Cannot import definitions from /etc/quorate/definitions.json (exit status 70)" in reason
    assert not any("sesame" in line for line in [reason, *node.log.lines])
    assert node.users == {"guest"}
    node.refuses_definitions = False
    assert node.act("monitor", depth=20, definitions=PATH) == (SUCCESS, "")
    assert node.users == {"nova", "root"}


def test_content_never_appears_on_a_command_line(cluster: FakeCluster) -> None:
    node = formed(cluster)
    assert not any("sesame" in arg for argv in node.host.ran for arg in argv)


def test_users_are_unchanged_without_the_parameter(cluster: FakeCluster) -> None:
    node = started(cluster)
    assert node.users == {"guest"}
    assert not node.calls_to("list_users")
