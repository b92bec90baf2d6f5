"""Permission check for files that contain credentials."""

from __future__ import annotations

from quorate.lib.rc import ERR_PERM, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Host

ALLOWED_MODE = 0o640


def require_private(host: Host, path: str, parameter: str) -> None:
    """Raise OcfError(ERR_PERM) if *path* is readable or writable more widely than 0640."""
    try:
        mode = host.files.mode(path)
    except OSError:
        return
    if mode & ~ALLOWED_MODE & 0o777:
        raise OcfError(
            ERR_PERM,
            f"{path} holds credentials but its mode is {mode:04o}: use 0640 or stricter (parameter {parameter})",
        )
