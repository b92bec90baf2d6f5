"""The AMQP scale benchmark with 30 simulated hypervisors and one killed broker."""

from __future__ import annotations

from quorate.admin.rabbitmq.ctl import Ctl
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lib.cluster.gateway import Gateway
from tests.bench.amqp_scale import run
from tests.bench.amqp_scale.settings import Settings

SMALL = Settings(
    hypervisors=30, kill="n2", interval=2.0, rpc_timeout=12.0, before=3.0, after=3.0, recovery_timeout=60.0
)


def test_rpc_calls_succeed_before_and_after_a_broker_is_killed(lab: Lab) -> None:
    report = run.measure(lab, SMALL)
    try:
        assert report.problems == ()
        assert report.connected_s is not None
        phases = dict(report.phases)
        # Every hypervisor has made at least one call, and none timed out.
        assert phases["before"].ok >= 30
        assert phases["before"].timeout == 0
        assert phases["after"].timeout == 0
        assert report.fanout_receivers == (30, 30)
        recovery = report.recovery
        assert recovery is not None
        # A third of the 90 connections used that broker. Other consumers may be cancelled with its queues.
        assert 30 <= recovery.lost <= 90
        assert recovery.reconnected_s is not None
        assert recovery.unreachable == ()
        assert {item.node for item in report.brokers} == set(lab.nodes)
        vhosts = [row["name"] for row in Ctl(Gateway(lab.remote, lab.nodes[0])).rows("list_vhosts", "name")]
        assert run.VHOST not in vhosts
    finally:
        lab.wait_healthy(120)
        health.wait_serving(lab)
