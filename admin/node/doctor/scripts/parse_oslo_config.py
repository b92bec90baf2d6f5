"""Parse the file in the argument, and the files of its directory PATH.d, with oslo.config.

Prints the path and the cause of each fault as JSON, or null without the library. A faulty line is never quoted,
because it may have a password.
"""

from __future__ import annotations

import glob
import json
import sys


def faults(config: str) -> dict[str, str] | None:
    try:
        from oslo_config import cfg, iniparser  # noqa: PLC0415
    except ImportError:
        return None
    found = {}
    for path in (config, *sorted(glob.glob(f"{glob.escape(config)}.d/*.conf"))):
        try:
            cfg.ConfigParser(path, {}).parse()
        except iniparser.ParseError as error:
            found[path] = f"line {error.lineno}: {error.msg}"
        except UnicodeError:
            found[path] = "it is not UTF-8"
        except OSError as error:
            found[path] = str(error.strerror)
    return found


if __name__ == "__main__":
    print(json.dumps(faults(sys.argv[1])))
