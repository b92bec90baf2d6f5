"""``quorate ndb`` as a user runs it: outputs and exit codes."""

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
STUCK = "CREATE TABLE t (a text, FULLTEXT KEY f (a));\n"


def ndb(*arguments: object) -> Result:
    return CliRunner().invoke(quorate_command, ["ndb", *map(str, arguments)], standalone_mode=False)


@pytest.fixture
def write(tmp_path: Path) -> Write:
    def written(sql: str) -> Path:
        (tmp_path / "t.sql").write_bytes(sql.encode())
        return tmp_path / "t.sql"

    return written


def test_check_says_what_and_why_and_ends_with_what_differs(write: Write) -> None:
    file = write(FIXABLE)
    done = ndb("check", file)
    assert done.return_value == 1
    first, verdict, _, heading, *rest = done.stdout.splitlines()
    assert first == f"{file}:3: t.k: refuses key-blob (error 1073): column 'a' of this index is TEXT"
    assert (verdict, heading) == (f"{file}: 1 table: NDB refuses 1 thing", "Behaves differently on NDB:")
    assert rest[0].startswith("  savepoint (1178): ")
    clean = ndb("check", write(CLEAN))
    assert clean.return_value == 0
    assert clean.stdout.splitlines()[0] == f"{file}: 1 table: NDB takes them all"


def test_check_as_json(write: Write) -> None:
    done = ndb("check", write(FIXABLE), "--json")
    said = json.loads(done.stdout)
    assert (done.return_value, said["taken"], said["tables"]) == (1, False, 1)
    assert said["findings"] == [
        {
            "rule": "key-blob",
            "severity": "refuses",
            "error": "1073",
            "known": "measured",
            "table": "t",
            "column": "k",
            "line": 3,
            "reason": "column 'a' of this index is TEXT",
        }
    ]
    assert {"savepoint", "duplicate-key", "isolation"} <= {one["id"] for one in said["differences"]}


def test_convert_in_every_form(write: Write, tmp_path: Path) -> None:
    file = write(FIXABLE)
    whole = "CREATE TABLE `t` (\r\n  `a` text\r\n) ENGINE=NDB;\r\n-- é\r\n"
    assert ndb("convert", file).stdout_bytes.decode() == whole
    to_file = ndb("convert", file, "-o", tmp_path / "out.sql")
    assert (to_file.stdout, (tmp_path / "out.sql").read_bytes()) == ("", whole.encode())
    assert "+) ENGINE=NDB;" in ndb("convert", file, "--diff").stdout
    assert [change["what"] for change in json.loads(ndb("convert", file, "--json").stdout)["changes"]] == [
        "key-blob",
        "engine",
    ]
    assert "ALTER TABLE `t`\n  DROP INDEX `k`,\n  ENGINE=NDB;\n" in ndb("convert", file, "--alter").stdout


def test_convert_refuses_by_name_and_writes_nothing(write: Write, tmp_path: Path) -> None:
    file = write(STUCK)
    done = ndb("convert", file, "-o", tmp_path / "out.sql")
    assert isinstance(done.exception, Failed)
    assert str(done.exception) == f"{file}: not converted: 1 thing cannot be converted safely"
    assert done.stdout == ""
    assert done.stderr == (
        f"{file}:1: t.f: refuses fulltext (error 1214): MATCH … AGAINST has no index in NDB; not converted: without it,"
        " MATCH … AGAINST fails (1191)\n"
    )
    assert not (tmp_path / "out.sql").exists()


def test_bad_input(write: Write) -> None:
    for command in ("check", "convert"):
        for sql in ("CREATE TABLE t (a frob(3));", "SET a = 1;"):
            done = ndb(command, write(sql))
            assert type(done.exception) is Problem
            assert done.stdout == ""


def test_the_character_set_of_the_database_counts(write: Write) -> None:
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
def test_durable_writes_nothing_for_what_is_no_account(account: str) -> None:
    done = ndb("durable", "keystone", account)
    assert isinstance(done.exception, Problem)
    assert f"{account!r} is no account" in str(done.exception)
    assert done.stdout == ""
