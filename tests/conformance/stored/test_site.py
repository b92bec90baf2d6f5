"""The site directories and the topologies of 0.4.0, in which TLS was not yet the default."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from lxml import etree

from quorate.admin.node.doctor.model import Report
from quorate.admin.workstation.deploy.site.directory import SiteDirectory
from quorate.cib.topology.cluster_tls import tls_of_cluster
from quorate.cib.topology.model import TlsMode
from quorate.cib.topology.tls import CA_FILE
from quorate.cli import doctor
from quorate.cli.access import Access
from quorate.cli.main import main
from tests.support import releases
from tests.support.deploy.workstation import Workstation, described
from tests.support.remote import FakeRemote
from tests.support.stored import contents, lasting_secrets, old_cluster

TLS_PARAMETERS = ("ca_file", "tls_port")
NEWER = "has format 2, but this Quorate reads only up to 1, so nothing was changed"


def quorate(command: str, code: int = 0) -> None:
    with pytest.raises(SystemExit) as end:
        main(command.split())
    assert end.value.code == code


def generates_tls(options: str = "", topology: str = "topology.yaml") -> bool:
    quorate(f"cib generate {topology} -o cib.xml {options}")
    return tls_of_cluster(etree.parse("cib.xml").getroot()) is TlsMode.SERVICES


@pytest.fixture
def old(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Workstation:
    workstation, topology = old_cluster("galera", tmp_path / "cloud")
    assert "tls" not in topology
    monkeypatch.chdir(workstation.directory)
    return workstation


def test_render_keeps_every_secret_and_adds_no_tls(old: Workstation) -> None:
    secrets = lasting_secrets(old.site)
    quorate("config render topology.yaml -o site")
    assert contents(old.site / "secrets").items() >= (secrets | {".format": b"1\n"}).items()
    assert not (old.site / f"nodes/n1/files{CA_FILE}").exists()


def test_generate_follows_the_site(old: Workstation, monkeypatch: pytest.MonkeyPatch) -> None:
    assert not generates_tls()
    monkeypatch.chdir("..")
    assert not generates_tls(topology="cloud/topology.yaml")
    old.site.rename("elsewhere")
    assert not generates_tls("--site elsewhere", "cloud/topology.yaml")
    assert generates_tls(topology="cloud/topology.yaml")


def test_generate_ignores_the_site_if_the_topology_decides_or_is_for_other_nodes(old: Workstation) -> None:
    Path("stated.yaml").write_text(described(tls="services"))
    Path("other.yaml").write_text(described((4, 5, 6), tls=""))
    assert generates_tls(topology="stated.yaml")
    assert generates_tls(topology="other.yaml")


@pytest.mark.parametrize("sides", ["drift topology.yaml live.xml", "diff live.xml topology.yaml"])
def test_tls_is_no_difference(old: Workstation, sides: str, capsys: pytest.CaptureFixture[str]) -> None:
    quorate("cib generate topology.yaml -o live.xml")
    shutil.rmtree(old.site)
    quorate(f"cib {sides}")
    assert capsys.readouterr().out in ("no drift\n", "no difference\n")


@pytest.mark.parametrize(("has_site", "has_cib"), [(True, False), (False, True), (False, False)])
def test_doctor_expects_tls_only_from_a_new_cluster(
    old: Workstation, has_site: bool, has_cib: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not has_site:
        shutil.rmtree(old.site)
    remote = FakeRemote(default=lambda call: old.machines.state.cib if has_cib and call.node == "n2" else "")
    parameters: set[str] = set()

    def examine(remote: object, requests: dict, *options: object) -> Report:
        parameters.update(name for resource in requests["n1"].resources for name in resource.parameters)
        return Report({}, [])

    monkeypatch.setattr(Access, "remote", lambda access: remote)
    monkeypatch.setattr(doctor, "examine", examine)
    quorate("doctor --topology topology.yaml")
    assert "peers" in parameters
    assert parameters.isdisjoint(TLS_PARAMETERS) == (has_site or has_cib)


@pytest.mark.parametrize(
    "command",
    [
        "config render topology.yaml -o site",
        "cib generate topology.yaml -o cib.xml",
        "doctor --topology topology.yaml",
    ],
)
def test_a_newer_site_is_refused(old: Workstation, command: str, capsys: pytest.CaptureFixture[str]) -> None:
    (old.site / "secrets/.format").write_text("2\n")
    before = contents(old.directory)
    quorate(command, code=2)
    assert NEWER in capsys.readouterr().err
    assert contents(old.directory) == before


@pytest.mark.parametrize(
    ("version", "cause"), [("2\n", NEWER), ("", "must contain the version"), ("1.5", "must contain the version")]
)
def test_no_node_is_contacted_for_an_unknown_site(old: Workstation, version: str, cause: str) -> None:
    (old.site / "secrets/.format").write_text(version)
    for command in ("deploy", "rotate passwords", "restore backup.tar"):
        assert cause in old.refusal(command)
    assert not old.machines.contacted


def test_a_rendered_site_that_has_left_tls_stays_without(old: Workstation) -> None:
    (old.site / "deployed-cib.xml").unlink()
    for mode in (TlsMode.SERVICES, TlsMode.SST):
        Path("topology.yaml").write_text(described(tls=mode))
        quorate("config render topology.yaml -o site")
        assert SiteDirectory(old.site).default_tls() is mode


@pytest.mark.slow
@pytest.mark.parametrize("example", ["minimal", "galera-dns-aliases", "ndb-dns-aliases", "vip-haproxy"])
def test_each_example_keeps_its_secrets_and_its_tls(
    example: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The previous release writes the site and the CIB here, so this test needs Git's history."""
    code = releases.unpack_previous_release(tmp_path / "release")
    shutil.copy(code.parent / f"examples/{example}.yaml", tmp_path / "topology.yaml")
    monkeypatch.chdir(tmp_path)
    previous = [sys.executable, "-c", "from quorate.cli.main import main; main()"]
    for command in ("config render topology.yaml -o site", "cib generate topology.yaml -o old.xml"):
        subprocess.run([*previous, *command.split()], env=os.environ | {"PYTHONPATH": str(code)}, check=True)
    had_tls = "\ntls: all" in Path("topology.yaml").read_text()
    assert tls_of_cluster(etree.parse("old.xml").getroot()) is (TlsMode.SERVICES if had_tls else TlsMode.SST)
    secrets = lasting_secrets(Path("site"))

    assert generates_tls() == had_tls
    quorate("config render topology.yaml -o site")
    assert lasting_secrets(Path("site")).items() >= secrets.items()
    assert any(Path("site").glob(f"nodes/*/files{CA_FILE}")) == had_tls
    assert generates_tls() == had_tls
