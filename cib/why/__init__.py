"""Explain why a resource is or is not running on a node, and propose the smallest change that alters this."""

from __future__ import annotations

from quorate.cib.why.answer import NOT_ON_NODE, NOT_PROMOTED, NOT_RUNNING, RUNNING, Answer, why
from quorate.cib.why.cause import Cause, Change
from quorate.cib.why.propose import Proposal

__all__ = ["NOT_ON_NODE", "NOT_PROMOTED", "NOT_RUNNING", "RUNNING", "Answer", "Cause", "Change", "Proposal", "why"]
