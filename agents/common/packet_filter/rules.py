"""Turn the guards of a node's resources into an nftables table. There is no I/O here.

A packet costs one hash lookup in the input or forward hook, and two in the output hook. Nothing uses connection
tracking. The table accepts nothing on behalf of the host's own firewall, which still applies.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from quorate.lib.system.addresses import is_ipv6

_SYN = "tcp flags & (syn | ack) {} syn"
_SYN_ACK = "tcp flags & (syn | ack) {} syn | ack"


class PortGuard(NamedTuple):
    """Who may use one port. An empty field restricts nothing.

    Attributes:
        members: The IP addresses of the hosts that may connect. This node's own programs always may.
        clients: The local uids that may connect, to this node or to a member. The members see only our address.
        servers: The local uids that may answer. Another one could listen there while the service is stopped.
        addresses: The local IP addresses to which *servers* applies, if other services use the port elsewhere.
    """

    port: int
    protocol: str = "tcp"
    members: Sequence[str] = ()
    clients: Sequence[int] = ()
    servers: Sequence[int] = ()
    addresses: Sequence[str] = ()


class TcpSettings(NamedTuple):
    """The kernel's settings on which the rules depend.

    Attributes:
        first_ephemeral_port: From this port on, any program's outgoing connection may have the number as its source.
        always_sends_cookies: Whether ``net.ipv4.tcp_syncookies`` is 2.
    """

    first_ephemeral_port: int
    always_sends_cookies: bool


def table_body(guards: Iterable[PortGuard], settings: TcpSettings) -> str:
    """Return the chains of the table, or "" if there are no *guards*."""
    chains: dict[str, str] = {}
    jumps: dict[str, dict[str, list[str]]] = {"input": {}, "forward": {}, "output": {}}

    def jump(hook: str, field: str, guard: PortGuard, rules: list[str]) -> None:
        # Ports with the same rules share a chain.
        name = chains.setdefault("\n".join(rules), f"{hook}_{guard.protocol}_{field}_{guard.port}")
        jumps[hook].setdefault(f"{guard.protocol} {field}", []).append(f"{guard.port} : jump {name}")

    merged = _merge(guards)
    for guard in merged:
        # The rules normally match every packet, so that they also end connections that existed before the rules. On an
        # ephemeral port, such rules would also break unrelated outgoing connections.
        is_ephemeral = guard.protocol == "tcp" and guard.port >= settings.first_ephemeral_port
        requests = [f"{_SYN.format('!=')} return"] if is_ephemeral else []
        replies = [f"{_SYN_ACK.format('!=')} return"] if is_ephemeral else []
        if guard.members:
            jump("input", "dport", guard, [*requests, "iif lo return", *_members_only(guard)])
            # A container or a guest that is masqueraded here would arrive with this member's address.
            jump("forward", "dport", guard, [*requests, *_unless("daddr", guard.members), *_members_only(guard)])
        if guard.clients:
            jump("output", "dport", guard, [*requests, *_clients_only(guard)])
        if guard.servers:
            jump("output", "sport", guard, [*replies, *_servers_only(guard, settings)])
    parts = [f"chain {name} {{\n{rules}\n}}\n" for rules, name in chains.items()]
    for hook, maps in jumps.items():
        if maps:
            lookups = "".join(f"{key} vmap {{ {', '.join(targets)} }}\n" for key, targets in maps.items())
            parts.append(f"chain {hook} {{\ntype filter hook {hook} priority filter - 1\n{lookups}}}\n")
    return "".join(parts)


def _merge(guards: Iterable[PortGuard]) -> list[PortGuard]:
    """Return one guard for each port, which admits whatever one of that port's *guards* admits.

    So the leftover guard of a renamed or deleted resource cannot block a new resource that uses the same port.
    """
    merged: dict[tuple[int, str], PortGuard] = {}
    for guard in guards:
        other = merged.get((guard.port, guard.protocol), guard)
        merged[guard.port, guard.protocol] = guard._replace(
            members=sorted({*guard.members, *other.members}) if guard.members and other.members else (),
            clients=sorted({*guard.clients, *other.clients}) if guard.clients and other.clients else (),
            servers=sorted({*guard.servers, *other.servers}) if guard.servers and other.servers else (),
            addresses=sorted({*guard.addresses, *other.addresses}) if guard.addresses and other.addresses else (),
        )
    return [merged[key] for key in sorted(merged)]


def _members_only(guard: PortGuard) -> list[str]:
    admitted = [f"{ip} saddr {members} return" for ip, members in _by_family(guard.members).items()]
    return [*admitted, _reject(guard)]


def _clients_only(guard: PortGuard) -> list[str]:
    targets = ["oif lo", *(f"{ip} daddr {members}" for ip, members in _by_family(guard.members).items())]
    return [f"meta skuid != {_set(guard.clients)} {target} {_reject(guard)}" for target in targets]


def _servers_only(guard: PortGuard, settings: TcpSettings) -> list[str]:
    rules = _unless("saddr", guard.addresses) if guard.addresses else []
    rules += [f"meta skuid {_set(guard.servers)} return", f"meta skuid != {_set(guard.servers)} drop"]
    if guard.protocol == "tcp" and not settings.always_sends_cookies:
        # The remaining packets belong to no account. A SYN cookie is such a packet, and any account's listener can make
        # the kernel send cookies by filling its backlog. So drop the cookies. A port that is open to all hosts keeps
        # them for remote clients, as a defence against SYN floods.
        rules.append(f"{'' if guard.members else 'oif lo '}{_SYN_ACK.format('==')} drop")
    return rules


def _unless(field: str, addresses: Sequence[str]) -> list[str]:
    """Return the rules that end a chain unless the packet's *field* is one of *addresses*."""
    sets = _by_family(addresses)
    return [
        f"{ip} {field} != {sets[ip]} return" if ip in sets else f"meta nfproto {family} return"
        for ip, family in (("ip", "ipv4"), ("ip6", "ipv6"))
    ]


def _reject(guard: PortGuard) -> str:
    return "meta l4proto tcp reject with tcp reset" if guard.protocol == "tcp" else "reject"


def _by_family(addresses: Sequence[str]) -> dict[str, str]:
    families = {
        "ip": [address for address in addresses if not is_ipv6(address)],
        "ip6": [address for address in addresses if is_ipv6(address)],
    }
    return {ip: _set(members) for ip, members in families.items() if members}


def _set(elements: Iterable[str | int]) -> str:
    return f"{{ {', '.join(map(str, elements))} }}"
