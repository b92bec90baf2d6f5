"""The invariants of the proxies' choice of one database server."""

from __future__ import annotations

from itertools import permutations, product

import pytest

from quorate.agents.network.writer import choose, usable_nodes
from tests.support.haproxy_stats import NODES, server


@pytest.mark.parametrize("usable", [NODES, NODES[1:], NODES[::2], NODES[2:]])
def test_proxies_agree_after_one_turn_each_and_keep_the_majoritys_server(usable: tuple[str, ...]) -> None:
    for before, order in product(product(("", *NODES), repeat=3), permutations(range(3))):
        choices = list(before)
        for proxy in order:
            choices[proxy] = choose(usable, choices[proxy], choices[:proxy] + choices[proxy + 1 :])
        (writer,) = set(choices)
        assert writer in ([node for node in usable if before.count(node) > 1] or usable)


def test_all_follow_the_configuration_while_one_proxy_cannot_do_otherwise() -> None:
    assert choose(NODES, "n2", ["n2", None]) == ""


def test_without_a_sentinel_a_choice_is_kept_but_none_is_made() -> None:
    assert [choose(NODES[:2], own, None) for own in ("", "n2", "n3")] == ["", "n2", ""]


def test_a_minority_component_is_usable_only_as_the_last_resort() -> None:
    servers = [server("galera", "n1"), server("galera", "n2", weight=0), server("galera-majority", "n1", "DOWN")]
    assert usable_nodes(servers) == ["n1"]
    assert usable_nodes([*servers, server("galera-majority", "n3")]) == ["n3"]
