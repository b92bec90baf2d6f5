"""After a fault, a real cluster places randomly configured resources where ``quorate cib prove`` predicts.

Each test leaves ``before.xml``, ``after.xml``, ``outcome.json`` and the nodes' logs in its temporary directory (see
pytest's ``--basetemp``). ``quorate cib prove before.xml --json --only CASE`` repeats a prediction without a cluster.
A case is skipped if its verdict is unknown, or if it disagrees after the race that :func:`promotion_outran_score`
describes. QUORATE_FIRST_SEED selects other configurations.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.prove.cases import FailedStart, MonitorFailure, NodeLoss
from quorate.cib.prove.engine import ProofOptions, prove
from quorate.cib.prove.invariants import Invariants
from quorate.cib.prove.proof import UNKNOWN
from quorate.cib.query.resources import PROMOTED_ROLES
from quorate.cib.scheduler.runner import parse
from quorate.cib.sources.document import parse_document
from quorate.lab import layout
from quorate.lab.docker import bringup, engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lib.errors import Inconclusive
from tests.support.cib import random_clusters
from tests.support.cib.random_clusters import Instance
from tests.support.lab.release import RELEASE, TOPOLOGY

pytestmark = pytest.mark.stage("tools")

NAME = "differential"
SUBNET = "172.30.83.0/24"
FIRST_SEED = int(os.environ.get("QUORATE_FIRST_SEED", "0"))
CASES = 34
LOG = "/var/log/pacemaker/pacemaker.log"

# A fenced node must stay off until the placement has been read. See lab/topology.yaml for the other two properties.
CLUSTER = """\
node 1: n1
node 2: n2
node 3: n3
primitive power stonith:fence_quorate_lab params ip=gateway secret_file=/etc/quorate/fencing.secret
property stonith-action=off dc-deadtime=2s load-threshold=9000%
"""
ALL_JOINED = "count(//node_state[@join = 'member']) = 3"


@pytest.fixture(scope="module")
def empty_lab() -> Iterator[Lab]:
    """A temporary lab of three nodes with an empty CIB."""
    opened = open_lab(NAME, engine.connect(), TOPOLOGY, SUBNET)
    try:
        bringup.up(opened, RELEASE, layout.topology_text(TOPOLOGY, SUBNET), bare=True)
        yield opened
    finally:
        bringup.down(NAME, opened.client)


@pytest.fixture
def lab(empty_lab: Lab, tmp_path: Path) -> Iterator[Lab]:
    """The lab with every node online. Afterwards, resources stop and the logs are moved to the test's directory."""
    for node in empty_lab.nodes:
        empty_lab.power.on(node)
    empty_lab.wait_online(120)
    idle_cib(empty_lab, ALL_JOINED)
    yield empty_lab
    for node in empty_lab.running():
        log = empty_lab.exec(node, ["sh", "-c", f"grep -av info: {LOG}; : >{LOG}"])
        (tmp_path / f"{node}.log").write_text(log.out)
    # A promoted instance that is removed while it runs would be demoted without its parameters, and fail to stop.
    empty_lab.exec(empty_lab.running()[0], ["crm_attribute", "--name", "stop-all-resources", "--update", "true"])


def idle_cib(lab: Lab, condition: str) -> str:
    """Return the CIB once it satisfies the XPath *condition*, has stopped changing, and the DC is idle."""
    deadline = time.monotonic() + 60
    previous = ""
    while True:
        text = lab.cib()
        root = parse(text)
        dc = str(root.xpath("string(configuration/nodes/node[@id = /cib/@dc-uuid]/@uname)"))
        if text == previous and root.xpath(condition) and dc in lab.running():
            status = lab.exec(dc, ["crmadmin", "--status", dc], check=False)
            if "S_IDLE" in status.out and lab.cib() == text:
                return text
        assert time.monotonic() < deadline, f"the cluster did not become idle with {condition}:\n{text}"
        previous = text
        time.sleep(0.3)


def load(lab: Lab, text: str) -> str:
    """Replace the configuration and return the settled CIB.

    Resources start only after the probes have ended and the previous configuration's history has been erased. Erasing
    it aborts transitions. After such an abort, Pacemaker 2.1.5 once started two instances of a cloned group on one
    node, and that transition did not end within a minute.
    """
    stopped = parse_document(f"{text}property stop-all-resources=true\n", "generated.crm")
    (configuration,) = stopped.root.iterfind("configuration")
    argv = ["cibadmin", "--replace", "--scope", "configuration", "--xml-pipe"]
    lab.exec("n1", argv, stdin=etree.tostring(configuration))
    idle_cib(lab, ALL_JOINED)
    lab.exec("n1", ["crm_attribute", "--name", "stop-all-resources", "--delete"])
    return idle_cib(lab, ALL_JOINED)


def inject(lab: Lab, event: NodeLoss | MonitorFailure | FailedStart) -> str:
    """Cause *event* and return the CIB after the cluster has handled it."""
    if isinstance(event, NodeLoss):
        (node,) = event.nodes
        lab.power.off(node)
        return idle_cib(lab, f"//node_state[@uname = '{node}' and @expected = 'down']")
    # The agent can neither find nor create its state file behind a dangling link.
    command = ["ln", "-sf", "/nonexistent/state"] if isinstance(event, FailedStart) else ["rm"]
    lab.exec(event.node, [*command, f"{random_clusters.STATE_DIRECTORY}/{event.instance}"])
    return idle_cib(lab, f"//nvpair[starts-with(@name, 'fail-count-{event.instance}#')]")


def placement(lab: Lab) -> list[Instance]:
    """Return the healthy instances that crm_mon shows, except the fencing device."""
    return sorted(
        Instance(each.resource, each.node, each.role in PROMOTED_ROLES)
        for each in lab.health().instances
        if each.healthy and each.node and each.resource != "power"
    )


def promotion_outran_score(before: str, after: str) -> bool:
    """Return whether, between two CIBs, an instance was promoted by the transition that started one of its peers.

    A start sets a promotion score, and ``prove`` assumes that the new score aborts the transition before the promotion.
    But pacemaker-attrd writes the score asynchronously, so the result of the start can reach the DC first. The DC then
    promotes the node that it chose while the starting instance had no score.
    """

    def transitions(cib: str, operation: str) -> set[tuple[str, str, str]]:
        found = set()
        for resource in parse(cib).iterfind("status/node_state/lrm/lrm_resources/lrm_resource"):
            for entry in resource.iterfind(f"lrm_rsc_op[@operation='{operation}']"):
                _action, transition, _expected_rc, controller = entry.get("transition-key", "").split(":")
                found.add((resource.get("id", ""), transition, controller))
        return found

    return bool((transitions(after, "promote") - transitions(before, "promote")) & transitions(after, "start"))


@pytest.mark.timeout(400)
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + CASES))
def test_placement(lab: Lab, seed: int, tmp_path: Path) -> None:
    before = load(lab, CLUSTER + random_clusters.configuration(seed, lab.nodes))
    (tmp_path / "before.xml").write_text(before)
    event = random_clusters.fault(seed, placement(lab))
    after = inject(lab, event)
    (tmp_path / "after.xml").write_text(after)
    actual = placement(lab)
    (tmp_path / "outcome.json").write_text(json.dumps({"case": str(event), "placement": actual}))

    try:
        (result,) = prove(parse(before), Invariants(), ProofOptions(only=str(event))).results
    except Inconclusive as reason:
        pytest.skip(f"unknown: {reason}")
    if result.verdict == UNKNOWN:
        pytest.skip(f"unknown: {result.reason}")
    predicted = sorted(
        (name, node, node in result.promoted.get(name, ()))
        for name, nodes in result.active.items()
        for node in nodes
        if name != "power"
    )
    if predicted != actual and promotion_outran_score(before, after):
        pytest.skip("the promotion began before the score of a restarted instance had reached the DC")
    assert predicted == actual, f"{event}; see {tmp_path}"
