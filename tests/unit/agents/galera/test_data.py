"""What Galera's files say, and what the agent does about a crash within a change of tables and about absent nodes."""

from __future__ import annotations

import pytest

from quorate.agents.galera.agent import Galera
from quorate.agents.galera.datadir import Data
from quorate.agents.galera.election import NO_UUID
from quorate.agents.galera.start import Start
from quorate.lib.ocf.params import Params
from quorate.lib.rc import OcfError
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog, context
from tests.support.fake_host import FakeCluster, FakeHost

FOLDER = "/var/lib/mysql"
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
PARAMETERS = {"peers": "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3", "absent_node_timeout": "60s"}


def saved(uuid: str, seqno: int, safe: int = 0) -> str:
    return f"# GALERA saved state\nversion: 2.1\nuuid:    {uuid}\nseqno:   {seqno}\nsafe_to_bootstrap: {safe}\n"


@pytest.fixture
def host() -> FakeHost:
    machine = FakeHost("n1", FakeCluster(("n1", "n2", "n3")))
    machine.files.folders |= {"/var/lib", FOLDER, "/run/quorate"}
    machine.files.put("/usr/sbin/mariadbd", mode=0o755)
    machine.commands["/usr/sbin/mariadbd"] = Result(0, "", f"WSREP: Recovered position: {U}:42,0-1-7\n")
    return machine


@pytest.fixture
def data(host: FakeHost) -> Data:
    return Data(host.files, FOLDER, "mysql")


def agent(host: FakeHost) -> Galera:
    called = context(host, "start", instance="galera", timeout=60, log=RecordingLog(), node="n1")
    return Galera(called, Params(Galera.parameters, PARAMETERS))


def test_who_was_in_the_last_component(host: FakeHost, data: Data) -> None:
    assert data.view() == ()
    host.files.put(f"{FOLDER}/gvwstate.dat", VIEW)
    assert data.view() == ("d9ebe839-faf5", "d0b98913-faf5")
    # A server that ends in good order takes its file away.
    data.keep_view()
    host.files.remove(f"{FOLDER}/gvwstate.dat")
    assert data.view() == ("d9ebe839-faf5", "d0b98913-faf5")
    data.forget_view()
    assert data.view() == ()
    host.files.put(f"{FOLDER}/gvwstate.dat", VIEW.replace("member: d9", "member: aa"))
    assert data.view() == (), "a file that contradicts itself says nothing"


def test_a_member_that_was_still_sent_its_copy_says_nothing_of_its_component(host: FakeHost, data: Data) -> None:
    data.begin_join(U)
    host.files.put(f"{FOLDER}/gvwstate.dat", VIEW)
    assert data.view() == ()
    data.found_running(U)
    assert len(data.view()) == 2


def test_a_node_killed_within_a_change_of_tables_is_not_taken_for_an_empty_one(host: FakeHost, data: Data) -> None:
    # Galera has no UUID in the file while a DDL statement runs: every node of a cluster that loses its power during
    # a migration of a service's schema looks like this.
    host.files.put(f"{FOLDER}/grastate.dat", saved(NO_UUID, -1))
    position = Start(agent(host)).position()
    assert position.encode() == f"wait:{U}:42:t"
    # The history goes on under its own UUID.
    data.bless(position.uuid, position.seqno)
    now = data.saved()
    assert now is not None
    assert (now.uuid, now.safe) == (U, True)


def test_an_interrupted_copy_of_a_peer_is_nothing_to_begin_with(host: FakeHost, data: Data) -> None:
    host.files.put(f"{FOLDER}/grastate.dat", saved(NO_UUID, -1))
    data.begin_join(U)
    assert Start(agent(host)).position().encode() == f"wait:{NO_UUID}:-1:x"
    assert host.ran == []
    data.found_running(U)
    host.commands["/usr/sbin/mariadbd"] = Result(1, "", "InnoDB: corrupted page")
    assert Start(agent(host)).position().encode() == f"wait:{U}:-1:u"


def test_a_server_killed_as_it_founds_a_component_keeps_its_position(host: FakeHost, data: Data) -> None:
    # MariaDB forgets what InnoDB knew of it, until the first member is in.
    host.files.put(f"{FOLDER}/grastate.dat", saved(U, -1))
    data.bless(U, 42)
    host.commands["/usr/sbin/mariadbd"] = Result(0, "", f"WSREP: Recovered position: {NO_UUID}:-1\n")
    assert Start(agent(host)).position().encode() == f"wait:{U}:42:1"


def test_only_what_is_out_of_the_cluster_for_long_enough_is_given_up(host: FakeHost) -> None:
    host.cluster.partition(["n1", "n2"], ["n3"])
    absent = agent(host).absent()
    assert absent.timed_out(["n2", "n3"]) == frozenset()
    host.clock.sleep(50)
    assert absent.timed_out(["n2", "n3"]) == frozenset()
    host.clock.sleep(11)
    assert absent.timed_out(["n2", "n3"]) == {"n3"}, "n2 says nothing either, but its node is there"
    assert absent.timed_out([]) == frozenset()
    assert absent.timed_out(["n3"]) == frozenset(), "it has been heard of: its absence begins anew"
    host.clock.sleep(400)
    assert absent.timed_out(["n3"]) == frozenset(), "nobody has looked for minutes: it may have been back"


def test_no_truncation_of_a_state_file_changes_its_meaning(host: FakeHost, data: Data) -> None:
    state = saved(U, 1234, 1)
    for length in range(len(state) - 1):
        host.files.put(f"{FOLDER}/grastate.dat", state[:length])
        assert Start(agent(host)).position().encode() == f"wait:{U}:42:r"
    for length in range(len(VIEW) - 1):
        host.files.put(f"{FOLDER}/gvwstate.dat", VIEW[:length])
        assert (data.view(), data.member()) == ((), "")


@pytest.mark.parametrize("member", ["12\0\0", "x';DROP/**/DATABASE/**/nova;'"])
def test_member_ids_must_be_uuids(host: FakeHost, data: Data, member: str) -> None:
    host.files.put(f"{FOLDER}/gvwstate.dat", VIEW.replace("d9ebe839-faf5-11f1-8a87-1ad28211fd64", member))
    assert (data.member(), data.members()) == ("", ())


@pytest.mark.parametrize("grastate", [None, "", "\0" * 100, saved(NO_UUID, -1, 1)])
@pytest.mark.parametrize(
    ("file", "empty"), [("sys/x.frm", True), ("test/db.opt", True), ("test/t.ibd", False), ("shop/t.MYD", False)]
)
def test_only_a_datadir_without_user_databases_is_empty(
    host: FakeHost, grastate: str | None, file: str, empty: bool
) -> None:
    host.commands["/usr/sbin/mariadbd"] = Result(0, "", f"WSREP: Recovered position: {NO_UUID}:-1\n")
    host.files.put(f"{FOLDER}/{file}")
    if grastate is not None:
        host.files.put(f"{FOLDER}/grastate.dat", grastate)
    assert Start(agent(host)).position().empty is empty


def test_unreadable_data_of_unknown_origin_is_not_empty(host: FakeHost) -> None:
    host.commands["/usr/sbin/mariadbd"] = Result(1, "", "InnoDB: corrupted page")
    with pytest.raises(OcfError, match="corrupted page"):
        Start(agent(host)).position()
