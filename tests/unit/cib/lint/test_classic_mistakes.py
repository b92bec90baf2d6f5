"""Common mistakes are found however they are written, and their correct counterparts are accepted."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.lint.rules import BY_ID, dependencies
from quorate.cib.lint.run import lint
from quorate.cib.pacemaker import agent_metadata
from quorate.cib.sources.document import document_of, document_of_text, parse_document
from quorate.cib.topology.starter import starter
from tests.support.cib.commands import CASES, run_cib
from tests.support.cib.fixture_types import Write
from tests.support.cib.lint_cases import N3
from tests.support.cib.topologies import changed
from tests.support.matrix import slow_except

NO_ORDER = "promoted-colocation-without-order"
NO_COLOCATION = "promoted-colocation-missing"
REVERSED = "colocation-reversed"
NOTIFY = "clone-notify-missing"
LEFTOVER = "constraint-leftover"
RESOURCES = f"{N3}primitive d ocf:pacemaker:Stateful;primitive vip IPaddr2;primitive app Dummy;primitive fs Filesystem;"
CLONE = "clone db d meta promotable=true"
BUNDLE = "docker image=i replicas=3 promoted-max=1 network control-port=3123 primitive"


def found(text: str) -> str:
    rules = (*dependencies.RULES, BY_ID[LEFTOVER], BY_ID["fencing-shared-target"])
    return " ".join(each.rule.id for each in lint(parse_document(text.replace(";", "\n"), "cib"), rules))


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("promote-order-missing.crm", [NO_ORDER]),
        ("colocation-reversed.crm", [REVERSED]),
        ("notify-missing.crm", [NOTIFY]),
        ("drbd-fence-leftover.crm", [LEFTOVER]),
        ("same-bmc.yaml", ["fencing-shared-target"]),
        ("bootstrap.xml", ["fencing-off"]),
        ("primary-good.crm", []),
        ("round-robin.yaml", []),
    ],
)
def test_reported_case(name: str, expected: list[str]) -> None:
    assert [each.rule.id for each in lint(document_of(str(CASES / name))) if each.rule.severity.rank] == expected


@pytest.mark.parametrize("db", slow_except([CLONE, "ms db d", f"bundle db {BUNDLE} d"], CLONE))
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("colocation k inf: vip db:Promoted;order o db vip", NO_ORDER),
        ("colocation k inf: vip db:Promoted;order o Serialize: db:promote vip:start", NO_ORDER),
        ("colocation k inf: ( vip app ) db:Promoted;order o db:promote vip:start", NO_ORDER),
        ("group g vip app;colocation k inf: g db:Promoted", NO_ORDER),
        ("tag t vip;colocation k inf: t db:Promoted", NO_ORDER),
        ("colocation k inf: vip db:Promoted;order o db:promote vip", f"{NO_ORDER} constraint-not-promotable"),
        ("colocation k inf: vip db:Promoted;order o vip:stop db:demote symmetrical=false", NO_ORDER),
        ("colocation k inf: vip db:Promoted;order o vip:stop db:demote", ""),
        ("colocation k inf: vip db:Promoted;order o vip:start db:promote", ""),
        ("colocation k inf: fs vip app db:Promoted;order o db:promote fs:start vip:start app:start", ""),
        ("colocation k inf: ( vip app ) db:Promoted;order o db:promote ( vip:start app:start )", ""),
        ("group g fs vip;colocation k inf: g db:Promoted;order o db:promote fs:start", ""),
        ("group g fs vip;colocation k inf: g db:Promoted;order o db:promote vip:start", NO_ORDER),
        ("group g app vip;colocation k inf: vip db:Promoted;order o db:promote vip:start", ""),
        ("group g fs vip;colocation k inf: g db:Promoted;order o db:promote app:start g:start", ""),
        ("colocation k 2000: vip db:Promoted", ""),
        ("colocation k -inf: app db:Promoted", ""),
        ("order o db:promote vip:start", NO_COLOCATION),
        ("group g fs app;colocation k inf: g db;order o db:promote g:start", NO_COLOCATION),
        ("order o db:promote app:start", ""),
        ("colocation k inf: vip db:Unpromoted;order o db:promote vip:start", ""),
        ("clone proxy app;colocation k inf: vip proxy;order o db:promote vip:start", ""),
        ("colocation k inf: db:Promoted fs;order o db:promote fs:start", REVERSED),
        ("colocation k inf: db:Promoted vip;order o vip:start db:promote", ""),
        ("group g vip app;colocation k inf: db g", REVERSED),
        ("colocation k inf: fs vip db", REVERSED),
        ("colocation k inf: db fs vip", ""),
        ("colocation k 100: db vip", ""),
        ("colocation k inf: db vip node-attribute=site", ""),
        ("clone one app meta clone-max=1;colocation k inf: one vip", ""),
        ("location drbd-fence-by-handler-r0-db db rule $role=Promoted -inf: #uname ne n1", LEFTOVER),
        ("location cli-prefer-vip vip rule inf: #uname eq n1", LEFTOVER),
        ("location cli-prefer-vip vip rule inf: #uname eq n1 and date lt 2030-01-01", ""),
    ],
)
def test_constraints(db: str, text: str, expected: str) -> None:
    if db.startswith("ms"):
        text = text.replace("Promoted", "Master").replace("Unpromoted", "Slave")
    assert found(f"{RESOURCES}{db};{text}") == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("primitive p ocf:linbit:drbd;group g p;ms m g meta notify=false", NOTIFY),
        ("primitive p rabbitmq-cluster;clone c p", NOTIFY),
        (f"primitive p redis;bundle b {BUNDLE} p", NOTIFY),
        (f"primitive p redis meta notify=true;bundle b {BUNDLE} p", ""),
        ("primitive p pgsqlms;ms m p;rsc_defaults notify=yes", ""),
        ("primitive p mysql;clone c p", ""),
        ("primitive p galera;ms m p", ""),
        ("primitive p ocf:linbit:drbd;ms m p meta notify=true;colocation k inf: fs m;order o m fs", NO_COLOCATION),
    ],
)
def test_agents_that_replicate(text: str, expected: str) -> None:
    assert found(RESOURCES + text) == expected


@pytest.mark.parametrize(
    ("first", "second", "shared"),
    [
        ("fence_ipmilan ip=BMC1", "fence_idrac ipaddr=bmc1 ipport=623", True),
        ("fence_redfish ip=2001:db8::1", "fence_redfish ip=2001:db8:0::1", True),
        ("external/ipmi ipaddr=bmc", "external/ipmi ipaddr=bmc", True),
        ("fence_apc ip=pdu plug=1", "fence_apc ip=pdu pcmk_host_map=n2:1,2", True),
        ("fence_ipmilan ip=vbmc ipport=6230", "fence_ipmilan ip=vbmc ipport=6231", False),
        ("fence_redfish ip=bmc systems_uri=/1", "fence_redfish ip=bmc systems_uri=/2", False),
        ("fence_apc ip=pdu plug=1", "fence_apc ip=pdu plug=2", False),
        ("fence_apc ip=pdu1 plug=1", "fence_apc ip=pdu2 plug=1", False),
        ("fence_vmware_rest ip=vcenter", "fence_vmware_rest ip=vcenter", False),
    ],
)
def test_fencing_targets(first: str, second: str, shared: bool) -> None:
    text = f"{N3}primitive f1 stonith:{first} pcmk_host_list=n1;primitive f2 stonith:{second} pcmk_host_list=n2"
    assert bool(found(text)) is shared


@pytest.mark.parametrize("command", ["lint", "verify"])
def test_fence_parameters_are_checked_or_reported_as_unchecked(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_metadata, "FENCE_AGENTS", tmp_path)
    code, output = run_cib(command, CASES / "same-bmc.yaml")
    assert code == 1
    assert "a (ipmi-a) and b (ipmi-b) are fenced through the same BMC address 192.0.2.111" in output
    assert "usrname) were not checked" in output
    parameters = "".join(f'<parameter name="{name}"/>' for name in ("ip", "lanplus", "username"))
    agent = tmp_path / "fence_ipmilan"
    agent.write_text(f"#!/bin/sh\necho '<resource-agent><parameters>{parameters}</parameters></resource-agent>'")
    agent.chmod(0o755)
    output = run_cib(command, CASES / "same-bmc.yaml").output
    assert "no parameter usrname; did you mean 'username'?" in output
    assert "not checked" not in output


def test_generate_warns_about_a_shared_bmc() -> None:
    assert "same BMC address" in run_cib("generate", CASES / "same-bmc.yaml").output


def test_repeated_findings_are_grouped(write: Write) -> None:
    path = write("".join(f"primitive p{number} lsb:p{number}\n" for number in range(20)))
    output = run_cib("lint", "--only", "monitor-missing", path).output
    assert output.count("monitor-missing") == 1
    assert "and 15 more" in output
    assert "20 warnings" in output
    assert run_cib("lint", "--only", "monitor-missing", "--no-group", path).output.count("monitor-missing") == 20


GENERATED = {
    "init": starter(),
    "mandatory": starter().replace("ordering: optional", "ordering: mandatory"),
    "virtual-ip": (CASES / "round-robin.yaml").read_text().replace("round-robin", "virtual-ip"),
    "haproxy": starter().replace("# frontend:", "frontend:"),
    "round-robin": (CASES / "round-robin.yaml").read_text(),
    "remotes": changed(remotes=[{"name": "c[1-7]", "roles": ["compute"]}], fencing=[{"name": "f", "agent": "fence_x"}]),
}


@pytest.mark.parametrize("name", GENERATED)
def test_generated_cib_has_only_the_note_about_bmcs(name: str) -> None:
    findings = lint(document_of_text(GENERATED[name], name), agents=agent_metadata.InstalledCatalogue())
    # Some of these have no HAProxy, which only `quorate deploy` requires.
    expected = ["fencing-shares-power"] if name in ("init", "mandatory", "haproxy") else []
    assert [finding.rule.id for finding in findings] == expected
