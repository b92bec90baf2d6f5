"""Thirty hypervisors on the lab's brokers, of which one is killed: everybody answers before and afterwards."""

from __future__ import annotations

from quorate.lab.bench.amqp_scale import run
from quorate.lab.bench.amqp_scale.settings import Settings
from quorate.lab.cluster import health
from quorate.lab.cluster.lab import Lab
from quorate.lib.admin.rabbitmq.ctl import Ctl

SMALL = Settings(
    hypervisors=30, kill="n2", interval=2.0, rpc_timeout=12.0, before=3.0, after=3.0, recovery_timeout=60.0
)


def test_a_small_swarm_answers_before_and_after_a_kill(lab: Lab) -> None:
    report = run.measure(lab, SMALL)
    try:
        assert report.problems == ()
        assert report.connected_s is not None
        phases = dict(report.phases)
        # Each has called at least once by then, and nothing has failed.
        assert phases["before"].ok >= 30
        assert phases["before"].timeout == 0
        assert phases["after"].timeout == 0
        assert report.fanout_receivers == (30, 30)
        recovery = report.recovery
        assert recovery is not None
        # A third of the 90 connections was at that broker; others may be cancelled with its queues.
        assert 30 <= recovery.lost <= 90
        assert recovery.reconnected_s is not None
        assert recovery.unreachable == ()
        assert {one.node for one in report.brokers} == set(lab.nodes)
        vhosts = [row["name"] for row in Ctl(run.command_runner(lab)).rows("list_vhosts", "name")]
        assert run.VHOST not in vhosts
    finally:
        lab.wait_healthy(120)
        health.wait_serving(lab)
