"""Rotated secrets: valid tokens stay valid, and an interruption leaves a site from which the next run can continue."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from cryptography.fernet import Fernet, MultiFernet
from hypothesis import given
from hypothesis import strategies as st

from quorate.admin.workstation.deploy.changes.rotate_certificates import discard_certificates
from quorate.admin.workstation.deploy.changes.rotate_fernet_keys import promote_staged_key, token_lifetime
from quorate.admin.workstation.deploy.changes.rotate_passwords import discard_passwords
from quorate.admin.workstation.deploy.services.accounts import Accounts
from quorate.admin.workstation.deploy.site.keys import choose
from quorate.admin.workstation.nodeconfig.database import ACCOUNTS
from quorate.admin.workstation.nodeconfig.output import read_secrets, replace_secrets
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.openstack.fernet import compatible_nodes
from quorate.lib.errors import Problem
from tests.support.deploy.interruptions import Kind, interruptions, require_finished
from tests.support.deploy.sites import build, nodes, topology
from tests.support.deploy.workstation import SERVICES, Workstation, described

HOUR = 3600
DAY = 86400
LIFETIME = HOUR + 2 * DAY
"""Keystone's default expiration, and the time for which services accept an expired token."""
NODES = ("n1", "n2", "n3")
NOVA = "/etc/nova/nova.conf.d/60-quorate.conf"
BASE = build(services="{galera: {}, rabbitmq: {}, keystone: {}, nova-api: {}, heat-api: {}}")
WITH_METADATA = described(services=SERVICES.replace("keystone: {}", "keystone: {}, nova-metadata: {}"))
Files = dict[str, bytes]


def fernet_keys(files: Files) -> Files:
    return {name.removeprefix("fernet-keys/"): key for name, key in files.items() if name.startswith("fernet-keys/")}


def primary_first(keys: Files) -> list[str]:
    return [keys[index].decode() for index in sorted(keys, key=int, reverse=True)]


def keystone(keys: Files) -> MultiFernet:
    """Like Keystone, this encrypts with the key of the highest index, and decrypts with all."""
    return MultiFernet(map(Fernet, primary_first(keys)))


class Cloud:
    """A site and three nodes, which issue tokens and verify each other's after every step."""

    def __init__(self, site: Site = BASE.site, lifetime: int = LIFETIME) -> None:
        self.site = site
        self.lifetime = lifetime
        self.now = 0
        self.files = {f"fernet-keys/{index}": key for index, key in fernet_keys(BASE.secrets).items()}
        self.written = dict.fromkeys(self.files, 0)
        self.nodes = dict.fromkeys(NODES, fernet_keys(self.files))
        self.tokens: dict[str, tuple[int, bytes]] = {}
        """The last token of each key, with its time."""

    def wait(self, seconds: int) -> None:
        self.now += seconds
        for keys in self.nodes.values():
            self.tokens[primary_first(keys)[0]] = (self.now, keystone(keys).encrypt(b"token"))
        valid = [token for issued, token in self.tokens.values() if self.now - issued <= self.lifetime]
        for keys in self.nodes.values():
            assert {keystone(keys).decrypt(token) for token in valid} == {b"token"}
        # Otherwise the agent would stop a Keystone.
        assert compatible_nodes("n1", {node: primary_first(keys) for node, keys in self.nodes.items()}) == set(NODES)

    def rotate(self) -> None:
        ages = {name: self.now - at for name, at in self.written.items()}
        promote_staged_key(self.files, ages, token_lifetime(self.site))
        self.written = {name: self.written.get(name, self.now) for name in self.files}

    def deploy(self, reached: list[str] | tuple[str, ...] = NODES) -> None:
        keys = choose("fernet-keys", fernet_keys(self.files), self.nodes)
        assert keys == fernet_keys(self.files)
        for node in reached:
            self.nodes[node] = keys
            self.wait(0)


PAUSES = st.sampled_from([0, HOUR, DAY, LIFETIME, LIFETIME + 1, 7 * DAY])


@given(st.lists(st.tuples(PAUSES, st.lists(st.sampled_from(NODES), unique=True)), min_size=3, max_size=12))
def test_tokens_stay_valid_through_any_rotations_and_interruptions(steps: list[tuple[int, list[str]]]) -> None:
    cloud = Cloud()
    for pause, reached in steps:
        cloud.wait(pause)
        cloud.rotate()
        cloud.deploy(reached)
        cloud.deploy()


@pytest.mark.parametrize(
    ("token", "lifetime", "kept"),
    [("{}", LIFETIME, 5), ("{expiration: 604800, allow_expired_window: 259200}", 10 * DAY, 13)],
)
def test_daily_rotation_keeps_only_the_keys_that_tokens_need(token: str, lifetime: int, kept: int) -> None:
    config = f"{{openstack: {{keystone: {{token: {token}}}}}}}"
    cloud = Cloud(Site(topology(config=config)), lifetime)
    for _ in range(15):
        cloud.wait(DAY)
        cloud.rotate()
        cloud.deploy()
    assert len(set(cloud.files.values())) == len(cloud.files) == kept
    assert "fernet-keys/16" in cloud.files


def test_tokens_that_the_nodes_issue_count_although_the_topology_has_shorter_ones() -> None:
    assert token_lifetime(BASE.site, [{"expiration": str(7 * DAY)}, {"expiration": "1"}]) == 9 * DAY


def test_site_without_the_secret_has_nothing_to_rotate() -> None:
    built = build(services="{rabbitmq: {}}", frontend="")
    with pytest.raises(Problem, match="keystone"):
        promote_staged_key(built.secrets, {}, LIFETIME)
    with pytest.raises(Problem, match="no key of a CA"):
        discard_certificates({name: value for name, value in BASE.secrets.items() if "ca-key" not in name})


def changed(old: Files, new: Files) -> set[str]:
    return {name for name in old if new.get(name) != old[name]}


def test_new_passwords_belong_to_new_accounts() -> None:
    old = BASE
    for suffix in ("_2", "_3"):
        files = dict(old.secrets)
        discard_passwords(files)
        new = build(files, BASE.site.topology)
        assert changed(old.secrets, new.secrets) - {"account-generation"} == {
            *(f"{project}-db-password" for project in ("keystone", "nova", "heat")),
            "nova-service-password",
            "amqp-password",
            "hypervisor-amqp-password",
        }
        password = new.secrets["nova-db-password"].decode()
        assert f"'nova{suffix}'@'%' IDENTIFIED BY '{password}'" in new.text(ACCOUNTS)
        assert f"://nova{suffix}:{password}@" in new.text(NOVA)
        assert f"{suffix}:{new.secrets['amqp-password'].decode()}@" in new.text(NOVA)
        assert f"username = nova{suffix}\n" in new.text(NOVA)
        assert "username = heat\n" in new.text("/etc/heat/heat.conf.d/60-quorate.conf")
        assert new.compare(old.facts()).restarts >= {"keystone", "nova-api", "heat-api"}
        assert "galera" not in new.compare(old.facts()).restarts
        old = new
    assert Secrets(old.secrets).old_accounts("nova") == ["nova", "nova_2"]


def test_certificates_are_replaced_but_not_their_ca_or_those_of_the_operator() -> None:
    old = build(tls="all", services="{galera: {}, rabbitmq: {}}", frontend="")
    del old.secrets["erlang-tls/ca-key.pem"]
    files = dict(old.secrets)
    discard_certificates(files)
    new = build(files, old.site.topology)
    assert changed(old.secrets, new.secrets) == {
        f"{directory}/{node}.{kind}"
        for directory in ("galera-tls", "service-tls")
        for node in NODES
        for kind in ("crt", "key")
    }
    assert new.compare(old.facts()).restarts == {"galera", "rabbitmq"}


class Killed(BaseException):
    """The end of the process."""


def interrupted(directory: Path, monkeypatch: pytest.MonkeyPatch, old: Files, new: Files) -> Iterator[Files]:
    """Yield the secrets that remain if replacing *old* by *new* is killed before each of its changes."""

    def dying(function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            # A process that was killed cannot undo anything either.
            if next(calls) >= limit:
                raise Killed
            return function(*arguments, **options)

        return call

    monkeypatch.setattr(os, "fsync", lambda descriptor: None)
    previous = None
    for limit in count():  # noqa: B007
        site = directory / "site"
        calls = count()
        shutil.rmtree(site, ignore_errors=True)
        replace_secrets(site, old)
        with monkeypatch.context() as patch:
            for name in ("rename", "unlink", "rmdir"):
                patch.setattr(os, name, dying(getattr(os, name)))
            try:
                replace_secrets(site, new)
            except Killed:
                pass
            else:
                break
        left = read_secrets(site / "secrets")
        replace_secrets(site, new)
        assert read_secrets(site / "secrets") == new
        assert [path.name for path in site.iterdir()] == ["secrets"]
        if left != previous:
            yield (previous := left)
    assert read_secrets(site / "secrets") == new
    assert limit > 5, "too few calls were intercepted"
    assert {path.stat().st_mode & 0o777 for path in site.rglob("*")} == {0o600, 0o700}


def test_interrupted_rotation_leaves_a_usable_site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    old = build(nodes=nodes(1, 2), services="{galera: {}, keystone: {}}")
    files = dict(old.secrets)
    promote_staged_key(files, {}, LIFETIME)
    discard_passwords(files)
    discard_certificates(files)
    # The certificate of a node that has left is removed, and that node may come back.
    new = build(files, nodes=nodes(1), services="{galera: {}, keystone: {}}")
    in_use = fernet_keys(old.secrets)
    for left in interrupted(tmp_path, monkeypatch, old.secrets, new.secrets):
        build(left, old.site.topology)
        keys = choose("fernet-keys", fernet_keys(left), {"n1": in_use})
        assert keystone(in_use).decrypt(keystone(keys).encrypt(b"token"))
        assert set(in_use.values()) <= set(fernet_keys(left).values())
        if Secrets(left).account("keystone") == "keystone":
            assert left["keystone-db-password"] == old.secrets["keystone-db-password"]


def test_interrupted_first_run_leaves_a_usable_site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    new = build(nodes=nodes(1), services="{galera: {}, keystone: {}}")
    for left in interrupted(tmp_path, monkeypatch, {}, new.secrets):
        again = build(left, new.site.topology)
        assert again.secrets.keys() == new.secrets.keys()


def test_old_accounts_remain_until_their_last_client_has_gone(
    workstation: Workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    clients = ["192.0.2.101"]
    removals: list[Accounts] = []

    def remove_old(accounts: Accounts) -> None:
        removals.append(accounts)

    monkeypatch.setattr(Accounts, "clients_of_old", lambda _accounts: clients)
    monkeypatch.setattr(Accounts, "remove_old", remove_old)
    workstation.run("rotate passwords --yes")
    assert not removals
    clients.clear()
    workstation.run("deploy --yes")
    assert len(removals) == 1


@pytest.mark.parametrize("kinds", ["metadata-secret", "passwords metadata-secret"])
def test_the_metadata_secret_is_replaced_on_all_nodes(workstation: Workstation, tmp_path: Path, kinds: str) -> None:
    workstation.run("deploy --yes", WITH_METADATA)
    (secret,) = tmp_path.rglob("secrets/metadata-proxy-secret")
    old = secret.read_bytes().strip()
    workstation.run(f"rotate {kinds} --yes", WITH_METADATA)
    new = secret.read_bytes().strip()
    assert new != old
    for node in NODES:
        assert new in workstation.machines[node].read(NOVA)


def test_deploy_finishes_a_rotation_of_the_metadata_secret(workstation: Workstation, tmp_path: Path) -> None:
    rotation = Kind("rotate metadata-secret", WITH_METADATA)
    workstation.run("deploy --yes", WITH_METADATA)
    snapshots = interruptions(workstation, rotation)
    resumed = Workstation(tmp_path, snapshots[len(snapshots) // 2])
    resumed.run("deploy --yes", WITH_METADATA)
    require_finished(resumed, rotation)


def test_a_site_without_the_metadata_api_has_no_such_secret(workstation: Workstation) -> None:
    assert "must have nova-metadata" in workstation.run("rotate metadata-secret --yes", code=2)
