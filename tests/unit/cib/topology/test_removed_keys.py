"""A topology that uses a removed key or value gets an error with its line, which says what to do."""

from __future__ import annotations

import pytest

from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem

REQUIRED = {"nodes": "[{name: n1, address: 192.0.2.1}]", "fencing": "none", "services": "{galera: {}}"}


@pytest.mark.parametrize(
    ("key", "value", "advice"),
    [
        ("tags", "{db: [galera-clone]}", "pcs tag"),
        ("alerts", "[{name: log, path: /bin/true}]", "crm configure alert"),
        ("defaults", "[]", "crm configure rsc_defaults"),
        ("nodes", "[{name: n1, address: 192.0.2.1, utilization: {cpu: 1}}]", "crm node utilization"),
        ("remotes", "[{name: r1, utilization: {cpu: 1}}]", "crm node utilization"),
        ("services", "{galera: {utilization: {cpu: 1}}}", "crm resource utilization"),
        ("resources", "{a: {agent: 'lsb:a', utilization: {cpu: 1}}}", "crm resource utilization"),
        ("resources", "{g: {group: [{name: a, agent: 'lsb:a', utilization: {}}]}}", "crm resource utilization"),
        ("tls", "replication", "--allow-outage"),
        ("tls", "transition", "--allow-outage"),
    ],
)
def test_error_has_the_line_and_the_replacement(key: str, value: str, advice: str) -> None:
    sections = REQUIRED | {key: value}
    with pytest.raises(Problem) as refusal:
        parse_topology("".join(f"{name}: {text}\n" for name, text in sections.items()), "t.yaml")
    line = list(sections).index(key) + 1
    assert str(refusal.value).startswith(f"t.yaml:{line}: {key}")
    assert advice in str(refusal.value)
