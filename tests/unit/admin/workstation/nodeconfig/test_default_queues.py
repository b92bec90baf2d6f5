"""``quorate config render`` does not know RabbitMQ's version, and version 4 has no mirrored queues."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from quorate.admin.workstation.deploy.compare.queues import with_broker_version
from quorate.admin.workstation.deploy.nodes.survey import Facts
from quorate.admin.workstation.nodeconfig.output import read_secrets, render_to
from quorate.admin.workstation.nodeconfig.site import Site
from tests.support.deploy.sites import SERVICES, build, topology
from tests.support.rendered_files import NOVA

QUORUM = "rabbit_quorum_queue = true"


def has_quorum_queues(site: Path, **sections: str) -> bool:
    render_to(topology(**sections), site, offline=True)
    return QUORUM in (site / f"nodes/n1/files{NOVA}").read_text()


def test_a_new_site_gets_the_queues_that_every_version_replicates(tmp_path: Path) -> None:
    assert has_quorum_queues(tmp_path)
    assert has_quorum_queues(tmp_path)
    assert not has_quorum_queues(tmp_path, config="{queues: mirrored}")
    mirrored = SERVICES.replace("rabbitmq: {}", "rabbitmq: {parameters: {mirror: exactly}}")
    assert not has_quorum_queues(tmp_path, services=mirrored)


def test_a_broker_that_is_added_to_a_site_gets_them_too(tmp_path: Path) -> None:
    render_to(topology(services="{galera: {}, keystone: {}}"), tmp_path, offline=True)
    assert has_quorum_queues(tmp_path)


def test_an_existing_site_keeps_its_queues(tmp_path: Path) -> None:
    render_to(topology(), tmp_path)
    assert not has_quorum_queues(tmp_path)


@pytest.mark.parametrize("is_installed", [True, False])
def test_a_deployment_follows_the_version_unless_the_files_are_in_use(is_installed: bool, tmp_path: Path) -> None:
    render_to(topology(), tmp_path, offline=True)
    facts = Facts(system="debian 12", options={NOVA: {"rabbit_quorum_queue": "true"}} if is_installed else {})
    secrets = with_broker_version(Site(topology()), read_secrets(tmp_path / "secrets"), {"n1": facts})
    assert (QUORUM in build(secrets).text(NOVA)) == is_installed


@pytest.mark.parametrize(("version", "is_refused"), [("3.10.8", False), ("4.0.5", True), ("", False)])
def test_files_for_mirrors_are_not_installed_beside_rabbitmq_4(version: str, is_refused: bool) -> None:
    check = build().files["n1"]["/etc/rabbitmq/conf.d/60-quorate.conf"].precondition
    script = f"dpkg-query() {{ echo {version}; }}; fail() {{ exit 2; }}\n{check}"
    assert subprocess.run(["bash", "-c", script], check=False).returncode == (2 if is_refused else 0)
