"""The two generic agents, as Pacemaker and the sentinel call them."""

from __future__ import annotations

import json

import pytest

from quorate.agents import registry
from quorate.agents.openstack.generic_api import OpenstackApi
from quorate.agents.openstack.generic_daemon import OpenstackDaemon
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.declare import WATCH_RECORD
from quorate.lib.ocf.dispatch import call
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_CONFIGURED, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeHost

RESOURCES = {
    "secrets": (OpenstackApi, {"project": "barbican", "unit": "barbican-api", "port": "9311"}),
    "alarms": (OpenstackApi, {"project": "aodh", "unit": "aodh-api.service", "port": "8042"}),
    "evaluator": (OpenstackDaemon, {"project": "aodh", "unit": "aodh-evaluator", "uses_broker_when_idle": "false"}),
}


class Node(FakeHost):
    """A host on which the RESOURCES are installed. *pings* has the user and the queues of each RPC ping."""

    def __init__(self) -> None:
        super().__init__()
        self.pings = []
        for uid, project in enumerate(("barbican", "aodh"), 200):
            self.files.users = {*self.files.users, project}
            self.uids[project] = uid
            self.files.put(f"/etc/{project}/{project}.conf", "", 0o640)
            self.files.put(f"/etc/{project}/{project}-api-uwsgi.ini")
        for program in ("uwsgi_python3", "aodh-evaluator"):
            self.files.put(f"/usr/bin/{program}", mode=0o755)

    def run(self, argv, **options):
        if not argv[-1].endswith("rpc_ping.py"):
            return super().run(argv, **options)
        self.pings.append((options["user"], json.loads(options["stdin"])["queues"]))
        return Result(0, '[true, ""]', "")

    def act(self, resource: str, action: str, depth: int = 0, **changes: str) -> tuple[int, str]:
        agent, given = RESOURCES[resource]
        environ = {f"OCF_RESKEY_{name}": value for name, value in (given | changes).items()}
        return call(agent, action, {**environ, "OCF_RESOURCE_INSTANCE": resource, "OCF_CHECK_LEVEL": str(depth)}, self)

    def start_api(self, resource: str, status: int) -> None:
        address = ("127.0.0.1", int(RESOURCES[resource][1]["port"]))
        self.on_spawn = lambda _: self.serve(address, b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % status)
        assert self.act(resource, "start") == (SUCCESS, "")


def test_two_resources_of_one_type_are_independent() -> None:
    node = Node()
    node.start_api("secrets", 300)
    assert node.act("alarms", "monitor")[0] == NOT_RUNNING
    node.start_api("alarms", 401)
    assert node.act("secrets", "stop") == (SUCCESS, "")
    assert node.act("secrets", "monitor")[0] == NOT_RUNNING
    assert node.act("alarms", "monitor") == (SUCCESS, "")


def test_the_sentinel_knows_the_service_by_the_id_of_its_resource() -> None:
    node = Node()
    node.start_api("secrets", 300)
    record = json.loads(node.files.read(WATCH_RECORD.path("secrets")))
    context = ActionContext(node, RecordingLog(), instance="secrets", action="readiness", timeout=20)
    agent = registry.load(record["agent"]).create(context, record["parameters"])
    assert agent.name == "secrets"
    assert agent.params.text("config") == "/etc/barbican/barbican.conf"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("user", "root"),
        ("project", "root"),
        ("project", "../x"),
        ("project", ""),
        ("unit", "../../tmp/x"),
        ("port", ""),
        ("health_path", "healthcheck"),
        ("protected_path", "v1\r\nX: y"),
    ],
)
def test_a_bad_parameter_is_named_and_fails_no_stop(name: str, value: str) -> None:
    node = Node()
    code, reason = node.act("secrets", "validate-all", **{name: value})
    assert code == ERR_CONFIGURED
    assert reason.startswith(f"parameter {name} ")
    assert node.act("secrets", "stop", **{name: value}) == (SUCCESS, "")


@pytest.mark.parametrize(("resource", "changes"), [("evaluator", {}), ("secrets", {"binary": "/tmp/apache2"})])
def test_no_declared_command_runs_as_root(resource: str, changes: dict[str, str]) -> None:
    node = Node()
    node.uids["aodh"] = 0
    code, reason = node.act(resource, "start", **changes)
    assert code == ERR_ARGS
    assert "root" in reason


def test_a_daemon_needs_no_broker_worker_or_database() -> None:
    node = Node()
    assert node.act("evaluator", "start") == (SUCCESS, "")
    node.files.put("/etc/aodh/aodh.conf", "[DEFAULT]\nsql_connection = mysql://a:b@127.0.0.1:1/aodh\n", 0o640)
    assert node.act("evaluator", "monitor", 10)[0] == DEGRADED
    assert node.act("evaluator", "monitor", 10, database_sections="none") == (SUCCESS, "")
    assert not node.pings


def test_a_daemon_with_a_topic_is_pinged_under_its_account() -> None:
    node = Node()
    node.files.put("/etc/aodh/aodh.conf", "[DEFAULT]\nhost = n1\ntransport_url = rabbit://a:b@n1/\n", 0o640)
    assert node.act("evaluator", "start", topic="alarms") == (SUCCESS, "")
    assert node.pings == [("aodh", ["alarms.n1"])]


@pytest.mark.parametrize(
    ("agent", "facts"),
    [
        (OpenstackApi, {"port": 9001, "health_path": "/healthcheck", "protected_path": "v2/zones"}),
        (OpenstackApi, {"port": 9001, "wsgi_scripts": ("*/a", "*/b"), "database_sections": ("storage:sqlalchemy",)}),
        (OpenstackDaemon, {"topic": "central", "default_unit": "designate-central"}),
        (OpenstackDaemon, {"uses_broker": False, "database_sections": ()}),
    ],
)
def test_the_node_learns_a_declaration_from_its_parameters(agent: type[OpenstackApi], facts: dict[str, object]) -> None:
    declared = agent.declare("dns", project="designate", **facts)
    learned = registry.load(declared.ocf_type()).for_resource("dns", declared.resource_parameters())
    assert {name: getattr(learned, name) for name in facts} == facts
