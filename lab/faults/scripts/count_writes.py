"""Print how many synchronous writes finish within a second in the directory that is the argument.

A child process writes. The child holds none of our pipes, because no signal can end it while the disk hangs.
"""

import mmap
import os
import sys
import tempfile
import time


def main() -> None:
    count = mmap.mmap(-1, 1)
    end = time.monotonic() + 1
    child_pid = os.fork()
    if not child_pid:
        os.closerange(0, 3)
        with tempfile.TemporaryFile(dir=sys.argv[1], buffering=0) as file:
            while time.monotonic() < end and count[0] < 255:
                file.write(bytes(4096))
                os.fsync(file.fileno())
                count[0] += 1
        os._exit(0)
    time.sleep(1)
    print(count[0])


if __name__ == "__main__":
    main()
