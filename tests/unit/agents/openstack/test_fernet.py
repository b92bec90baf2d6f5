"""Comparing Fernet keys between nodes. Each letter is a key, and the first is the primary one."""

from __future__ import annotations

import pytest

from quorate.agents.openstack import fernet
from tests.support.fake_host import FakeCluster, FakeHost


@pytest.mark.parametrize(
    ("keys", "outvoted"),
    [
        (["ab", "ab", "ab"], ""),
        # A rotation that has not been distributed yet.
        (["bac", "ab", "ab"], ""),
        # Two of them.
        (["cbd", "ab", "ab"], "0"),
        (["ab", "xy", "ab"], "1"),
        (["ab", "xy"], ""),
        (["ab", "cd", "xy"], ""),
    ],
)
def test_only_a_minority_is_outvoted(keys: list[str], outvoted: str) -> None:
    digests = {str(node): list(each) for node, each in enumerate(keys)}
    assert "".join(node for node in digests if fernet.is_outvoted(node, digests)) == outvoted


def test_digests_begin_with_the_primary_key_and_reveal_none() -> None:
    files = FakeHost("n1", FakeCluster(("n1",))).files
    files.put("/etc/keystone/keystone.conf", "[fernet_tokens]\nkey_repository = /keys/\n")
    files.put("/keys/10", "primary\n")
    (primary,) = fernet.key_digests(files, "/etc/keystone/keystone.conf")
    for name in ("0", "9", "0.tmp"):
        files.put(f"/keys/{name}", f"secret{name}")
    digests = fernet.key_digests(files, "/etc/keystone/keystone.conf")
    assert digests[0] == primary
    assert len(set(digests)) == 3
    assert "secret" not in str(digests)
