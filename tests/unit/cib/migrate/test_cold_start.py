"""After the documented migration of a random cluster, everything that started cold before still does."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator
from itertools import combinations
from pathlib import Path

import pytest
from lxml import etree

from quorate.cib.migrate.target import find_switches, switched
from quorate.cib.query.cluster import read_cib
from quorate.cib.scheduler.result import Simulation
from quorate.cib.scheduler.runner import steady_state
from quorate.cib.sources.document import document_of, load_document, parse_document
from tests.support.cib.commands import CASES, crm_load, run_cib

ADDRESSES = [f"--address={name}=192.0.2.{number}" for number, name in enumerate("abc", start=11)]
CLUSTER = """\
node 1: a attributes side=left
node 2: b attributes side=left
node 3: c
primitive fence stonith:fence_xvm params pcmk_host_list="a b c" op monitor interval=60s timeout=60s
rsc_defaults resource-stickiness=100
"""
AGENTS = {
    "db": "ocf:heartbeat:galera params wsrep_cluster_address=gcomm://a,b,c",
    "mq": "ocf:heartbeat:rabbitmq-cluster",
    "identity": "systemd:openstack-keystone",
    "nova": "ocf:openstack:nova-api",
    "glance": "ocf:openstack:glance-api",
    "scheduler": "ocf:openstack:cinder-schedule",
    "volume": "systemd:cinder-volume",
    "httpd": "systemd:httpd",
    "other": "ocf:pacemaker:Dummy",
}


def random_cluster(seed: int) -> str:
    """Return clones with random placement, whose orders have no cycle but ignore Quorate's default start order."""
    rng = random.Random(seed)
    names = rng.sample(sorted(AGENTS), rng.randint(4, 7))
    lines = [line for name in names for line in _clone(rng, name)]
    for first, then in combinations(names, 2):
        if rng.random() < 0.3:
            lines.append(_constraint(rng, first, then))
    if rng.random() < 0.25:
        lines.append("primitive hv ocf:pacemaker:remote op monitor interval=20s")
        lines += [f"location {name}-not-hv {name}-clone -inf: hv" for name in names if rng.random() < 0.8]
    return CLUSTER + "".join(f"{line}\n" for line in lines)


def _clone(rng: random.Random, name: str) -> Iterator[str]:
    meta = "promotable=true promoted-max=3" if name == "db" else rng.choice(("", "", "", "clone-max=2"))
    yield f"primitive {name} {AGENTS[name]} op monitor interval=10s"
    yield f"clone {name}-clone {name} meta interleave={rng.choice(('true', 'false'))} {meta}"
    if rng.random() < 0.25:
        place = rng.choice(("-inf: a", "rule -inf: side eq left", "resource-discovery=exclusive rule 0: side eq left"))
        yield f"location {name}-place {name}-clone {place}"


def _constraint(rng: random.Random, first: str, then: str) -> str:
    name = f"{first}-before-{then}"
    action = "promote" if first == "db" else "start"
    return rng.choice(
        (
            f"order {name} Mandatory: {first}-clone:{action} {then}-clone:start",
            f"order {name} Mandatory: {first}-clone {then}-clone symmetrical=false",
            f"order {name} Optional: {first}-clone {then}-clone",
            f"order {name} Optional: {then}-clone:stop {first}-clone:stop",
            f"order {name} Serialize: {first}-clone {then}-clone",
            f"tag {name}-tag {first}-clone\norder {name} Mandatory: {name}-tag {then}-clone",
            f"colocation {name} inf: {then}-clone {first}-clone",
        )
    )


def migrated(cluster: str, folder: Path) -> tuple[Simulation, Simulation, str]:
    """Follow the guide on a CIB file. Return the cold start before and after, and the commands' messages."""
    cib = folder / "cib.xml"
    topology = folder / "topology.yaml"
    update = folder / "update.crm"
    before = parse_document(cluster, "cluster").root
    cib.write_bytes(etree.tostring(before))
    code, notes = run_cib("import", cib, "-o", topology, *ADDRESSES)
    assert code == 0, notes
    # This is the configuration that `cib migrate` loads.
    wanted = read_cib(document_of(str(topology)).root)
    cib.write_bytes(etree.tostring(switched(before, wanted, find_switches(read_cib(before), wanted))))
    code, warnings = run_cib("generate", topology, "--against", cib, "-o", update)
    assert code == 0, warnings
    crm_load(cib, update.read_text())
    return steady_state(before), steady_state(load_document(str(cib)).root), notes + warnings


def instances(state: Simulation) -> Counter[str]:
    return Counter(each.resource for each in state.active)


@pytest.mark.parametrize("seed", range(60))
@pytest.mark.slow
def test_everything_that_started_cold_still_does(seed: int, tmp_path: Path) -> None:
    cluster = random_cluster(seed)
    before, after, messages = migrated(cluster, tmp_path)
    assert not instances(before) - instances(after), cluster + messages
    for name in ("db", "mq"):
        if f"{name}: cannot become" not in messages:
            assert before.where(name) == after.where(name), cluster + messages


def test_a_default_order_that_would_close_a_cycle_is_omitted(tmp_path: Path) -> None:
    before, after, messages = migrated((CASES / "import-order-cycle.crm").read_text(), tmp_path)
    assert "nova-api-then-apache2 is omitted" in messages
    assert instances(before) == instances(after) == {"fence": 1, "apache2": 3, "identity": 3, "nova-api": 3}
