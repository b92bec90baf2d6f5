"""Check and convert the lab's Keystone and Nova schemas for NDB, without changing the lab.

The expected errors were observed by loading these schemas into MySQL Cluster 9.7.
"""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema.check import check
from quorate.admin.workstation.ndb_schema.connection import Connection
from quorate.admin.workstation.ndb_schema.convert import Conversion, convert
from quorate.admin.workstation.ndb_schema.inspection import inspect
from quorate.admin.workstation.ndb_schema.live import alters
from quorate.admin.workstation.ndb_schema.rules import COLLATION, Severity
from quorate.admin.workstation.ndb_schema.schema import Column, Schema
from quorate.lab.docker.lab import Lab

pytestmark = pytest.mark.stage("tools")

EXPECTED_ERRORS = {
    "keystone": [
        ("project_option", "fk-cascade-blob", "21034"),
        ("role_option", "fk-cascade-blob", "21034"),
        ("user_option", "fk-cascade-blob", "21034"),
    ],
    "nova": [("migrations", "key-size", "1071")],
    "nova_api": [],
}
EXPECTED_CHANGES = {
    "keystone": {("project_option", "option_value"), ("role_option", "option_value"), ("user_option", "option_value")},
    "nova": {("migrations", "migrations_by_host_nodes_and_status_idx")},
    "nova_api": set(),
}


@pytest.fixture(scope="module")
def conversions(shared_lab: Lab) -> dict[str, Conversion]:
    def execute(statements: str) -> str:
        return shared_lab.exec(shared_lab.nodes[0], ["mariadb", "-NB"], stdin=statements).out

    connections = {name: Connection(execute, name) for name in EXPECTED_ERRORS}
    return {name: convert(inspect(connection), connection) for name, connection in connections.items()}


@pytest.fixture(scope="module")
def schemas(conversions: dict[str, Conversion]) -> dict[str, Schema]:
    return {name: conversion.schema for name, conversion in conversions.items()}


def column_signature(column: Column) -> tuple[object, ...]:
    """Return the properties of *column* that matter to an application."""
    return (
        *(column.name, column.kind, column.arguments, column.members, column.charset),
        *(column.nullable, column.default, column.auto_increment, column.generated),
    )


@pytest.mark.parametrize("name", EXPECTED_ERRORS)
def test_check_predicts_exactly_the_errors_of_ndb(schemas: dict[str, Schema], name: str) -> None:
    assert len(schemas[name].tables) > 25
    # Debian 13's MariaDB gives every table a collation that MySQL does not know.
    found = [item for item in check(schemas[name]) if item.rule.severity is Severity.ERROR and item.rule != COLLATION]
    assert [(finding.table, finding.rule.id, finding.rule.error) for finding in found] == EXPECTED_ERRORS[name]


@pytest.mark.parametrize("name", EXPECTED_ERRORS)
def test_conversion_makes_only_the_required_changes(conversions: dict[str, Conversion], name: str) -> None:
    conversion = conversions[name]
    assert conversion.refusals == ()
    after = conversion.after
    assert [finding for finding in check(after) if finding.rule.severity is Severity.ERROR] == []
    changed = set()
    for before in conversion.schema.tables:
        converted = after.table(before.database, before.name)
        assert converted is not None
        assert converted.engine == "NDB"
        assert converted.foreign_keys != () or before.foreign_keys == ()
        assert [column.name for column in converted.columns] == [column.name for column in before.columns]
        for old_column, new_column in zip(before.columns, converted.columns, strict=True):
            if column_signature(old_column) != column_signature(new_column):
                changed.add((before.name, old_column.name))
        assert [(key.kind, key.name) for key in converted.keys] == [(key.kind, key.name) for key in before.keys]
        for key, new_key in zip(before.keys, converted.keys, strict=True):
            columns = [(part.column, part.prefix) for part in key.parts]
            kept = [(part.column, part.prefix) for part in new_key.parts]
            if columns != kept:
                assert columns[: len(kept)] == kept
                changed.add((before.name, key.name))
        assert [(key.name, key.columns, key.parent, key.on_delete) for key in converted.foreign_keys] == [
            (key.name, key.columns, key.parent, key.on_delete) for key in before.foreign_keys
        ]
    assert changed == EXPECTED_CHANGES[name]


@pytest.mark.parametrize("name", EXPECTED_ERRORS)
def test_alter_statements_restore_every_foreign_key(conversions: dict[str, Conversion], name: str) -> None:
    lines = alters(conversions[name]).splitlines()
    dropped = [line for line in lines if " DROP FOREIGN KEY " in line]
    added = [line for line in lines if " ADD CONSTRAINT " in line]
    keys = sum(len(table.foreign_keys) for table in conversions[name].schema.tables)
    assert len(dropped) == len(added) == keys
    engines = [at for at, line in enumerate(lines) if "ENGINE=NDB" in line]
    assert all(lines.index(line) < engines[0] for line in dropped)
    assert all(lines.index(line) > engines[-1] for line in added)
    assert len(engines) == len(conversions[name].schema.tables)
