"""Schemas for the tests of ``quorate ndb``, read from literal SQL."""

from __future__ import annotations

from pathlib import Path

from quorate.admin.workstation.ndb_schema.check import check
from quorate.admin.workstation.ndb_schema.convert import Conversion, convert
from quorate.admin.workstation.ndb_schema.reading import read_schema
from quorate.admin.workstation.ndb_schema.rules import Finding, Severity
from quorate.admin.workstation.ndb_schema.schema import Schema, Table
from quorate.admin.workstation.ndb_schema.source import read_source

SQL_FILES = Path(__file__).parent / "sql"


def schema(sql: str, charset: str = "utf8mb4") -> Schema:
    return read_schema(read_source(sql, "t.sql"), charset)


def table(sql: str, charset: str = "utf8mb4") -> Table:
    (only,) = schema(sql, charset).tables
    return only


def findings(sql: str, charset: str = "utf8mb4") -> tuple[Finding, ...]:
    return check(schema(sql, charset))


def rule_ids(sql: str) -> list[str]:
    return [finding.rule.id for finding in findings(sql)]


def error_ids(sql: str) -> list[str]:
    return [finding.rule.id for finding in findings(sql) if finding.rule.severity is Severity.ERROR]


def conversion(sql: str) -> Conversion:
    return convert(schema(sql))


def converted(sql: str) -> str:
    result = conversion(sql)
    assert result.refusals == ()
    return result.text


def refusal_reasons(sql: str) -> list[tuple[str, str]]:
    """Return the rule ID and reason for each error that cannot be fixed automatically."""
    result = conversion(sql)
    assert result.text == sql
    return [(refusal.finding.rule.id, refusal.reason) for refusal in result.refusals]
