"""Without the key ``tls``, a new site encrypts, and an existing one stays as it is."""

from __future__ import annotations

import shutil
from datetime import datetime, timedelta
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from cryptography import x509

from quorate.admin.workstation.deploy.site.directory import DEPLOYED_CIB, SiteDirectory
from quorate.admin.workstation.nodeconfig import certificates
from quorate.admin.workstation.nodeconfig.certificates import Identity
from quorate.admin.workstation.nodeconfig.database import ACCOUNTS, GALERA_OPTIONS
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.build import build
from quorate.cib.topology.cluster_tls import tls_of_cluster
from quorate.cib.topology.model import TlsMode
from quorate.cib.topology.tls import CA_FILE
from quorate.cli.config import render_command
from tests.support.cib.commands import run_cib
from tests.support.deploy.sites import topology, topology_text

NDB = {"services": "{ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}}", "config": "{ndb-commits: durable}"}


def render(directory: Path, tls: str = "", **sections: str) -> Result:
    (directory / "topology.yaml").write_text(topology_text(tls=tls, **sections))
    result = CliRunner().invoke(render_command, [str(directory / "topology.yaml"), "-o", str(directory / "site")])
    assert result.exit_code == 0, result.exception
    return result


def node_files(directory: Path) -> dict[str, bytes]:
    root = directory / "site/nodes/n1/files"
    return {f"/{path.relative_to(root)}": path.read_bytes() for path in root.rglob("*") if path.is_file()}


def test_a_new_site_encrypts_all_but_galeras_replication_and_keeps_doing_so(tmp_path: Path) -> None:
    assert "TLS" not in render(tmp_path).output
    first = node_files(tmp_path)
    assert b"REQUIRE SSL" in first[ACCOUNTS]
    assert b"socket.ssl" not in first[GALERA_OPTIONS]
    render(tmp_path)
    assert node_files(tmp_path) == first


def test_an_existing_site_keeps_its_files_and_gets_a_warning(tmp_path: Path) -> None:
    assert "without TLS" not in render(tmp_path, "sst").output
    before = node_files(tmp_path)
    assert "add 'tls: services'" in render(tmp_path).output
    assert node_files(tmp_path) == before
    assert CA_FILE not in before


@pytest.mark.parametrize("is_deployed", [False, True])
def test_a_site_without_its_ca_gets_a_new_one_and_keeps_tls(tmp_path: Path, is_deployed: bool) -> None:
    render(tmp_path)
    before = node_files(tmp_path)
    if is_deployed:
        SiteDirectory(tmp_path / "site").write(DEPLOYED_CIB, render_cib(build(topology(tls="services"))))
        shutil.rmtree(tmp_path / "site/nodes")
    shutil.rmtree(tmp_path / "site/secrets/service-tls")
    assert "without TLS" not in render(tmp_path).output
    after = node_files(tmp_path)
    assert after.keys() == before.keys()
    assert after[CA_FILE] != before[CA_FILE]


def test_a_site_whose_tls_was_switched_off_is_not_switched_back(tmp_path: Path) -> None:
    render(tmp_path, "all")
    site = SiteDirectory(tmp_path / "site")
    site.write(DEPLOYED_CIB, render_cib(build(topology(tls="sst"))))
    assert site.default_tls() == TlsMode.SST


@pytest.mark.parametrize("sections", [{}, NDB, {"services": "{rabbitmq: {}}"}])
@pytest.mark.parametrize("mode", [TlsMode.SERVICES, TlsMode.SST])
def test_a_cib_shows_its_mode(mode: TlsMode, sections: dict[str, str]) -> None:
    assert tls_of_cluster(parse(render_cib(build(topology(tls=mode, **sections))))) == mode


def test_an_update_of_a_running_cluster_does_not_switch_it(tmp_path: Path) -> None:
    (tmp_path / "live.xml").write_text(render_cib(build(topology(tls="sst"))))
    (tmp_path / "topology.yaml").write_text(topology_text(tls=""))
    code, text = run_cib(
        "generate", str(tmp_path / "topology.yaml"), "--against", str(tmp_path / "live.xml"), "--format", "xml"
    )
    assert code == 0, text
    assert 'id="keystone"' in text
    assert CA_FILE not in text


def test_a_new_address_is_added_to_the_certificates(tmp_path: Path) -> None:
    render(tmp_path)
    key = (tmp_path / "site/secrets/service-tls/n1.key").read_bytes()
    render(tmp_path, frontend="{kind: virtual-ip, addresses: {public: 192.0.2.20/24}}")
    certificate = (tmp_path / "site/secrets/service-tls/n1.crt").read_bytes()
    assert Identity(certificate, key).is_valid_for(["192.0.2.10", "192.0.2.20", "n1"])
    assert node_files(tmp_path)["/etc/haproxy/quorate-tls/node.pem"] == certificate + key


def test_a_certificate_that_would_need_a_renewal_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def expiry(name: str) -> datetime:
        path = tmp_path / "site/secrets/galera-tls" / name
        return x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc

    with monkeypatch.context() as patch:
        patch.setattr(certificates, "NODE_LIFETIME", timedelta(days=5 * 365))
        render(tmp_path)
    assert expiry("n1.crt") < expiry("ca.pem")
    render(tmp_path)
    assert expiry("n1.crt") == expiry("ca.pem")
