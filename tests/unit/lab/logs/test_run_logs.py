"""The extract of resource actions in the logs of a run."""

from __future__ import annotations

import pytest

from quorate.lab.logs.run_logs import _ACTION


@pytest.mark.parametrize(
    ("line", "kept"),
    [
        (
            "Nov 22 16:23:23.452 n1 pacemaker-controld  [48] (log_executor_event) \tnotice: Result of promote operatio",
            True,
        ),
        ("Nov 22 16:21:35.152 n1 pacemaker-execd     [50] (log_execute) \tinfo: executing - rsc:galera", True),
        ("Nov 22 16:21:36 galera(galera)[266] INFO: start: up after 1.5 s", True),
        ("Nov 22 16:21:36 nova-api(nova-api:1)[266] INFO: start: up after 1.5 s", True),
        ("Nov 22 16:03:27.104 n2 pacemaker-schedulerd[45] (determine_online_status) \tinfo: n1 is online", False),
    ],
)
def test_action_lines_are_recognized(line: str, kept: bool) -> None:
    assert bool(_ACTION.match(line)) is kept
