"""The doctor's placement rules, comparisons, verdicts and transport. tests/lab/test_doctor.py has the real faults."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from quorate.admin.node.doctor import clock, command, galera, keys, remote_inspection, units
from quorate.admin.node.doctor.checks import CHECKS
from quorate.admin.node.doctor.model import (
    Check,
    Finding,
    Inspection,
    Report,
    Severity,
    inspect,
)
from quorate.admin.node.doctor.node import Node, Request
from quorate.admin.node.doctor.resources import Resource, resources_on
from quorate.agents import registry
from quorate.cib.topology.reader import read_topology
from quorate.cli import main
from quorate.cli.doctor import topology_requests
from quorate.lab import paths
from quorate.lib.cluster.remote import TimedOut
from quorate.lib.system import libraries
from quorate.lib.system.host import RealHost, Result
from tests.support.doctor_node import node_with
from tests.support.fake_host import FakeHost
from tests.support.remote import Call, FakeRemote, Reply

TOPOLOGY = """
nodes:
  - {name: n1, address: 192.0.2.1, roles: [db]}
  - {name: n2, address: 192.0.2.2, roles: [db]}
  - {name: n3, address: 192.0.2.3}
remotes: [{name: r1, address: 192.0.2.4, roles: [web]}]
fencing: [{name: power, agent: fence_xvm, parameters: {key_file: sesame}}]
services: {galera: {"on": [db]}, rabbitmq: {}, dashboard: {"on": [web]}}
"""


def quorate(*arguments: object) -> int:
    with pytest.raises(SystemExit) as ended:
        main.main(list(map(str, arguments)))
    assert isinstance(ended.value.code, int)
    return ended.value.code


def test_the_topology_and_its_cib_place_the_same_services(tmp_path: Path) -> None:
    topology = tmp_path / "topology.yaml"
    cib = tmp_path / "cib.xml"
    topology.write_text(TOPOLOGY)
    assert quorate("cib", "generate", topology, "-o", cib) == 0
    requests = topology_requests(read_topology(str(topology)))
    assert "sesame" not in repr(requests)
    for node, services in {"n1": {"galera", "rabbitmq"}, "n3": {"rabbitmq"}, "r1": {"dashboard"}}.items():
        for resources in (requests[node].resources or [], list(resources_on(ElementTree.parse(cib).getroot(), node))):
            assert {each.id for each in resources if ":quorate:" in each.agent} == services
            assert "sesame" not in repr(resources)


@pytest.mark.parametrize(
    ("location", "optional"),
    [
        ('id="ban" node="n1" score="-INFINITY">', []),
        ('id="ban" node="n2" score="-INFINITY">', [False]),
        ('id="cli-ban-web-on-n1" node="n1" score="-INFINITY">', [False]),
        ('id="ban" node="n1" role="Promoted" score="-INFINITY">', [False]),
        ('id="r"><rule score="-INFINITY"><expression attribute="#uname" operation="ne" value="n2"/></rule>', []),
        ('id="r"><rule score="-INFINITY"><expression attribute="pingd" operation="not_defined"/></rule>', [True]),
    ],
)
def test_location_constraints(location: str, optional: list[bool]) -> None:
    cib = ElementTree.fromstring(f"""<cib><configuration><nodes><node uname="n1"/></nodes>
        <resources><clone id="web"><primitive id="apache" class="systemd" type="apache2"/></clone></resources>
        <constraints><rsc_location rsc="web" {location}</rsc_location></constraints></configuration></cib>""")
    assert [each.optional for each in resources_on(cib, "n1")] == optional


@pytest.mark.parametrize(
    ("resource", "unit", "severities"),
    [
        (Resource("db", "ocf:quorate:galera"), "mariadb.service", [Severity.ERROR]),
        (Resource("db", "ocf:quorate:galera", {"supervisor": "direct"}), "mariadb.service", []),
        (Resource("db", "ocf:heartbeat:galera"), "mariadb.service", [Severity.WARNING]),
        (Resource("api", "ocf:quorate:keystone", {"binary": "/usr/sbin/httpd"}), "httpd.service", [Severity.ERROR]),
        (Resource("cache", "systemd:memcached"), "memcached.service", [Severity.ERROR]),
    ],
)
def test_a_masked_unit_is_an_error_only_if_it_is_used(resource: Resource, unit: str, severities: list[str]) -> None:
    node = node_with(resource)
    node.host.commands["systemctl"] = lambda argv: Result(0, "LoadState=masked" if argv[-1] == unit else "", "")
    assert [each.severity for each in units.UNITS.inspect(node)] == severities


@pytest.mark.parametrize(
    ("options", "wrong"),
    [
        ({}, {}),
        ({"wsrep_on": "", "binlog_format": "row", "innodb_flush_log_at_trx_commit": "3"}, {}),
        ({"skip_wsrep_new_cluster": "", "skip_name_resolve": ""}, {}),
        ({"wsrep_new_cluster": ""}, {"wsrep_new_cluster": ""}),
        ({"wsrep_provider_options": "a = 1; pc.ignore_quorum = TRUE;"}, {"pc.ignore_quorum": "TRUE"}),
    ],
)
def test_galera_settings(options: dict[str, str], wrong: dict[str, str]) -> None:
    correct = {"wsrep_on": "ON", "binlog_format": "ROW", "innodb_autoinc_lock_mode": "2"}
    correct["wsrep_ignore_apply_errors"] = "0"
    assert galera.wrong_settings(correct | options, use_defaults=True) == wrong
    assert galera.wrong_settings({}, use_defaults=True).keys() == correct.keys()


@pytest.mark.parametrize(("agent", "faulty"), [("ocf:heartbeat:galera", True), ("systemd:mariadb", False)])
def test_a_standalone_database_needs_no_wsrep_settings(agent: str, faulty: bool) -> None:
    node = node_with(Resource("db", agent))
    node.host.commands["/usr/sbin/mariadbd"] = Result(0, "started with:\n--port=3306", "")
    assert ("wsrep_on" in [each.subject for each in galera.GALERA.inspect(node)]) == faulty


@pytest.mark.parametrize(
    ("expression", "key"),
    [
        ("'literal'", b"literal"),
        ("'%s-2' % SECRET_KEY", b"replaced-2"),
        ("secret_key.generate_or_read_from_file(os.path.join('/var', 'store'))", b"stored"),
        ("secret_key.generate_or_read_from_file('/var/absent')", b""),
        ("secret_key.generate_or_read_from_file(os.path.join(LOCAL_PATH, 'store'))", None),
        ("os.environ['KEY']", None),
    ],
)
def test_horizon_key(expression: str, key: bytes | None) -> None:
    files = FakeHost().files
    files.put("/var/store", "stored")
    files.put("/etc/openstack-dashboard/local_settings.py", f"SECRET_KEY = 'replaced'\nSECRET_KEY = {expression}")
    assert keys.horizon_key(files)[1] == key


@pytest.mark.parametrize(
    ("offsets", "expected"),
    [
        ({"a": (500, 0.01), "b": (500.5, 0.01), "c": (499.6, 0.01)}, []),
        ({"a": (-5, 0.01), "b": (0, 0.01), "c": (0.1, 0.01)}, [("a", Severity.ERROR)]),
        ({"a": (0, 0.01), "b": (1.5, 0.8)}, [("b", Severity.UNKNOWN)]),
    ],
)
def test_clock_skew_allows_for_the_round_trip(offsets: dict[str, object], expected: list[tuple[str, str]]) -> None:
    assert clock.CLOCK.compare
    assert [(each.node, each.severity) for each in clock.CLOCK.compare(offsets)] == expected


@pytest.mark.parametrize(
    ("severities", "verdict"),
    [
        ([], "healthy"),
        ([Severity.WARNING], "healthy"),
        ([Severity.WARNING, Severity.UNKNOWN], "unknown"),
        ([Severity.UNKNOWN, Severity.ERROR], "unhealthy"),
    ],
)
def test_verdict(severities: list[str], verdict: str) -> None:
    findings = [Finding("subject\x1b", "password=sesame \x1b[2J", "fix", severity) for severity in severities]
    report = Report({"n1": Inspection("cib", findings, {"keys": "digest"})}, CHECKS)
    assert report.verdict == verdict
    assert not [text for text in ("sesame", "digest", "\x1b") if text in report.as_text() + report.as_json()]


def test_a_crashing_check_is_unknown_and_quotes_nothing() -> None:
    def crash(_: Node) -> Iterator[Finding]:
        yield Finding("first", "message", "fix")
        raise ValueError("sesame")

    result = inspect(
        node_with(), [Check("crash", crash), Check("next", lambda _: [Finding("second", "message", "fix")])]
    )
    assert [(each.check, each.severity) for each in result.findings] == [
        ("crash", Severity.ERROR),
        ("crash", Severity.UNKNOWN),
        ("next", Severity.ERROR),
    ]
    assert "sesame" not in repr(result)


def test_a_check_that_lacks_a_library_names_its_package() -> None:
    def crash(_: Node) -> list[Finding]:
        raise ModuleNotFoundError(name="cryptography")

    (finding,) = inspect(node_with(), [Check("certificates", crash)]).findings
    assert finding.severity == Severity.UNKNOWN
    assert "install python3-cryptography" in finding.fix


def test_the_code_runs_on_a_node_that_has_only_python() -> None:
    hide_libraries = f"import sys; sys.modules.update(dict.fromkeys({list(libraries.PACKAGES)!r}))\n"

    def execute(call: Call) -> Result:
        argv = list(call.argv)
        if argv[0] == "python3":
            argv[-1] = hide_libraries + argv[-1]
        return RealHost().run(argv, timeout=call.timeout, stdin=call.stdin or b"")

    resources = [Resource(name, f"ocf:quorate:{name}") for name in registry.CLASSES]
    requests = {"n1": Request("n1", [Resource("x", "ocf:absent:agent"), *resources])}
    report = command.examine(FakeRemote(["n1"], execute), requests, ["packages", "clock", "queues"])
    assert report.sources == {"n1": "topology"}, report.as_text()
    assert "/usr/lib/ocf/resource.d/absent" in [each.subject for each in report.findings]
    assert "ModuleNotFoundError" not in report.as_text()


def inspection(**fields: object) -> str:
    return json.dumps({"source": "cib", "findings": [], "facts": {}, **fields})


@pytest.mark.parametrize(
    "reply",
    [
        "",
        "1",
        Result(127, "", "python3: not found"),
        TimedOut("timed out"),
        inspection(findings=[{"subject": "a", "message": "b", "fix": "c", "severity": "fine"}]),
        inspection(findings=[{"subject": "a"}]),
        inspection(),
    ],
)
def test_a_node_without_a_valid_result_is_unknown(reply: Reply) -> None:
    remote = FakeRemote(["n1"], reply).on("date", "nan")
    found = remote_inspection.inspect_remote(remote, "n1", b"", Request(), timeout=1)
    assert found.source == ""
    assert [each.severity for each in found.findings] == [Severity.UNKNOWN]


def test_an_unreachable_node_gives_exit_code_4(capsys: pytest.CaptureFixture[str]) -> None:
    assert quorate("doctor", "--host", "n1", "--json", "--ssh", "false") == 4
    report = json.loads(capsys.readouterr().out)
    assert report["verdict"] == "unknown"
    assert report["nodes"]["n1"]["checked"] is False


@pytest.mark.parametrize("check", ["keys", "galera", "ports"])
def test_facts_of_the_wrong_shape_are_not_compared(check: str) -> None:
    report = Report({node: Inspection("cib", [], {check: 1}) for node in ("n1", "n2")}, CHECKS)
    assert [(each.check, each.severity) for each in report.findings] == [(check, Severity.UNKNOWN)]


@pytest.mark.parametrize(("before", "after"), [(0, 0), (0.12, 0), (0, 0.12)])
def test_the_true_clock_offset_is_within_the_uncertainty(before: float, after: float) -> None:
    def date(_: Call) -> str:
        time.sleep(before)
        now = time.time()
        time.sleep(after)
        return f"{now - 90:.9f}\n"

    offset, uncertainty = remote_inspection.clock_offset(FakeRemote().on("date", date), "n1")
    assert abs(offset + 90) <= uncertainty + 0.001


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["--host=-oProxyCommand=reboot"], 2),
        (["--host", "n1,n2"], 2),
        (["--host", "n1", "--host", "admin@n1"], 2),
        (["--host", "n1", "--timeout", "0"], 2),
        (["--host", "n1", "--ssh", ""], 2),
        (["--host", "n9", "--topology", paths.DEFAULT_TOPOLOGY], 2),
        (["--host", "n1", "--ssh", "/absent"], 3),
    ],
)
def test_bad_input(arguments: list[object], code: int, capsys: pytest.CaptureFixture[str]) -> None:
    assert quorate("doctor", *arguments) == code
    assert capsys.readouterr().err.count("\n") == 1


def test_the_guide_describes_every_check() -> None:
    guide = (paths.PROJECT / "docs/guides/troubleshooting.md").read_text()
    assert [check.name for check in CHECKS if f"| `{check.name}` |" not in guide] == []
