"""Which type of queues a deployment chooses, and when it sees a change. The survey's script really runs."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.admin.cluster import Cluster
from quorate.admin.deploy import machines, queues
from quorate.admin.deploy.machines import Facts
from quorate.cib.nodeconfig.secrets import BROKER_VERSION
from quorate.lib.errors import Problem
from quorate.lib.system.host import Result
from tests.unit.admin.deploy.sites import Built, build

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


class Shell:
    """Runs the survey on this machine, with its lock in *directory*, and the package dpkg as the broker's."""

    nodes = ("n1", "n2", "n3")

    def __init__(self, directory: Path) -> None:
        self._lock = str(directory / "lock")

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        argv = [
            each.replace("/run/quorate-deploy.step", self._lock).replace("rabbitmq-server", "dpkg") for each in argv
        ]
        done = subprocess.run(argv, input=stdin, capture_output=True, timeout=timeout, check=False)
        return Result(done.returncode, done.stdout.decode(), done.stderr.decode())


@pytest.mark.parametrize(("old", "new"), [(MIRRORED, QUORUM), (QUORUM, MIRRORED)])
def test_the_survey_finds_a_change_of_the_type(tmp_path: Path, old: Built, new: Built) -> None:
    installed, wanted = (replace(each.files["n1"][NOVA], path=str(tmp_path / "nova.conf")) for each in (old, new))
    cluster = Cluster(old.site.topology, Shell(tmp_path))
    assert queues.changed_files(machines.survey(cluster, "n1", [wanted], ["dpkg"], []), [wanted]) == []
    Path(installed.path).write_bytes(installed.content)
    facts = machines.survey(cluster, "n1", [wanted], ["dpkg"], [])
    assert queues.changed_files(facts, [wanted]) == [wanted]
    assert queues.changed_files(facts, [installed]) == []
    assert facts.broker_version.startswith("1.") or not shutil.which("dpkg-query")


@pytest.mark.parametrize(("old_type", "new"), [("classic", QUORUM), ("quorum", MIRRORED)])
def test_only_a_durable_queue_of_the_old_type_is_an_obstacle(old_type: str, new: Built) -> None:
    file, row = new.files["n1"][NOVA], {"name": "compute.hv1", "type": old_type, "durable": True}
    new_type = "quorum" if old_type == "classic" else "classic"
    queues.require_no_obstacle([row | {"durable": False}, row | {"name": "orders"}, row | {"type": new_type}], file)
    with pytest.raises(Problem, match=r"compute\.hv1 would outlast"):
        queues.require_no_obstacle([row], file)
