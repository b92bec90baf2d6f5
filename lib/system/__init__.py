"""Access to the local host: files, processes, sockets, firewall rules and Pacemaker node attributes."""

import sys


# This function has no module of its own, because each further module adds half a percent to the CPU time of a depth-0
# monitor.
def enable_site_packages() -> None:
    """Append the libraries of Debian, and of a Python built from source, to ``sys.path``. ``python3 -S`` omits them.

    Each entry point on a node calls this once. Unlike ``site``, it reads no directory and runs no ``.pth`` file.
    """
    version = f"python{sys.version_info.major}.{sys.version_info.minor}"
    directories = ["/usr/lib/python3/dist-packages"]
    directories += [f"{sys.base_prefix}/{lib}/{version}/site-packages" for lib in ("lib64", "lib")]
    sys.path += [directory for directory in directories if directory not in sys.path]
