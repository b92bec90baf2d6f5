"""`plan` and `apply` on the running cluster: what happens is what was planned, or it is refused, or taken back.

The real services and the fencing device are unmanaged meanwhile, so that nothing done here can reach them: the changes
are made to resources of Pacemaker's own Dummy and Stateful.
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

from quorate.cib.canonical.normalize import configuration, normalize
from quorate.cib.plan.apply import Outcome, SettleTimeout, apply
from quorate.cib.plan.errors import RolledBack, StalePlan
from quorate.cib.plan.plan import Plan, make_plan
from quorate.cib.plan.predict import Effect
from quorate.cib.plan.push import load
from quorate.cib.plan.reloading import read_reloadable_parameters
from quorate.cib.scheduler.runner import parse
from quorate.cli.main import quorate_command
from quorate.lab.cluster import health
from quorate.lab.cluster import state as record
from quorate.lab.cluster.lab import Lab
from quorate.lab.cluster.plan_adapter import LabCluster
from quorate.lab.docker.archive import File
from quorate.lab.logs import files

pytestmark = pytest.mark.usefixtures("polling")

PACEMAKER = "/var/log/pacemaker/pacemaker.log"
RESULT = re.compile(r"Result of (start|stop|promote|demote|reload-agent) operation for (\S+) on (\S+): (?:ok|OK)")
DEADLINE = 60.0

Act = tuple[str, str, str]
"""An operation, a resource, a node."""
Change = Callable[[etree._Element], None]
"""Alters a whole CIB."""


def pairs(owner: str, kind: str, **values: str) -> str:
    """A set of attributes; in the names of meta attributes ``_`` stands for ``-``."""
    named = {name.replace("_", "-") if kind == "meta" else name: value for name, value in values.items()}
    inside = "".join(
        f'<nvpair id="{owner}-{kind}-{name}" name="{name}" value="{value}"/>' for name, value in named.items()
    )
    tag = "meta_attributes" if kind == "meta" else "instance_attributes"
    return f'<{tag} id="{owner}-{kind}">{inside}</{tag}>'


def dummy(name: str, agent: str = "Dummy", **parameters: str) -> str:
    return (
        f'<primitive id="{name}" class="ocf" provider="pacemaker" type="{agent}">{pairs(name, "params", **parameters)}'
        f"{pairs(name, 'meta')}"
        f'<operations><op id="{name}-monitor" name="monitor" interval="10s" timeout="20s"/></operations></primitive>'
    )


def clone(name: str, inside: str, **meta: str) -> str:
    return f'<clone id="{name}">{pairs(name, "meta", **meta)}{inside}</clone>'


def section(cib: etree._Element, name: str) -> etree._Element:
    """The section *name* of the configuration, made if it is not there."""
    found = configuration(cib).find(name)
    return etree.SubElement(configuration(cib), name) if found is None else found


def add(name: str, xml: str) -> Change:
    return lambda cib: section(cib, name).append(etree.fromstring(xml))


def put(identifier: str, value: str) -> Change:
    """Give the element with this id another value (an nvpair) or interval (an operation)."""

    def change(cib: etree._Element) -> None:
        (element,) = configuration(cib).xpath(f".//*[@id='{identifier}']")
        element.set("interval" if element.tag == "op" else "value", value)

    return change


def more(owner: str, kind: str, name: str, value: str) -> Change:
    """One more attribute in a set of *owner*."""

    def change(cib: etree._Element) -> None:
        (found,) = configuration(cib).xpath(f".//*[@id='{owner}-{kind}']")
        etree.SubElement(found, "nvpair", {"id": f"{owner}-{kind}-{name}", "name": name, "value": value})

    return change


def remove(identifier: str) -> Change:
    def change(cib: etree._Element) -> None:
        (element,) = configuration(cib).xpath(f".//*[@id='{identifier}']")
        element.getparent().remove(element)

    return change


def prop(name: str, value: str) -> Change:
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
        element.append(etree.fromstring(pairs(f"plan-{node}", "attributes", **{name: value})))

    return change


def base(cib: etree._Element) -> None:
    """What is there unmanaged; two single Dummies, one of them placed, and a clone."""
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


# Each is made to the same base, and so takes the one before it back. What must come of it, as far as the tests know:
# operations of plan's own resources that must be among what happened.
KINDS: dict[str, tuple[Change, tuple[tuple[str, str], ...]]] = {
    "a reloadable parameter": (put("plan-d-params-fake", "two"), (("reload-agent", "plan-d"),)),
    "a parameter that needs a restart": (
        more("plan-d", "params", "state", "/run/plan-d.state"),
        (("stop", "plan-d"), ("start", "plan-d")),
    ),
    "a meta attribute": (more("plan-d", "meta", "target-role", "Stopped"), (("stop", "plan-d"),)),
    "an operation's interval": (put("plan-d-monitor", "11s"), ()),
    "a resource added": (add("resources", dummy("plan-new")), (("start", "plan-new"),)),
    "a resource removed": (remove("plan-x"), (("stop", "plan-x"),)),
    "a location ban": (add("constraints", ban("plan-d", "n1")), (("stop", "plan-d"), ("start", "plan-d"))),
    "a constraint added": (
        add("constraints", '<rsc_colocation id="plan-c" rsc="plan-d" with-rsc="plan-x" score="INFINITY"/>'),
        (),
    ),
    "a constraint removed": (remove("plan-d-prefers-n1"), ()),
    "a property": (prop("no-quorum-policy", "freeze"), ()),
    "a resource default": (add("rsc_defaults", pairs("plan-defaults", "meta", priority="3")), ()),
    "a tag": (add("tags", '<tag id="plan-t"><obj_ref id="plan-d"/><obj_ref id="plan-x"/></tag>'), ()),
    "a node in standby": (node_attribute("n3", "standby", "on"), (("stop", "plan-web"),)),
    "a resource in maintenance": (more("plan-d", "meta", "maintenance", "true"), ()),
    "fewer instances of a clone": (more("plan-web-clone", "meta", "clone-max", "2"), (("stop", "plan-web"),)),
    "a promotable clone": (
        add("resources", clone("plan-s-clone", dummy("plan-s", "Stateful"), promotable="true")),
        (("start", "plan-s"), ("promote", "plan-s")),
    ),
}


class Log:
    """What the cluster's nodes log from here on."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.ends = {node: files.sizes(lab, node, (PACEMAKER,)) for node in lab.nodes}

    def acts(self) -> Counter[Act]:
        """Every operation that changed something and succeeded."""
        found: Counter[Act] = Counter()
        for node, end in self.ends.items():
            for text in files.read(self.lab, node, (PACEMAKER,), end).values():
                found.update(
                    (what, resource.partition(":")[0], where) for what, resource, where in RESULT.findall(text)
                )
        return found


def acts_of(effect: Effect) -> list[Act]:
    """The operations that *effect* stands for."""
    resource, node = effect.resource, effect.node
    match effect.kind:
        case _ if effect.blocked or not resource:
            return []
        case "start":
            more_ = [("promote", resource, node)] if effect.next_role == "Promoted" else []
            return [("start", resource, node), *more_]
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


def planned(plan: Plan) -> Counter[Act]:
    return Counter(act for effect in plan.prediction.effects for act in acts_of(effect))


def without_guesses(found: Counter[Act], plan: Plan) -> Counter[Act]:
    """Who is promoted of those that have only started is their agents' choice."""
    guessed = plan.prediction.assumed_promotions
    return Counter({a: n for a, n in found.items() if not (a[0] in ("promote", "demote") and a[1] in guessed)})


class Site:
    """The lab's cluster with the base loaded; *configured* is its CIB then."""

    def __init__(self, lab: Lab, copies: Path) -> None:
        self.lab = lab
        self.copies = copies
        self.cluster = LabCluster(lab)
        self.configured = parse(lab.cib())

    def plan(self, change: Change) -> Plan:
        """To change the base."""
        new = copy.deepcopy(self.configured)
        change(new)
        return make_plan(parse(self.lab.cib()), new, read_reloadable_parameters(self.cluster))

    def apply(self, plan: Plan, how: str = "crm", *, rollback: bool = False) -> Outcome:
        return apply(
            plan, self.cluster, method=how, rollback=rollback, timeout=SettleTimeout(DEADLINE), backup_dir=self.copies
        )

    def back(self) -> None:
        """To the base."""
        assert self.apply(self.plan(lambda cib: None), "cibadmin").differences == ()


@pytest.fixture(scope="module")
def site(shared_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    lab = shared_lab
    lab.wait_healthy(180)
    health.wait_serving(lab)
    former = lab.cib()
    site = Site(lab, tmp_path_factory.mktemp("copies"))
    try:
        log = Log(lab)
        plan = site.plan(base)
        assert site.apply(plan).differences == ()
        assert log.acts() == planned(plan)
        site.configured = parse(lab.cib())
        yield site
    finally:
        lab.load_cib(former)
        lab.exec(lab.nodes[0], ["crm_resource", "--wait", "--timeout=60s"], timeout=75, check=False)
        lab.cleanup()
        lab.wait_healthy(240)
        health.wait_serving(lab)


@pytest.mark.parametrize("kind", KINDS)
def test_what_happens_is_what_was_planned(site: Site, kind: str) -> None:
    change, wanted = KINDS[kind]
    # Both ways in turn.
    how = ("crm", "cibadmin")[list(KINDS).index(kind) % 2]
    plan = site.plan(change)
    assert plan.changes, "the change is none"
    assert plan.prediction.fenced == ()
    log = Log(site.lab)
    done = site.apply(plan, how)
    assert done.differences == ()
    seen = log.acts()
    assert without_guesses(seen, plan) == without_guesses(planned(plan), plan)
    assert {(what, resource) for what, resource, _ in seen} >= set(wanted)
    assert normalize(site.lab.cib()) == normalize(plan.configuration)
    others = {resource for _, resource, _ in seen if not resource.startswith("plan-")}
    assert others == set(), "a real service was touched"


@pytest.mark.parametrize("how", ["crm", "cibadmin"])
def test_a_concurrent_change_is_refused(site: Site, how: str) -> None:
    plan = site.plan(put("plan-d-params-fake", "three"))
    attribute = ["crm_attribute", "--node", "n1", "--name", "plan-other", "--lifetime", "forever"]
    site.lab.exec("n1", [*attribute, "--update", "1"])
    try:
        before = normalize(site.lab.cib())
        with pytest.raises(StalePlan, match="the configuration changed since the plan was made"):
            site.apply(plan, how)
        assert normalize(site.lab.cib()) == before
    finally:
        site.lab.exec("n1", [*attribute, "--delete"])


def test_a_change_at_the_last_moment_is_refused_by_the_cluster_itself(site: Site) -> None:
    held = parse(site.lab.cib())
    plan = site.plan(put("plan-d-params-fake", "four"))
    site.lab.exec("n2", ["cibadmin", "--bump"])
    before = normalize(site.lab.cib())
    with pytest.raises(StalePlan, match="changed concurrently; nothing was loaded"):
        load(site.cluster, held, plan.configuration, plan.schema, "cibadmin")
    assert normalize(site.lab.cib()) == before


def test_a_failing_change_is_taken_back(site: Site) -> None:
    """A resource that cannot start anywhere."""
    site.back()

    def change(cib: etree._Element) -> None:
        section(cib, "resources").append(etree.fromstring(dummy("plan-bad", fail_start_on="n1")))
        for node in ("n2", "n3"):
            xml = ban("plan-bad", node).replace("plan-ban", f"plan-ban-{node}")
            section(cib, "constraints").append(etree.fromstring(xml))

    plan = site.plan(change)
    assert [(each.kind, each.resource, each.node) for each in plan.prediction.effects] == [("start", "plan-bad", "n1")]
    with pytest.raises(RolledBack, match=r"plan-bad on n1.*rolled back"):
        site.apply(plan, rollback=True)
    assert normalize(site.lab.cib()) == normalize(etree.tostring(site.configured))
    assert "plan-bad" not in {each.resource for each in site.lab.health().instances}


def test_a_failing_parameter_is_taken_back_and_forgotten(site: Site) -> None:
    """Its failed starts must not keep the resource, with its former parameters, from running where it ran."""
    site.back()
    state = more("plan-d", "params", "state", "/run/plan-d.other")  # a restart, not a reload
    failing = more("plan-d", "params", "fail_start_on", "n1")
    nowhere = [add("constraints", ban("plan-d", node).replace("plan-ban", f"plan-ban-{node}")) for node in ("n2", "n3")]

    def change(cib: etree._Element) -> None:
        for each in (state, failing, *nowhere):
            each(cib)

    with pytest.raises(RolledBack):
        site.apply(site.plan(change), rollback=True)
    there = [each for each in site.lab.health().instances if each.resource == "plan-d"]
    assert [(each.role, each.failed) for each in there] == [("Started", False)]


def test_crm_configure_load_gives_the_same_cib(site: Site) -> None:
    """What crmsh shows after our loading, loaded by crmsh itself into the former configuration, is the same again."""
    site.back()

    def change(cib: etree._Element) -> None:
        put("plan-d-params-fake", "five")(cib)
        add("resources", dummy("plan-new", fake="x"))(cib)
        add("constraints", '<rsc_order id="plan-o" kind="Optional" first="plan-x" then="plan-new"/>')(cib)
        add("tags", '<tag id="plan-t"><obj_ref id="plan-d"/><obj_ref id="plan-new"/></tag>')(cib)

    plan = site.plan(change)
    assert site.apply(plan).differences == ()
    ours = normalize(site.lab.cib())
    shown = site.lab.exec("n1", ["crm", "configure", "show"], timeout=30).out
    site.back()
    assert normalize(site.lab.cib()) != ours
    path = "/var/lib/pacemaker/plan.crm"
    site.lab.put("n1", [File(path, shown.encode(), "hacluster", "haclient", 0o600)])
    site.lab.exec("n1", ["crm", "-F", "configure", "load", "update", path], timeout=60)
    assert normalize(site.lab.cib()) == ours
    site.lab.exec("n1", ["crm_resource", "--wait", "--timeout=30s"], timeout=45)


def test_the_commands_work_on_the_lab(site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    site.back()
    new = copy.deepcopy(site.configured)
    put("plan-d-params-fake", "six")(new)
    (tmp_path / "new.xml").write_bytes(etree.tostring(new))
    file, lab = str(tmp_path / "change.plan"), ("--lab", site.lab.name)

    def run(*arguments: str) -> tuple[int, str]:
        result = CliRunner().invoke(quorate_command, ["cib", *arguments, *lab])
        return result.exit_code, result.output

    rc, told = run("plan", str(tmp_path / "new.xml"), "--save", file)
    assert (rc, "~ plan-d: parameter fake: one → six" in told) == (0, True), told
    assert "the agent can reload it" in told
    rc, told = run("apply", file)
    assert (rc, told.startswith("applied and verified")) == (0, True), told
    rc, told = run("drift", str(record.topology_file(site.lab.name)))
    assert rc == 1
    assert "+ resource plan-d: ocf:pacemaker:Dummy" in told
    (kept,) = Path(tmp_path, "quorate", "cib").glob("*.xml")
    begun = time.monotonic()
    rc, told = run("rollback", str(kept))
    assert (rc, told.startswith("rolled back and verified")) == (0, True), told
    assert time.monotonic() - begun < DEADLINE
    assert run("diff", str(kept))[0] == 0
