"""Tests for the output and exit codes of ``quorate ndb``."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.cli.main import quorate_command
from quorate.lib.errors import Failed, Problem

Write = Callable[[str], Path]
CLEAN = "CREATE TABLE t (\n  a int NOT NULL,\n  PRIMARY KEY (a)\n) ENGINE=NDB;\n"
FIXABLE = "CREATE TABLE `t` (\r\n  `a` text,\r\n  KEY `k` (`a`(9))\r\n) ENGINE=InnoDB;\r\n-- é\r\n"
UNFIXABLE = "CREATE TABLE t (a text, FULLTEXT KEY f (a));\n"


def ndb(*arguments: object) -> Result:
    return CliRunner().invoke(quorate_command, ["ndb", *map(str, arguments)], standalone_mode=False)


@pytest.fixture
def write(tmp_path: Path) -> Write:
    def write_file(sql: str) -> Path:
        (tmp_path / "t.sql").write_bytes(sql.encode())
        return tmp_path / "t.sql"

    return write_file


def test_check_prints_findings_summary_and_differences(write: Write) -> None:
    file = write(FIXABLE)
    result = ndb("check", file)
    assert result.return_value == 1
    first, verdict, _, heading, *rest = result.stdout.splitlines()
    assert first == f"{file}:3: t.k: error: column 'a' of this index is TEXT [key-blob, MySQL error 1073]"
    assert (verdict, heading) == (f"{file}: 1 table: 1 error", "Runtime differences from InnoDB:")
    assert rest[0].startswith("  savepoint (1178): ")
    clean = ndb("check", write(CLEAN))
    assert clean.return_value == 0
    assert clean.stdout.splitlines()[0] == f"{file}: 1 table: compatible with NDB"


def test_check_as_json(write: Write) -> None:
    result = ndb("check", write(FIXABLE), "--json")
    data = json.loads(result.stdout)
    assert (result.return_value, data["compatible"], data["tables"]) == (1, False, 1)
    assert data["findings"] == [
        {
            "rule": "key-blob",
            "severity": "error",
            "error": "1073",
            "evidence": "measured",
            "table": "t",
            "column": "k",
            "line": 3,
            "reason": "column 'a' of this index is TEXT",
        }
    ]
    assert {"savepoint", "duplicate-key", "isolation"} <= {entry["id"] for entry in data["differences"]}


def test_convert_output_formats(write: Write, tmp_path: Path) -> None:
    file = write(FIXABLE)
    expected = "CREATE TABLE `t` (\r\n  `a` text\r\n) ENGINE=NDB;\r\n-- é\r\n"
    assert ndb("convert", file).stdout_bytes.decode() == expected
    to_file = ndb("convert", file, "-o", tmp_path / "out.sql")
    assert (to_file.stdout, (tmp_path / "out.sql").read_bytes()) == ("", expected.encode())
    assert "+) ENGINE=NDB;" in ndb("convert", file, "--diff").stdout
    assert [change["kind"] for change in json.loads(ndb("convert", file, "--json").stdout)["changes"]] == [
        "key-blob",
        "engine",
    ]
    assert "ALTER TABLE `t`\n  DROP INDEX `k`,\n  ENGINE=NDB;\n" in ndb("convert", file, "--alter").stdout


def test_convert_reports_refusals_and_writes_nothing(write: Write, tmp_path: Path) -> None:
    file = write(UNFIXABLE)
    result = ndb("convert", file, "-o", tmp_path / "out.sql")
    assert isinstance(result.exception, Failed)
    assert str(result.exception) == f"{file}: not converted: 1 error must be fixed manually"
    assert result.stdout == ""
    assert result.stderr == (
        f"{file}:1: t.f: error: NDB does not support FULLTEXT indexes [fulltext, MySQL error 1214]; not converted: "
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
    assert ndb("convert", file, "--charset", "utf8mb3").stdout_bytes.decode() == file.read_text()


def test_the_other_commands_do_not_load_the_parser() -> None:
    code = "import sys, quorate.cli.main; sys.exit('sqlglot' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False, timeout=120).returncode == 0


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
