"""Return codes of the OCF resource agent API 1.1, including Pacemaker's degraded codes, and OcfError.

Every monitor imports this module, so it avoids ``enum``, which costs over half as much as starting the interpreter.
"""

from __future__ import annotations


class Rc(int):
    """An OCF return code with its symbolic name."""

    name: str

    def __new__(cls, value: int, name: str) -> Rc:
        self = super().__new__(cls, value)
        self.name = name
        return self

    def __repr__(self) -> str:
        return f"{self.name} ({int(self)})"


SUCCESS = Rc(0, "OCF_SUCCESS")
ERR_GENERIC = Rc(1, "OCF_ERR_GENERIC")
ERR_ARGS = Rc(2, "OCF_ERR_ARGS")
ERR_UNIMPLEMENTED = Rc(3, "OCF_ERR_UNIMPLEMENTED")
ERR_PERM = Rc(4, "OCF_ERR_PERM")
ERR_INSTALLED = Rc(5, "OCF_ERR_INSTALLED")
ERR_CONFIGURED = Rc(6, "OCF_ERR_CONFIGURED")
NOT_RUNNING = Rc(7, "OCF_NOT_RUNNING")
DEGRADED = Rc(190, "OCF_DEGRADED")
DEGRADED_PROMOTED = Rc(191, "OCF_DEGRADED_PROMOTED")
WARNINGS = (DEGRADED, DEGRADED_PROMOTED)
"""Monitor results that cause no recovery. Compare codes: Pacemaker's text for them varies between releases."""


class OcfError(Exception):
    """An action's unsuccessful result: *rc* is the exit code and *reason* the exit reason shown to the operator."""

    def __init__(self, rc: Rc, reason: str) -> None:
        super().__init__(reason)
        self.rc = rc
        self.reason = reason
