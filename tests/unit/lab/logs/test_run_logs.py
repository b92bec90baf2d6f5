"""The extract of resource actions in the logs of a run."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.lab.logs import files, run_logs
from quorate.lab.logs.events import PACEMAKER
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote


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
def test_only_action_lines_are_extracted(
    line: str, kept: bool, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(files, "read", lambda *_: {PACEMAKER: f"{line}\n"})
    assert run_logs.collect_run(fake_cluster(FakeRemote(["n1"], default="0")), tmp_path, {}, 0) == []
    extracts = [path.read_text() for path in tmp_path.glob("logs/n1/actions.log")]
    assert extracts == ([f"{line}\n"] if kept else [])
