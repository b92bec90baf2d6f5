"""The doctor's checks of enabled units and of the limit on open files."""

from __future__ import annotations

import pytest

from quorate.admin.node.doctor.model import Severity
from quorate.admin.node.doctor.resources import Resource
from quorate.admin.node.doctor.units import LIMITS, UNITS
from tests.support.doctor_node import GALERA, RABBITMQ, FakeNode, examine, summary

DIRECT = Resource("db", "ocf:quorate:galera", {"supervisor": "direct"})
BEAM = "/usr/lib/erlang/erts-13.1.5/bin/beam.smp -W w -- -root /usr/lib/erlang -- -noshell -noinput"
PROC_LIMITS = """\
Limit                     Soft Limit           Hard Limit           Units
Max processes             1000                 1000                 processes
Max open files            {:<20} 524288               files
"""


@pytest.mark.parametrize("resource", [GALERA, DIRECT, Resource("db", "systemd:mariadb")])
@pytest.mark.parametrize("unit", ["mariadb.service", "mariadb.socket"])
def test_a_managed_service_must_not_start_at_boot(resource: Resource, unit: str) -> None:
    node = FakeNode(resource)
    assert examine(UNITS, node) == []
    node.properties[unit] = {"UnitFileState": "enabled"}
    assert [(each.severity, each.fix) for each in examine(UNITS, node)] == [
        (Severity.ERROR, f"systemctl disable {unit}")
    ]


@pytest.mark.parametrize(
    ("resource", "state", "limit", "is_low"),
    [
        (GALERA, "loaded", "16383", True),
        (GALERA, "loaded", "16384", False),
        (GALERA, "loaded", "infinity", False),
        (GALERA, "not-found", "1024", False),
        (DIRECT, "loaded", "1024", False),
    ],
)
def test_the_limit_of_the_unit(resource: Resource, state: str, limit: str, is_low: bool) -> None:
    node = FakeNode(resource)
    node.properties["mariadb.service"] = {"LoadState": state, "LimitNOFILESoft": limit}
    assert summary(examine(LIMITS, node)) == [("mariadb.service", Severity.ERROR)] * is_low


@pytest.mark.parametrize(
    ("resource", "command", "limit", "fix"),
    [
        (GALERA, "/usr/sbin/mariadbd", 32768, ""),
        (GALERA, "/usr/sbin/mariadbd", 1024, "restart db"),
        (DIRECT, "/usr/sbin/mariadbd", 1024, "pacemaker.service"),
        (GALERA, "/usr/sbin/mariadbd --wsrep-recover", 1024, ""),
        (RABBITMQ, f"{BEAM} -s rabbit boot -boot start_sasl", 1024, "restart mq"),
        (RABBITMQ, f"{BEAM} -run escript start -extra /usr/lib/rabbitmq/escript/rabbitmqctl status", 1024, ""),
    ],
)
def test_the_limit_of_the_running_server(resource: Resource, command: str, limit: int, fix: str) -> None:
    node = FakeNode(resource)
    node.host.add(command.split(maxsplit=1)[0].rpartition("/")[2], pid=200)
    node.host.files.put("/proc/200/cmdline", command.replace(" ", "\0") + "\0")
    node.host.files.put("/proc/200/limits", PROC_LIMITS.format(limit))
    assert [(each.severity, fix in each.fix) for each in examine(LIMITS, node)] == (
        [(Severity.ERROR, True)] if fix else []
    )
