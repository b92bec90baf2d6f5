"""Use a core until the parent dies (prctl PR_SET_PDEATHSIG), or for as many seconds as the argument says."""

import ctypes
import signal
import sys


def main() -> None:
    ctypes.CDLL(None).prctl(1, signal.SIGKILL)
    signal.alarm(int(sys.argv[1]))
    while True:
        pass


if __name__ == "__main__":
    main()
