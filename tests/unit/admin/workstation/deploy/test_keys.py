"""Which version of a key repository the site and the nodes get."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.admin.workstation.deploy.site import keys
from quorate.lib.errors import Problem

Keys = dict[str, bytes]


def repository(primary: int, oldest: int = 1) -> Keys:
    """Return the keys from *oldest* to *primary*, and the staged key that would be the next."""
    return {"0": b"key %d" % (primary + 1)} | {str(index): b"key %d" % index for index in range(oldest, primary + 1)}


def choose(own: Keys, *nodes: Keys, name: str = "fernet-keys") -> Keys:
    return keys.choose(name, own, {f"n{number}": found for number, found in enumerate(nodes, 1)})


ANY = st.dictionaries(st.sampled_from("012349"), st.sampled_from([b"key 1", b"key 2", b"key 3", b"forged"]))


@given(ANY, st.integers(0, 2), st.sampled_from([{}, repository(1), repository(2)]))
def test_one_node_never_replaces_a_key_in_use(forged: Keys, position: int, own: Keys) -> None:
    nodes = [repository(2), repository(2)]
    nodes.insert(position, forged)
    with suppress(Problem):
        chosen = choose(own, *nodes)
        assert {index: key for index, key in chosen.items() if index != "0"}.items() <= repository(3).items()
        assert set(repository(2).values()) <= set(chosen.values())


@pytest.mark.parametrize("reached", range(5))
def test_rotation_of_the_site_is_continued(reached: int) -> None:
    # From 9 to 10, the order of the indexes differs from that of their names.
    old = repository(9, 8)
    new = repository(10, 9)
    assert choose(new, *[new] * reached, *[old] * (4 - reached)) == new


def test_rotation_on_one_node_is_adopted_without_its_removals() -> None:
    assert choose(repository(2), repository(2), repository(3, 2), repository(2)) == repository(3)


def test_majority_is_followed_however_far_it_has_rotated() -> None:
    assert choose(repository(2), repository(9, 8), repository(9, 8), {}) == repository(9, 8)


def test_site_drops_only_fernet_keys() -> None:
    assert choose(repository(3, 2), repository(3)) == repository(3, 2)
    assert choose(repository(3, 2), repository(3), name="credential-keys") == repository(3)


def test_unrelated_keys_are_refused() -> None:
    unrelated = {"0": b"other", "7": b"another"}
    with pytest.raises(Problem, match="in the site directory"):
        choose(unrelated, repository(2))
    with pytest.raises(Problem, match="on n2"):
        choose(repository(2), {}, unrelated, {})
    with pytest.raises(Problem, match="on n3"):
        choose(repository(2), repository(2), repository(2), repository(2) | {"2": b"another"})
