"""A later release of the node package, for upgrade tests."""

from __future__ import annotations

from quorate import __version__
from quorate.admin.installer import deb
from quorate.admin.installer.tree import Files

NEXT_VERSION = f"{__version__}.1"


def next_release() -> Files:
    """Return the package sources with a higher version and renamed internals, so that any mixture fails to import."""
    files = {}
    for path, (content, mode) in deb.sources().items():
        if path in ("debian/changelog", ".src/quorate/__init__.py"):
            content = content.replace(__version__.encode(), NEXT_VERSION.encode(), 1)
        content = content.replace(b"OcfError", b"NextOcfError").replace(b"quorate.lib.system", b"quorate.lib.next")
        files[path.replace("/lib/system/", "/lib/next/")] = (content, mode)
    return files
