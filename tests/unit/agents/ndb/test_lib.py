"""NDB's configuration, management protocol and system file: literal texts and bytes, and what is refused."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.agents.ndb import config as ndb_config
from quorate.agents.ndb import mgm_client
from quorate.agents.ndb import sysfile as ndb_sysfile
from quorate.agents.ndb.config import Settings, config, connectstring, copies, groups, node_id
from quorate.agents.ndb.mgm_client import STARTED
from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError
from quorate.lib.system.deadline import Deadline
from tests.support.fake_host import FakeHost
from tests.support.tls_ends import TlsSocket, issue, server
from tests.unit.agents.ndb.test_agents import sysfile

PEERS = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
FOLDER = "/data"
OWN = f"{FOLDER}/ndb_11_fs"


# --- the configuration


def sections(text: str) -> list[tuple[str, dict[str, str]]]:
    found: list[tuple[str, dict[str, str]]] = []
    for line in text.splitlines():
        if line.startswith("["):
            found.append((line.strip("[]"), {}))
        elif "=" in line and found:
            name, _, value = line.partition("=")
            assert name not in found[-1][1], f"{name} twice"
            found[-1][1][name] = value
    return found


def test_every_node_has_one_of_each_kind_under_ids_that_follow_from_the_order() -> None:
    found = sections(config(PEERS, Settings()))
    ids = [(kind, each["NodeId"], each.get("HostName", "")) for kind, each in found if "NodeId" in each]
    assert [each for each in ids if each[2] == "10.0.0.2"] == [
        ("ndb_mgmd", "2", "10.0.0.2"),
        ("ndbd", "12", "10.0.0.2"),
        ("mysqld", "22", "10.0.0.2"),
        ("api", "33", "10.0.0.2"),
        ("api", "34", "10.0.0.2"),
    ]
    assert len({number for _, number, _ in ids}) == len(ids)
    assert node_id(ndb_config.DATA, PEERS, "n3") == 13
    assert ndb_config.names(ndb_config.SQL, PEERS) == {21: "n1", 22: "n2", 23: "n3"}


def test_every_api_slot_is_bound_to_a_host() -> None:
    found = sections(config(PEERS, Settings(api_hosts=["10.0.0.9"])))
    assert [each["HostName"] for kind, each in found if kind == "api"] == sorted([*PEERS.values(), "10.0.0.9"] * 2)


@pytest.mark.parametrize("hosts", [["0.0.0.0"], ["127.0.0.1"], ["10.0.0.0/24"], ["backup"], ["10.0.0.9"] * 200])
def test_invalid_api_hosts_are_refused(hosts: list[str]) -> None:
    with pytest.raises(ValueError, match="api_hosts"):
        config(PEERS, Settings(api_hosts=hosts))


def test_ndb_never_begins_without_a_node_by_itself() -> None:
    general = sections(config(PEERS, Settings()))[0][1]
    assert general["StartPartialTimeout"] == general["StartPartitionedTimeout"] == "0"
    assert general["NoOfReplicas"] == "3"


@pytest.mark.parametrize(("tls", "expected"), [("allow", []), ("prefer", ["RequireCertificate"])])
def test_certificates_come_before_they_are_asked_for(tls: str, expected: list[str]) -> None:
    data, management, *_ = sections(config(PEERS, Settings(tls=tls)))
    asked = [[name for name in each if name.startswith("Require")] for _, each in (data, management)]
    assert asked == [expected, expected]
    _, strict = sections(config(PEERS, Settings(tls="require")))[0]
    assert strict["RequireCertificate"] == strict["RequireTls"] == "true"


def test_the_same_values_give_the_same_bytes_and_an_option_wins() -> None:
    assert config(PEERS, Settings()) == config(dict(PEERS), Settings())
    general = sections(config(PEERS, Settings(options=["MaxNoOfTables=7", "ODirect=1"])))[0][1]
    assert (general["MaxNoOfTables"], general["ODirect"]) == ("7", "1")


@pytest.mark.parametrize(("nodes", "replicas", "expected"), [(1, 0, 1), (2, 0, 2), (3, 0, 3), (4, 2, 2), (6, 0, 3)])
def test_copies(nodes: int, replicas: int, expected: int) -> None:
    assert copies(nodes, replicas) == expected


@pytest.mark.parametrize(("nodes", "replicas"), [(0, 0), (11, 0), (3, 2), (6, 6), (5, 0), (7, 0)])
def test_copies_that_cannot_be(nodes: int, replicas: int) -> None:
    with pytest.raises(ValueError, match="nodes"):
        copies(nodes, replicas)


def test_groups_and_the_way_to_the_management_nodes() -> None:
    assert groups("abcdef", 3) == (("a", "b", "c"), ("d", "e", "f"))
    assert connectstring(PEERS, 1186, "n2") == "10.0.0.2:1186,10.0.0.1:1186,10.0.0.3:1186"


# --- the management protocol


def test_states_are_read_as_the_server_writes_them() -> None:
    host = FakeHost()
    answer = b"node status\nnodes: 2\nnode.11.type: NDB\nnode.11.status: STARTING\nnode.11.startphase: 4\n"
    host.serve(("h", 1186), answer + b"node.12.status: NO_CONTACT\nnode.12.address: \n\n")
    found = mgm_client.status(host, ("h", 1186), "NDB", Deadline(host.clock, 1))
    assert {node: repr(state) for node, state in found.items()} == {11: "STARTING, start phase 4", 12: "NO_CONTACT"}


@pytest.mark.parametrize("answer", [b"ERROR\n\n", b"\n\n", b"HTTP/1.0 200 OK\r\n\n\n"])
def test_another_service_is_no_management_node(answer: bytes) -> None:
    host = FakeHost()
    host.serve(("h", 1186), answer)
    with pytest.raises(HealthCheckError, match="not as a management node"):
        mgm_client.status(host, ("h", 1186), "NDB", Deadline(host.clock, 1))


STATUS = b"node status\nnodes: 1\nnode.11.type: NDB\nnode.11.status: STARTED\n\n"
REFUSAL = b"Authorization failed\nError: Requires TLS\n\n"
CONSENT = b"start tls reply\nresult: Ok\n\n"


@pytest.mark.parametrize(
    ("shown", "reason"),
    [("own", ""), ("stranger", "TLS connection to"), ("lost", "cannot be used"), ("", "there is none")],
)
def test_a_certificate_is_shown_where_one_is_required(tmp_path: Path, shown: str, reason: str) -> None:
    own, stranger = issue(tmp_path, "own"), issue(tmp_path, "stranger")
    other_end = TlsSocket(server(own, clients=own), STATUS, clear=(REFUSAL, CONSENT))
    host = FakeHost()
    host.sockets["h", 1186] = lambda: other_end
    shown = {"own": own, "stranger": stranger, "lost": f"{tmp_path}/lost", "": ""}[shown]
    if reason:
        with pytest.raises(TlsVerificationError, match=reason):
            mgm_client.status(host, ("h", 1186), "NDB", Deadline(host.clock, 1), shown)
        return
    assert mgm_client.status(host, ("h", 1186), "NDB", Deadline(host.clock, 1), shown)[11].status == STARTED
    assert other_end.received == [b"get status\ntypes: NDB\n\n", b"start tls\n\n", b"get status\ntypes: NDB\n\n"]


def test_an_orderly_end_of_tls_is_no_answer(tmp_path: Path) -> None:
    own = issue(tmp_path, "own")
    other_end = TlsSocket(server(own), b"", clear=(REFUSAL, CONSENT))
    host = FakeHost()
    host.sockets["h", 1186] = lambda: other_end
    with pytest.raises(HealthCheckError, match="closed the connection without an answer"):
        mgm_client.status(host, ("h", 1186), "NDB", Deadline(host.clock, 1), own)


# --- the system file


def test_who_was_away_and_since_when() -> None:
    system = ndb_sysfile.decode(sysfile(90, down={13: 20}))
    assert system is not None
    assert (system.last, system.down) == ({11: 90, 12: 90, 13: 20}, {13})


def test_no_part_of_a_file_is_taken_for_the_whole() -> None:
    whole = sysfile(90, down={13: 20})
    assert all(ndb_sysfile.decode(whole[:length]) is None for length in range(len(whole) - 4))
    assert ndb_sysfile.decode(b"NDBSYSF1" + whole[8:]) is None


def test_the_newer_copy_counts_and_a_broken_one_alone_is_said() -> None:
    files = FakeHost().files
    assert ndb_sysfile.read(files, FOLDER, 11).last == {}
    files.content[f"{OWN}/D1/DBDIH/P0.sysfile"] = b"rubbish"
    with pytest.raises(ValueError, match="cannot be read"):
        ndb_sysfile.read(files, FOLDER, 11)
    files.content[f"{OWN}/D2/DBDIH/P0.sysfile"] = sysfile(90)
    assert ndb_sysfile.read(files, FOLDER, 11).last[11] == 90
    files.content[f"{OWN}/D1/DBDIH/P0.sysfile"] = sysfile(91)
    assert ndb_sysfile.read(files, FOLDER, 11).last[11] == 91


def test_a_node_that_was_being_brought_up_to_date_has_nothing_to_start_from() -> None:
    files = FakeHost().files
    files.content[f"{OWN}/D1/DBDIH/P0.sysfile"] = sysfile(90)
    files.content[f"{OWN}/D1/NDBCNTR/P0.sysfile"] = b"\1\0\0\0" + b"\0\0\0\0" + b"\0" * 8
    assert ndb_sysfile.read(files, FOLDER, 11).last[11] == 90
    files.content[f"{OWN}/D1/NDBCNTR/P0.sysfile"] = b"\1\0\0\0" + b"\1\0\0\0" + b"\0" * 8
    assert ndb_sysfile.read(files, FOLDER, 11).last == {}
