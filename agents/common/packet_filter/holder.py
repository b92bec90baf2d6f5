"""Load the chains in the file that the argument names into a table, and keep that table's netlink socket open.

A table with the flag ``owner`` belongs to the socket that has created it (nft(8), since Linux 5.12). ``flush ruleset``
skips it, only that socket can change it, and it ends with the socket. systemd keeps a copy of the socket, so the table
survives a restart of this process.

A firewall that was saved with ``nft list ruleset`` includes the table, and the kernel refuses the whole file if that
file changes an owned table. The table's name therefore ends with a space, which nft prints but does not read. The saved
file then describes another table, which belongs to the nft that loads the file, and ends with that nft.

Usage: ``holder.py FILE`` holds the controllers' table, which a restart leaves unchanged. ``holder.py FILE NAME`` holds
the table NAME, and each restart replaces its rules with those in FILE.

This file runs as a program, and imports nothing from Quorate. The hypervisors get a copy for their consoles' filter.
"""

import ctypes
import json
import os
import signal
import socket
import struct
import sys
from contextlib import suppress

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
# From systemd/sd-daemon.h.
SD_LISTEN_FDS_START = 3

TABLE = "quorate_filter "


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

    def adopt_socket(self, descriptor: int) -> None:
        """Use the socket of an earlier process from now on, and so become the owner of that process's tables."""
        os.dup2(descriptor, self.socket.fileno())
        # The earlier process may have been killed before it had read the kernel's answers.
        with suppress(BlockingIOError):
            while True:
                self.socket.recv(4096, socket.MSG_DONTWAIT)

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


def translate(nft: Nftables, table: str, chains: str) -> list[object]:
    """Return the JSON commands that add the *chains*, and those of their sets that are still missing, to *table*.

    Only nft's JSON syntax can name *table*. So the chains are loaded into a temporary table, and listed as JSON.
    """
    draft = f"{table.strip()}_draft"
    nft.run(f"table inet {draft} {{\nflags owner\n{chains}}}\n")
    nft.use_json()
    listing = json.loads(nft.run(f"list table inet {draft}"))["nftables"]
    nft.run(f"delete table inet {draft}")
    # nftables 1.0.6 omits the flag dynamic from its JSON, so the kernel would refuse to add the same set again.
    sets = [entry["set"] for entry in json.loads(nft.run("list sets inet"))["nftables"] if "set" in entry]
    present = {("set", fields["name"]) for fields in sets if fields["table"] == table}
    commands: list[object] = []
    for kind in ("set", "chain", "rule"):
        for fields in (entry[kind] for entry in listing if kind in entry):
            del fields["handle"]
            if (kind, fields.get("name")) not in present:
                commands.append({"add": {kind: fields | {"table": table}}})
    return commands


def load(nft: Nftables, table: str, chains: str) -> None:
    """Create *table*, and put the *chains* into it in one transaction."""
    commands = translate(nft, table, chains)
    nft.add_owned_table(table)
    nft.run(json.dumps({"nftables": commands}))


def replace(nft: Nftables, table: str, chains: str) -> None:
    """Replace the rules of *table*, whose socket systemd has passed, in one transaction. Its sets keep their elements.

    If the new rules are refused, the old rules stay.
    """
    commands = translate(nft, table, chains)
    nft.adopt_socket(SD_LISTEN_FDS_START)
    flush = {"flush": {"table": {"family": "inet", "name": table}}}
    nft.run(json.dumps({"nftables": [flush, *commands]}))


def notify_systemd(message: bytes, *descriptors: int) -> None:
    """Send *message* and *descriptors* as sd_notify(3) does, if systemd has started this process."""
    if address := os.environ.get("NOTIFY_SOCKET"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.connect(f"\0{address[1:]}" if address.startswith("@") else address)
            socket.send_fds(manager, [message], descriptors)


def hold(path: str, table: str, *, replaces_rules: bool) -> None:
    """Run until a signal ends the process."""
    # After a restart, systemd passes the previous process's socket, which still owns the table.
    if "LISTEN_FDS" not in os.environ:
        nft = Nftables()
        load(nft, table, _read(path))
        notify_systemd(b"FDSTORE=1", nft.socket.fileno())
    elif replaces_rules:
        nft = Nftables()
        replace(nft, table, _read(path))
    notify_systemd(b"READY=1")
    while True:
        signal.pause()


def _read(path: str) -> str:
    with open(path, encoding="utf-8") as file:
        return file.read()


if __name__ == "__main__":
    if len(sys.argv) > 2:
        hold(sys.argv[1], f"{sys.argv[2]} ", replaces_rules=True)
    else:
        hold(sys.argv[1], TABLE, replaces_rules=False)
