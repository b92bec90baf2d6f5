"""Tests for the output and exit codes of ``quorate ndb``."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.cli.main import quorate_command
from quorate.lib.errors import Failed, Inconclusive, Problem
from tests.support.schemas import SQL_FILES, contents, server

Write = Callable[[str], Path]
CLEAN = "CREATE TABLE t (\n  a int NOT NULL,\n  PRIMARY KEY (a)\n) ENGINE=NDB;\n"
FIXABLE = "CREATE TABLE `t` (\r\n  `a` text,\r\n  KEY `k` (`a`(9))\r\n) ENGINE=InnoDB;\r\n-- é\r\n"
UNFIXABLE = "CREATE TABLE t (a text, FULLTEXT KEY f (a));\n"


def ndb(*arguments: object) -> Result:
    return CliRunner().invoke(quorate_command, ["ndb", *map(str, arguments)], standalone_mode=False)


@pytest.fixture(autouse=True)
def _shared_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.cli.ndb.temporary_server", lambda *_: nullcontext(server()))


@pytest.fixture
def write(tmp_path: Path) -> Write:
    def write_file(sql: str) -> Path:
        (tmp_path / "t.sql").write_bytes(sql.encode())
        return tmp_path / "t.sql"

    return write_file


def test_check_prints_findings_summary_and_differences(write: Write) -> None:
    file = write(FIXABLE)
    result = ndb("check", file, "--differences")
    assert result.return_value == 1
    first, verdict, _, heading, *rest = result.stdout.splitlines()
    assert first == f"{file}: t.k: error: column 'a' of this index is TEXT [key-blob, MySQL error 1073]"
    assert verdict == f"{file}: 1 table: 1 error"
    assert heading == "Runtime differences from InnoDB:"
    assert rest[0].startswith("  savepoint (1178): ")
    clean = ndb("check", write(CLEAN))
    assert clean.return_value == 0
    assert clean.stdout == f"{file}: 1 table: compatible with NDB\n"


def test_check_as_json(write: Write) -> None:
    result = ndb("check", write(FIXABLE), "--json", "--differences")
    data = json.loads(result.stdout)
    assert result.return_value == 1
    assert data["compatible"] is False
    assert data["tables"] == 1
    assert data["findings"] == [
        {
            "rule": "key-blob",
            "severity": "error",
            "error": "1073",
            "evidence": "measured",
            "table": "t",
            "column": "k",
            "line": None,
            "reason": "column 'a' of this index is TEXT",
        }
    ]
    assert {"savepoint", "duplicate-key", "isolation"} <= {entry["id"] for entry in data["differences"]}


def test_convert_output_formats(write: Write, tmp_path: Path) -> None:
    file = write(FIXABLE)
    expected = ndb("convert", file).stdout
    assert "CREATE TABLE `t` (\n  `a` text NULL\n) ENGINE=NDB " in expected
    to_file = ndb("convert", file, "-o", tmp_path / "out.sql")
    assert to_file.stdout == ""
    assert (tmp_path / "out.sql").read_bytes() == expected.encode()
    assert "+) ENGINE=NDB " in ndb("convert", file, "--diff").stdout
    assert [change["kind"] for change in json.loads(ndb("convert", file, "--json").stdout)["changes"]] == [
        "key-blob",
        "engine",
    ]
    assert "ALTER TABLE `t`\n  DROP INDEX `k`,\n  ENGINE=NDB;\n" in ndb("convert", file, "--alter").stdout


def test_convert_reports_refusals_and_writes_nothing(write: Write, tmp_path: Path) -> None:
    file = write(UNFIXABLE)
    result = ndb("convert", file, "-o", tmp_path / "out.sql")
    assert isinstance(result.exception, Failed)
    assert str(result.exception) == f"{file}: not converted: 1 error"
    assert result.stdout == ""
    assert result.stderr == (
        f"{file}: t.f: error: NDB does not support FULLTEXT indexes [fulltext, MySQL error 1214]; not converted: "
        "without the index, MATCH ... AGAINST fails with error 1191\n"
    )
    assert not (tmp_path / "out.sql").exists()


def test_bad_input(write: Write) -> None:
    for command in ("check", "convert"):
        for sql in ("CREATE TABLE t (a frob(3));", "SET a = 1;"):
            result = ndb(command, write(sql))
            assert type(result.exception) is Problem
            assert result.stdout == ""


def test_charset_option_affects_key_size(write: Write) -> None:
    file = write("CREATE TABLE t (a varchar(1000), KEY k (a)) ENGINE=NDB;")
    assert ndb("check", file).return_value == 1
    assert ndb("check", file, "--charset", "utf8mb3").return_value == 0
    assert "KEY `k` (`a`)" in ndb("convert", file, "--charset", "utf8mb3").stdout


@pytest.mark.slow
def test_unquoted_tables_named_like_keywords_are_checked() -> None:
    file = SQL_FILES / "table-named-user.sql"
    result = ndb("check", file, "--json")
    data = json.loads(result.stdout)
    assert result.return_value == 1
    assert data["tables"] == 5
    assert [(finding["table"], finding["rule"]) for finding in data["findings"]] == [("user", "fulltext")]
    assert isinstance(ndb("convert", file).exception, Failed)


def test_each_narrowed_column_is_reported(tmp_path: Path) -> None:
    file = SQL_FILES / "narrowing.sql"
    result = ndb("convert", file, "-o", tmp_path / "out.sql")
    assert result.exception is None
    for line, column in zip(result.stderr.splitlines(), "abcd", strict=True):
        assert line.startswith(f"{file}: child.{column}: warning: narrowed from TEXT (65535 bytes) to VARCHAR(1745)")
    assert [each["column"] for each in json.loads(ndb("convert", file, "--json").stdout)["warnings"]] == list("abcd")


@pytest.mark.slow
def test_trigger_is_passed_over_with_a_warning() -> None:
    file = SQL_FILES / "trigger.sql"
    result = ndb("check", file)
    assert result.return_value == 0
    assert result.stdout.startswith(f"{file}: warning: ")
    assert "TRIGGER t_new BEFORE INSERT" in ndb("convert", file).stdout


def test_statement_that_was_not_checked_makes_the_verdict_unknown(write: Write) -> None:
    file = write(f"{CLEAN}SOURCE other.sql;")
    result = ndb("check", file)
    assert result.return_value == 4
    assert result.stdout.startswith(f"{file}:5: unknown: ")
    assert result.stdout.endswith(": 1 table: 1 statement not checked\n")
    assert json.loads(ndb("check", file, "--json").stdout)["compatible"] is None
    refused = ndb("convert", file)
    assert type(refused.exception) is Inconclusive
    assert refused.stdout == ""
    assert ndb("check", write(f"{UNFIXABLE}CALL p();")).return_value == 1


def test_binary_data_in_a_compressed_dump_is_preserved(tmp_path: Path) -> None:
    dump = b"CREATE TABLE t (a blob) ENGINE=NDB; INSERT INTO t VALUES ('\xff\xfe;\\0');"
    file = tmp_path / "t.sql.gz"
    file.write_bytes(gzip.compress(dump))
    ndb("convert", file, "-o", tmp_path / "out.sql")
    assert ndb("convert", file).stdout_bytes == (tmp_path / "out.sql").read_bytes()
    assert contents((tmp_path / "out.sql").read_text()) == contents(dump.decode(errors="surrogateescape"))


def test_durable_lets_the_named_accounts_call_the_procedure() -> None:
    assert ndb("durable", "keystone", "nova@10.0.0.%").stdout.splitlines()[-2:] == [
        "GRANT EXECUTE ON quorate.* TO 'keystone'@'%';",
        "GRANT EXECUTE ON quorate.* TO 'nova'@'10.0.0.%';",
    ]


@pytest.mark.parametrize("account", ["", "@host", "nova@", "'nova'@'%'", "nova\\", "no\nva"])
def test_durable_rejects_invalid_accounts(account: str) -> None:
    result = ndb("durable", "keystone", account)
    assert isinstance(result.exception, Problem)
    assert f"invalid account {account!r}" in str(result.exception)
    assert result.stdout == ""


def test_endless_file_is_not_read_to_its_end() -> None:
    assert "--max-size" in str(ndb("check", "/dev/zero", "--max-size", 8).exception)
