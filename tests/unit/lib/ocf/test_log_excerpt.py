"""The line of a service's log that an exit reason quotes."""

from __future__ import annotations

import pytest

from quorate.lib.ocf.log_excerpt import first_error

MARIADB = """\
2026-12-26  1:35:56 0 [Note] WSREP: Server status change connected -> joiner
2026-12-26  1:35:56 0 [ERROR] mariadbd: unknown variable 'bogus=1'
2026-12-26  1:35:56 0 [ERROR] Aborting
2026-12-26  1:35:56 1 [ERROR] WSREP: Exception: State wait was interrupted"""
RABBITMQ = """\
\x1b[38;5;160m2026-12-26 01:44:48.879127+00:00 [error] <0.130.0> \x1b[0m
2026-12-26 01:44:48.879127+00:00 [error] <0.130.0> BOOT FAILED
2026-12-26 01:44:48.879127+00:00 [error] <0.130.0> ===========
2026-12-26 01:44:48.879127+00:00 [error] <0.130.0> Error parsing configuration:
2026-12-26 01:44:48.879127+00:00 [error] <0.130.0>   - unknown variable: listener.tcp"""
OSLO = """\
2026-12-26 01:45:33.729 4097 WARNING oslo_config.cfg [-] Deprecated: Option "api_servers"
2026-12-26 01:45:33.831 4102 CRITICAL nova [None req-1 - - - - - -] Unhandled error: cfg.ConfigFileValueError: workers
2026-12-26 01:45:33.831 4102 ERROR nova Traceback (most recent call last):"""
UWSGI = """\
Traceback (most recent call last):
  File "/usr/bin/keystone-wsgi-public", line 6, in <module>
ModuleNotFoundError: No module named 'keystone'
*** no app loaded. GAME OVER ***"""
APACHE = """\
[Sat Dec 26 05:35:40.1 2026] [wsgi:error] [pid 7:tid 8] /usr/lib/python3/dist-packages/a.py:6: FutureWarning: old
[Sat Dec 26 05:35:41.1 2026] [wsgi:error] [pid 7:tid 8] [remote 10.0.0.1:4000] ImportError: no settings"""


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        (MARIADB, "unknown variable 'bogus=1'"),
        (RABBITMQ, "Error parsing configuration: - unknown variable: listener.tcp"),
        (OSLO, "ConfigFileValueError: workers"),
        (UWSGI, "ModuleNotFoundError: No module named 'keystone'"),
        (APACHE, "ImportError: no settings"),
        ("1 WARNING oslo_db.engines [-] SQL connection failed.: db.DBConnectionError: 2003", "DBConnectionError: 2003"),
        ("[Note] log_error is set\n[Warning] no error here", ""),
    ],
    ids=["mariadb", "rabbitmq", "oslo", "uwsgi", "apache", "retry", "none"],
)
def test_cause_is_preferred_to_headings_and_consequences(log: str, expected: str) -> None:
    assert first_error(log.splitlines()) == expected


def test_crashed_erlang_server_is_quoted_by_its_reason() -> None:
    report = ["** Generic server writer terminating", "** Last message in was x", "** Reason for termination =="]
    lines = [f"[error] <0.1.0> {line}" for line in (*report, "** {error,invalid_segment_format}")]
    assert first_error(lines) == "{error,invalid_segment_format}"


def test_rest_of_an_earlier_erlang_report_is_skipped() -> None:
    report = ["    status: running", "  neighbours:", "", "  crasher:", "    exception exit: bad_segment"]
    assert first_error([f"[error] <0.1.0> {line}" for line in report]) == "exception exit: bad_segment"
