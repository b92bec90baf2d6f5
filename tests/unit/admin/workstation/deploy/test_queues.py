"""Which type of queues a deployment chooses, and what prevents a change of it."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.deploy.compare import queues
from quorate.admin.workstation.deploy.nodes.survey import Facts
from quorate.admin.workstation.nodeconfig.secrets import BROKER_VERSION
from quorate.lib.errors import Problem
from tests.support.deploy.sites import Built, build

NOVA = "/etc/nova/nova.conf.d/60-quorate.conf"
MIRRORED = build()
QUORUM = build(MIRRORED.secrets, config="{queues: quorum}")


@pytest.mark.parametrize(
    ("system", "package", "expected"),
    [
        ("debian 12", "", MIRRORED),
        ("debian 12", "3.10.8-1.1+deb12u1", MIRRORED),
        ("debian 12", "1:4.1.0-1", QUORUM),
        ("debian 13", "", QUORUM),
        ("debian 13", "4.0.5-6+deb13u2", QUORUM),
    ],
)
def test_the_brokers_version_decides(system: str, package: str, expected: Built) -> None:
    facts = {"n1": Facts(system=system, broker_version=package)}
    secrets = queues.with_broker_version(MIRRORED.site, MIRRORED.secrets | {BROKER_VERSION: b"4"}, facts)
    assert build(secrets).files == expected.files


def test_mirrors_are_refused_on_rabbitmq_4() -> None:
    with pytest.raises(Problem, match="RabbitMQ 4 has no mirrored queues"):
        build(MIRRORED.secrets | {BROKER_VERSION: b"4\n"}, config="{queues: mirrored}")


@pytest.mark.parametrize(("old_type", "new"), [("classic", QUORUM), ("quorum", MIRRORED)])
def test_only_a_durable_queue_of_the_old_type_is_an_obstacle(old_type: str, new: Built) -> None:
    file = new.files["n1"][NOVA]
    row = {"name": "compute.hv1", "type": old_type, "durable": True}
    new_type = "quorum" if old_type == "classic" else "classic"
    queues.require_no_obstacle([row | {"durable": False}, row | {"name": "orders"}, row | {"type": new_type}], file)
    with pytest.raises(Problem, match=r"compute\.hv1 would outlast"):
        queues.require_no_obstacle([row], file)
