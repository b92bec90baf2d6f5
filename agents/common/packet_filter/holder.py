"""Load the nftables script in the file that the argument names, and keep its netlink socket open.

A table with the flag ``owner`` belongs to the socket that has created it (nft(8), since Linux 5.12). ``flush ruleset``
skips it, only that socket can change it, and it ends with the socket. The program ``nft`` would close its own at once.

This file runs as a program, and imports nothing from Quorate.
"""

import ctypes
import signal
import sys


def hold(path: str) -> None:
    """Run until a signal ends the process. Exit with 1 if the script is refused, for which libnftables says why."""
    library = ctypes.CDLL("libnftables.so.1")
    library.nft_ctx_new.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.nft_ctx_new(0))
    if library.nft_run_cmd_from_filename(context, path.encode()):
        sys.exit(1)
    while True:
        signal.pause()


if __name__ == "__main__":
    hold(sys.argv[1])
