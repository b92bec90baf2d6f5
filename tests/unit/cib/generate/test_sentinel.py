"""Effects of the sentinel on the generated CIB: monitor intervals and failure-timeout."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner
from lxml import etree

from quorate.agents.registry import BY_NAME, SERVICE_AGENTS
from quorate.cib.crmsh.render import render_crm
from quorate.cib.generate.xml import render_cib
from quorate.cib.pacemaker import options
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.cli.cib.group import cib as command
from quorate.lib.errors import Problem
from quorate.lib.ocf.declare import Action
from tests.support.cib.topologies import LAB, SERVICES, WITH_SENTINEL, Simulation, actions, started

PLACE = "t.yaml:19: services.sentinel"


def xml_of(text: str, only: tuple[str, ...] = ()) -> etree._Element:
    topology = parse_topology(text, "t.yaml")
    return etree.fromstring(render_cib(build(topology.only(only) if only else topology)))


def monitor_intervals(root: etree._Element, service: str) -> dict[str, str]:
    """The interval of each monitor of *service*, by its check level."""
    found = {}
    for op in root.iterfind(f".//primitive[@id='{service}']/operations/op[@name='monitor']"):
        level = op.xpath(".//nvpair[@name='OCF_CHECK_LEVEL']/@value")
        found[str(level[0]) if level else "0"] = str(op.get("interval"))
    return found


def meta(root: etree._Element, service: str) -> dict[str, str]:
    pairs = root.iterfind(f".//clone[@id='{service}-clone']/meta_attributes/nvpair")
    return {str(pair.get("name")): str(pair.get("value")) for pair in pairs}


def defaults(root: etree._Element) -> dict[str, str]:
    return {str(pair.get("name")): str(pair.get("value")) for pair in root.iterfind(".//rsc_defaults//nvpair")}


def error_for(text: str) -> str:
    with pytest.raises(Problem) as caught:
        parse_topology(text, "t.yaml")
    assert "\n" not in str(caught.value)
    return str(caught.value)


# --- the sentinel resource


def test_sentinel_is_a_clone_without_constraints() -> None:
    root = xml_of(WITH_SENTINEL)
    primitive = root.find(".//clone[@id='sentinel-clone']/primitive")
    assert primitive is not None
    assert primitive.get("id") == "sentinel"
    assert primitive.get("provider") == "quorate"
    assert primitive.get("type") == "sentinel"
    constraints = root.find(".//constraints")
    assert constraints is not None
    assert not [e for e in constraints if any("sentinel" in value for value in map(str, e.values()))]
    before = xml_of(LAB).find(".//constraints")
    assert before is not None
    assert etree.tostring(constraints) == etree.tostring(before)


@pytest.mark.parametrize("key", ["after: [galera]", "after: []", "ordering: optional"])
def test_order_keys_on_sentinel_are_rejected(key: str) -> None:
    message = error_for(WITH_SENTINEL.replace("sentinel: {}", f"sentinel: {{{key}}}"))
    assert message == f"{PLACE}.{key.partition(':')[0]}: is not allowed for sentinel, which starts independently"


def test_order_after_sentinel_is_rejected() -> None:
    message = error_for(WITH_SENTINEL.replace("keystone: {}", "keystone: {after: [galera, sentinel]}"))
    assert message == (
        "t.yaml:16: services.keystone.after[1]: services cannot depend on sentinel, which only reports failures"
    )


def test_sentinel_stop_defaults_to_on_fail_ignore() -> None:
    on_fail = ".//primitive[@id='sentinel']/operations/op[@name='stop']/@on-fail"
    assert xml_of(WITH_SENTINEL).xpath(on_fail) == ["ignore"]
    given = WITH_SENTINEL.replace("sentinel: {}", "sentinel: {operations: {stop: {on-fail: block}}}")
    assert xml_of(given).xpath(on_fail) == ["block"]


def test_sentinel_id_can_be_changed() -> None:
    root = xml_of(WITH_SENTINEL.replace("sentinel: {}", "sentinel: {id: watcher, parameters: {metrics_port: 9100}}"))
    assert root.find(".//clone[@id='watcher-clone']") is not None
    assert monitor_intervals(root, "keystone")["0"] == "30s"


@pytest.mark.parametrize(("value", "expected"), [("x", "must be an integer"), ("70000", "the maximum is 65535")])
def test_sentinel_parameters_are_validated(value: str, expected: str) -> None:
    text = WITH_SENTINEL.replace("sentinel: {}", f"sentinel: {{parameters: {{metrics_port: {value}}}}}")
    assert expected in error_for(text)


# --- monitor intervals


def test_declared_intervals_apply_without_sentinel() -> None:
    root = xml_of(LAB)
    for name in SERVICES:
        for action in (a for a in BY_NAME[name].actions if a.name == "monitor"):
            assert monitor_intervals(root, name)[str(action.depth)] == f"{action.interval}s"


def test_sentinel_lengthens_monitor_intervals() -> None:
    root = xml_of(WITH_SENTINEL)
    assert monitor_intervals(root, "keystone") == monitor_intervals(root, "nova-api") == {"0": "30s", "10": "120s"}
    assert monitor_intervals(root, "rabbitmq") == {"0": "10s", "10": "60s", "20": "300s"}
    assert monitor_intervals(root, "dashboard") == {"0": "30s", "10": "120s"}
    assert monitor_intervals(root, "sentinel") == {"0": "10s"}


def test_agent_can_keep_a_short_interval_with_sentinel(monkeypatch: pytest.MonkeyPatch) -> None:
    agent = BY_NAME["galera"]
    others = tuple(action for action in agent.actions if action.name != "monitor")
    monkeypatch.setattr(agent, "actions", (*others, Action("monitor", 20, interval=10, depth=0, watched_interval=10)))
    root = xml_of(WITH_SENTINEL)
    assert monitor_intervals(root, "galera") == {"0": "10s"}
    assert monitor_intervals(root, "keystone")["0"] == "30s"


def test_sentinel_never_shortens_an_interval() -> None:
    assert Action("monitor", 20, interval=45, depth=0).watched_interval == 45
    assert Action("monitor", 20, interval=300, depth=10).watched_interval == 300
    assert Action("start", 20).watched_interval is None
    for agent in SERVICE_AGENTS:
        for action in agent.actions:
            assert (action.watched_interval or 0) >= (action.interval or 0)


@pytest.mark.parametrize(
    ("service", "operations", "expected"),
    [
        ("keystone", "{monitor: {interval: 7s}}", {"0": "7s", "10": "120s"}),
        ("keystone", "{monitor: {interval: 10s}}", {"0": "10s", "10": "120s"}),
        ("keystone", "{monitor-10: {interval: 5min}}", {"0": "30s", "10": "300s"}),
        ("keystone", "{monitor: {timeout: 90s}}", {"0": "30s", "10": "120s"}),
        # If the longer default would collide with a configured interval, the normal default is used.
        ("keystone", "{monitor: {interval: 120s}}", {"0": "120s", "10": "30s"}),
        ("keystone", "{monitor-10: {interval: 30s}}", {"0": "10s", "10": "30s"}),
        ("rabbitmq", "{monitor-10: {interval: 30s}}", {"0": "10s", "10": "30s", "20": "300s"}),
        ("keystone", "{monitor: {interval: 60s}, monitor-10: {interval: 30s}}", {"0": "60s", "10": "30s"}),
        ("keystone", "{monitor: {interval: 31s}}", {"0": "31s", "10": "120s"}),
    ],
)
def test_configured_interval_takes_precedence(service: str, operations: str, expected: dict[str, str]) -> None:
    root = xml_of(WITH_SENTINEL.replace(f"  {service}: {{}}", f"  {service}: {{operations: {operations}}}"))
    assert monitor_intervals(root, service) == expected


@pytest.mark.parametrize("interval", [30, 60, 120])
@pytest.mark.parametrize("service", ["keystone", "rabbitmq"])
@pytest.mark.parametrize("key", ["monitor", "monitor-10"])
def test_validation_does_not_depend_on_sentinel(service: str, interval: int, key: str) -> None:
    """This matters because `--services` can remove the sentinel after validation."""

    def outcome(text: str) -> str:
        changed = text.replace(
            f"  {service}: {{}}", f"  {service}: {{operations: {{{key}: {{interval: {interval}}}}}}}"
        )
        try:
            xml_of(changed)
        except Problem as problem:
            return str(problem)
        return "good"

    assert outcome(WITH_SENTINEL) == outcome(LAB)


def test_two_given_intervals_that_are_equal_are_refused() -> None:
    both = "{monitor: {interval: 40s}, monitor-10: {interval: 40s}}"
    message = error_for(WITH_SENTINEL.replace("  keystone: {}", f"  keystone: {{operations: {both}}}"))
    assert "same interval (40s)" in message


# --- failure-timeout and other meta attributes


def test_failure_timeout_covers_five_polled_failures() -> None:
    assert defaults(xml_of(LAB))["failure-timeout"] == "360s"
    found = defaults(xml_of(WITH_SENTINEL))
    assert found == {**defaults(xml_of(LAB)), "failure-timeout": "600s", "migration-threshold": "10"}
    failures = int(found["migration-threshold"]) / 2
    assert failures == 5, "Pacemaker counts each report of the sentinel twice"
    assert failures * (30 + 90) <= 600


def test_configured_failure_timeout_takes_precedence() -> None:
    text = WITH_SENTINEL.replace("{dc-deadtime: 2s}", "{dc-deadtime: 2s}\n  resource-defaults: {failure-timeout: 120s}")
    assert defaults(xml_of(text))["failure-timeout"] == "120s"


def test_an_agent_advises_meta_attributes_for_its_clone(monkeypatch: pytest.MonkeyPatch) -> None:
    before = xml_of(LAB)
    monkeypatch.setattr(BY_NAME["dashboard"], "meta", (("migration-threshold", "60"), ("failure-timeout", "9s")))
    root = xml_of(LAB)
    assert meta(root, "dashboard") == {"failure-timeout": "9s", "interleave": "true", "migration-threshold": "60"}
    assert meta(root, "keystone") == meta(before, "keystone")
    given = LAB.replace("dashboard: {}", "dashboard: {meta: {migration-threshold: 3, priority: 1}}")
    assert meta(xml_of(given), "dashboard") == {
        "failure-timeout": "9s",
        "interleave": "true",
        "migration-threshold": "3",
        "priority": "1",
    }
    with_defaults = LAB.replace("{dc-deadtime: 2s}", "{dc-deadtime: 2s}\n  resource-defaults: {migration-threshold: 4}")
    assert with_defaults != LAB
    assert "migration-threshold" not in meta(xml_of(with_defaults), "dashboard"), "resource-defaults take precedence"


@pytest.mark.parametrize("agent", SERVICE_AGENTS, ids=lambda agent: agent.name)
def test_declared_meta_attributes_are_valid_in_a_topology(agent: type) -> None:
    keys = ", ".join(f"{key}: {value}" for key, value in agent.meta)
    name = agent.name
    text = WITH_SENTINEL.replace(f"  {name}: {{}}", f"  {name}: {{meta: {{{keys}}}}}")
    assert render_cib(build(parse_topology(text))) == render_cib(build(parse_topology(WITH_SENTINEL)))
    assert all(action.on_fail in ("", "ignore") for action in agent.actions)
    assert {key for key, _ in agent.meta} <= set(options.CLONE_META)


# --- service subsets


def test_subset_without_sentinel_equals_topology_without_sentinel(tmp_path: Path) -> None:
    for render in (render_cib, render_crm):
        assert render(build(parse_topology(WITH_SENTINEL).only(SERVICES))) == render(build(parse_topology(LAB)))
    assert monitor_intervals(xml_of(WITH_SENTINEL, ("keystone", "sentinel")), "keystone")["0"] == "30s"
    (tmp_path / "t.yaml").write_text(WITH_SENTINEL)

    def generate(names: str) -> etree._Element:
        result = CliRunner().invoke(command, ["generate", str(tmp_path / "t.yaml"), "--services", names])
        assert result.exit_code == 0, result.output
        return etree.fromstring(result.output)

    alone = generate("sentinel")
    assert [clone.get("id") for clone in alone.iter("clone")] == ["sentinel-clone"]
    assert monitor_intervals(generate("galera,dashboard"), "dashboard") == {"0": "10s", "10": "30s"}
    assert monitor_intervals(generate("dashboard, sentinel"), "dashboard") == {"0": "30s", "10": "120s"}


def test_position_of_sentinel_in_file_does_not_matter() -> None:
    document = yaml.safe_load(WITH_SENTINEL)
    document["services"] = dict(reversed(document["services"].items()))
    assert render_cib(build(parse_topology(yaml.safe_dump(document)))) == render_cib(
        build(parse_topology(WITH_SENTINEL))
    )


# --- scheduler behaviour


@pytest.fixture
def running(tmp_path: Path) -> Simulation:
    simulation = Simulation(tmp_path, render_cib(build(parse_topology(WITH_SENTINEL))))
    simulation.start_all()
    return simulation


@pytest.mark.parametrize("kind", ["optional", "mandatory"])
def test_sentinel_failure_restarts_nothing_else(tmp_path: Path, kind: str) -> None:
    simulation = Simulation(tmp_path, render_cib(build(parse_topology(f"{WITH_SENTINEL}ordering: {kind}\n"))))
    simulation.start_all()
    output = simulation.run("-i", "sentinel_monitor_10000@n1=7")
    assert actions(output) == {("sentinel", "stop", "n1"), ("sentinel", "start", "n1")}
    assert started(output, "sentinel") == {"n1", "n2", "n3"}


def test_failed_sentinel_stop_does_not_fence(running: Simulation) -> None:
    output = running.run("-i", "sentinel_monitor_10000@n1=7", "-F", "sentinel_stop_0@n1=1")
    output += running.run()
    assert "Fencing" not in output
    assert {resource for resource, _, _ in actions(output)} == {"sentinel"}


def test_reported_failure_restarts_only_that_instance(running: Simulation) -> None:
    # crm_resource --fail records a failed asyncmon of interval 0.
    output = running.run("-i", "keystone_asyncmon_0@n1=1")
    assert actions(output) == {("keystone", "stop", "n1"), ("keystone", "start", "n1")}
