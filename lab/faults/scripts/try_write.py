"""Write 1 MiB in the directory that is the argument, and print "written" or the name of the error.

The script runs as root, who may use the reserved blocks: if root cannot write, no user can.
"""

import errno
import os
import sys


def main() -> None:
    path = os.path.join(sys.argv[1], ".quorate-chaos")
    try:
        with open(path, "wb", buffering=0) as file:
            for _ in range(256):
                file.write(bytes(4096))
        print("written")
    except OSError as error:
        print(errno.errorcode[error.errno or errno.EIO])
    finally:
        try:
            os.unlink(path)
        except OSError:
            pass


if __name__ == "__main__":
    main()
