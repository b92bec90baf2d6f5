"""install.sh never replaces Keystone's keys by older ones. tests/lab/test_rendered_config.py tests the rest of it."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cib.nodeconfig.installer import install_script
from quorate.cib.nodeconfig.render import render
from quorate.cib.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology

pytestmark = pytest.mark.root

TOPOLOGY = parse_topology("nodes: [{name: a, address: 192.0.2.1}]\nfencing: none\nservices: {keystone: {}}\n")
# Whatever the script writes to /etc ends up in ./etc.
SANDBOX = """
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$PWD/etc,workdir=$PWD/work" /etc
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/backups
exec sh -s -- --any-host "$@"
"""


def install(root: Path, primary: int, *options: str) -> subprocess.CompletedProcess[bytes]:
    """Install Keystone's files, with a staged key and the key *primary*."""
    keys = {f"fernet-keys/{index}": b"%043d=" % (index or primary + 1) for index in (0, primary)}
    keys |= {f"credential-keys/{index}": b"%043d=" % index for index in (0, 1)}
    files = render(TOPOLOGY, Secrets(keys)).files["a"]
    own = [replace(file, owner="root", group="root") for file in files if file.path.startswith("/etc/keystone/")]
    for name in ("etc", "work"):
        (root / name).mkdir(exist_ok=True)
    argv = ["unshare", "--mount", "sh", "-ec", SANDBOX, "sh", *options]
    return subprocess.run(argv, input=install_script("a", own), cwd=root, capture_output=True, check=False)


def indexes(root: Path) -> set[str]:
    return {path.name for path in (root / "etc/keystone/fernet-keys").iterdir()}


@pytest.mark.parametrize("options", [(), ("--replace-keys",), ("--replace-keys", "--dry-run")])
def test_older_keys_are_refused_and_nothing_is_installed(tmp_path: Path, options: tuple[str, ...]) -> None:
    assert install(tmp_path, 10).returncode == 0
    fragment = tmp_path / "etc/keystone/keystone.conf.d/60-quorate.conf"
    fragment.unlink()
    done = install(tmp_path, 9, *options)
    assert (done.returncode, done.stdout) == (2, b"")
    assert b"/etc/keystone/fernet-keys has newer keys" in done.stderr
    assert indexes(tmp_path) == {"0", "10"}
    assert not fragment.exists()


def test_newer_keys_are_installed_and_can_be_kept(tmp_path: Path) -> None:
    assert install(tmp_path, 9).returncode == 0
    assert install(tmp_path, 10, "--replace-keys").returncode == 0
    assert b"kept /etc/keystone/fernet-keys" in install(tmp_path, 9, "--keep-keys").stdout
    assert indexes(tmp_path) == {"0", "10"}
