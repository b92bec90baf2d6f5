"""Only a node that boots during a run loses CPU weight, and it always gets that weight back."""

from types import SimpleNamespace

import pytest

from quorate.lab.chaos import boot_priority
from quorate.lab.chaos.boot_priority import BOOT_WEIGHT, NORMAL_WEIGHT
from quorate.lib.errors import Failed
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.waiting import until

NORMAL = dict.fromkeys(("n1", "n2", "n3"), NORMAL_WEIGHT)


@pytest.fixture
def host(monkeypatch):
    monkeypatch.setattr(boot_priority, "POLL_INTERVAL", 0.01)
    cluster = fake_cluster()
    changes = []

    def reboot(node):
        cluster.power.off(node)
        cluster.power.on(node)

    machines = SimpleNamespace(set_cpu_weight=lambda *change: changes.append(change))
    lowered = boot_priority.lowered(cluster.power, machines, cluster.nodes)
    return SimpleNamespace(changes=changes, reboot=reboot, lowered=lowered)


def test_a_node_yields_from_its_boot_until_the_run_ends_even_by_an_error(host):
    def run():
        with host.lowered:
            assert dict(host.changes) == NORMAL
            host.reboot("n2")
            until(lambda: dict(host.changes) == NORMAL | {"n2": BOOT_WEIGHT}, 30)
            raise Failed("no recovery")

    with pytest.raises(Failed, match="no recovery"):
        run()
    assert dict(host.changes) == NORMAL


def test_a_long_run_gives_the_weight_back_after_the_boot_time(host, monkeypatch):
    monkeypatch.setattr(boot_priority, "BOOT_TIME", 0.0)
    with host.lowered:
        host.reboot("n2")
        until(lambda: host.changes[3:] == [("n2", BOOT_WEIGHT), ("n2", NORMAL_WEIGHT)], 30)
