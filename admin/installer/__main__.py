"""The installer's entry point for the Makefile, ``debian/rules`` and the maintainer scripts."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from pathlib import Path

from quorate.admin.installer import deb, operations
from quorate.lib.errors import Problem
from quorate.lib.system import enable_site_packages

OPERATIONS: dict[str, Callable[[Path], object]] = {
    "install": operations.install,
    "uninstall": operations.uninstall,
    "build-package": lambda directory: print(deb.build_into(directory)),
    "stage-package": operations.stage_package,
    "configure-package": operations.configure_package,
    "deconfigure-package": operations.deconfigure_package,
}


def main() -> int:
    """Run the operation that the command line names, and return the exit code."""
    parser = argparse.ArgumentParser(prog="quorate.admin.installer")
    parser.add_argument("operation", choices=OPERATIONS)
    parser.add_argument("directory", type=Path, help="the root of the installation, or where to write the package")
    options = parser.parse_args()
    try:
        OPERATIONS[options.operation](options.directory.resolve())
    except Problem as problem:
        print(f"quorate: {problem}", file=sys.stderr)
        return problem.exit_code
    return 0


if __name__ == "__main__":
    enable_site_packages()
    sys.exit(main())
