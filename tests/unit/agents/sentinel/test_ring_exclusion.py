"""When the sentinels keep a node out of Corosync, and when they let it return. n3 has the lossy link."""

from __future__ import annotations

import itertools
import math

import pytest

from quorate.agents.common.engine import Confirmation, Request
from quorate.agents.sentinel.decide.majority import LONGEST_PENALTY, pardoned
from quorate.agents.sentinel.decide.reports import RING, WHOLE_NODE, EscalationStep, Target
from quorate.agents.sentinel.decide.rule import WINDOW
from quorate.agents.sentinel.ring_keeper import Pings, Reading, is_broken, is_lossy, is_silent, recent_periods
from tests.support.simulated_sentinels import Site, hang, heal, loses_corosync_packets


@pytest.fixture
def lossy() -> Site:
    site = Site()
    site.faults.append(loses_corosync_packets("n3"))
    site.run(5)
    return site


@pytest.fixture
def excluded(lossy: Site) -> Site:
    """n3 has just been excluded and fenced."""
    lossy.is_ring_broken = True
    lossy.run(0.5)
    assert all(RING in lossy.sentinels[node].judgement.bans_in_force() for node in ("n1", "n2"))
    lossy.is_ring_broken = False
    lossy.absent, lossy.silent = {"n3"}, {"n3"}
    return lossy


def test_lossy_link_costs_nothing_while_the_ring_works(lossy: Site) -> None:
    lossy.run(120)
    assert not lossy.steps()


def test_silent_node_is_left_to_corosync() -> None:
    site = Site()
    hang(site, "n3")
    site.is_ring_broken = True
    site.run(11)
    assert not site.banned(RING)


def test_node_without_corosync_loses_its_clients_before_it_is_fenced() -> None:
    site = Site()
    site.faults.append(loses_corosync_packets("n3", Request.HEARTBEAT))
    site.run(5)
    assert not site.steps()
    site.is_ring_broken = True
    site.run(0.25)
    assert site.steps() == {(EscalationStep.WITHDRAW, "n3", WHOLE_NODE)}


def test_two_nodes_that_do_not_reach_each_other_exclude_no_third_node(lossy: Site) -> None:
    silent = {("n1", Target("n2", RING, Request.HEARTBEAT)), ("n2", Target("n1", RING, Request.HEARTBEAT))}
    lossy.faults.append(lambda observer, target: math.inf if (observer, target) in silent else None)
    lossy.run(2)
    lossy.is_ring_broken = True
    lossy.run(WINDOW)
    assert not lossy.banned(RING)
    assert lossy.obstacles() == "Corosync on n1 does not reach n2 either"


def test_node_that_has_left_is_excluded_when_it_tries_to_rejoin() -> None:
    site = Site()
    site.absent, site.silent = {"n3"}, {"n3"}
    site.faults.append(loses_corosync_packets("n3"))
    site.is_ring_broken = True
    site.run(3.5)
    assert site.banned(RING) == {"n3"}


def test_no_node_is_excluded_if_two_have_lossy_links(lossy: Site) -> None:
    lossy.faults.append(loses_corosync_packets("n2"))
    lossy.run(WINDOW)
    lossy.is_ring_broken = True
    lossy.run(WINDOW)
    assert not lossy.banned(RING)


def test_exclusion_needs_the_data_on_the_other_nodes(lossy: Site) -> None:
    lossy.confirmations["n2", "galera"] = Confirmation(is_current=False)
    lossy.is_ring_broken = True
    lossy.run(WINDOW)
    assert not lossy.banned(RING)
    assert lossy.obstacles() == "galera on n2 is not known to have all data"


def test_exclusion_lasts_until_the_link_has_recovered(excluded: Site) -> None:
    excluded.run(180)
    heal(excluded)
    excluded.run(WINDOW - 1)
    assert excluded.banned(RING) == {"n3"}
    excluded.run(2)
    assert not excluded.banned(RING)


def test_exclusion_ends_after_an_hour_if_the_link_never_seems_to_recover(excluded: Site) -> None:
    excluded.now += LONGEST_PENALTY
    excluded.sentinels["n1"].received["n2"] = (excluded.now, excluded.sentinels["n2"].own)
    excluded.run(55)
    assert excluded.banned(RING) == {"n3"}
    excluded.run(10)
    assert not excluded.banned(RING)


def test_restarted_sentinel_takes_up_the_exclusion(excluded: Site) -> None:
    excluded.run(20)
    excluded.restart("n2")
    excluded.run(2 * WINDOW)
    assert all(RING in excluded.sentinels[node].judgement.bans_in_force() for node in ("n1", "n2"))


@pytest.mark.parametrize("reason", ["silent peer", "lost peer", "no nftables", "cleared history", "maintenance"])
def test_no_node_holds_an_exclusion_alone_or_in_maintenance(excluded: Site, reason: str) -> None:
    if reason == "maintenance":
        excluded.restrictions["n2"] = "maintenance"
    elif reason == "no nftables":
        excluded.without_nftables.add("n2")
    elif reason == "cleared history":
        excluded.run(2 * WINDOW)
        excluded.sentinels["n2"].judgement = pardoned(excluded.sentinels["n2"].judgement, excluded.now)
    else:
        excluded.silent.add("n2")
        excluded.absent |= {"n2"} if reason == "lost peer" else set()
    excluded.run(5)
    assert not excluded.banned(RING)


@pytest.mark.parametrize(
    ("pings", "is_excluded", "expected"),
    [
        pytest.param(Pings(sent=10, pongs=10, received=20), False, False, id="healthy"),
        pytest.param(Pings(sent=10, pongs=6, received=14), False, False, id="a quarter is lost"),
        pytest.param(Pings(sent=10, pongs=1, received=11), False, True, id="it receives little"),
        pytest.param(Pings(sent=10, pongs=0, received=1), False, True, id="it sends little"),
        pytest.param(Pings(sent=10, pongs=0, received=0), False, False, id="silent"),
        pytest.param(Pings(sent=2, pongs=0, received=2), False, False, id="too few pings"),
        pytest.param(Pings(sent=10, pongs=0, received=19), True, False, id="excluded and recovered"),
        pytest.param(Pings(sent=10, pongs=0, received=15), True, True, id="excluded and half is lost"),
        pytest.param(Pings(sent=10, pongs=0, received=0), True, True, id="excluded and rebooting"),
    ],
)
def test_link_is_judged_by_the_answered_pings(pings: Pings, is_excluded: bool, expected: bool) -> None:
    earlier = Pings(500, 400, 900)
    later = Pings(*(old + more for old, more in zip(earlier, pings, strict=True)))
    assert is_lossy(earlier, later, is_excluded=is_excluded) is expected


def readings_with(*pongs: int) -> list[Reading]:
    """Return one reading a second from the time 0. n3 answers these numbers of the five pings in each second."""
    return [
        Reading(at=second, gathers=3, token_age=0.1, links={"n3": Pings(5 * second, total, 2 * total)})
        for second, total in enumerate(itertools.accumulate(pongs, initial=100))
    ]


@pytest.mark.parametrize(("pongs", "stays_lossy"), [((0, 0, 0, 2), False), ((1, 0, 1, 1), True)], ids=["boot", "loss"])
def test_only_a_lasting_loss_still_counts_while_corosync_does_not_answer(
    pongs: tuple[int, ...], stays_lossy: bool
) -> None:
    def verdicts(now: float) -> list[bool]:
        return [is_lossy(*period, is_excluded=False) for period in recent_periods(readings_with(*pongs), "n3", now)]

    assert verdicts(4.5) == [True]
    assert all(verdicts(7.0)) is stays_lossy
    assert verdicts(4 + WINDOW) == []


def test_link_without_knets_counters_is_not_silent() -> None:
    assert is_silent(Pings(10, 10, 20), Pings(20, 10, 20))
    assert not is_silent(Pings(0, 0, 0), Pings(0, 0, 0))


@pytest.mark.parametrize(
    ("gathers", "token_age", "age", "expected"),
    [
        pytest.param(3, 5.0, 0.5, False, id="a pause"),
        pytest.param(4, 0.2, 0.5, False, id="a node has joined"),
        pytest.param(4, 5.7, 0.5, True, id="the token has timed out"),
        pytest.param(3, 0.2, 3.0, True, id="no answer"),
    ],
)
def test_ring_is_broken_while_no_membership_forms(gathers: int, token_age: float, age: float, expected: bool) -> None:
    readings = [*readings_with(5, 5), Reading(at=3, gathers=gathers, token_age=token_age, links={})]
    assert is_broken(readings, 3 + age) is expected
