"""Detection and redaction of secrets, shared by the agents, the CIB tools and the lab.

A secret is recognised by the name it is assigned to or by the syntax around it. Where its end is ambiguous, too much
is redacted rather than too little. This module imports ``re``, so agents import it only when they have a message.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

REDACTED = "[redacted]"

# _SECRET_NAME and _SETTING_ABOUT_SECRET are matched against an option's name in lower case, with '_' between its words.
_SECRET_NAME = re.compile(
    r"(?:password|passwd|passphrase|secret|token|cookie|(?:^|_)(?:pass|credentials?|community))\d*(?:_|$)"
    r"|(?:(?:api|private|secret|access|auth|shared|account|encrypt|encryption|file|heartbeat)_?key|hmac_keys?"
    r"|sessionid|authorization"
    r"|(?:db|root|admin|user|require|store|key|ssh|bind|auth)(?:pass|pw)|masterauth|sst_auth|pwd|(?:^|_)(?:pw|psk|kg|kek))$"
)
_SETTING_ABOUT_SECRET = re.compile(
    r"(?:^|_)(?:script|file|path|dir|repository|timeout|time|ttl|lifetime|expiration|policy|length|size|history"
    r"|interval|errors|validation|plugin|provider|type|method|name|prompt|stdin|required"
    r"|rounds|algorithm|days|age|count|attempts|regex|description|roles|driver|limit)$"
    r"|^(?:skip|no|ask|validate)_|password_check"
)
# Values that are never secrets. 'lrm://' is what cibsecret(8) leaves in the CIB.
_PLACEHOLDERS = frozenset(("", "on", "off", "yes", "no", "true", "false", "none", "lrm://", "..."))
_LONGEST_HARMLESS_VALUE = 100

# The alternatives must not overlap, or backtracking takes exponential time.
_QUOTED = r"""(?:'(?:\\.|\\$|[^'\\])*(?:'|$)|"(?:\\.|\\$|[^"\\])*(?:"|$))"""
_WORD = rf"(?:[bu]?{_QUOTED}(?=[,;)\]}}>]|/>)|(?:[bu]?{_QUOTED})+\S*|(?::{_QUOTED}|\\.|\S)+)"
_VALUE = re.compile(_WORD)
_CLOSING_PUNCTUATION = re.compile(r"""(?<=.)(?:["']/?>|["'][,)\]}]{0,4}|[;,])$""")
_NAME = r"(?P<name>[A-Za-z_][\w.-]*)"
# Each pattern ends where the value begins.
_ASSIGNMENTS = tuple(
    re.compile(pattern)
    for pattern in (
        rf"(?<![\w.-])-*{_NAME}(?:=|(?P<rest_of_line>\s+=\s*))",  # --name=value, name = value
        rf"(?<![\w.-]){_NAME}=[ \t]+(?![- \t]|[\w.-]+=[^=\s])",  # name= value, unless the next setting follows
        r"(?<![\w./:@-])(?<!using )(?P<name>(?i:[\w-]{0,64}pass(?:word|wd|phrase))):(?![\s:])",  # password:value
        # keepalived, Redis
        r"(?<![\w./-])(?P<name>auth_pass|requirepass|masterauth)\s+(?!\s|=|(?:is|to|must|in|for) )",
        rf"""(?<![\w.-])--?{_NAME}(?:\s+|["'],\s*)(?!["']?--|\s)""",  # --name value, also in a list
        rf"""["']{_NAME}["']\s*(?::|=>)\s*""",  # JSON, Python
        r"(?<![\w./:-])(?<!using )(?P<name>[A-Za-z][\w-]*): +(?:(?:Basic|Bearer) )?",  # HTTP header, YAML
        rf"\{{{_NAME},\s*(?:<<)?",  # Erlang
        rf'name="{_NAME}"(?: id="[^"]*")? value=',  # a fragment of XML
        # Pacemaker logs the following without quotes, so a blank does not end the value.
        rf" doing \w+ {_NAME}(?P<rest_of_line>=)",  # Transition 7 aborted by ID doing modify name=value
        rf"\bname={_NAME},? (?P<rest_of_line>value=)",
        rf"\b(?:param|secret) \S+ set {_NAME}(?P<rest_of_line> )",  # crmsh
        rf"\bcibsecret set \S+ {_NAME}(?P<rest_of_line> )",
    )
)
# Group 1 of each pattern is the secret.
_SYNTAXES = tuple(
    (label, re.compile(pattern))
    for label, pattern in (
        # A URL's password may contain anything, so it extends to the last '@'. After host:port, a blank ends the URL.
        ("user:password@", r"""://(?!\[)[^/\s:]*:((?!\d+[/\s,;:?'")]).{1,1024}|\S{1,1024})@"""),
        ("user:password@", r"(?<=\w):(\S{1,256})@(?:tcp[46]?|unix)\("),  # Go's MySQL driver
        ("IDENTIFIED BY", rf"(?i:IDENTIFIED (?:(?:WITH|VIA) \S+ )?(?:BY|AS|USING) (?:PASSWORD )?)({_QUOTED}+)"),
        ("PASSWORD()", rf"(?i:PASSWORD ?\(|SET PASSWORD FOR \S+ ?= ?)({_QUOTED}+)"),
        ("Cookie", r"\bCookie: (.+)"),
        # oslo.config quotes a malformed line, which may be a password without its option's name.
        ("ParseError", rf"ParseError: .{{0,300}}?\d, .{{0,60}}?: ({_QUOTED})"),
        # MariaDB quotes the value of a misspelled option, whose name therefore does not reveal a secret.
        ("unknown variable", r"unknown variable '[^=\s]*=(.+)'"),
        ("malformed URL", rf"URL from string ({_QUOTED})"),  # SQLAlchemy
        ("Fernet token", r"(gAAAAA[\w-]{40,}={0,2})"),
        # MySQL's -pPASSWORD, unless it looks like a port, a path or a common option of another program.
        (
            "-p",
            r"""(?<![^\s'"=])-p(?!/|(?:[\d.:]+(?:/tcp|/udp)?|[azv]|id|idfile|ort|ath|rint0?|rune|erm|refix|rofile"""
            rf"""|roto\w*|lugins?|assword)(?:[\s=]|$)|['"](?:[,\s]|$))({_WORD})""",
        ),
        ("-p", rf"(?:\b(?:mysql|maria)[\w-]* |(?<!\S)-u)(?:.{{0,200}}? )?-p(?=[\d/])({_WORD})"),
        ("-p", rf"\b(?:sshpass|rabbitmqadmin|fence_\w+) (?:.{{0,200}}? )??-p +({_WORD})"),
        ("-P", rf"\bipmitool (?:.{{0,200}}? )??-P *({_WORD})"),
        ("-a", rf"\bredis-cli (?:.{{0,200}}? )??-a +({_WORD})"),
        ("--user", rf"\bcurl (?:.{{0,200}}? )??(?:-u|--user)[ =]*({_WORD})"),
        ("rabbitmqctl", rf"\b(?:add_user|change_password|authenticate_user) \S+ ({_WORD})"),
    )
)
# A CIB diff identifies a changed nvpair only by its id, which need not resemble its name. So every such value counts as
# a secret, except node state and the settings with which operators stop and start things.
_CHANGED_VALUE = re.compile(r"(?<!\[)@value=(.+)")
_HARMLESS_CHANGE = re.compile(
    r"\+ +/cib/status/\S+ +@value="
    r"|-(?:maintenance-mode|maintenance|standby|is-managed|target-role)'\]: +@value=[A-Za-z]+$"
)
# Pacemaker does not escape the line breaks in such a value. It ends where the next log entry begins.
_REST_OF_VALUE = re.compile(
    r"((?:@value=| doing \w+ [\w.-]+=)\[redacted\])(?:\n+(?![A-Z][a-z]{2} +\d+ \d\d:|\d{4}-\d\d-\d\d|\(\w+\) ).+)+"
)
# The closing quote is missing if the log has truncated the line.
_XML_ATTRIBUTE = re.compile(r"""\s+([\w-]+)=("[^"]*"?|'[^']*'?)""")
_XML_PAIR = re.compile(rf"<(nvpair|change-attr)(?:{_XML_ATTRIBUTE.pattern})+")
# Pacemaker's command-line tools log their arguments, which may include a secret, and sudo does too.
_CIB_TOOL = re.compile(r"\bcrm_(?:resource|attribute) ")
_NAME_OPTION = re.compile(rf" (?:-[pn] ?|--(?:set-parameter|name)[ =]){_NAME}")
_VALUE_OPTION = re.compile(r" (?:-v ?|--(?:parameter-value|update)[ =])(.+)")
# A line without any of these words contains no secret. Skipping it keeps large logs fast.
_HINT = re.compile(
    r"pass|secret|token|cookie|credential|community|key(?!stone)|sessionid|auth|pw|psk|kg|kek|://|identified|gaaaaa"
    r"|-p|redis-cli|curl|_user|@tcp|@unix|parseerror|unknown variable|url from|value="
)


def is_secret(name: str, value: str) -> bool:
    """Return whether *value* is a secret because it is assigned to *name*.

    Names that locate or configure a secret, such as ``passwd_script`` or ``token_timeout``, do not count.
    """
    name = re.sub(r"[-.]+|(?<=[a-z])(?=[A-Z])", "_", name).lower().strip("_")
    if value.lower() in _PLACEHOLDERS or _SETTING_ABOUT_SECRET.search(name):
        return False
    if name.endswith("auth") and ":" in value:
        # 'wsrep_sst_auth=mysql:' selects socket authentication and has no password.
        return bool(value.partition(":")[2])
    if name == "token" and value.isdecimal() and len(value) < 6:
        return False  # A number assigned to 'token' is Corosync's token timeout.
    return _SECRET_NAME.search(name) is not None


def find_secrets(text: str) -> list[tuple[str, str]]:
    """Return ``(label, secret)`` for each secret in *text*. The label names its option or syntax."""
    return [(label, line[start:end]) for line in text.split("\n") for start, end, label in sorted({*_spans(line)})]


def redact(text: str, known: Iterable[str] = ()) -> str:
    """Replace each recognised secret in *text*, and each of the *known* secrets, with :data:`REDACTED`."""
    text = "\n".join(map(_redact_line, text.split("\n")))
    return redact_known(_REST_OF_VALUE.sub(r"\1", text), known)


def redact_known(text: str, known: Iterable[str]) -> str:
    """Replace each of the *known* secrets where it is not part of a longer word.

    A URL parser splits a password at an unescaped '@' and quotes the rest as host, port or database in its errors, so
    those parts are replaced too.
    """
    secrets = set(known)
    secrets |= {part for secret in secrets if "@" in secret for part in re.split(r"[@:/?,]", secret)[1:]}
    present = sorted((secret for secret in secrets if secret and secret in text), key=len, reverse=True)
    if not present:
        return text
    return re.sub(rf"(?<![^\W_])(?:{'|'.join(map(re.escape, present))})(?![^\W_])", REDACTED, text)


def _redact_line(line: str) -> str:
    parts = []
    position = 0
    for start, end, _ in sorted(_spans(line)):
        if start >= position:
            parts += [line[position:start], REDACTED]
        position = max(position, end)
    return "".join(parts) + line[position:]


def _spans(line: str) -> Iterator[tuple[int, int, str]]:
    """Yield start, end and label of each secret in *line*. Spans may overlap."""
    if not _HINT.search(line.lower()):
        return
    yield from _cib_spans(line)
    for label, pattern in _SYNTAXES:
        for match in pattern.finditer(line):
            yield *_unquote(line, *match.span(1)), label
    for pattern in _ASSIGNMENTS:
        covered = 0
        for match in pattern.finditer(line):
            # Scan only values that could be secret, and long ones only once: a hostile line must not stall an agent.
            if match.end() >= covered and _HINT.search(match["name"].lower()) and is_secret(match["name"], "user:x"):
                start, end = _value_span(line, match)
                if end - start > _LONGEST_HARMLESS_VALUE or is_secret(match["name"], line[start:end]):
                    covered = end
                    yield start, end, match["name"]


def _cib_spans(line: str) -> Iterator[tuple[int, int, str]]:
    """Like :func:`_spans`, for a CIB or a logged change of it, in which a name may be absent or follow its value."""
    if (change := _CHANGED_VALUE.search(line)) and not _HARMLESS_CHANGE.search(line):
        yield *change.span(1), "@value"
    for pair in _XML_PAIR.finditer(line):
        spans = {match[1]: _unquote(line, *match.span(2)) for match in _XML_ATTRIBUTE.finditer(line, *pair.span())}
        values = {attribute: line[start:end] for attribute, (start, end) in spans.items()}
        name = values.get("name", "")
        is_unnamed = name == "value" if pair[1] == "change-attr" else not name
        if "value" in values and (is_unnamed or is_secret(name, values["value"])):
            yield *spans["value"], name or "value"
    if _CIB_TOOL.search(line) and (option := _VALUE_OPTION.search(line)):
        for name in _NAME_OPTION.findall(line):
            if is_secret(name, "user:x"):
                yield *option.span(1), name


def _value_span(line: str, assignment: re.Match[str]) -> tuple[int, int]:
    """Return start and end of the value that follows *assignment*, without its quotes."""
    start = assignment.end()
    if assignment.groupdict().get("rest_of_line"):
        return _unquote(line, start, len(line.rstrip()))
    word = _VALUE.match(line, start)
    if word is None:
        return start, start
    if word[0][0] in "'\"":
        return _unquote(line, *word.span())
    end = start + len(_CLOSING_PUNCTUATION.sub("", word[0]))
    before = line[assignment.start() - 1 : assignment.start()]
    if before in ("'", '"'):  # '--password=two words'
        end = max(end, line.find(before, start))
    return start, end


def _unquote(line: str, start: int, end: int) -> tuple[int, int]:
    quoted = end - start > 1 and line[start] in "'\"" and line[end - 1] == line[start]
    return (start + 1, end - 1) if quoted else (start, end)
