"""``cib plan`` and ``cib apply`` on the running cluster: predictions, stale plans and rollback.

The tests change only ocf:pacemaker:Dummy and Stateful resources. The real services and the fencing device are unmanaged
meanwhile.
"""

from __future__ import annotations

import copy
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner
from lxml import etree

from quorate.admin.workstation.cluster import File
from quorate.cib.canonical.normalize import configuration, normalize
from quorate.cib.plan.apply import Outcome, SettleTimeout, apply
from quorate.cib.plan.errors import RolledBack, StalePlan
from quorate.cib.plan.plan import CibPlan, make_plan
from quorate.cib.plan.predict import PredictedAction
from quorate.cib.plan.push import load
from quorate.cib.plan.reloading import read_reloadable_parameters
from quorate.cib.scheduler.runner import parse
from quorate.cli.main import quorate_command
from quorate.lab.cluster import health
from quorate.lab.docker import state as record
from quorate.lab.docker.lab import Lab
from quorate.lab.logs import files
from quorate.lib.cluster.gateway import Gateway

pytestmark = [pytest.mark.stage("tools"), pytest.mark.usefixtures("polling")]

PACEMAKER_LOG = "/var/log/pacemaker/pacemaker.log"
RESULT = re.compile(r"Result of (start|stop|promote|demote|reload-agent) operation for (\S+) on (\S+): (?:ok|OK)")
DEADLINE = 60.0

Operation = tuple[str, str, str]
"""The action, the resource and the node."""
"""(action, resource, node)."""
Change = Callable[[etree._Element], None]
"""Modifies a CIB in place."""


def attribute_set(owner: str, kind: str, **values: str) -> str:
    """Return the XML of an attribute set. In meta attribute names, ``_`` becomes ``-``."""
    named = {name.replace("_", "-") if kind == "meta" else name: value for name, value in values.items()}
    inside = "".join(
        f'<nvpair id="{owner}-{kind}-{name}" name="{name}" value="{value}"/>' for name, value in named.items()
    )
    tag = "meta_attributes" if kind == "meta" else "instance_attributes"
    return f'<{tag} id="{owner}-{kind}">{inside}</{tag}>'


def dummy(name: str, agent: str = "Dummy", **parameters: str) -> str:
    return (
        f'<primitive id="{name}" class="ocf" provider="pacemaker" type="{agent}">'
        f"{attribute_set(name, 'params', **parameters)}"
        f"{attribute_set(name, 'meta')}"
        f'<operations><op id="{name}-monitor" name="monitor" interval="10s" timeout="20s"/></operations></primitive>'
    )


def clone(name: str, inside: str, **meta: str) -> str:
    return f'<clone id="{name}">{attribute_set(name, "meta", **meta)}{inside}</clone>'


def section(cib: etree._Element, name: str) -> etree._Element:
    """Return the configuration section *name*, creating it if necessary."""
    found = configuration(cib).find(name)
    return etree.SubElement(configuration(cib), name) if found is None else found


def add(name: str, xml: str) -> Change:
    return lambda cib: section(cib, name).append(etree.fromstring(xml))


def put(identifier: str, value: str) -> Change:
    """Set the value of an nvpair, or the interval of an operation."""

    def change(cib: etree._Element) -> None:
        (element,) = configuration(cib).xpath(f".//*[@id='{identifier}']")
        element.set("interval" if element.tag == "op" else "value", value)

    return change


def add_attribute(owner: str, kind: str, name: str, value: str) -> Change:
    """Add an nvpair to an attribute set of *owner*."""

    def change(cib: etree._Element) -> None:
        (found,) = configuration(cib).xpath(f".//*[@id='{owner}-{kind}']")
        etree.SubElement(found, "nvpair", {"id": f"{owner}-{kind}-{name}", "name": name, "value": value})

    return change


def remove(identifier: str) -> Change:
    def change(cib: etree._Element) -> None:
        (element,) = configuration(cib).xpath(f".//*[@id='{identifier}']")
        element.getparent().remove(element)

    return change


def set_property(name: str, value: str) -> Change:
    def change(cib: etree._Element) -> None:
        found = configuration(cib).xpath(f"crm_config/*/nvpair[@name='{name}']")
        if found:
            found[0].set("value", value)
        else:
            (options,) = configuration(cib).xpath("crm_config/*[@id='cib-bootstrap-options']")
            etree.SubElement(options, "nvpair", {"id": f"plan-{name}", "name": name, "value": value})

    return change


def node_attribute(node: str, name: str, value: str) -> Change:
    def change(cib: etree._Element) -> None:
        (element,) = configuration(cib).xpath(f"nodes/node[@uname='{node}']")
        element.append(etree.fromstring(attribute_set(f"plan-{node}", "attributes", **{name: value})))

    return change


def base(cib: etree._Element) -> None:
    """Unmanage the existing resources. Add two Dummy primitives, one with a location preference, and a clone."""
    resources = section(cib, "resources")
    for real in resources:
        own = real.find("meta_attributes")
        if own is None:
            own = etree.SubElement(real, "meta_attributes", {"id": f"plan-{real.get('id')}-meta"})
        etree.SubElement(own, "nvpair", {"id": f"plan-{real.get('id')}", "name": "is-managed", "value": "false"})
    for xml in (
        dummy("plan-d", fake="one"),
        dummy("plan-x"),
        clone("plan-web-clone", dummy("plan-web"), interleave="true"),
    ):
        resources.append(etree.fromstring(xml))
    section(cib, "constraints").append(
        etree.fromstring('<rsc_location id="plan-d-prefers-n1" rsc="plan-d" node="n1" score="500"/>')
    )


def ban(resource: str, node: str) -> str:
    return f'<rsc_location id="plan-ban" rsc="{resource}" node="{node}" score="-INFINITY"/>'


# Each change is applied to the base configuration, so it also reverts the previous change. The second element lists
# (action, resource) pairs that Pacemaker must execute.
KINDS: dict[str, tuple[Change, tuple[tuple[str, str], ...]]] = {
    "a reloadable parameter": (put("plan-d-params-fake", "two"), (("reload-agent", "plan-d"),)),
    "a parameter that needs a restart": (
        add_attribute("plan-d", "params", "state", "/run/plan-d.state"),
        (("stop", "plan-d"), ("start", "plan-d")),
    ),
    "a meta attribute": (add_attribute("plan-d", "meta", "target-role", "Stopped"), (("stop", "plan-d"),)),
    "an operation's interval": (put("plan-d-monitor", "11s"), ()),
    "a resource added": (add("resources", dummy("plan-new")), (("start", "plan-new"),)),
    "a resource removed": (remove("plan-x"), (("stop", "plan-x"),)),
    "a location ban": (add("constraints", ban("plan-d", "n1")), (("stop", "plan-d"), ("start", "plan-d"))),
    "a constraint added": (
        add("constraints", '<rsc_colocation id="plan-c" rsc="plan-d" with-rsc="plan-x" score="INFINITY"/>'),
        (),
    ),
    "a constraint removed": (remove("plan-d-prefers-n1"), ()),
    "a property": (set_property("no-quorum-policy", "freeze"), ()),
    "a resource default": (add("rsc_defaults", attribute_set("plan-defaults", "meta", priority="3")), ()),
    "a tag": (add("tags", '<tag id="plan-t"><obj_ref id="plan-d"/><obj_ref id="plan-x"/></tag>'), ()),
    "a node in standby": (node_attribute("n3", "standby", "on"), (("stop", "plan-web"),)),
    "a resource in maintenance": (add_attribute("plan-d", "meta", "maintenance", "true"), ()),
    "fewer instances of a clone": (add_attribute("plan-web-clone", "meta", "clone-max", "2"), (("stop", "plan-web"),)),
    "a promotable clone": (
        add("resources", clone("plan-s-clone", dummy("plan-s", "Stateful"), promotable="true")),
        (("start", "plan-s"), ("promote", "plan-s")),
    ),
}


class Log:
    """Reads what Pacemaker logs on all nodes after this object is created."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.offsets = {node: files.sizes(lab, node, (PACEMAKER_LOG,)) for node in lab.nodes}

    def operations(self) -> Counter[Operation]:
        """Count the successful operations, except monitors."""
        found: Counter[Operation] = Counter()
        for node, offset in self.offsets.items():
            for text in files.read(self.lab, node, (PACEMAKER_LOG,), offset).values():
                found.update(
                    (action, resource.partition(":")[0], where) for action, resource, where in RESULT.findall(text)
                )
        return found


def operations_of(effect: PredictedAction) -> list[Operation]:
    """The operations that *effect* stands for."""
    resource = effect.resource
    node = effect.node
    match effect.kind:
        case _ if effect.blocked or not resource:
            return []
        case "start":
            promotion = [("promote", resource, node)] if effect.next_role == "Promoted" else []
            return [("start", resource, node), *promotion]
        case "stop" if effect.role == "Promoted":
            return [("demote", resource, node), ("stop", resource, node)]
        case "restart" | "recover":
            return [("stop", resource, node), ("start", resource, node)]
        case "move":
            return [("stop", resource, node), ("start", resource, effect.to)]
        case "reload":
            return [("reload-agent", resource, node)]
        case kind:
            return [(kind, resource, node)]


def planned(plan: CibPlan) -> Counter[Operation]:
    return Counter(operation for effect in plan.prediction.effects for operation in operations_of(effect))


def without_guesses(found: Counter[Operation], plan: CibPlan) -> Counter[Operation]:
    """Omit role changes that the plan could only guess, because agents set promotion scores after they start."""
    guessed = plan.prediction.assumed_promotions
    return Counter(
        {
            (action, resource, node): count
            for (action, resource, node), count in found.items()
            if not (action in ("promote", "demote") and resource in guessed)
        }
    )


class Deployment:
    """The lab's cluster. *configured* is the CIB with the base configuration."""

    def __init__(self, lab: Lab, backup_dir: Path) -> None:
        self.lab = lab
        self.backup_dir = backup_dir
        self.cluster = Gateway(lab.remote, lab.nodes[0])
        self.configured = parse(lab.cib())

    def plan(self, change: Change) -> CibPlan:
        """Plan the transition from the live CIB to the base configuration with *change*."""
        new = copy.deepcopy(self.configured)
        change(new)
        return make_plan(parse(self.lab.cib()), new, read_reloadable_parameters(self.cluster))

    def apply(self, plan: CibPlan, *, rollback: bool = False) -> Outcome:
        return apply(
            plan,
            self.cluster,
            rollback=rollback,
            timeout=SettleTimeout(DEADLINE),
            backup_dir=self.backup_dir,
        )

    def reset(self) -> None:
        """Restore the base configuration."""
        assert self.apply(self.plan(lambda cib: None)).differences == ()


@pytest.fixture(scope="module")
def deployment(shared_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    lab = shared_lab
    lab.wait_healthy(180)
    health.wait_serving(lab)
    original = lab.cib()
    deployment = Deployment(lab, tmp_path_factory.mktemp("copies"))
    try:
        log = Log(lab)
        plan = deployment.plan(base)
        assert deployment.apply(plan).differences == ()
        assert log.operations() == planned(plan)
        deployment.configured = parse(lab.cib())
        yield deployment
    finally:
        lab.reset_cib(original)
        lab.exec(lab.nodes[0], ["crm_resource", "--wait", "--timeout=60s"], timeout=75, check=False)
        lab.cleanup()
        lab.wait_healthy(240)
        health.wait_serving(lab)


@pytest.mark.parametrize("kind", KINDS)
def test_executed_operations_match_the_plan(deployment: Deployment, kind: str) -> None:
    change, expected = KINDS[kind]
    plan = deployment.plan(change)
    assert plan.changes, "the plan is empty"
    assert plan.prediction.fenced == ()
    log = Log(deployment.lab)
    done = deployment.apply(plan)
    assert done.differences == ()
    executed = log.operations()
    assert without_guesses(executed, plan) == without_guesses(planned(plan), plan)
    assert {(action, resource) for action, resource, _ in executed} >= set(expected)
    assert normalize(deployment.lab.cib()) == normalize(plan.configuration)
    others = {resource for _, resource, _ in executed if not resource.startswith("plan-")}
    assert others == set(), "a real service was touched"


def test_a_concurrent_change_is_refused(deployment: Deployment) -> None:
    plan = deployment.plan(put("plan-d-params-fake", "three"))
    attribute = ["crm_attribute", "--node", "n1", "--name", "plan-other", "--lifetime", "forever"]
    deployment.lab.exec("n1", [*attribute, "--update", "1"])
    try:
        before = normalize(deployment.lab.cib())
        with pytest.raises(StalePlan, match="the configuration changed since the plan was made"):
            deployment.apply(plan)
        assert normalize(deployment.lab.cib()) == before
    finally:
        deployment.lab.exec("n1", [*attribute, "--delete"])


def test_pacemaker_rejects_a_change_that_races_with_the_load(deployment: Deployment) -> None:
    live = parse(deployment.lab.cib())
    plan = deployment.plan(put("plan-d-params-fake", "four"))
    deployment.lab.exec("n2", ["cibadmin", "--bump"])
    before = normalize(deployment.lab.cib())
    with pytest.raises(StalePlan, match="changed concurrently; nothing was loaded"):
        load(deployment.cluster, live, plan.configuration, plan.schema)
    assert normalize(deployment.lab.cib()) == before


def test_failing_change_is_rolled_back(deployment: Deployment) -> None:
    """A resource that cannot start anywhere."""
    deployment.reset()

    def change(cib: etree._Element) -> None:
        section(cib, "resources").append(etree.fromstring(dummy("plan-bad", fail_start_on="n1")))
        for node in ("n2", "n3"):
            xml = ban("plan-bad", node).replace("plan-ban", f"plan-ban-{node}")
            section(cib, "constraints").append(etree.fromstring(xml))

    plan = deployment.plan(change)
    assert [(each.kind, each.resource, each.node) for each in plan.prediction.effects] == [("start", "plan-bad", "n1")]
    with pytest.raises(RolledBack, match=r"plan-bad on n1.*rolled back"):
        deployment.apply(plan, rollback=True)
    assert normalize(deployment.lab.cib()) == normalize(etree.tostring(deployment.configured))
    assert "plan-bad" not in {each.resource for each in deployment.lab.health().instances}


def test_rollback_clears_start_failures(deployment: Deployment) -> None:
    """Otherwise the fail count would keep the restored resource from running on its original node."""
    deployment.reset()
    state = add_attribute("plan-d", "params", "state", "/run/plan-d.other")  # a restart, not a reload
    failing = add_attribute("plan-d", "params", "fail_start_on", "n1")
    bans = [add("constraints", ban("plan-d", node).replace("plan-ban", f"plan-ban-{node}")) for node in ("n2", "n3")]

    def change(cib: etree._Element) -> None:
        for each in (state, failing, *bans):
            each(cib)

    with pytest.raises(RolledBack):
        deployment.apply(deployment.plan(change), rollback=True)
    instances = [each for each in deployment.lab.health().instances if each.resource == "plan-d"]
    assert [(each.role, each.failed) for each in instances] == [("Started", False)]


def test_crm_configure_load_gives_the_same_cib(deployment: Deployment) -> None:
    """Loading the output of ``crm configure show`` into the base configuration reproduces the applied CIB."""
    deployment.reset()

    def change(cib: etree._Element) -> None:
        put("plan-d-params-fake", "five")(cib)
        add("resources", dummy("plan-new", fake="x"))(cib)
        add("constraints", '<rsc_order id="plan-o" kind="Optional" first="plan-x" then="plan-new"/>')(cib)
        add("tags", '<tag id="plan-t"><obj_ref id="plan-d"/><obj_ref id="plan-new"/></tag>')(cib)

    plan = deployment.plan(change)
    assert deployment.apply(plan).differences == ()
    ours = normalize(deployment.lab.cib())
    shown = deployment.lab.exec("n1", ["crm", "configure", "show"], timeout=30).out
    deployment.reset()
    assert normalize(deployment.lab.cib()) != ours
    path = "/var/lib/pacemaker/plan.crm"
    deployment.lab.put("n1", [File(path, shown.encode(), owner="hacluster", group="haclient", mode=0o600)])
    deployment.lab.exec("n1", ["crm", "-F", "configure", "load", "update", path], timeout=60)
    assert normalize(deployment.lab.cib()) == ours
    deployment.lab.exec("n1", ["crm_resource", "--wait", "--timeout=30s"], timeout=45)


def test_the_commands_work_on_the_lab(deployment: Deployment, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    deployment.reset()
    new = copy.deepcopy(deployment.configured)
    put("plan-d-params-fake", "six")(new)
    (tmp_path / "new.xml").write_bytes(etree.tostring(new))
    file = str(tmp_path / "change.plan")
    lab = ("--lab", deployment.lab.name)

    def run(*arguments: str) -> tuple[int, str]:
        result = CliRunner().invoke(quorate_command, ["cib", *arguments, *lab])
        return result.exit_code, result.output

    rc, output = run("plan", str(tmp_path / "new.xml"), "--save", file)
    assert rc == 0, output
    assert "~ plan-d: parameter fake: one → six" in output, output
    assert "the agent can reload it" in output
    rc, output = run("apply", file)
    assert rc == 0, output
    assert output.startswith("applied and verified"), output
    rc, output = run("drift", str(record.topology_file(deployment.lab.name)))
    assert rc == 1
    assert "+ resource plan-d: ocf:pacemaker:Dummy" in output
    (backup,) = Path(tmp_path, "quorate", "cib").glob("*.xml")
    started_at = time.monotonic()
    rc, output = run("rollback", str(backup))
    assert rc == 0, output
    assert output.startswith("rolled back and verified"), output
    assert time.monotonic() - started_at < DEADLINE
    assert run("diff", str(backup))[0] == 0
