"""How each file format takes a value, so that the program that reads the file gets exactly that text.

Each function takes one line of printable ASCII, and returns what to write. It quotes only where it must, because a
changed file restarts a service. It raises :class:`Unquotable` if the format has no way to write the text.
"""

from __future__ import annotations

import re
import shlex
import string

from quorate.lib.errors import Problem

_OPTION_FILE_LIMIT = 3500
"""The maximum length of a value in an option file.

MariaDB reads 4096 bytes at a time, and takes the rest of a longer line for another option.
"""
_COROSYNC_LIMIT = 400
"""The maximum length of a value in corosync.conf. Corosync refuses a line of 512 bytes."""
_HAPROXY_ARGUMENT = re.compile(r"""(?P<quoted>"[^"]*"|'[^']*')(?!\S)|\S+""")
_OSLO_REFERENCE = re.compile(r"\$\$|\$([a-z_][\w.]*)", re.IGNORECASE)
_COMMON_OSLO_REFERENCES = ("my_ip", "host", "state_path", "instances_path", "pybasedir", "bindir")
"""The options to which the projects' installation guides and sample files refer."""


class Unquotable(Problem):
    """A format cannot hold a text. The message continues the name of the text's place, and never shows the text."""


def shell(text: str) -> str:
    """Return one word for sh."""
    return shlex.quote(text)


def plain_word(text: str) -> str:
    """Return *text* unquoted, for a program that ignores quotes, or for programs with different quoting rules.

    Debian's init scripts split and glob ``$DAEMON_ARGS`` after the shell has removed the quotes. uWSGI splits
    ``$PYARGV`` again, and expands ``$(...)``, ``@(...)`` and ``%`` in it. HAProxy expands ``$`` in an address even
    within single quotes, and splits it at commas. ``User=`` in a systemd unit takes no quotes.
    """
    return _only(text, "_-./+@", "the programs that read it would split or expand")


def memcached_value(text: str) -> str:
    """Return a value for memcached.conf. Debian's wrapper cuts each line at ``#``, and gives the rest to a shell."""
    return _only(text, "_-./+@,:=%[]", "Debian's start script would give to a shell")


def option_value(text: str) -> str:
    """Return a value for an option file of MariaDB or MySQL."""
    quoted = option_string(text)
    return quoted if text != text.strip() or set(text) & set("#\\\"'") else text


def option_string(text: str) -> str:
    """Like :func:`option_value`, but always with quotes."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    if len(escaped) > _OPTION_FILE_LIMIT:
        raise Unquotable(f"is too long for a line of MariaDB's option file; use at most {_OPTION_FILE_LIMIT} bytes")
    return f'"{escaped}"'


def haproxy_word(text: str) -> str:
    """Return one argument for haproxy.cfg, whose single quotes work like a shell's."""
    return shlex.quote(text)


def haproxy_words(text: str) -> str:
    """Return each word of *text*, or each group of words between a pair of quotes, as one argument for haproxy.cfg."""
    return _HAPROXY_ARGUMENT.sub(_haproxy_argument, text)


def _haproxy_argument(match: re.Match[str]) -> str:
    if match["quoted"] is not None:
        return haproxy_word(match["quoted"][1:-1])
    return haproxy_word(match[0]) if set(match[0]) & set("#\\\"'$") else match[0]


def oslo_value(text: str) -> str:
    """Return a value for a file of oslo.config, which removes spaces and one pair of quotes at the ends.

    *text* is the result of :func:`oslo_literal` or :func:`oslo_expression`, unless it has no ``$``.
    """
    is_quoted = text.startswith(("'", '"')) and text[0] == text[-1]
    return f'"{text}"' if is_quoted or text != text.strip() else text


def oslo_literal(text: str) -> str:
    """Return *text* so that oslo.config substitutes nothing in it."""
    if "\\$" in text:
        raise Unquotable("contains a backslash before '$', which oslo.config would remove")
    return text.replace("$", "$$")


def oslo_expression(text: str) -> str:
    """Return an operator's value, in which ``${name}`` refers to another option, and ``$$`` is a dollar sign.

    Without the braces, only the usual references can be told from a dollar sign that is meant as text.
    """
    names = filter(None, _OSLO_REFERENCE.findall(text))
    if "\\$" in text or any(name not in _COMMON_OSLO_REFERENCES for name in names):
        raise Unquotable(
            "contains '$', which oslo.config would replace; write $$ for the sign, or ${NAME} for an option"
        )
    return text


def rabbitmq_value(text: str) -> str:
    """Return a value for rabbitmq.conf. RabbitMQ 3.10 has no quotes, and later versions remove single ones."""
    _refuse(text, ("#", "$("), "rabbitmq.conf")
    if text.startswith("'"):
        raise Unquotable("begins with a quote, which only some versions of RabbitMQ remove; write the value without it")
    return _without_outer_spaces(text, "rabbitmq.conf")


def corosync_value(text: str) -> str:
    """Return a value for corosync.conf, where a brace anywhere in a line opens or closes a section."""
    _refuse(text, ("{", "}"), "corosync.conf")
    if len(text) > _COROSYNC_LIMIT:
        raise Unquotable(f"is too long for a line of corosync.conf; use at most {_COROSYNC_LIMIT} bytes")
    return _without_outer_spaces(text, "corosync.conf")


def logrotate_path(text: str) -> str:
    """Return the name of one file for a rule of logrotate, which takes it for a pattern even within quotes."""
    _refuse(text, tuple('"\\*?[]{}#'), "a rule of logrotate")
    return f'"{text}"'


def _only(text: str, punctuation: str, harm: str) -> str:
    for character in text:
        if character not in string.ascii_letters + string.digits + punctuation:
            raise Unquotable(f"contains {character!r}, which {harm}; use only letters, digits and {punctuation}")
    return text


def _refuse(text: str, parts: tuple[str, ...], file: str) -> None:
    for part in parts:
        if part in text:
            raise Unquotable(f"contains {part!r}, which cannot be written in {file}; remove it")


def _without_outer_spaces(text: str, file: str) -> str:
    if text != text.strip():
        raise Unquotable(f"begins or ends with a space, which cannot be written in {file}; remove it")
    return text


FILTERS = (
    shell,
    plain_word,
    memcached_value,
    option_value,
    option_string,
    haproxy_word,
    haproxy_words,
    oslo_value,
    rabbitmq_value,
    corosync_value,
    logrotate_path,
)
"""The functions that templates can use as filters, under the same names."""
