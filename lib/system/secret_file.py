"""Access to files that contain credentials."""

from __future__ import annotations

from quorate.lib.rc import ERR_ARGS, ERR_PERM, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Host

ALLOWED_MODE = 0o640


def require_private(host: Host, path: str, parameter: str, allowed: int = ALLOWED_MODE) -> None:
    """Raise OcfError(ERR_PERM) if the mode of *path* permits more than *allowed*."""
    try:
        mode = host.files.mode(path)
    except OSError:
        return
    if mode & ~allowed & 0o777:
        raise OcfError(
            ERR_PERM,
            f"{path} holds credentials but its mode is {mode:04o}: use 0640 or stricter (parameter {parameter})",
        )


def read_private(host: Host, path: str, parameter: str) -> bytes:
    """Return the content of *path*. Raises OcfError: ERR_PERM if others can read it, ERR_ARGS if it is unreadable."""
    require_private(host, path, parameter)
    try:
        return host.files.read_secret(path)
    except OSError as error:
        cause = (error.strerror or str(error)).lower()
        raise OcfError(ERR_ARGS, f"{path} cannot be read: {cause} (parameter {parameter})") from None
