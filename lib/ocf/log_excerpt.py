"""Find the line of a service's log that explains why it did not start."""

from __future__ import annotations

import re

# The severity markers of MariaDB and MySQL, RabbitMQ, Apache, oslo.log and NDB, with the fields that follow them.
_ERROR_PREFIX = re.compile(
    r"\[ERROR\](?: \[MY-\d+\] \[\w+\])?(?: \S*(?:mariadbd|mysqld):)?"
    r"|\[(?:error|critical)\] <[\d.]+>"
    r"|\[\w*:(?:emerg|alert|crit|error)\] \[pid [^\]]*\]"
    r"|\b(?:CRITICAL|ERROR) [\w.]+ \[[^\]]*\]"
    r"|\b(?:ERROR|ALERT) +--"
)
# Errors without a marker: the end of a Python traceback, Apache's configuration errors and uWSGI's socket errors.
_BARE_ERROR = re.compile(r"(?:[\w.]+(?:Error|Exception): |AH00526: |\S+: Syntax error |bind\(\): )")
# Log lines that are only headings, or consequences of an earlier error, and so do not name the cause.
_UNINFORMATIVE = re.compile(
    r"(?:\W*|BOOT FAILED|Aborting|crasher:|neighbours:|supervisor: .*|initial call: .*|(?:pid|registered_name): .*"
    r"|Exception during startup:|errorContext: .*|Mnesia.*core dumped to file.*)"
)
# The report of a crashed Erlang server prints its last message and its state before the reason.
_ERLANG_SERVER = re.compile(r"\*\* (?:Generic server|State machine) .* terminating")
# The detail lines of an Erlang crash report. They come first if the excerpt begins in the middle of a report.
_ERLANG_DETAIL = re.compile(r"\[error\] <[\d.]+> (?: {3,}(?! |exception )|\*\* (?:Last|When) )")
_ERLANG_REASON = "** Reason for termination"
# Pacemaker keeps 128 characters of an exit reason. So oslo.log's heading and the module of an exception are removed.
_PYTHON_PREFIX = re.compile(r"^(?:Unhandled error: )?(?:(?:[a-z_]\w*\.)+(?=[A-Z]\w*: ))?")
# oslo.db logs a failed database connection only as a warning while it retries.
_RETRIED_ERROR = re.compile(r"\bWARNING [\w.]+ \[[^\]]*\] .*?\b(\w+Error: .*)")
_REMOTE = re.compile(r"^\[(?:remote|client) [^\]]*\] *")
_COLOUR = re.compile(r"\x1b\[[\d;]*m")
# The lines that oslo.log writes while an API handles a client's request. A request id alone is not enough, because
# oslo.db also logs one while the application loads.
_REQUEST = re.compile(r"\b(?:ERROR|WARNING|INFO) (?:keystonemiddleware\.|(?!oslo_db\.)[\w.]+ \[[^\]]*\breq-)")


def is_about_a_request(line: str) -> bool:
    """Return whether an API has logged *line* for a client's request, so that it cannot explain a failed start."""
    return bool(_REQUEST.search(line))


def first_error(lines: list[str]) -> str:
    """Return the first error in *lines* without its timestamp and severity, or "" if there is none.

    Later errors are usually consequences. A message that ends with a colon is continued with the next line.
    """
    lines = [_COLOUR.sub("", line).strip() for line in lines]
    for line, following in zip(lines, [*lines[1:], ""], strict=False):
        message = _PYTHON_PREFIX.sub("", _message(line))
        if _ERLANG_SERVER.fullmatch(message):
            report = " ".join(map(_message, lines[lines.index(line) :]))
            return report.partition(_ERLANG_REASON)[2].lstrip(" =*")[:200] or message
        if not _UNINFORMATIVE.fullmatch(message) and not _ERLANG_DETAIL.search(line):
            return f"{message} {_message(following) or following}".strip() if message.endswith(":") else message
    return next((match[1] for line in lines if (match := _RETRIED_ERROR.search(line))), "")


def _message(line: str) -> str:
    if match := _ERROR_PREFIX.search(line):
        line = line[match.end() :].strip()
        # mod_wsgi logs everything that the application prints as an error, including Python's warnings.
        if not match[0].startswith("[wsgi:error]"):
            return line
        line = _REMOTE.sub("", line)
    return line if _BARE_ERROR.match(line) else ""
