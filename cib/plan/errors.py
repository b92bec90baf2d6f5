"""Why a plan is not carried out, or has been taken back: each with an exit code of its own."""

from __future__ import annotations

from quorate.lib.errors import Problem


class StalePlan(Problem):
    """The cluster's configuration is not the one that the plan was made for. Exit code 4."""

    exit_code = 4


class RolledBack(Problem):
    """The change did not do what was planned, and the former configuration is in force again. Exit code 5."""

    exit_code = 5
