"""Errors of ``quorate cib apply`` that have their own exit codes."""

from __future__ import annotations

from quorate.lib.errors import Problem


class StalePlan(Problem):
    """The cluster's configuration changed after the plan was made."""

    exit_code = 4


class RolledBack(Problem):
    """The result differed from the plan, and the previous configuration was restored."""

    exit_code = 5
