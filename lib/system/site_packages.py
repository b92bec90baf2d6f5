"""Access to the distribution's Python packages, which ``python3 -S`` leaves out of ``sys.path``."""

from __future__ import annotations

import sys


def enable() -> None:
    """Append the directories that Debian and a Python built from source install into to ``sys.path``."""
    version = f"python{sys.version_info.major}.{sys.version_info.minor}"
    directories = ["/usr/lib/python3/dist-packages"]
    directories += [f"{sys.base_prefix}/{lib}/{version}/site-packages" for lib in ("lib64", "lib")]
    sys.path += [directory for directory in directories if directory not in sys.path]
