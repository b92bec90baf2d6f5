"""A program that converts crmsh text to XML with crmsh's own library. :mod:`.reader` runs it with crmsh's Python.

Each line of standard input is a JSON object with the ``text`` and the empty ``cib`` to load it into. The answer is one
line of JSON: the resulting ``cib`` and the source ``lines`` of its elements, or an ``error`` and its ``line``.

The command ``crm configure load`` is unfit for a file from somebody else. That command passes the names of agents to a
shell (``ra_providers`` and ``ra_meta`` in crmsh's ra.py), runs the agents, and lets XML entities read local files. In
crmsh 4.4 the command also fails for a user who cannot write to /var/log/crmsh. The calls below work with crmsh 4.4 and
5.0.
"""

from __future__ import annotations

import json
import logging
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from crmsh import cibconfig, constants, parse, ra, utils, xmlutil
from lxml import etree

_FORBIDDEN_EVENTS = ("subprocess.", "os.system", "os.exec", "os.fork", "os.spawn", "os.posix_spawn", "socket.")
"""The audit events for starting a program or using a socket: https://docs.python.org/3/library/audit_events.html"""


class Rejected(Exception):
    """crmsh rejects a command. The exception's arguments are the number of the command's first line, and the cause."""


class ErrorLog(logging.Handler):
    """Collects crmsh's errors. After some errors, such as a missing member of a group, crmsh would continue."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self._messages: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Keep the message, but cut it before the first quoted value or XML, which can contain a password."""
        message = re.split(r" parsing '|(?<=\w)=|: <", record.getMessage())[0]
        # The referenced element may be defined further down. If it is never defined, the schema rejects the result.
        if not message.startswith("Reference not found"):
            self._messages.append(message)

    @contextmanager
    def checking(self, line: int) -> Iterator[None]:
        """Raise :class:`Rejected` for *line* if the block logs an error or raises an exception."""
        self._messages.clear()
        try:
            yield
        except Exception as error:  # Bad input causes all kinds of exceptions in crmsh.
            self._messages = self._messages or [str(error)]
        if self._messages:
            raise Rejected(line, self._messages[-1])


def isolate() -> None:
    """Stop crmsh from consulting this machine, and refuse every attempt to start a program or to use a socket."""
    # An agent without a provider then belongs to "heartbeat", as in the output of `crm configure show`.
    ra.ra_providers = lambda *_: []
    cibconfig.CibPrimitive.normalize_parameters = lambda _: None
    constants.pcmk_version = "2.1"
    # This check only decides how crmsh would display an element, and it logs errors for some valid elements.
    cibconfig.CibObject.cli_use_validate = lambda _: True
    etree.set_default_parser(etree.XMLParser(resolve_entities=False, no_network=True))
    sys.addaudithook(_refuse_programs_and_sockets)


def accept_older_syntax() -> None:
    """Make crmsh 5.0 read the text of an older cluster as crmsh 4.4 does."""
    # crmsh would rename the role Master to Promoted, which an older schema does not have.
    utils.auto_convert_role = False
    # Pacemaker 2 still has the node types that crmsh 5.0 has dropped.
    parse._UNAME_RE = re.compile(r"([^:]+)(:(member|remote|normal|ping))?$", re.IGNORECASE)


def _refuse_programs_and_sockets(event: str, _: tuple[object, ...]) -> None:
    if event.startswith(_FORBIDDEN_EVENTS):
        raise RuntimeError(f"{event} is not allowed during a conversion")


def convert(text: str, empty_cib: str, errors: ErrorLog) -> dict[str, object]:
    """Return the answer to one request. ``lines`` maps XPaths to line numbers. Raises :class:`Rejected`."""
    factory = cibconfig.cib_factory
    with errors.checking(1):
        factory.reset()
        factory.initialize(cib=empty_cib)
    created: list[tuple[Any, int]] = []
    pending: dict[etree._Element, int] = {}
    for line, command in _commands(text):
        with errors.checking(line):
            element = _parse(command)
            # crmsh needs the nodes to parse a fencing_topology without targets.
            if element.tag == "node":
                created.append((_create(element), line))
            else:
                pending[element] = line
    # crmsh 5.0 would merge the default set of properties or defaults into another set that already exists.
    for element in xmlutil.processing_sort(sorted(pending, key=_is_further_set)):
        with errors.checking(pending[element]):
            created.append((_create(element), pending[element]))
    tree = factory.get_cib().getroottree()
    # If several commands make up one element, the element gets the line number of the first command.
    lines = {tree.getpath(cib_object.node): line for cib_object, line in reversed(created)}
    return {"cib": etree.tostring(tree, encoding="unicode"), "lines": lines}


def _commands(text: str) -> Iterator[tuple[int, str]]:
    """Yield each command with the number of its first line. crmsh itself counts commands instead of lines."""
    lines = [*text.split("\n"), ""]
    start = 0
    for end, line in enumerate(lines, start=1):
        if not line.rstrip().endswith("\\"):
            for command in utils.lines2cli("\n".join(lines[start:end])):
                if not command.startswith("#"):
                    yield start + 1, command
            start = end


def _parse(command: str) -> etree._Element:
    element = parse.parse(command)
    if not isinstance(element, etree._Element):
        raise ValueError("invalid command")
    if element.getroottree().docinfo.doctype:
        raise ValueError("XML entities are not allowed")
    return element


def _is_further_set(element: etree._Element) -> bool:
    default_id = cibconfig.default_id_for_tag(element.tag)
    return default_id is not None and any(name != default_id for name in element.xpath("@id | meta_attributes/@id"))


def _create(element: etree._Element) -> object:
    cib_object = cibconfig.cib_factory.create_from_cli(element)
    if not cib_object:
        raise ValueError("the element cannot be created")
    return cib_object


def main() -> None:
    """Answer requests until standard input ends."""
    errors = ErrorLog()
    # crmsh's loggers share the list of handlers with the root logger.
    logging.getLogger().addHandler(errors)
    isolate()
    accept_older_syntax()
    for request in map(json.loads, sys.stdin):
        try:
            answer = convert(request["text"], request["cib"], errors)
        except Rejected as rejection:
            line, cause = rejection.args
            answer = {"error": cause, "line": line}
        sys.stdout.write(json.dumps(answer) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
