"""The ``nodes`` and ``remotes`` of a topology: names, addresses, roles, attributes, what they have to give."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator
from itertools import product

from quorate.cib import duration, options, secret
from quorate.cib.generate.model import Operation, Pairs
from quorate.cib.topology import keys
from quorate.cib.topology.model import Node, Remote
from quorate.cib.topology.names import node_name, parameter_name, plain_value, valid_id
from quorate.cib.yaml_source import Entry

MAX_REMOTES = 20_000
"""More would be a slip of the pen: Pacemaker's own scheduler gives up long before."""

_ROLE = re.compile(r"[a-z][a-z0-9_-]{0,30}")
_RESERVED = ("members", "remotes")
_RANGE = re.compile(r"\[([^\]]*)\]")
_PART = re.compile(r"(\d{1,9})(?:-(\d{1,9}))?")
_SPAN = re.compile(r"([0-9a-fA-F.:]+)-([0-9a-fA-F.:]+)")

# Seconds: interval and timeout of the connection's operations, as its metadata advises them.
_OPERATIONS = {"monitor": (60, 30), "start": (0, 60), "stop": (0, 60)}

REMOTE_META: Pairs = (("migration-threshold", "0"),)
"""A connection that fails is retried where it is, as with Pacemaker's own default (INFINITY): the far end has failed.

0 spares the scheduler a look at the fail count of every connection on every node, which is quadratic: 24 s of CPU
for 1300 of them, against 3 s.
"""


def read_nodes(entry: Entry) -> tuple[Node, ...]:
    """The members under *entry*, at least one, no name and no address twice."""
    nodes: list[Node] = []
    lines: dict[str, int] = {}
    for element in entry.sequence("a list of nodes"):
        items = keys.NODE.read(element)
        roles, attributes, utilization = _place(items)
        node = Node(node_name(items["name"]), _address(items["address"]), roles, attributes, utilization)
        for key, value in (("name", node.name), ("address", node.address)):
            if value in lines:
                raise items[key].place.problem(f"duplicate node {key} {value!r}, first given on line {lines[value]}")
            lines[value] = items[key].place.line
        nodes.append(node)
    if not nodes:
        raise entry.place.problem("lists no node")
    return tuple(nodes)


def read_remotes(entry: Entry, nodes: tuple[Node, ...]) -> tuple[Remote, ...]:
    """The pacemaker_remote nodes under *entry*, patterns expanded; names and addresses differ from those of *nodes*."""
    remotes: list[Remote] = []
    taken = {value for node in nodes for value in (node.name, node.address)}
    for element in entry.sequence("a list of remote nodes"):
        items = keys.REMOTE.read(element)
        names = [_remote_name(items["name"], name) for name in expand(items["name"])]
        addresses = _addresses(items["address"], len(names)) if "address" in items else [""] * len(names)
        roles, attributes, utilization = _place(items)
        parameters = _parameters(items.get("parameters"))
        operations = _operations(items.get("operations"))
        meta = _meta(items.get("meta"))
        for name, address in zip(names, addresses, strict=True):
            for key, value in (("name", name), ("address", address)):
                if value in taken:
                    raise items[key].place.problem(f"duplicate node {key} {value!r}")
                if value:
                    taken.add(value)
            remotes.append(Remote(name, address, roles, attributes, utilization, parameters, operations, meta))
        if len(remotes) > MAX_REMOTES:
            raise items["name"].place.problem(f"makes more than {MAX_REMOTES} remote nodes")
    return tuple(remotes)


def expand(entry: Entry) -> Iterator[str]:
    """The words that ``compute[001-300]`` or ``r[1-2,5]n[01-40]`` stands for, the last bracket counting fastest."""
    text = entry.string("a name")
    pieces = _RANGE.split(text)
    ranges = [_numbers(entry, piece) for piece in pieces[1::2]]
    if any(mark in piece for piece in pieces[::2] for mark in "[]"):
        raise entry.place.problem(f"{text!r} has a bracket without its other half")
    size = 1
    for numbers in ranges:
        size *= len(numbers)
    if size > MAX_REMOTES:
        raise entry.place.problem(f"{text!r} stands for {size} words, more than {MAX_REMOTES}")
    for chosen in product(*ranges):
        words = [pieces[0]]
        for number, rest in zip(chosen, pieces[2::2], strict=True):
            words += [number, rest]
        yield "".join(words)


def _numbers(entry: Entry, text: str) -> list[str]:
    numbers: list[str] = []
    for part in text.split(","):
        match = _PART.fullmatch(part.strip())
        if match is None:
            raise entry.place.problem(f"[{text}] is not a range such as [001-300] or [1-3,7]")
        first, last = match[1], match[2] or match[1]
        if int(last) < int(first):
            raise entry.place.problem(f"[{text}] counts downwards")
        if int(last) - int(first) >= MAX_REMOTES:
            raise entry.place.problem(f"[{text}] has more than {MAX_REMOTES} numbers")
        # As wide as it is written: 001 counts to 010, 1 to 10.
        numbers += [str(number).zfill(len(first)) for number in range(int(first), int(last) + 1)]
    return numbers


def _addresses(entry: Entry, count: int) -> list[str]:
    text = entry.scalar("an address")
    span = _SPAN.fullmatch(text)
    if span:
        first, last = (_ip(entry, each) for each in (span[1], span[2]))
        if first.version != last.version or int(last) - int(first) + 1 != count:
            raise entry.place.problem(f"{text} must be as many addresses as there are names, which is {count}")
        return [str(first + step) for step in range(count)]
    if "[" not in text:
        words = [text]
    else:
        words = list(expand(entry))
    if len(words) != count:
        raise entry.place.problem(f"{text} stands for {len(words)} address(es), the name for {count}")
    return [_host(entry, word) for word in words]


def _host(entry: Entry, text: str) -> str:
    """An address, or a name that the members resolve."""
    if re.fullmatch(r"[0-9.]+|.*:.*", text):
        return str(_ip(entry, text))
    if re.fullmatch(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?", text) is None or len(text) > 253:
        raise entry.place.problem(f"{text!r} is neither an IP address nor a host name")
    return text


def _address(entry: Entry) -> str:
    return str(_ip(entry, entry.scalar("an IP address")))


def _ip(entry: Entry, text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        raise entry.place.problem(f"{text!r} is not an IP address") from None


def _remote_name(entry: Entry, name: str) -> str:
    # A remote node is named by the resource that connects it: its name is an id, too.
    node_name(Entry(entry.place, "str", text=name))
    if not valid_id(name):
        raise entry.place.problem(f"{name!r} cannot be a remote node's name: it is a resource's id, so no digit first")
    return name


def _place(items: dict[str, Entry]) -> tuple[tuple[str, ...], Pairs, Pairs]:
    """The roles, attributes and utilisation of a node."""
    roles: list[str] = []
    for item in items["roles"].sequence("a list of roles") if "roles" in items else ():
        role = item.string("a role")
        if _ROLE.fullmatch(role) is None or role in _RESERVED:
            raise item.place.problem(
                f"{role!r} cannot be a role: lower-case letters, digits, '_' and '-', and not {' or '.join(_RESERVED)}"
            )
        if role in roles:
            raise item.place.problem(f"{role!r} is listed twice")
        roles.append(role)
    attributes = attribute_pairs(items.get("attributes"))
    for name, _ in attributes:
        if name.endswith("-role") and name.removesuffix("-role") in roles:
            raise items["attributes"].items[name].place.problem("is written from the key roles of the node")
    return tuple(sorted(roles)), attributes, utilization_pairs(items.get("utilization"))


def attribute_pairs(entry: Entry | None) -> Pairs:
    """Names with values of the operator's choice, sorted; no secrets."""
    pairs = []
    for key, item in sorted((entry.mapping() if entry else {}).items()):
        value = plain_value(item)
        objection = secret.objection(parameter_name(item, key), value)
        if objection:
            raise item.place.problem(objection)
        pairs.append((key, value))
    return tuple(pairs)


def utilization_pairs(entry: Entry | None) -> Pairs:
    """Names with whole numbers, sorted."""
    given = entry.mapping() if entry else {}
    return tuple((parameter_name(item, key), options.COUNT.check(item)) for key, item in sorted(given.items()))


def _parameters(entry: Entry | None) -> Pairs:
    pairs = attribute_pairs(entry)
    for name, _ in pairs:
        if entry is not None and name not in ("port", "reconnect_interval"):
            known = (
                "it is written from the key address"
                if name in ("server", "addr")
                else "known here: port, reconnect_interval"
            )
            raise entry.items[name].place.problem(f"is no parameter to set here; {known}")
    return pairs


def _meta(entry: Entry | None) -> Pairs:
    given = keys.RESOURCE_META.read(entry) if entry else {}
    return options.merge(
        dict(REMOTE_META), tuple((key, options.RESOURCE_META[key].check(item)) for key, item in given.items())
    )


def _operations(entry: Entry | None) -> tuple[Operation, ...]:
    given = entry.mapping(_OPERATIONS, "operation of a remote node") if entry else {}
    operations = []
    for name, (interval, timeout) in _OPERATIONS.items():
        times = given[name].mapping(("interval", "timeout") if interval else ("timeout",)) if name in given else {}
        found = {"interval": interval * 1000, "timeout": timeout * 1000}
        for key, item in times.items():
            found[key] = duration.milliseconds(options.TIME.check(item)) or 0
            if found[key] < 1000:
                raise item.place.problem("must be at least 1s")
        operations.append(Operation(name, duration.canonical(found["interval"]), duration.canonical(found["timeout"])))
    return tuple(operations)
