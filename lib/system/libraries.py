"""The Python libraries that the nodes get from Debian, and the message for one that is missing."""

from __future__ import annotations

from collections.abc import Iterable
from importlib.machinery import PathFinder

PACKAGES = {
    "cryptography": "python3-cryptography",
    "keystoneauth1": "python3-keystoneauth1",
    "pika": "python3-pika",
    "prometheus_client": "python3-prometheus-client",
    "pymysql": "python3-pymysql",
}
"""The Debian package of each library, by its import name."""


def missing() -> list[str]:
    """Return the names of the libraries that are not in ``sys.path``. Nothing is imported."""
    return [name for name in PACKAGES if PathFinder.find_spec(name) is None]


def describe_missing(names: Iterable[str]) -> str:
    """Return the message that says how to install the libraries *names*, which are keys of PACKAGES."""
    return f"Missing Python library: run 'apt-get install {' '.join(PACKAGES[name] for name in names)}'"


def explain(error: BaseException) -> str:
    """Return the message for *error* if it was caused by importing a library that is missing, and otherwise ""."""
    if isinstance(error, ModuleNotFoundError) and error.name in PACKAGES:
        return describe_missing([error.name])
    return ""
