"""Topology fragments and a check for the clusters that tests deploy on containers."""

from __future__ import annotations

from tests.support.machines import Machines

THREE = ("n1", "n2", "n3")
# All nodes see the load and the processors of the one host.
SHARED_HOST = "cluster: {options: {load-threshold: 9000%}}\nworkers: {default: 1, keystone: 2, nova-api: 2}\n"
SMALL = "{SERVER_ADDITIONAL_ERL_ARGS: +S 2:2, CTL_ERL_ARGS: +S 1:1}"


def assert_clean(machines: Machines) -> None:
    failures = machines.lab.health().failures
    assert not failures, failures
    assert "The cluster matches the topology." in machines.run("deploy", "--dry-run")
