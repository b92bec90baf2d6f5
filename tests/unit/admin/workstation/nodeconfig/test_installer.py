"""install.sh never replaces keys that data depends on. tests/lab/test_rendered_config.py tests the rest of it."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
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


@pytest.fixture
def tmp_path() -> Iterator[Path]:
    """Like pytest's own, but in memory. In a container, /tmp is on an overlay, which cannot be an upper directory."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


def install(root: Path, primary: int, *options: str) -> subprocess.CompletedProcess[bytes]:
    """Install Keystone's files, with a staged key and the key *primary*."""
    keys = {f"fernet-keys/{index}": b"%043d=" % (index or primary + 1) for index in (0, primary)}
    keys |= {f"credential-keys/{index}": b"%043d=" % index for index in (0, 1)}
    files = render(TOPOLOGY, Secrets(keys)).files["a"]
    own = [replace(file, owner="root", group="root") for file in files if file.path.startswith("/etc/keystone/")]
    return run_script(root, own, *options)


def run_script(root: Path, files: list[ConfigFile], *options: str) -> subprocess.CompletedProcess[bytes]:
    for name in ("etc", "work"):
        (root / name).mkdir(exist_ok=True)
    argv = ["unshare", "--mount", "sh", "-ec", SANDBOX, "sh", *options]
    return subprocess.run(argv, input=install_script("a", files), cwd=root, capture_output=True, check=False)


def indexes(root: Path) -> set[str]:
    return {path.name for path in (root / "etc/keystone/fernet-keys").iterdir()}


@pytest.mark.parametrize("options", [(), ("--replace-keys",), ("--replace-keys", "--dry-run")])
def test_older_keys_are_refused_and_nothing_is_installed(tmp_path: Path, options: tuple[str, ...]) -> None:
    assert install(tmp_path, 10).returncode == 0
    fragment = tmp_path / "etc/keystone/keystone.conf.d/60-quorate.conf"
    fragment.unlink()
    done = install(tmp_path, 9, *options)
    assert done.returncode == 2
    assert done.stdout == b""
    assert b"/etc/keystone/fernet-keys has newer keys" in done.stderr
    assert indexes(tmp_path) == {"0", "10"}
    assert not fragment.exists()


def test_newer_keys_are_installed_and_can_be_kept(tmp_path: Path) -> None:
    assert install(tmp_path, 9).returncode == 0
    assert install(tmp_path, 10, "--replace-keys").returncode == 0
    assert b"kept /etc/keystone/fernet-keys" in install(tmp_path, 9, "--keep-keys").stdout
    assert indexes(tmp_path) == {"0", "10"}


OURS = "a" * 32
OTHER = "b" * 32
DEFAULT = "notgood but just long enough i t"
# What heat-common writes on Debian 12 and 13.
STOCK = f"[DEFAULT]\n#auth_encryption_key = {DEFAULT}\n[database]\nconnection=sqlite:////var/lib/heat/heatdb\n"
IN_USE = "[database]\nconnection = mysql+pymysql://db/heat"


def install_heat(root: Path, key: str, *options: str, service: str = "heat-engine") -> tuple[int, bytes]:
    """Install Heat's fragment, and return the exit status and the error message."""
    services = f"{{galera: {{}}, {service}: {{parameters: {{user: root}}}}}}"
    topology = parse_topology(
        f"nodes: [{{name: a, address: 192.0.2.1}}]\nfencing: none\ntls: sst\nservices: {services}"
    )
    files = render(topology, Secrets({"heat-encryption-key": key.encode(), "heat-db-password": b"x"})).files["a"]
    done = run_script(root, [file for file in files if file.path.startswith("/etc/heat/")], *options)
    return done.returncode, done.stderr


@pytest.mark.parametrize(
    ("path", "text", "key"),
    [
        ("heat.conf", IN_USE, DEFAULT),
        ("heat.conf", f'[DEFAULT]\nauth_encryption_key: "{OTHER}" \r\n{IN_USE}', OTHER),
        ("heat.conf.d/50-own.conf", f"[DEFAULT]\nauth_encryption_key={OTHER}", OTHER),
        ("heat.conf.d/60-quorate.conf", IN_USE, DEFAULT),
    ],
)
def test_heat_keeps_the_key_of_its_stacks(tmp_path: Path, path: str, text: str, key: str) -> None:
    directory = tmp_path / "etc/heat"
    (directory / "heat.conf.d").mkdir(parents=True)
    (directory / "heat.conf").write_text(STOCK)
    (directory / path).write_text(text)
    # `quorate deploy` passes these by itself, for example to rotate other secrets.
    status, message = install_heat(tmp_path, OURS, "--replace-keys", "--replace-passwords")
    assert status == 2
    assert b"another auth_encryption_key" in message
    assert key.encode() not in message
    assert not any(OURS in each.read_text() for each in directory.rglob("*.conf"))
    assert install_heat(tmp_path, key) == (0, b"")


@pytest.mark.parametrize("first", ["heat-api", "heat-engine"])
def test_unused_heat_gets_a_key_once(tmp_path: Path, first: str) -> None:
    (tmp_path / "etc/heat").mkdir(parents=True)
    (tmp_path / "etc/heat/heat.conf").write_text(STOCK)
    assert install_heat(tmp_path, OURS, service=first) == (0, b"")
    assert install_heat(tmp_path, OURS) == (0, b"")
    assert install_heat(tmp_path, OTHER, "--dry-run")[0] == 2


@pytest.mark.parametrize(
    ("text", "status"),
    [
        (STOCK, 0),
        (f"{STOCK}[crypto]\nkek = {OTHER}", 0),
        (f'{IN_USE}\n[crypto]\nkek = "{OURS}="', 0),
        (f"{IN_USE}\n[crypto]\nkek = {OTHER}", 2),
        (f"{IN_USE}\n[crypto]\n#kek = {OURS}=", 2),
    ],
)
def test_shared_secret_replaces_only_a_key_that_is_unused(tmp_path: Path, text: str, status: int) -> None:
    # Every Debian system has the account games.
    facts = "agent: openstack-daemon, project: games, packages: [], migrations: [sync], shared_secrets: [crypto.kek]"
    services = f"{{galera: {{}}, dealer: {{{facts}}}}}"
    topology = parse_topology(
        f"nodes: [{{name: a, address: 192.0.2.1}}]\nfencing: none\ntls: sst\nservices: {services}"
    )
    files = render(topology, Secrets({"games.crypto.kek": f"{OURS}=".encode()})).files["a"]
    (tmp_path / "etc/games").mkdir(parents=True)
    (tmp_path / "etc/games/games.conf").write_text(text)
    own = [file for file in files if file.path.startswith("/etc/games/")]
    done = run_script(tmp_path, own, "--replace-keys", "--replace-passwords")
    assert done.returncode == status
    assert (b"secrets/games.crypto.kek" in done.stderr) == bool(status)


def test_link_in_place_of_a_repository_is_replaced_and_not_followed(tmp_path: Path) -> None:
    (tmp_path / "private").mkdir()
    (tmp_path / "private/5").touch()
    (tmp_path / "etc/keystone").mkdir(parents=True)
    (tmp_path / "etc/keystone/fernet-keys").symlink_to(tmp_path / "private")
    assert install(tmp_path, 1, "--replace-keys").stderr == b""
    assert indexes(tmp_path) == {"0", "1"}
    assert os.listdir(tmp_path / "private") == ["5"]


def on_this_host(root: Path, files: list[ConfigFile], *runs: str) -> subprocess.CompletedProcess[bytes]:
    """Run the script once with each of the options *runs*, as `quorate deploy` does."""
    for name in ("etc", "work"):
        (root / name).mkdir(exist_ok=True)
    (root / "install.sh").write_bytes(install_script(os.uname().nodename, files))
    script = SANDBOX.partition("exec")[0] + "".join(f"sh install.sh --from-deploy {options}\n" for options in runs)
    return subprocess.run(["unshare", "--mount", "sh", "-ec", script], cwd=root, capture_output=True, check=False)


@pytest.mark.parametrize(
    ("program", "good", "bad"), [("corosync", "token: 3000", "token: 3s"), ("haproxy", "nbthread: 1", "nbthreads: 1")]
)
def test_service_checks_its_file_with_the_new_keys(tmp_path: Path, program: str, good: str, bad: str) -> None:
    if not shutil.which(program, path="/usr/sbin"):
        pytest.skip(f"{program} is not installed")

    def attempt(setting: str) -> subprocess.CompletedProcess[bytes]:
        topology = parse_topology(
            "nodes: [{name: a, address: 192.0.2.1}]\nfencing: none\nservices: {keystone: {}}\ntls: all\n"
            f"frontend: {{kind: virtual-ip, addresses: {{public: 192.0.2.9/24}}}}\nconfig: {{{program}: {{{setting}}}}}"
        )
        files = [
            replace(file, content=file.content.replace(b"192.0.2.1", b"127.0.0.1"))
            for file in render(topology, Secrets({})).files["a"]
            if file.path.startswith((f"/etc/{program}/", "/etc/quorate/"))
        ]
        return on_this_host(tmp_path, files, "--replace-keys")

    refusal = attempt(bad).stderr.decode()
    assert f"{program} rejects the new /etc/{program}/" in refusal
    assert bad.partition(":")[0] in refusal
    assert not list((tmp_path / "etc").iterdir())
    assert attempt(good).stderr == b""


def test_replaced_file_is_restored(tmp_path: Path) -> None:
    old = ConfigFile("/etc/example.conf", b"old", mode=0o640)
    on_this_host(tmp_path, [old], "")
    new = replace(old, content=b"new", mode=0o644)
    done = on_this_host(tmp_path, [new], "--backup=/var/backups/run", "--restore=/var/backups/run")
    assert done.returncode == 0
    assert done.stdout == b"installed /etc/example.conf\n"
    path = tmp_path / "etc/example.conf"
    assert path.read_bytes() == b"old"
    assert path.stat().st_mode & 0o777 == 0o640


def test_deploy_is_not_advised_to_use_the_options_of_the_script(tmp_path: Path) -> None:
    old = ConfigFile("/etc/example.conf", b"password = old\n", mode=0o640)
    on_this_host(tmp_path, [old], "")
    new = replace(old, content=b"password = new\n")
    assert b"--replace-passwords" in run_script(tmp_path, [new]).stderr
    refusal = on_this_host(tmp_path, [new], "").stderr
    assert b"has another password" in refusal
    assert b"--" not in refusal


@pytest.mark.skipif(Path("/usr/lib/python3/dist-packages/quorate_auth.py").exists(), reason="the plugin is installed")
def test_a_fragment_is_refused_without_its_auth_plugin(tmp_path: Path) -> None:
    topology = parse_topology(
        "nodes: [{name: a, address: 192.0.2.1}]\nfencing: none\nservices: {keystone: {}, placement: {}}\n"
        "frontend: {kind: virtual-ip, addresses: {public: 203.0.113.10, internal: 192.0.2.10}}\n"
    )
    files = render(topology, Secrets({})).files["a"]
    own = [replace(file, group="root") for file in files if file.path.startswith("/etc/placement/")]
    done = run_script(tmp_path, own)
    assert done.returncode == 2
    assert done.stdout == b""
    assert b"needs the plugin quorate_password" in done.stderr
    assert run_script(tmp_path, own, "--from-deploy", "--dry-run").returncode == 0


@pytest.mark.skipif(Path("/usr/lib/python3/dist-packages/quorate_tls.py").exists(), reason="the plugin is installed")
def test_a_fragment_is_refused_without_its_tls_plugin(tmp_path: Path) -> None:
    topology = parse_topology(
        "nodes: [{name: a, address: 192.0.2.1}]\nfencing: none\nservices: {galera: {}, placement: {}}\n"
    )
    files = render(topology, Secrets({})).files["a"]
    own = [replace(file, group="root") for file in files if file.path.endswith("placement.conf.d/60-quorate.conf")]
    assert b"needs the plugin quorate_tls" in run_script(tmp_path, own).stderr
    assert run_script(tmp_path, own, "--from-deploy", "--dry-run").returncode == 0


def test_a_new_metadata_secret_counts_as_another_password(tmp_path: Path) -> None:
    """This is why only ``quorate rotate`` can replace it. The simulated machines refuse in the same way."""
    services = "{galera: {}, rabbitmq: {}, nova-metadata: {parameters: {user: root}}}"
    topology = parse_topology(
        f"nodes: [{{name: a, address: 192.0.2.1}}]\nfencing: none\ntls: sst\nservices: {services}"
    )
    secrets = Secrets({})
    render(topology, secrets)

    def install_nova(secret: bytes, *options: str) -> subprocess.CompletedProcess[bytes]:
        files = render(topology, Secrets(secrets.values | {"metadata-proxy-secret": secret})).files["a"]
        return run_script(tmp_path, [file for file in files if file.path.startswith("/etc/nova/")], *options)

    assert install_nova(b"old").returncode == 0
    assert b"another password (metadata_proxy_shared_secret)" in install_nova(b"new", "--from-deploy").stderr
    assert install_nova(b"new", "--replace-passwords").returncode == 0
