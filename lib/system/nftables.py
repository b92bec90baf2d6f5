"""Read a table of nftables through netlink. Running ``nft list`` instead would be too slow for every monitor.

The messages are declared in the kernel's ``include/uapi/linux/netfilter/nf_tables.h``.
"""

from __future__ import annotations

import _socket
import sys

NETLINK_NETFILTER = 12
NFPROTO_INET = 1
NFPROTO_NETDEV = 5
NLMSG_ERROR = 2
NLMSG_DONE = 3
GET_TABLE = 0xA01
GET_RULE = 0xA07
ACKNOWLEDGED_REQUEST = 0x5
DUMP_REQUEST = 0x301
# NFTA_TABLE_NAME and NFTA_RULE_TABLE have the same number.
TABLE_ATTRIBUTE = 1
# The size of struct nlmsghdr and struct nfgenmsg. These headers are skipped, because nfgenmsg has a counter that
# changes whenever any table changes.
HEADERS_SIZE = 20


def snapshot(table: str, family: int = NFPROTO_INET) -> bytes:
    """Return an opaque value that changes whenever the flags or the rules of *table* do.

    It is empty if the table is missing, has no rules or cannot be read. The rules must not have counters.
    """
    try:
        rules = _request(GET_RULE, DUMP_REQUEST, table, family)
        if not rules:
            return b""
        return rules + _request(GET_TABLE, ACKNOWLEDGED_REQUEST, table, family)
    except OSError:
        return b""


def _request(kind: int, flags: int, table: str, family: int) -> bytes:
    """Return the attributes of all replies. Raises OSError."""
    name = table.encode() + b"\0"
    attribute = _pack(4 + len(name), 2) + _pack(TABLE_ATTRIBUTE, 2) + name + bytes(-len(name) % 4)
    header = _pack(HEADERS_SIZE + len(attribute), 4) + _pack(kind, 2) + _pack(flags, 2) + bytes(8)
    replies = b""
    sock = _socket.socket(_socket.AF_NETLINK, _socket.SOCK_DGRAM, NETLINK_NETFILTER)
    try:
        sock.settimeout(1.0)
        sock.send(header + bytes((family, 0, 0, 0)) + attribute)
        while True:
            data = sock.recv(65536)
            while data:
                if int.from_bytes(data[4:6], sys.byteorder) in (NLMSG_ERROR, NLMSG_DONE):
                    return replies
                length = int.from_bytes(data[:4], sys.byteorder)
                replies += data[HEADERS_SIZE:length]
                data = data[(length + 3) & ~3 :]
    finally:
        sock.close()


def _pack(value: int, size: int) -> bytes:
    return value.to_bytes(size, sys.byteorder)
