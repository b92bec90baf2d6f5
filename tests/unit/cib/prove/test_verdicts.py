"""Verdicts on configurations that Quorate did not generate, and on those that it does."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cib.prove.cases import FailedStart, MonitorFailure, NodeLoss
from quorate.cib.prove.engine import ProofOptions, predict_event, prove
from quorate.cib.prove.invariants import Invariants
from quorate.cib.prove.proof import Proof
from quorate.cib.scheduler.runner import node_fail, node_up, parse, settle, steady_state
from quorate.cib.scheduler.synthetic_status import set_transient_attribute
from quorate.cib.sources.document import document_of_text
from quorate.cli.main import quorate_command
from quorate.lib.errors import Inconclusive, Problem

CASES = Path(__file__).parents[3] / "support/cib/cases"
VIP, PRIMARY, UNORDERED, BUNDLE, ROUND_ROBIN = (
    (CASES / name).read_text()
    for name in ("one-vip.crm", "primary-good.crm", "promote-order-missing.crm", "bundle.crm", "round-robin.yaml")
)
WEB = "primitive web ocf:pacemaker:Dummy op monitor interval=10s\n"
REMOTE = "primitive r1 ocf:pacemaker:remote op monitor interval=30s\n"
PROMOTE_ORDER = "order o Mandatory: galera-bundle:promote vip:start\n"
PROMOTABLE_BUNDLE = f"""{VIP}\
primitive galera ocf:heartbeat:galera meta container-attribute-target=host \
op monitor interval=10s role=Promoted op monitor interval=30s role=Unpromoted
bundle galera-bundle docker image=galera replicas=3 promoted-max=1 network control-port=3123 primitive galera
colocation c inf: vip galera-bundle:Promoted
"""
HAPROXY_BUNDLE = f"""{VIP.rstrip()} meta requires=quorum
bundle haproxy-bundle docker image=haproxy replicas=3
colocation c inf: vip haproxy-bundle
order o Optional: vip haproxy-bundle symmetrical=false
"""


def slow(*values: object) -> object:
    return pytest.param(*values, marks=pytest.mark.slow)


def proof_of(text: str, only: str) -> Proof:
    return prove(document_of_text(text, "test").root, Invariants(), ProofOptions(only=only, samples=3, jobs=1))


def command(*arguments: str) -> tuple[int, str]:
    result = CliRunner().invoke(quorate_command, ["cib", *arguments], standalone_mode=False, catch_exceptions=False)
    return result.return_value, result.stdout


def needs(agent: str, rule: str) -> str:
    return f"{VIP}primitive net {agent} op monitor interval=10s\nclone nets net\nlocation l vip rule -inf: {rule}\n"


@pytest.mark.parametrize(
    ("name", "options", "code", "text"),
    [
        slow("one-vip.crm", ["--depth", "1", "--samples", "0"], 0, "all invariants hold"),
        slow("ping-hides-pin.crm", [], 1, "after loss of a"),
        ("primary-good.crm", ["--only", "failure of db*"], 0, "all invariants hold"),
        ("promote-order-missing.crm", ["--only", "failure of db*"], 1, "violated: ordered: vip"),
        slow("bundle.crm", ["--only", "loss of a"], 0, "hold in 1 case ("),
        slow("round-robin.yaml", ["--only", "loss of a"], 0, "all invariants hold"),
        slow("drbd-fence-leftover.crm", ["--only", "loss of a"], 1, "violated: active: db-clone"),
        slow("old-properties.crm", ["--only", "loss of b"], 0, "all invariants hold"),
        slow("score.xml", ["--only", "loss of n3"], 0, "all invariants hold"),
        slow("idref.xml", ["--only", "failure of b *"], 0, "all invariants hold"),
    ],
)
def test_reported_cases(name: str, options: list[str], code: int, text: str) -> None:
    actual, output = command("prove", str(CASES / name), "-q", *options)
    assert actual == code, output
    assert text in output


CORRECT = {
    "primary": (PRIMARY, "*"),
    "group": (VIP + WEB + "group g vip web\n", "fail*"),
    "disabled-member": (VIP + WEB.replace(" op", " meta target-role=Stopped op") + "group g vip web\n", "loss of ?"),
    "chain": (PRIMARY + WEB + "colocation c inf: web vip\norder o Mandatory: vip web\n", "fail*"),
    "order-only": (VIP + WEB + "order o Mandatory: vip web\n", "failure*"),
    "indirect-order": (UNORDERED + WEB + "order o Mandatory: db-clone:promote web:start vip:start\n", "loss of ?"),
    "retried-start": (
        VIP.replace("=100", "=100 migration-threshold=50") + "property start-failure-is-fatal=false\n",
        "failed start of vip*",
    ),
    "unique-clone": (VIP + WEB + "clone c web meta globally-unique=true clone-max=2\n", "fail* web*"),
    "cloned-group": (VIP + WEB + WEB.replace("web", "fs") + "group g fs web\nclone c g\n", "failed start of web*"),
    "promotable-group": (
        PRIMARY.replace("clone db-clone db", WEB + "group g web db\nclone db-clone g"),
        "failure of db*",
    ),
    "heartbeat-class": (VIP + "primitive disk heartbeat:drbddisk op monitor interval=10s\n", "loss of a"),
    "failback": (VIP + WEB + "colocation c inf: web vip\nlocation l web rule 500: #uname eq c\n", "loss of c"),
    "promoted-failback": (PRIMARY + "location l db-clone rule $role=Promoted 5000: #uname eq c\n", "loss of c"),
    "ping": (
        needs('ocf:pacemaker:ping params host_list="x y" multiplier=100 name=up', "not_defined up or up lt 200"),
        "fail* net*",
    ),
    "ethmonitor": (needs("ocf:heartbeat:ethmonitor params interface=eth0", "ethmonitor-eth0 ne 1"), "loss of ?"),
    "attribute": (needs("ocf:pacemaker:attribute", "opa-net ne 1"), "failed start of net*"),
    "unfencing": (VIP.replace("op monitor interval=60s", "meta provides=unfencing"), "loss of b"),
    "bundle": (BUNDLE, "*"),
    "moving-bundle": (BUNDLE.replace("replicas=3", "replicas=1"), "loss of ?"),
    "promotable-bundle": (PROMOTABLE_BUNDLE + PROMOTE_ORDER, "*[se] of *"),
    "multi-primary-bundle": (
        PROMOTABLE_BUNDLE.replace("max=1", "max=3")
        .replace("meta container-attribute-target=host", "")
        .partition("colocation")[0],
        "loss of ?",
    ),
    "container-bundle": (HAPROXY_BUNDLE, "loss*"),
    "remote": (VIP + REMOTE + "location l vip 50: r1\n", "*"),
    "guest": (VIP + WEB.replace(" op", " meta remote-node=g1 op") + "location l vip 500: g1\n", "fail* of [vw]*"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", CORRECT)
def test_correct_configuration(name: str) -> None:
    proof = proof_of(*CORRECT[name])
    assert proof.proven, ([(each.violation.message, each.trigger) for each in proof.counterexamples], proof.unknown)


@pytest.mark.slow
def test_return_to_the_only_node_of_a_dependent_is_expected() -> None:
    proof = proof_of(VIP + WEB + "group g vip web\nlocation l web rule -inf: #uname ne b\n", "loss of b")
    assert {each.violation.invariant for each in proof.counterexamples} == {"active"}


FAULTY = {
    "endless-retries": (VIP + "property start-failure-is-fatal=false\n", "failed start of vip*", "active"),
    "no-stickiness": (VIP.replace("stickiness=100", "stickiness=0") + WEB, "loss of ?", "undisturbed"),
    "leftover-move": (VIP + "location cli-prefer-vip vip inf: b\n", "loss of b", "undisturbed"),
    "clone-after-vip": (VIP + WEB + "clone c web\norder o Mandatory: vip c\n", "failure of vip*", "undisturbed"),
    "start-order": (UNORDERED + "order o Mandatory: db-clone vip\n", "loss of ?", "ordered"),
    "unordered-bundle": (PROMOTABLE_BUNDLE, "loss of ?", "ordered"),
    "pinned-bundle": (BUNDLE + "location l app-bundle rule -inf: #uname ne a\n", "loss of a", "active"),
    "pinned-containers": (HAPROXY_BUNDLE + "location l haproxy-bundle rule -inf: #uname ne a\n", "loss of a", "active"),
    "address-requires-fencing": (HAPROXY_BUNDLE.replace(" meta requires=quorum", ""), "loss of ?", "traffic"),
    "address-stops-last": (HAPROXY_BUNDLE.replace(" symmetrical=false", ""), "loss of ?", "traffic"),
    "pinned-to-remote": (VIP + REMOTE + "location l vip rule -inf: #uname ne r1\n", "loss of r1", "active"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", FAULTY)
def test_faulty_configuration(name: str) -> None:
    text, only, invariant = FAULTY[name]
    assert {each.violation.invariant for each in proof_of(text, only).counterexamples} == {invariant}


UNEXERCISED = {
    "location rules read ready": VIP + "location l vip rule -inf: not_defined ready\n",
    "vip never ran": VIP + "rsc_ticket t site: vip\n",
    "web never ran": VIP + WEB + "group g vip web\nrsc_ticket t site: web\n",
    "db-clone was never promoted": PRIMARY + "location l db-clone rule $role=Promoted -inf: not_defined synced\n",
    "every service": VIP.replace("=100", "=100 target-role=Stopped"),
}


@pytest.mark.parametrize("reason", UNEXERCISED)
def test_resource_that_never_ran_is_unknown(reason: str, tmp_path: Path) -> None:
    file = tmp_path / "cib.crm"
    file.write_text(UNEXERCISED[reason])
    code, output = command("prove", str(file), "-q", "--only", "loss of a")
    assert code == 4, output
    assert reason in output


def test_fatal_start_failures_may_use_up_every_node() -> None:
    root = document_of_text(VIP, "test").root
    result = predict_event(root, [FailedStart("vip", node, 10_000) for node in "bca"])
    assert result.verdict == "valid"
    assert result.counts == {"vip": 0}
    assert predict_event(root, [MonitorFailure("vip", "c", 10_000)]).verdict == "unknown"


def test_proof_starts_from_a_healthy_recorded_state() -> None:
    lost = settle(steady_state(document_of_text(VIP, "test").root).after, [node_fail("b")])[-1]
    rejoined = settle(lost.after, [node_up("b")])[-1]
    assert predict_event(parse(lost.after), [NodeLoss(("a",))]).active["vip"] == ("b",)
    assert predict_event(parse(rejoined.after), [NodeLoss(("a",))]).active["vip"] == ("c",)


def test_attribute_of_an_unknown_agent_is_unknown() -> None:
    root = parse(steady_state(document_of_text(VIP + "location l vip rule -inf: lag gt 5\n", "test").root).after)
    assert predict_event(root, [NodeLoss(("b",))]).verdict == "valid"
    set_transient_attribute(root, "c", "lag", "0")
    assert predict_event(root, [NodeLoss(("b",))]).verdict == "unknown"


def test_only_must_match_a_case() -> None:
    with pytest.raises(Problem, match=r"'zz' matches no case.*'loss of a'") as raised:
        proof_of(VIP, "zz")
    assert raised.value.exit_code == 2


def test_only_can_name_any_interchangeable_node() -> None:
    assert [str(result.case) for result in proof_of(VIP + "clone c vip\n", "loss of c").results] == ["loss of c"]


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_starter_topology_is_proven(tmp_path: Path) -> None:
    file = tmp_path / "topology.yaml"
    file.write_text(command("init")[1])
    code, output = command("prove", str(file), "-q")
    assert code == 0, output


SERVICES = ROUND_ROBIN.partition("frontend:")[0]
GENERATED = {
    "round-robin": ROUND_ROBIN,
    "remotes": f"""{SERVICES}\
remotes: [{{name: "r[1-2]", roles: [compute]}}]
resources: {{worker: {{agent: "ocf:pacemaker:Dummy", clone: true, on: [compute]}}}}
""",
    "promotable": f"""{SERVICES}\
resources:
  db: {{agent: "ocf:pacemaker:Stateful", promotable: true}}
  app: {{agent: "ocf:pacemaker:Dummy", with: ["db:promoted"], after: ["db:promoted"]}}
""",
}


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", GENERATED)
def test_generated_configuration(name: str) -> None:
    proof = proof_of(GENERATED[name], "*")
    assert proof.proven, ([(each.violation.message, each.trigger) for each in proof.counterexamples], proof.unknown)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_mandatory_ordering_stalls_only_without_quorum() -> None:
    frontend = "frontend: {kind: virtual-ip, addresses: {public: 192.0.2.10}}"
    (counterexample,) = proof_of(f"{SERVICES}ordering: mandatory\n{frontend}\n", "*").counterexamples
    assert counterexample.violation.message.startswith("without quorum and after an interrupted transition")


@pytest.mark.slow
def test_new_promotion_score_aborts_the_planned_promotion() -> None:
    """Seen on a real cluster: the scheduler plans to promote the survivor, but the new instance wins the next tie."""
    root = document_of_text(PRIMARY.replace("notify=true", "clone-max=2"), "test").root
    baseline = steady_state(root)
    assert baseline.where("db") == ("b", "c")
    assert baseline.where("vip") == ("b",)
    assert settle(baseline.after, [node_fail("b")])[-1].where("vip") == ("c",)
    assert predict_event(root, [NodeLoss(("b",))]).promoted == {"db": ("a",)}


def test_a_pending_demotion_in_the_recorded_state_gives_no_verdict() -> None:
    text = VIP + "primitive db ocf:pacemaker:Stateful\nclone db-clone db meta promotable=true\n"
    state = steady_state(document_of_text(text, "test").root)
    root = parse(state.after)
    options = ProofOptions(only="loss of a", jobs=1)
    assert prove(root, Invariants(), options).results
    unpromoted = next(each.node for each in state.active if each.role == "Unpromoted")
    set_transient_attribute(root, unpromoted, "master-db", "100000")
    with pytest.raises(Inconclusive):
        prove(root, Invariants(), options)
