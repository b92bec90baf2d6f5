"""The Debian package, the wheel and the sdist."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from quorate import __version__
from quorate.admin.installer import deb
from quorate.admin.installer.tree import read_tree
from quorate.agents.registry import AGENTS
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import read_topology

ROOT = Path(__file__).parents[2]
# An image's tag is a digest of its files.
LAB_INPUTS = """
import quorate.cli.chaos, quorate.lab.docker.bringup
from quorate.admin.installer import deb, tree
from quorate.lab import layout, paths
from quorate.lab.images import apt, layers
print(layers.plan(12, apt.Sources("bookworm", "http://a.example", "http://b.example"))[-1].tag)
print(tree.digest(deb.sources()))
print(layout.topology_text(paths.DEFAULT_TOPOLOGY, profile="full"))
"""


def run(*argv: str | Path, cwd: Path = Path("/")) -> str:
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run(argv, cwd=cwd, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_debian_version_is_the_project_version() -> None:
    assert (ROOT / "debian/changelog").read_text().startswith(f"quorate ({__version__}) ")


@pytest.mark.slow
def test_the_package_passes_lintian_and_documents_every_parameter(tmp_path: Path) -> None:
    package = deb.build_into(tmp_path)
    run("lintian", "--fail-on", "error,warning", package)
    run("dpkg-deb", "--raw-extract", package, tmp_path / "root")
    for script in ("postinst", "prerm", "postrm"):
        assert "deb-systemd" not in (tmp_path / "root/DEBIAN" / script).read_text()
    for agent in AGENTS:
        page = run("man", "--manpath", tmp_path / "root/usr/share/man", f"ocf_quorate_{agent.name}")
        assert {parameter.name for parameter in agent.parameters} <= set(page.split())


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    ignored = shutil.ignore_patterns(".git", ".venv", ".state", ".*_cache", "*.egg-info", "chaos-*")
    return shutil.copytree(ROOT, tmp_path / "clone", symlinks=True, ignore=ignored)


@pytest.mark.slow
def test_a_wheel_has_no_module_of_an_earlier_build(clone: Path, tmp_path: Path) -> None:
    earlier = clone / "build/lib/quorate/lib/deleted.py"
    earlier.parent.mkdir(parents=True, exist_ok=True)
    earlier.touch()
    run(sys.executable, "-m", "build", "--wheel", "--outdir", tmp_path, clone)
    with zipfile.ZipFile(*tmp_path.glob("*.whl")) as wheel:
        assert "quorate/lib/rc.py" in wheel.namelist()
        assert "quorate/lib/deleted.py" not in wheel.namelist()


@pytest.mark.slow
def test_a_checkout_without_symbolic_links_builds_no_wheel(clone: Path, tmp_path: Path) -> None:
    link = clone / ".src/quorate/lib"
    target = link.readlink()
    link.unlink()
    link.write_text(str(target))
    with pytest.raises(AssertionError, match=r"core\.symlinks=true"):
        run(sys.executable, "-m", "build", "--wheel", "--outdir", tmp_path, clone)


def wheel_of_the_sdist(clone: Path) -> str:
    run(sys.executable, "-m", "build", "--outdir", clone.parent, clone)
    (wheel,) = clone.parent.glob("*.whl")
    shutil.rmtree(clone)
    return str(wheel)


def git_url(clone: Path) -> str:
    """Only what Git does not ignore is installed."""
    run("git", "init", cwd=clone)
    run("git", "add", "--all", cwd=clone)
    run("git", "-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "--message=all", cwd=clone)
    return f"git+{clone.as_uri()}"


@pytest.mark.slow
@pytest.mark.parametrize("source", [wheel_of_the_sdist, git_url])
def test_an_installation_works_without_the_checkout(source: Callable[[Path], str], clone: Path, tmp_path: Path) -> None:
    venv = tmp_path / "venv"
    run(sys.executable, "-m", "venv", venv)
    run(venv / "bin/pip", "install", "--no-compile", "--constraint", ROOT / "constraints.txt", source(clone))
    shutil.rmtree(clone, ignore_errors=True)

    (installed,) = venv.glob("lib/*/site-packages/quorate")
    for package in ("admin", "agents", "cib", "cli", "lab", "lib"):
        assert read_tree(installed / package) == read_tree(ROOT / package)
    assert run(venv / "bin/python", "-c", LAB_INPUTS) == run(sys.executable, "-c", LAB_INPUTS, cwd=ROOT / ".src")

    quorate = venv / "bin/quorate"
    cib = run(quorate, "cib", "generate", installed / "lab/topology.yaml")
    assert cib == render_cib(build(read_topology(ROOT / "lab/topology.yaml")))
    assert Path(run(quorate, "agent", "package", "-o", tmp_path).strip()).is_file()
