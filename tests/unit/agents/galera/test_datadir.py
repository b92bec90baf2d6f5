"""Galera's state files, and the position derived from them."""

from __future__ import annotations

import pytest

from quorate.agents.galera.agent import Galera
from quorate.agents.galera.datadir import Datadir
from quorate.agents.galera.state import NO_UUID
from quorate.lib.ocf.params import Params
from quorate.lib.rc import OcfError
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog, context
from tests.support.fake_host import FakeCluster, FakeHost

DATADIR = "/var/lib/mysql"
U = "6b1e0000-0000-0000-0000-000000000001"
VIEW = """my_uuid: d9ebe839-faf5-11f1-8a87-1ad28211fd64
#vwbeg
view_id: 3 d0b98913-faf5-11f1-b3b1-abbba9724989 3
bootstrap: 0
member: d0b98913-faf5-11f1-b3b1-abbba9724989 0
member: d9ebe839-faf5-11f1-8a87-1ad28211fd64 0
#vwend
"""
"""As Galera 26.4 writes it."""
PARAMETERS = {"peers": "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3"}


def grastate(uuid: str, seqno: int, safe: int = 0) -> str:
    return f"# GALERA saved state\nversion: 2.1\nuuid:    {uuid}\nseqno:   {seqno}\nsafe_to_bootstrap: {safe}\n"


@pytest.fixture
def host() -> FakeHost:
    machine = FakeHost("n1", FakeCluster(("n1", "n2", "n3")))
    machine.files.directories |= {"/var/lib", DATADIR, "/run/quorate"}
    machine.files.put("/usr/sbin/mariadbd", mode=0o755)
    machine.commands["/usr/sbin/mariadbd"] = Result(0, "", f"WSREP: Recovered position: {U}:42,0-1-7\n")
    return machine


@pytest.fixture
def datadir(host: FakeHost) -> Datadir:
    return Datadir(host.files, DATADIR, "mysql")


def agent(host: FakeHost) -> Galera:
    action_context = context(host, "start", instance="galera", timeout=60, log=RecordingLog(), node="n1")
    return Galera(action_context, Params(Galera.parameters, PARAMETERS))


def test_last_primary_view_is_read_saved_and_forgotten(host: FakeHost, datadir: Datadir) -> None:
    assert datadir.view() == ()
    host.files.put(f"{DATADIR}/gvwstate.dat", VIEW)
    assert datadir.view() == ("d9ebe839-faf5", "d0b98913-faf5")
    # A clean shutdown deletes the file.
    datadir.save_view()
    host.files.remove(f"{DATADIR}/gvwstate.dat")
    assert datadir.view() == ("d9ebe839-faf5", "d0b98913-faf5")
    datadir.forget_view()
    assert datadir.view() == ()
    host.files.put(f"{DATADIR}/gvwstate.dat", VIEW.replace("member: d9", "member: aa"))
    assert datadir.view() == (), "an inconsistent file is ignored"


def test_view_of_an_unfinished_joiner_is_ignored(host: FakeHost, datadir: Datadir) -> None:
    datadir.begin_join(U)
    host.files.put(f"{DATADIR}/gvwstate.dat", VIEW)
    assert datadir.view() == ()
    datadir.mark_running(U)
    assert len(datadir.view()) == 2


def test_crash_during_ddl_is_not_an_empty_datadir(host: FakeHost, datadir: Datadir) -> None:
    # Galera has no UUID in the file while a DDL statement runs: every node of a cluster that loses its power during
    # a migration of a service's schema looks like this.
    host.files.put(f"{DATADIR}/grastate.dat", grastate(NO_UUID, -1))
    position = agent(host).starting_node().position()
    assert position.encode() == f"wait:{U}:42:interrupted-ddl"
    # The bootstrap keeps the cluster UUID.
    datadir.prepare_bootstrap(position.uuid, position.seqno)
    written = datadir.grastate()
    assert written is not None
    assert written.uuid == U
    assert written.safe is True


def test_incomplete_sst_has_no_position(host: FakeHost, datadir: Datadir) -> None:
    host.files.put(f"{DATADIR}/grastate.dat", grastate(NO_UUID, -1))
    datadir.begin_join(U)
    assert agent(host).starting_node().position().encode() == f"wait:{NO_UUID}:-1:incomplete-sst"
    assert host.ran == []
    datadir.mark_running(U)
    host.commands["/usr/sbin/mariadbd"] = Result(1, "", "InnoDB: corrupted page")
    with pytest.raises(OcfError, match="corrupted page"):
        agent(host).starting_node().position()


def test_crash_during_bootstrap_keeps_the_position(host: FakeHost, datadir: Datadir) -> None:
    # MariaDB resets InnoDB's copy of the position during a bootstrap.
    host.files.put(f"{DATADIR}/grastate.dat", grastate(U, -1))
    datadir.prepare_bootstrap(U, 42)
    host.commands["/usr/sbin/mariadbd"] = Result(0, "", f"WSREP: Recovered position: {NO_UUID}:-1\n")
    assert agent(host).starting_node().position().encode() == f"wait:{U}:42:safe-to-bootstrap"


def test_no_truncation_of_a_state_file_changes_its_meaning(host: FakeHost, datadir: Datadir) -> None:
    state = grastate(U, 1234, 1)
    for length in range(len(state) - 1):
        host.files.put(f"{DATADIR}/grastate.dat", state[:length])
        assert agent(host).starting_node().position().encode() == f"wait:{U}:42:recovered"
    for length in range(len(VIEW) - 1):
        host.files.put(f"{DATADIR}/gvwstate.dat", VIEW[:length])
        assert datadir.view() == ()
        assert datadir.member() == ""


@pytest.mark.parametrize("member", ["12\0\0", "x';DROP/**/DATABASE/**/nova;'"])
def test_member_ids_must_be_uuids(host: FakeHost, datadir: Datadir, member: str) -> None:
    host.files.put(f"{DATADIR}/gvwstate.dat", VIEW.replace("d9ebe839-faf5-11f1-8a87-1ad28211fd64", member))
    assert datadir.member() == ""
    assert datadir.members() == ()


@pytest.mark.parametrize("grastate", [None, "", "\0" * 100, grastate(NO_UUID, -1, 1)])
@pytest.mark.parametrize(
    ("file", "empty"), [("sys/x.frm", True), ("test/db.opt", True), ("test/t.ibd", False), ("shop/t.MYD", False)]
)
def test_only_a_datadir_without_user_databases_is_empty(
    host: FakeHost, grastate: str | None, file: str, empty: bool
) -> None:
    host.commands["/usr/sbin/mariadbd"] = Result(0, "", f"WSREP: Recovered position: {NO_UUID}:-1\n")
    host.files.put(f"{DATADIR}/{file}")
    if grastate is not None:
        host.files.put(f"{DATADIR}/grastate.dat", grastate)
    assert agent(host).starting_node().position().empty is empty


def test_unreadable_data_of_unknown_origin_is_not_empty(host: FakeHost) -> None:
    host.commands["/usr/sbin/mariadbd"] = Result(1, "", "InnoDB: corrupted page")
    with pytest.raises(OcfError, match="corrupted page"):
        agent(host).starting_node().position()
