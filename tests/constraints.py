"""Print the pins of constraints.txt from the installed libraries. ``make constraints`` runs this."""

from importlib.metadata import distributions

from packaging.specifiers import SpecifierSet

OLDEST_PYTHON = "3.11.2"  # Debian 12's
NOT_PINNED = ("pip", "quorate", "setuptools")


def pin(name: str, version: str, requires_python: str) -> str:
    """Return the pin. It leaves the choice to pip on a Python that *version* does not support."""
    unmet = [limit for limit in SpecifierSet(requires_python) if OLDEST_PYTHON not in limit]
    marker = " and ".join(f'python_full_version {limit.operator} "{limit.version}"' for limit in unmet)
    return f"{name}=={version} ; {marker}" if marker else f"{name}=={version}"


if __name__ == "__main__":
    for library in sorted(distributions(), key=lambda library: library.name.lower()):
        if library.name not in NOT_PINNED:
            print(pin(library.name, library.version, library.metadata.get("Requires-Python", "")))
