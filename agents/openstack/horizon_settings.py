"""Read Horizon's settings. See https://docs.openstack.org/horizon/latest/configuration/settings.html."""

from __future__ import annotations

import ast
from urllib.parse import urlsplit

from quorate.agents.openstack.python_settings import Settings

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

DIRECTORY = "/etc/openstack-dashboard"


def read(files: Files) -> Settings:
    """Return what Horizon's files assign, in Horizon's order. The files are parsed, never executed."""
    try:
        snippets = sorted(name for name in files.listdir(f"{DIRECTORY}/local_settings.d") if name.endswith(".py"))
    except OSError:
        snippets = []
    settings = Settings()
    for name in ("local_settings", "local_settings.py", *(f"local_settings.d/{snippet}" for snippet in snippets)):
        path = f"{DIRECTORY}/{name}"
        try:
            statements = ast.parse(files.read(path)).body
        except (OSError, SyntaxError, ValueError, RecursionError, MemoryError):
            continue
        settings.apply(path, statements)
    return settings


def allowed_hosts(files: Files) -> list[str]:
    """Return the patterns in ALLOWED_HOSTS, as far as they are known.

    See https://docs.djangoproject.com/en/stable/ref/settings/#allowed-hosts.
    """
    value = read(files).values.get("ALLOWED_HOSTS")
    patterns = value if isinstance(value, (list, tuple)) else [value]
    return [pattern.lower() for pattern in patterns if isinstance(pattern, str)]


def keystone_address(files: Files) -> tuple[str, int]:
    """Return the host and port in OPENSTACK_KEYSTONE_URL.

    Raises:
        ValueError: The address is unknown. The message says why and what to do, and does not quote the URL.
    """
    name = "OPENSTACK_KEYSTONE_URL"
    settings = read(files)
    if name not in settings.values:
        raise ValueError(f"no file in {DIRECTORY} sets {name}; set it")
    text, path = settings.values[name], settings.paths[name]
    if not isinstance(text, str):
        raise ValueError(f"{name} is computed at run time in {path}; build it from strings")
    try:
        url = urlsplit(text)
        if url.hostname:
            return url.hostname, url.port or (443 if url.scheme == "https" else 80)
    except ValueError:
        pass
    raise ValueError(f"{name} is not a valid URL in {path}; correct it")


def choose_host(allowed: list[str], server_names: list[str]) -> str:
    """Return a name that matches the patterns in *allowed*, preferring those of the virtual host, then localhost."""
    candidates = [*map(str.lower, server_names), "localhost", *(pattern.lstrip(".") for pattern in allowed)]
    for name in candidates:
        if any(
            pattern in ("*", name) or (pattern.startswith(".") and f".{name}".endswith(pattern)) for pattern in allowed
        ):
            return name
    return candidates[0]
