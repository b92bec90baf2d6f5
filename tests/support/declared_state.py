"""Fail any test in which an agent writes a file or node attribute whose name did not come from a declaration.

Matching the patterns would prove too little: ``quorate-{id}`` matches every attribute. So importing this module makes
the declarations record each name that they return.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

import pytest

from quorate.lib.ocf.declare import NodeAttribute, StateFile

_declared: set[str] = set()


def _recording(method: Callable[..., str]) -> Callable[..., str]:
    def record(*arguments: Any, **fields: Any) -> str:
        name = method(*arguments, **fields)
        _declared.add(name)
        return name

    return record


StateFile.path = _recording(StateFile.path)  # type: ignore[method-assign]
NodeAttribute.name = _recording(NodeAttribute.name)  # type: ignore[method-assign]


def require_declared(name: str) -> None:
    """Call this from the fake that writes *name*. A test itself may write anything."""
    frame = sys._getframe(1)
    method = frame.f_code.co_name
    # Skip the fake, and any subclass that extends it.
    while frame.f_back and frame.f_code.co_name == method and not frame.f_globals["__name__"].startswith("quorate."):
        frame = frame.f_back
    writer = frame.f_globals["__name__"]
    if name not in _declared and writer.startswith(("quorate.agents.", "quorate.lib.", "quorate.admin.node.recover")):
        # This is no Exception, so an agent cannot log it and continue.
        pytest.fail(f"{writer} writes {name}, which is not declared: see State in lib/ocf/declare.py")
