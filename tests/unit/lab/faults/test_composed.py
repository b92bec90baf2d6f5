"""The names of composed faults, and the draws from a seed."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from quorate.cib.topology.reader import read_topology
from quorate.lab import paths
from quorate.lab.chaos import composed, scenarios
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.composed import draw
from quorate.lab.faults.composed.effect import EffectAction
from quorate.lab.faults.composed.fault import HARMLESS_PAUSE, breaks_ring
from quorate.lab.faults.composed.names import parse
from quorate.lab.faults.composed.vocabulary import EFFECTS, listing
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt
from quorate.lib.errors import Problem
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote


def anything(effect):
    return True


@pytest.mark.parametrize("series", composed.SERIES.values(), ids=composed.SERIES)
@pytest.mark.parametrize("seed", range(3))
def test_the_name_of_a_drawn_scenario_repeats_it(series, seed):
    drawn = [series.scenario(fault) for fault in series.draw(seed, draw.MAX_COUNT, anything)]
    assert len({scenario.name for scenario in drawn}) == draw.MAX_COUNT
    assert [composed.find(scenario.name) for scenario in drawn] == drawn


def test_a_longer_series_extends_a_shorter_one_and_another_seed_draws_another():
    assert draw.faults(7, 30, anything)[:10] == draw.faults(7, 10, anything) != draw.faults(8, 10, anything)


def test_the_draws_cover_every_action_rhythm_and_role_on_one_node():
    drawn = draw.faults(1, draw.MAX_COUNT, anything)
    parts = [part for fault in drawn for part in fault.parts]
    assert all(fault.hits_one_node for fault in drawn)
    assert {len(fault.parts) for fault in drawn} == {1, 2}
    assert {part.effect.name.partition("-")[0] for part in parts} == set(EffectAction) - {EffectAction.RUN}
    assert {bool(part.rhythm.period) for part in parts} == {False, True}
    assert {part.which for part in parts} == {NodesAt(role) for role in Role}


def test_no_harmless_pause_is_longer_than_five_seconds():
    parts = [part for event in draw.harmless_events(1, draw.MAX_COUNT, anything) for part in event.parts]
    lengths = {part.rhythm.length for part in parts if part.effect.name == "stop-machine"}
    assert 0 < min(lengths) < max(lengths) == HARMLESS_PAUSE


def test_effects_that_the_lab_lacks_are_not_drawn():
    drawn = draw.faults(1, 50, lambda effect: "public" not in effect.name)
    assert not [fault.name for fault in drawn if "public" in fault.name]


def test_a_lab_without_any_effect_is_refused():
    with pytest.raises(Problem, match="only 0 of 3"):
        draw.faults(1, 3, lambda effect: False)


def test_every_listed_effect_is_a_name():
    _grammar, *kinds = listing().values()
    assert [parse(name).parts[0].effect for lines in kinds for name, _ in lines] == list(EFFECTS.values())


@pytest.mark.parametrize(
    ("name", "description"),
    [
        ("stop-database-3s-every-6s-on-dc", "on the DC, the database hangs for 3 s in every 6 s"),
        ("starve-cache.proxy-2pct-on-2", "on node 2, memcached and HAProxy get 2 % of a core"),
        (
            "drop-public-tcp5000-in-25pct+limit-ports-on-dc",
            "on the DC, 25 % of the incoming packets of TCP port 5000 on the public network are dropped, "
            "and no ephemeral port is free",
        ),
        (
            "remove-broker-on-1+run-backup-after-2s-on-dc",
            "on node 1, the broker is killed; on the DC, mariabackup makes a backup after 2 s",
        ),
    ],
)
def test_a_fault_is_described_in_one_sentence(name, description):
    assert (parse(name).name, parse(name).description) == (name, description)


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("stop-databse", "no effect 'stop-databse'.*stop-database"),
        ("stop-database-on-boss", "no role 'boss'"),
        ("stop-database-5pct", "has no severity"),
        ("starve-node-500pct", "from 0.1pct to 100pct"),
        ("starve-node-5kbit", "from 0.1pct to 100pct"),
        ("remove-broker-3s", "cannot come in pulses"),
        ("stop-node-6s-every-3s", "shorter than its period"),
        ("stop-node-99s", "from 0.5s to 30s"),
        ("stop-node+starve-database", "would hide each other"),
        ("stop-node+", "'' is not a fault"),
        ("stop-node;reboot", "is not a fault"),
        ("drop-public-tcp70000", "no effect"),
        ("stop-cache.cache", "no effect"),
        ("stop-cache+stop-proxy+stop-nova+stop-broker", "at most 3 parts"),
        ("stop-" + "x1" * 5000, "at most 3 parts and 200 characters"),
    ],
)
def test_a_wrong_name_is_refused_with_its_cause(name, message):
    with pytest.raises(Problem, match=message):
        scenarios.find(name)


@pytest.mark.parametrize(
    ("name", "with_one_link", "with_two_links"),
    [
        ("stop-node", False, False),
        ("stop-machine-5s", False, False),
        ("stop-machine-8s", True, True),
        ("remove-corosync", True, True),
        ("stop-service-link", True, False),
        ("stop-service-link+drop-ring-link", True, True),
        ("drop-sql", False, False),
    ],
)
def test_fencing_is_right_only_if_corosync_has_no_link_left(name, with_one_link, with_two_links):
    cluster = fake_cluster(FakeRemote())
    assert breaks_ring(parse(name).parts, cluster) == with_one_link
    cluster.topology = read_topology(paths.LAB / "topologies" / "vip.yaml")
    assert breaks_ring(parse(name).parts, cluster) == with_two_links


def test_parts_that_hide_each_other_are_refused_when_their_roles_meet_on_one_node():
    fault = parse("limit-memory-threshold-after-5s-on-all+limit-memory-threshold-on-2")
    with pytest.raises(NotInjected, match="both hit n2"), fault.inject(fake_cluster(FakeRemote()), random.Random(0)):
        pass


@pytest.mark.parametrize(
    ("name", "composed_name"),
    [
        ("hung-node-on-holder", "stop-node-on-holder"),
        ("slow-broker-mild-on-dc", "starve-broker-2pct-on-dc"),
        ("hung-disk-galera", "stop-database-disk"),
        ("harmless-slow-nodes", "starve-node-20pct-on-all"),
    ],
)
def test_a_name_from_the_manual_is_a_composed_fault(name, composed_name):
    assert replace(scenarios.find(name).fault, alias="", service="") == parse(composed_name)
