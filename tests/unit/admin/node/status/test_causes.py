"""Root causes, and the comparison of HAProxy and DNS with the ready instances."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import pytest

from quorate.admin.node.status.causes import needs
from quorate.admin.node.status.model import Report, Verdict
from quorate.admin.node.status.observation import Backend, Check, Observation, Readiness, Records
from quorate.admin.node.status.report import build_report
from quorate.agents import registry

NODES = ("n1", "n2", "n3")
SERVICES = ("nova-api", "keystone", "galera", "rabbitmq", "memcached", "haproxy", "sentinel")
AGENTS = {name: f"ocf:quorate:{name}" for name in (*SERVICES, "dns-alias")}
WORKS = Check(running=True, answers=True)
FAILS = Check(running=True, answers=True, problem="It fails")
DEAD = Check(running=False, answers=False, problem="It is dead")
RECORDS = Records("compute.example", ["nova-api"], list(NODES))


def _galera_server(backend: str, node: str, problem: str) -> Backend:
    return Backend(backend, "galera", node, problem, is_withdrawn=problem == "weight 0")


def proxy(**problems: str) -> Check:
    """Return an HAProxy that has *problems* with the database servers, by node."""
    backends = [_galera_server(name, n, problems.get(n, "")) for name in ("galera", "galera-majority") for n in NODES]
    return replace(WORKS, backends=[*backends, *(Backend("keystone", "keystone", node) for node in NODES)])


def report(
    checks: Mapping[str, Check],
    records: Records = RECORDS,
    agents: Mapping[str, str] = AGENTS,
    heard: tuple[str, ...] = NODES,
) -> Report:
    """Judge a cluster that is healthy except for *checks*, whose keys are ``RESOURCE`` or ``RESOURCE on NODE``."""
    resources = "".join(
        f'<resource id="{name}" resource_agent="{agent}" role="Started"><node name="{node}"/></resource>'
        for name, agent in agents.items()
        for node in NODES
    )
    nodes = "".join(f'<node name="{name}" online="true"/>' for name in NODES)
    view = '<r><summary><current_dc present="true" name="n1" with_quorum="true"/></summary>'
    view += f"<nodes>{nodes}</nodes><resources>{resources}</resources></r>"
    common = {**dict.fromkeys(SERVICES, WORKS), "haproxy": proxy(), **checks}
    return build_report(
        [
            Observation(
                node,
                view,
                {name: checks.get(f"{name} on {node}", common[name]) for name in common if " on " not in name},
                readiness={each: {"galera": Readiness("ready")} for each in (node, *heard)},
                aliases={"dns-alias": records},
            )
            for node in NODES
        ]
    )


def roots(found: Report) -> list[str]:
    return [row.label for row in found.problems if not row.affected_by]


def test_a_healthy_cluster_shows_where_clients_go() -> None:
    found = report({})
    assert found.verdict == Verdict.OK
    assert found.aliases == {"compute.example": list(NODES)}
    assert found.backends["galera"]["n3"] == "uses n1"
    assert found.backends["keystone"]["n3"] == "uses n1, n2, n3"
    assert found.as_text(details=True).splitlines()[-1].split(maxsplit=1) == ["compute.example", "n1, n2, n3"]


def test_a_locked_database_is_the_only_cause_of_an_outage_of_the_apis() -> None:
    found = report(
        {"galera on n1": Check(running=True, answers=True, problem="A lock"), "keystone": FAILS, "nova-api": FAILS}
    )
    assert found.summary == "CRITICAL: galera on n1: A lock; no usable instance of nova-api, keystone"
    assert found.as_text().count("Next step") == 1
    assert "  Affected by it: nova-api, keystone, dns-alias on n1, n2, n3" in found.as_text().splitlines()
    assert {row.next_step for row in found.problems[1:]} == {"correct galera on n1 first"}


@pytest.mark.parametrize(
    ("checks", "expected"),
    [
        ({"haproxy on n2": DEAD, "keystone on n2": FAILS, "nova-api on n2": FAILS}, ["haproxy on n2"]),
        ({"haproxy on n2": DEAD, "keystone on n3": FAILS}, ["keystone on n3", "haproxy on n2"]),
        ({"memcached on n1": DEAD, "keystone on n3": FAILS}, ["memcached on n1"]),
        ({"keystone on n1": FAILS, "nova-api on n3": FAILS}, ["keystone on n1"]),
        ({"galera on n3": FAILS, "keystone on n3": FAILS}, ["keystone on n3", "galera on n3"]),
        ({"galera on n1": FAILS, "keystone on n3": DEAD}, ["keystone on n3", "galera on n1"]),
        ({"rabbitmq on n1": FAILS, "keystone on n1": FAILS}, ["keystone on n1", "rabbitmq on n1"]),
        ({"galera": FAILS, "nova-api on n3": DEAD}, [f"galera on {node}" for node in NODES]),
    ],
)
def test_only_a_back_end_that_is_in_use_explains_a_failure(checks: dict[str, Check], expected: list[str]) -> None:
    assert roots(report(checks)) == expected


def test_generic_resources_are_told_apart() -> None:
    apis = {"aodh-api": WORKS, "barbican-api": WORKS}
    agents = AGENTS | dict.fromkeys(apis, "ocf:quorate:openstack-api")
    servers = [
        Backend("aodh-api", "aodh-api", "n1", "weight 0", is_withdrawn=True),
        Backend("aodh-api", "aodh-api", "n2"),
    ]
    withdrawn = {**apis, "haproxy on n3": replace(WORKS, backends=servers)}
    assert roots(report({**withdrawn, "aodh-api on n1": FAILS}, agents=agents)) == ["aodh-api on n1"]
    assert "does not use aodh-api on n1, which is ready" in report(withdrawn, agents=agents).summary
    assert roots(report({**apis, "keystone on n1": FAILS, "aodh-api on n3": FAILS}, agents=agents)) == [
        "keystone on n1"
    ]


def test_no_service_needs_itself() -> None:
    for name in registry.CLASSES:
        reached = set(needs(name))
        for _ in registry.CLASSES:
            reached |= {other for each in reached for other in needs(each)}
        assert name not in reached
    assert {"rabbitmq", "galera"} <= set(needs("nova-conductor"))


def test_a_proxy_that_cannot_reach_the_active_database_is_named() -> None:
    found = report({"haproxy on n3": proxy(n1="DOWN (L4TOUT)")})
    assert found.backends["galera"]["n3"] == "uses n2; n1 DOWN (L4TOUT)"
    assert [(row.node, row.cause.rpartition(": ")[2]) for row in found.problems] == [
        ("", "n1 uses n1, n2 uses n1, n3 uses n2"),
        ("n3", "DOWN (L4TOUT)"),
    ]


def test_a_failed_server_that_all_proxies_avoid_is_one_problem() -> None:
    assert roots(report({"galera on n1": FAILS, "haproxy": proxy(n1="weight 0")})) == ["galera on n1"]


def test_a_weight_that_outlives_its_withdrawal_is_not_blamed_on_the_network() -> None:
    (row,) = report({"haproxy on n3": proxy(n2="weight 0")}).problems
    assert "'set server galera/n2 weight 100%' to the admin socket on n3" in row.next_step


def test_the_majority_backend_takes_precedence() -> None:
    servers = [
        replace(each, problem="DOWN") if each.name.endswith("majority") and each.server == "n1" else each
        for each in proxy().backends
    ]
    assert report({"haproxy": replace(WORKS, backends=servers)}).backends["galera"]["n1"] == "uses n2"


def test_the_records_are_compared_with_the_ready_instances() -> None:
    without_n2 = replace(RECORDS, listed=["n1", "n3"], absent=["n2"])
    assert roots(report({}, without_n2)) == ["dns-alias on n2"]
    assert roots(report({"nova-api on n2": FAILS}, without_n2)) == ["nova-api on n2"]
    assert "still lists" in report({"nova-api on n2": FAILS}).problems[-1].cause
    assert report({}, replace(RECORDS, error="No answer")).verdict is Verdict.UNKNOWN


@pytest.mark.parametrize(
    ("found", "text"),
    [
        (report({}, heard=("n1", "n2")), "n3: Its sentinel is not heard by n1, n2"),
        (report({}, agents={**AGENTS, "haproxy": "systemd:haproxy"}), "cluster: HAProxy runs as systemd:haproxy"),
        (report({}, agents={"haproxy": AGENTS["haproxy"]}), "cluster: No sentinel"),
    ],
)
def test_it_is_a_warning_if_readiness_cannot_steer(found: Report, text: str) -> None:
    assert found.summary.startswith(f"WARNING: {text}")


@pytest.mark.parametrize(("failed", "expected"), [("rabbitmq", ["rabbitmq"]), ("keystone", ["keystone", "rabbitmq"])])
def test_keystone_waits_for_brokers_whose_starts_fail(failed: str, expected: list[str]) -> None:
    stopped = (
        f'<resource id="{name}" resource_agent="{AGENTS[name]}" role="Stopped"/>' for name in ("keystone", "rabbitmq")
    )
    view = '<r><summary><current_dc present="true" name="n1" with_quorum="true"/></summary>'
    view += f'<nodes><node name="n1" online="true"/></nodes><resources>{"".join(stopped)}</resources><failures>'
    view += f'<failure op_key="{failed}_start_0" node="n1" exitcode="1" exitreason="It fails"/></failures></r>'
    assert sorted(roots(build_report([Observation("n1", view, {"keystone": DEAD, "rabbitmq": DEAD})]))) == expected


def test_a_table_lock_is_the_cause_although_the_database_is_ready() -> None:
    result = report({"galera on n1": replace(WORKS, hindrance="A lock"), "nova-api": FAILS})
    assert result.summary == "CRITICAL: n1: galera: A lock; no usable instance of nova-api"


def test_a_proxy_without_a_server_is_critical() -> None:
    row = report({"haproxy on n2": proxy(**dict.fromkeys(NODES, "DOWN (L7RSP)"))}).problems[0]
    assert row.verdict == Verdict.CRITICAL
    assert row.node == "n2"


def test_the_proxys_refused_account_is_named() -> None:
    servers = [replace(server, account_error=4151) for server in proxy().backends if server.service == "galera"]
    (row,) = report({"haproxy on n2": replace(WORKS, backends=servers)}).problems
    assert row.verdict == Verdict.WARNING
    assert "'haproxy'" in row.cause
    assert "accounts.sql" in row.next_step


@pytest.mark.parametrize(("problem", "expected"), [("", "uses n3"), ("DOWN", "uses n1; n3 DOWN")])
def test_the_chosen_writer_is_used_while_it_works(problem: str, expected: str) -> None:
    servers = [replace(server, is_writer=server.server == "n3") for server in proxy(n3=problem).backends]
    assert report({"haproxy": replace(WORKS, backends=servers)}).backends["galera"]["n1"] == expected
