"""Running commands and reading Pacemaker's state through any Remote."""

from __future__ import annotations

import grp
import os
import pwd
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import File
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.host import Result
from tests.support.lab.fake_cluster import answer_healthy, crm_mon_xml, fake_cluster, run_here
from tests.support.remote import FakeRemote


def test_environment_is_on_no_command_line_and_leaves_the_input_intact() -> None:
    remote = FakeRemote(default=run_here)
    secret = "s3cret 'a' \"b\" $(c)\nä"
    result = fake_cluster(remote).exec("n1", ["sh", "-c", 'printf %s "$X"; cat'], env={"X": secret}, stdin="|input")
    assert result.out == f"{secret}|input"
    assert "s3cret" not in remote.lines()[0]


def test_exit_code_raises_unless_it_is_not_checked() -> None:
    cluster = fake_cluster(FakeRemote(default=Result(7, "", "broken")))
    assert cluster.exec("n2", ["false"], check=False).rc == 7
    with pytest.raises(Failed, match="node n2: `false` exited with code 7: broken"):
        cluster.exec("n2", ["false"])
    with pytest.raises(Problem, match="the cluster 'fake' has no node 'n9'"):
        cluster.exec("n9", ["true"])


def test_put_creates_directories_and_does_not_follow_a_link(tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    link = tmp_path / "link"
    new = tmp_path / "a b" / "new"
    victim.write_text("kept")
    link.symlink_to(victim)
    owner = pwd.getpwuid(os.getuid()).pw_name
    group = grp.getgrgid(os.getgid()).gr_name
    files = [File(str(path), b"\0\xff", owner=owner, group=group, mode=0o640) for path in (link, new)]
    fake_cluster(FakeRemote(default=run_here)).put("n1", files)
    assert [(path.read_bytes(), path.lstat().st_mode) for path in (link, new)] == [(b"\0\xff", 0o100640)] * 2
    assert victim.read_text() == "kept"


def test_an_unreachable_node_delays_only_the_first_command() -> None:
    remote = answer_healthy(FakeRemote(), "galera-clone")
    remote.unreachable.add("n1")
    cluster = fake_cluster(remote)
    assert [cluster.clones(), cluster.clones()] == [{"galera-clone": 0}] * 2
    assert remote.lines("n1") == ["true"]
    assert remote.lines("n3") == []
    assert cluster.running() == ("n2", "n3")
    remote.unreachable.clear()
    assert cluster.running() == ("n1", "n2", "n3")


def test_status_comes_from_the_partition_with_quorum() -> None:
    remote = FakeRemote().on("true").on("crm_mon", crm_mon_xml(["n1"], quorate=False))
    remote.on("crm_mon", Result(102, "", "not connected"), node="n2")
    assert not fake_cluster(remote).health().quorate
    remote.on("crm_mon", crm_mon_xml(["n3", "n2"]), node="n3")
    assert fake_cluster(remote).health().dc == "n3"


def test_no_status_is_a_health_problem() -> None:
    cluster = fake_cluster(FakeRemote().on("true").on("crm_mon", Unreachable("connection lost")))
    assert cluster.health_problems() == ("cannot read the cluster status of the cluster 'fake': connection lost",)


def test_timeout_quotes_the_logs_without_control_characters() -> None:
    remote = answer_healthy(FakeRemote(), "galera-clone").on("crm_mon", crm_mon_xml(["n1", "n2", "n3"]))
    cluster = fake_cluster(remote.on("sh", "error: \x1b[2Jno space\n"))
    assert cluster.wait_online(0) < 5
    with pytest.raises(Failed, match=r"galera-clone is not Started on n1, n2, n3\n  n1: error:  \[2Jno space"):
        cluster.wait_healthy(0)
