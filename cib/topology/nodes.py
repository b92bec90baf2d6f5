"""Read the ``nodes`` and ``remotes`` sections of a topology."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator
from itertools import product

from quorate.cib.formats import duration, secret
from quorate.cib.formats.yaml_source import Entry
from quorate.cib.generate.model import GeneratedOperation, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.topology import keys
from quorate.cib.topology.model import Node, Remote
from quorate.cib.topology.names import node_name, parameter_name, plain_value, valid_id
from quorate.lib.system.addresses import is_ipv6, numeric, parse_host

MAX_REMOTES = 20_000
"""A larger number is assumed to be a typo: Pacemaker's scheduler does not scale that far."""

_ROLE = re.compile(r"[a-z][a-z0-9_-]{0,30}")
_BUILTIN_ROLES = ("members", "remotes")
_RANGE = re.compile(r"\[([^\]]*)\]")
_PART = re.compile(r"(\d{1,9})(?:-(\d{1,9}))?")
_SPAN = re.compile(r"([0-9a-fA-F.:]+)-([0-9a-fA-F.:]+)")

# Interval and timeout in seconds, as advised by the metadata of ocf:pacemaker:remote.
_OPERATIONS = {"monitor": (60, 30), "start": (0, 60), "stop": (0, 60)}

REMOTE_META: Pairs = (("migration-threshold", "0"),)
"""Retry a failed remote connection from the same cluster node, since the fault is usually on the remote node.

0 has the same effect as Pacemaker's default (INFINITY), but skips the scheduler's quadratic check of every connection's
fail count on every node: 3 s of CPU instead of 24 s for 1300 remote nodes.
"""


def read_nodes(entry: Entry) -> tuple[Node, ...]:
    """Return the cluster nodes. There must be at least one, and names and addresses must be unique."""
    nodes: list[Node] = []
    taken: dict[str, tuple[str, int]] = {}
    for element in entry.sequence("a list of nodes"):
        items = keys.NODE.read(element)
        roles, attributes = _read_node_properties(items)
        ring1 = _read_address(items["ring1-address"]) if "ring1-address" in items else ""
        node = Node(
            name=node_name(items["name"]),
            address=_read_address(items["address"]),
            roles=roles,
            attributes=attributes,
            ring1_address=ring1,
        )
        if nodes and bool(ring1) != bool(nodes[0].ring1_address):
            raise element.place.problem("'ring1-address' must be set on all nodes or on none")
        for key, value in (("name", node.name), ("address", node.address), ("ring1-address", ring1)):
            if not value:
                continue
            if value.lower() in taken:
                first, line = taken[value.lower()]
                raise items[key].place.problem(
                    f"duplicate node {key} {value!r}, first given on line {line}{_case_hint(value, first)}"
                )
            taken[value.lower()] = value, items[key].place.line
        if nodes and is_ipv6(node.address) != is_ipv6(nodes[0].address):
            raise items["address"].place.problem("cluster nodes must be all IPv4 or all IPv6, as Corosync requires")
        nodes.append(node)
    if not nodes:
        raise entry.place.problem("must list at least one node")
    return tuple(nodes)


def read_remotes(entry: Entry, nodes: tuple[Node, ...]) -> tuple[Remote, ...]:
    """Return the remote nodes, with ranges expanded. Names and addresses must be unique, including among *nodes*."""
    remotes: list[Remote] = []
    taken = {value.lower(): value for node in nodes for value in (node.name, node.address)}
    for element in entry.sequence("a list of remote nodes"):
        items = keys.REMOTE.read(element)
        names = [_remote_name(items["name"], name) for name in expand(items["name"])]
        addresses = _expand_addresses(items["address"], len(names)) if "address" in items else [""] * len(names)
        roles, attributes = _read_node_properties(items)
        parameters = _read_remote_parameters(items.get("parameters"))
        operations = _read_remote_operations(items.get("operations"))
        meta = options.merge(dict(REMOTE_META), options.read_options(items.get("meta"), options.RESOURCE_META))
        for name, address in zip(names, addresses, strict=True):
            for key, value in (("name", name), ("address", address)):
                if first := taken.get(value.lower()):
                    raise items[key].place.problem(f"duplicate node {key} {value!r}{_case_hint(value, first)}")
            taken |= {value.lower(): value for value in (name, address)}
            remote = Remote(
                name=name,
                address=address,
                roles=roles,
                attributes=attributes,
                parameters=parameters,
                operations=operations,
                meta=meta,
            )
            remotes.append(remote)
        if len(remotes) > MAX_REMOTES:
            raise items["name"].place.problem(f"exceeds the limit of {MAX_REMOTES} remote nodes")
    return tuple(remotes)


def _case_hint(name: str, first: str) -> str:
    return "" if name == first else f": it differs from {first!r} only in case, which Pacemaker and DNS ignore"


def expand(entry: Entry) -> Iterator[str]:
    """Expand the ranges in ``compute[001-300]`` or ``r[1-2,5]n[01-40]``. The last range varies fastest."""
    text = entry.string("a name")
    pieces = _RANGE.split(text)
    if any(bracket in piece for piece in pieces[::2] for bracket in "[]"):
        raise entry.place.problem(f"{text!r} has an unmatched bracket")
    ranges = []
    size = 1
    for piece in pieces[1::2]:
        ranges.append(_expand_range(entry, piece))
        size *= len(ranges[-1])
        if size > MAX_REMOTES:
            raise entry.place.problem(f"{text!r} expands to {size} values or more; the limit is {MAX_REMOTES}")
    for combination in product(*ranges):
        segments = [pieces[0]]
        for number, rest in zip(combination, pieces[2::2], strict=True):
            segments += [number, rest]
        yield "".join(segments)


def _expand_range(entry: Entry, text: str) -> list[str]:
    numbers: list[str] = []
    for part in text.split(","):
        match = _PART.fullmatch(part.strip())
        if match is None:
            raise entry.place.problem(f"[{text}] is not a range such as [001-300] or [1-3,7]")
        first = match[1]
        last = match[2] or match[1]
        if int(last) < int(first):
            raise entry.place.problem(f"the range [{text}] must be ascending")
        if len(numbers) + int(last) - int(first) >= MAX_REMOTES:
            raise entry.place.problem(f"[{text}] has more than {MAX_REMOTES} numbers")
        # Keep the zero padding of the first number.
        numbers += [str(number).zfill(len(first)) for number in range(int(first), int(last) + 1)]
    return numbers


def _expand_addresses(entry: Entry, count: int) -> list[str]:
    text = entry.scalar("an address")
    span = _SPAN.fullmatch(text)
    if span:
        first, last = (_parse_ip(entry, bound) for bound in span.groups())
        if first.version != last.version or int(last) - int(first) + 1 != count:
            raise entry.place.problem(f"the range {text} must contain exactly {count} address(es), one per node")
        return [str(first + step) for step in range(count)]
    if "[" not in text or numeric(text):
        hosts = [text]
    else:
        hosts = list(expand(entry))
    if len(hosts) != count:
        raise entry.place.problem(f"{text} expands to {len(hosts)} address(es) for {count} node(s)")
    return [_parse_host(entry, host) for host in hosts]


def _parse_host(entry: Entry, text: str) -> str:
    """Validate an IP address or host name."""
    if re.fullmatch(r"[0-9.]+|.*:.*", text):
        return str(_parse_ip(entry, text))
    if re.fullmatch(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?", text) is None or len(text) > 253:
        raise entry.place.problem(f"{text!r} is neither an IP address nor a host name")
    return text


def _read_address(entry: Entry) -> str:
    return str(_parse_ip(entry, entry.scalar("an IP address")))


def _parse_ip(entry: Entry, text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    if not (numeric(text) or (is_ipv6(text) and "%" in text)):
        raise entry.place.problem(f"{text!r} is not an IP address")
    try:
        address = ipaddress.ip_address(parse_host(text))
    except ValueError as error:
        raise entry.place.problem(str(error)) from None
    if address.is_unspecified or address.is_multicast:
        raise entry.place.problem(f"{text!r} is not the address of a single host")
    return address


def _remote_name(entry: Entry, name: str) -> str:
    # The name of a remote node is also the id of its connection resource.
    node_name(Entry(entry.place, "str", text=name))
    if not valid_id(name):
        raise entry.place.problem(f"remote node name {name!r} must start with a letter, because it is a resource id")
    return name


def read_roles(items: dict[str, Entry]) -> tuple[str, ...]:
    """Return the sorted values of the key ``roles``."""
    roles: list[str] = []
    for item in items["roles"].sequence("a list of roles") if "roles" in items else ():
        role = item.string("a role")
        if _ROLE.fullmatch(role) is None or role in _BUILTIN_ROLES:
            raise item.place.problem(
                f"invalid role {role!r}: use up to 31 lower-case letters, digits, '_' and '-'; "
                f"{' and '.join(_BUILTIN_ROLES)} are reserved"
            )
        if role in roles:
            raise item.place.problem(f"{role!r} is listed twice")
        roles.append(role)
    return tuple(sorted(roles))


def _read_node_properties(items: dict[str, Entry]) -> tuple[tuple[str, ...], Pairs]:
    """Return the roles and attributes of a node."""
    roles = read_roles(items)
    attributes = attribute_pairs(items.get("attributes"))
    for name, _ in attributes:
        if name.endswith("-role") and name.removesuffix("-role") in roles:
            raise items["attributes"].items[name].place.problem("is generated from 'roles'; remove it")
    return roles, attributes


def attribute_pairs(entry: Entry | None) -> Pairs:
    """Read a free-form mapping as sorted (name, value) pairs. Secrets are rejected."""
    pairs = []
    for key, item in sorted((entry.mapping() if entry else {}).items()):
        value = plain_value(item)
        refusal = secret.refusal_reason(parameter_name(item, key), value)
        if refusal:
            raise item.place.problem(refusal)
        pairs.append((key, value))
    return tuple(pairs)


def _read_remote_parameters(entry: Entry | None) -> Pairs:
    pairs = attribute_pairs(entry)
    for name, _ in pairs:
        if entry is not None and name not in ("port", "reconnect_interval"):
            hint = "use the key 'address'" if name in ("server", "addr") else "use port or reconnect_interval"
            raise entry.items[name].place.problem(f"unsupported remote node parameter; {hint}")
    return pairs


def _read_remote_operations(entry: Entry | None) -> tuple[GeneratedOperation, ...]:
    given = entry.mapping(_OPERATIONS, "remote node operation") if entry else {}
    operations = []
    for name, (interval, timeout) in _OPERATIONS.items():
        allowed = ("interval", "timeout") if interval else ("timeout",)
        times = given[name].mapping(allowed) if name in given else {}
        milliseconds = {"interval": interval * 1000, "timeout": timeout * 1000}
        for key, item in times.items():
            milliseconds[key] = duration.milliseconds(options.TIME.check(item)) or 0
            if milliseconds[key] < 1000:
                raise item.place.problem("must be at least 1s")
        operations.append(
            GeneratedOperation(
                name, duration.canonical(milliseconds["interval"]), duration.canonical(milliseconds["timeout"])
            )
        )
    return tuple(operations)
