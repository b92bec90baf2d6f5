"""Read the programs that Quorate hands to another interpreter: shell, Erlang, SQL, or Python on another machine.

Each is a file in the directory ``scripts`` beside the module that uses it, where ``make check`` finds it.
"""

from __future__ import annotations


def read_script(module: str, name: str) -> str:
    """Return the text of ``scripts/NAME`` beside *module*, which is the caller's ``__name__``. Raises OSError.

    The module's loader reads the file, so this also works in ``quorate doctor``, which runs from a node's memory.
    """
    # A probe of RabbitMQ imports this module without reading a script, and pkgutil is slow to import.
    import pkgutil  # noqa: PLC0415

    content = pkgutil.get_data(module, f"scripts/{name}")
    if content is None:
        raise FileNotFoundError(f"{module} has no script {name}")
    return content.decode()
