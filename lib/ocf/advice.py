"""Warnings about problems that must not keep a service down.

An agent refuses a start only if the service cannot work, or if it would endanger data or root, or give clients wrong
answers. docs/reference/agent-behaviour.md lists those refusals. For any other problem, ``validate()`` calls
``ActionContext.advise``. The start logs that advice, ``validate-all`` prints it, and the doctor reports it.
"""

from __future__ import annotations

from quorate.lib.rc import OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import ActionContext


# This is a class because a depth-0 monitor must not import contextlib.
class ToleratedAtStart:
    """A ``with`` block whose OcfError still fails ``validate-all``, but becomes advice during a start.

    This is for a mistake with which the service may still work. The start's health check shows whether it does.
    """

    def __init__(self, context: ActionContext) -> None:
        self._context = context

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        context = self._context
        if not isinstance(error, OcfError) or context.action != "start":
            return False
        context.advise(error.reason, f"correct the parameters or the configuration of {context.instance}")
        return True


def advise_if_readable(context: ActionContext, path: str) -> None:
    """Warn if the mode of *path*, a file with credentials, lets every account read it. It need not exist."""
    try:
        mode = context.host.files.mode(path) if path else 0
    except OSError:
        return
    if mode & 0o004:
        context.advise(f"{path} holds credentials but its mode is {mode:04o}", f"chmod o-r {path}")
