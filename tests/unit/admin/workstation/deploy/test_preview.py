"""What a plan says about files, restarts and outages, and what a step prints into a pipe."""

from __future__ import annotations

import io
import json
import re
import time
from collections.abc import Sequence

import pytest
from lxml import etree
from rich.console import Console

from quorate.admin.workstation import progress
from quorate.admin.workstation.deploy.cib import durations
from quorate.admin.workstation.deploy.compare.file_differences import content_difference
from quorate.lib.redact import REDACTED
from quorate.lib.system.host import Result
from tests.support.deploy.sites import build
from tests.support.deploy.workstation import Snapshot, Workstation, described, with_parameter

OPTIONS = "/etc/mysql/mariadb.conf.d/60-quorate.cnf"


def test_a_dry_run_shows_the_changed_lines_and_the_reason_of_a_restart(
    workstation: Workstation, three: Snapshot
) -> None:
    def read_files(node: str, words: Sequence[str]) -> Result | None:
        if words[0] != "/usr/bin/python3":
            return None
        files = workstation.machines[node].files
        return Result(0, json.dumps({path: files[path][0].decode() for path in json.loads(words[-1])["paths"]}), "")

    workstation.machines.intercept = read_files
    output = workstation.run("deploy --dry-run --diff", described(config="{galera: {table_open_cache: 1234}}"))
    assert f"Restart of galera: it reads {OPTIONS}." in output
    assert f"{OPTIONS} on n1" in output
    assert re.search(r"^  \+table_open_cache *= *1234$", output, re.MULTILINE)
    assert "Expect an outage" not in output
    assert workstation.snapshot() == three


@pytest.mark.parametrize("has_old_files", [True, False])
def test_a_difference_has_no_old_or_new_secret(has_old_files: bool) -> None:
    old, new = build(tls="all"), build(tls="all")
    known = {value.decode(errors="replace").strip() for value in new.secrets.values()}
    shown = "\n".join(
        line
        for path, file in new.files["n1"].items()
        for line in content_difference(
            old.files["n1"][path].content.decode(errors="replace") * has_old_files, file, known
        )
    )
    words = {word for site in (old, new) for value in site.secrets.values() for word in re.findall(rb"\S{20,}", value)}
    assert len(words) > 20
    assert not [word for word in words if word in shown.encode()]
    assert f"+password = {REDACTED}" in shown


def test_a_plan_gives_the_length_of_its_outage(workstation: Workstation) -> None:
    assert "Expect an outage of about " in workstation.run("deploy --dry-run", with_parameter("galera", "port: 3310"))


def test_an_outage_lasts_as_long_as_the_slowest_chain_of_starts() -> None:
    starts = {"db": (40_000, 30_000), "api": (9_000,), "cache": (1_000,)}
    clones = "".join(f'<clone id="{name}-clone"><primitive id="{name}"/></clone>' for name in (*starts, "probed"))
    history = "".join(
        f'<lrm_resource id="{name}"><lrm_rsc_op operation="start" rc-code="0" exec-time="{each}"/></lrm_resource>'
        for name, times in starts.items()
        for each in times
    )
    cib = etree.fromstring(
        f"<cib><configuration><resources>{clones}</resources><constraints>"
        f'<rsc_order first="db-clone" then="api-clone"/></constraints></configuration><status>{history}</status></cib>'
    )
    assert durations.restart_seconds(cib, starts) == 49 + 2 * durations.STOP
    assert durations.restart_seconds(cib, ["api", "cache"]) == 9 + durations.STOP
    assert durations.restart_seconds(cib, ["probed"]) == durations.UNRECORDED_START + durations.STOP
    assert durations.restart_seconds(cib, []) == 0


def test_a_long_step_says_in_a_pipe_what_it_waits_for(monkeypatch: pytest.MonkeyPatch) -> None:
    pipe = io.StringIO()
    reporter = progress.ConsoleProgress(Console(file=pipe, force_terminal=False))
    with reporter.step("quick"):
        reporter.detail("never shown")
    monkeypatch.setattr(progress, "QUIET_TIME", 0.01)
    deadline = time.monotonic() + 60
    with reporter.step("Restart galera"):
        reporter.detail("waiting for \x1b[2Jn3")
        while "n3" not in pipe.getvalue():
            assert time.monotonic() < deadline
            time.sleep(0.01)
    assert re.search(r"Restart galera: waiting for .*n3  \d+ s\n", pipe.getvalue())
    assert not [text for text in ("never shown", "\x1b") if text in pipe.getvalue()]
    assert pipe.getvalue().splitlines()[-1].startswith("  done    Restart galera")
