"""The schemas of the lab's own keystone and nova: what NDB refuses of them, and what it would take.

What is expected was seen when these versions' schemas were loaded into MySQL Cluster 9.7. Nothing changes in the lab.
"""

from __future__ import annotations

import pytest

from quorate.lab.cluster.lab import Lab
from quorate.lib.admin.ndb_schema.check import check
from quorate.lib.admin.ndb_schema.convert import Conversion, convert
from quorate.lib.admin.ndb_schema.live import alters
from quorate.lib.admin.ndb_schema.reading import read_schema
from quorate.lib.admin.ndb_schema.rules import COLLATION, Severity
from quorate.lib.admin.ndb_schema.schema import Column, Schema
from quorate.lib.admin.ndb_schema.source import read_source

REFUSED = {
    "keystone": [
        ("project_option", "fk-cascade-blob", "21034"),
        ("role_option", "fk-cascade-blob", "21034"),
        ("user_option", "fk-cascade-blob", "21034"),
    ],
    "nova": [("migrations", "key-size", "1071")],
    "nova_api": [],
}
CHANGED = {
    "keystone": {("project_option", "option_value"), ("role_option", "option_value"), ("user_option", "option_value")},
    "nova": {("migrations", "migrations_by_host_nodes_and_status_idx")},
    "nova_api": set(),
}


@pytest.fixture(scope="module")
def schemas(shared_lab: Lab) -> dict[str, Schema]:
    """Each database as `mysqldump --no-data` shows it."""
    dump = "mysqldump --no-data --skip-lock-tables {0}"
    return {
        name: read_schema(
            read_source(shared_lab.exec(shared_lab.nodes[0], dump.format(name).split()).out, f"{name}.sql")
        )
        for name in REFUSED
    }


@pytest.fixture(scope="module")
def conversions(schemas: dict[str, Schema]) -> dict[str, Conversion]:
    return {name: convert(schema) for name, schema in schemas.items()}


def described(column: Column) -> tuple[object, ...]:
    """What a service sees of a column."""
    return (
        *(column.name, column.kind, column.arguments, column.members, column.charset),
        *(column.nullable, column.default, column.auto_increment, column.generated),
    )


@pytest.mark.parametrize("name", REFUSED)
def test_exactly_what_ndb_refused_is_found(schemas: dict[str, Schema], name: str) -> None:
    assert len(schemas[name].tables) > 25
    # Debian 13's MariaDB gives every table a collation that MySQL does not know.
    found = [one for one in check(schemas[name]) if one.rule.severity is Severity.ERROR and one.rule != COLLATION]
    assert [(finding.table, finding.rule.id, finding.rule.error) for finding in found] == REFUSED[name]


@pytest.mark.parametrize("name", REFUSED)
def test_the_converted_differs_in_nothing_else(conversions: dict[str, Conversion], name: str) -> None:
    done = conversions[name]
    assert done.refusals == ()
    after = read_schema(read_source(done.text, name))
    assert [finding for finding in check(after) if finding.rule.severity is Severity.ERROR] == []
    assert convert(after).text == done.text
    changed = set()
    for before in done.schema.tables:
        now = after.table(before.database, before.name)
        assert now is not None
        assert now.engine == "NDB"
        assert now.foreign_keys != () or before.foreign_keys == ()
        assert [column.name for column in now.columns] == [column.name for column in before.columns]
        for was, now_is in zip(before.columns, now.columns, strict=True):
            if described(was) != described(now_is):
                changed.add((before.name, was.name))
        assert [(key.kind, key.name) for key in now.keys] == [(key.kind, key.name) for key in before.keys]
        for key, now_key in zip(before.keys, now.keys, strict=True):
            columns = [(part.column, part.prefix) for part in key.parts]
            kept = [(part.column, part.prefix) for part in now_key.parts]
            if columns != kept:
                assert columns[: len(kept)] == kept
                changed.add((before.name, key.name))
        assert [(key.name, key.columns, key.parent, key.on_delete) for key in now.foreign_keys] == [
            (key.name, key.columns, key.parent, key.on_delete) for key in before.foreign_keys
        ]
    assert changed == CHANGED[name]


@pytest.mark.parametrize("name", REFUSED)
def test_every_foreign_key_comes_back_in_the_alters(conversions: dict[str, Conversion], name: str) -> None:
    lines = alters(conversions[name]).splitlines()
    dropped = [line for line in lines if " DROP FOREIGN KEY " in line]
    added = [line for line in lines if " ADD CONSTRAINT " in line]
    keys = sum(len(table.foreign_keys) for table in conversions[name].schema.tables)
    assert len(dropped) == len(added) == keys
    engines = [at for at, line in enumerate(lines) if "ENGINE=NDB" in line]
    assert all(lines.index(line) < engines[0] for line in dropped)
    assert all(lines.index(line) > engines[-1] for line in added)
    assert len(engines) == len(conversions[name].schema.tables)
