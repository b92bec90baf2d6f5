"""Load the chains in the file that the argument names into a table, and keep that table's netlink socket open.

A table with the flag ``owner`` belongs to the socket that has created it (nft(8), since Linux 5.12). ``flush ruleset``
skips it, only that socket can change it, and it ends with the socket. systemd keeps a copy of the socket, so the table
survives a restart of this process.

A firewall that was saved with ``nft list ruleset`` includes the table, and the kernel refuses the whole file if that
file changes an owned table. The table's name therefore ends with a space, which nft prints but does not read. The saved
file then describes another table, which belongs to the nft that loads the file, and ends with that nft.

This file runs as a program, and imports nothing from Quorate.
"""

import ctypes
import json
import os
import signal
import socket
import struct
import sys

# From nftables/libnftables.h, linux/netlink.h and linux/netfilter/{nfnetlink,nf_tables}.h.
NFT_CTX_OUTPUT_JSON = 0x10
NLM_F_REQUEST = 0x1
NLM_F_ACK = 0x4
NFNL_MSG_BATCH_BEGIN = 0x10
NFNL_MSG_BATCH_END = 0x11
NFNL_SUBSYS_NFTABLES = 10
NFT_MSG_NEWTABLE = 0xA00
NFPROTO_INET = 1
NFTA_TABLE_NAME = 1
NFTA_TABLE_FLAGS = 2
NFT_TABLE_F_OWNER = 0x2

TABLE = "quorate_filter "
DRAFT = "quorate_filter_draft"


class Nftables:
    """libnftables and its netlink socket. The program ``nft`` would close its own socket at once."""

    def __init__(self) -> None:
        self._library = ctypes.CDLL("libnftables.so.1")
        self._library.nft_ctx_new.restype = ctypes.c_void_p
        self._library.nft_ctx_get_output_buffer.restype = ctypes.c_char_p
        # libnftables does not reveal its socket. The socket gets the lowest free descriptor, so find that number in
        # advance.
        descriptor = os.open(os.devnull, os.O_RDONLY)
        os.close(descriptor)
        self._context = ctypes.c_void_p(self._library.nft_ctx_new(0))
        self.socket = socket.socket(fileno=descriptor)
        self._library.nft_ctx_buffer_output(self._context)

    def run(self, commands: str) -> bytes:
        """Return the output of the nft *commands*.

        If they are refused, libnftables prints why, and this exits with 1.
        """
        if self._library.nft_run_cmd_from_buffer(self._context, commands.encode()):
            sys.exit(1)
        return bytes(self._library.nft_ctx_get_output_buffer(self._context))

    def use_json(self) -> None:
        """Print JSON from now on, and accept it as well as nft's own syntax."""
        self._library.nft_ctx_output_set_flags(self._context, NFT_CTX_OUTPUT_JSON)

    def add_owned_table(self, name: str) -> None:
        """Create an empty table. nft's syntax cannot express the name, and JSON has no flags before nftables 1.1."""
        attributes = _attribute(NFTA_TABLE_NAME, name.encode() + b"\0")
        attributes += _attribute(NFTA_TABLE_FLAGS, struct.pack("!I", NFT_TABLE_F_OWNER))
        batch = struct.pack("!BBH", socket.AF_UNSPEC, 0, NFNL_SUBSYS_NFTABLES)
        self.socket.send(
            _message(NFNL_MSG_BATCH_BEGIN, 0, batch)
            + _message(NFT_MSG_NEWTABLE, NLM_F_ACK, struct.pack("!BBH", NFPROTO_INET, 0, 0) + attributes)
            + _message(NFNL_MSG_BATCH_END, 0, batch)
        )
        (error,) = struct.unpack_from("=16xi", self.socket.recv(4096))
        if error:
            sys.exit(f"cannot create the table {name.strip()}: {os.strerror(-error)}")


def _attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)


def _message(kind: int, flags: int, body: bytes) -> bytes:
    return struct.pack("=IHH8x", 16 + len(body), kind, NLM_F_REQUEST | flags) + body


def load(nft: Nftables, chains: str) -> None:
    """Put the *chains* into TABLE in one transaction.

    Only nft's JSON syntax can name TABLE. So the chains are first loaded into a temporary table, and listed as JSON.
    """
    nft.run(f"table inet {DRAFT} {{\nflags owner\n{chains}}}\n")
    nft.use_json()
    listing = json.loads(nft.run(f"list table inet {DRAFT}"))["nftables"]
    commands = []
    for kind in ("chain", "rule"):
        for fields in (entry[kind] for entry in listing if kind in entry):
            del fields["handle"]
            commands.append({"add": {kind: fields | {"table": TABLE}}})
    commands.append({"delete": {"table": {"family": "inet", "name": DRAFT}}})
    nft.add_owned_table(TABLE)
    nft.run(json.dumps({"nftables": commands}))


def notify_systemd(message: bytes, *descriptors: int) -> None:
    """Send *message* and *descriptors* as sd_notify(3) does, if systemd has started this process."""
    if address := os.environ.get("NOTIFY_SOCKET"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.connect(f"\0{address[1:]}" if address.startswith("@") else address)
            socket.send_fds(manager, [message], descriptors)


def hold(path: str) -> None:
    """Run until a signal ends the process."""
    # After a restart, systemd passes the previous process's socket, which still owns the table.
    if "LISTEN_FDS" not in os.environ:
        nft = Nftables()
        with open(path, encoding="utf-8") as file:
            load(nft, file.read())
        notify_systemd(b"FDSTORE=1", nft.socket.fileno())
    notify_systemd(b"READY=1")
    while True:
        signal.pause()


if __name__ == "__main__":
    hold(sys.argv[1])
