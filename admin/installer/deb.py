"""Build the Debian package with debhelper, from a checkout or a pip installation."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from quorate.admin.installer import contents
from quorate.admin.installer.operations import PACKAGE
from quorate.admin.installer.tree import Files, below, read_tree, write_tree
from quorate.lib.errors import Failed, Unavailable


def sources() -> Files:
    """Return the source tree of the package, laid out as in the repository."""
    # dpkg-buildpackage leaves these behind if it is run in a checkout.
    artifacts = (PACKAGE, ".debhelper", "debhelper-", "files")
    packaging = read_tree(contents.SOURCE / "debian")
    packaging = {path: entry for path, entry in packaging.items() if not path.startswith(artifacts)}
    packaging["rules"] = (packaging["rules"][0], 0o755)
    return below("debian", packaging) | below(".src/quorate", contents.sources())


def build(source: Files) -> tuple[str, bytes]:
    """Build *source* (see :func:`sources`) in a temporary directory, and return the package's file name and content.

    Raises:
        Unavailable: debhelper is not installed.
        Failed: The build failed. The message has the end of its output.
    """
    if not shutil.which("dh"):
        raise Unavailable("building the node package needs debhelper: run `apt-get install debhelper`")
    # A clean environment keeps out the variables of a calling make, such as DESTDIR.
    environment = {"PATH": os.defpath, "LC_ALL": "C.UTF-8", "DEB_RULES_REQUIRES_ROOT": "no"}
    with tempfile.TemporaryDirectory(prefix="quorate-deb-") as directory:
        tree = Path(directory, "quorate")
        write_tree(tree, source)
        argv = ["debian/rules", "binary"]
        done = subprocess.run(argv, cwd=tree, env=environment, umask=0o022, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failed(f"building the node package failed:\n{done.stderr.strip()[-1500:]}")
        (package,) = Path(directory).glob("*.deb")
        return package.name, package.read_bytes()


def build_into(directory: Path) -> Path:
    """Build the package of this version, write it to *directory*, and return its path. Raises as :func:`build`."""
    name, content = build(sources())
    try:
        write_tree(directory, {name: (content, 0o644)})
    except OSError as error:
        raise Failed(f"{directory}: {error.strerror}") from error
    return directory / name
