"""NDB's formats: config.ini, the management protocol and the system file."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.agents.ndb import client, config
from quorate.agents.ndb import sysfile as ndb_sysfile
from quorate.agents.ndb.client import STARTED
from quorate.agents.ndb.config import NdbSettings, connectstring, groups, node_id, render, replica_count
from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError
from quorate.lib.system.deadline import Deadline
from tests.support.fake_host import FakeHost
from tests.support.fake_tls import TlsSocket, issue, server
from tests.support.ndb_files import sysfile

PEERS = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
DATADIR = "/data"
OWN = f"{DATADIR}/ndb_11_fs"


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


def test_node_ids_follow_the_order_of_peers() -> None:
    found = sections(render(PEERS, NdbSettings()))
    ids = [(kind, each["NodeId"], each.get("HostName", "")) for kind, each in found if "NodeId" in each]
    assert [each for each in ids if each[2] == "10.0.0.2"] == [
        ("ndb_mgmd", "2", "10.0.0.2"),
        ("ndbd", "12", "10.0.0.2"),
        ("mysqld", "22", "10.0.0.2"),
        ("api", "33", "10.0.0.2"),
        ("api", "34", "10.0.0.2"),
    ]
    assert len({number for _, number, _ in ids}) == len(ids)
    assert node_id(config.FIRST_DATA_ID, PEERS, "n3") == 13
    assert config.names_by_id(config.FIRST_SQL_ID, PEERS) == {21: "n1", 22: "n2", 23: "n3"}


def test_every_api_slot_is_bound_to_a_host() -> None:
    found = sections(render(PEERS, NdbSettings(api_hosts=["10.0.0.9"])))
    assert [each["HostName"] for kind, each in found if kind == "api"] == sorted([*PEERS.values(), "10.0.0.9"] * 2)


@pytest.mark.parametrize("hosts", [["0.0.0.0"], ["127.0.0.1"], ["10.0.0.0/24"], ["backup"], ["10.0.0.9"] * 200])
def test_invalid_api_hosts_are_refused(hosts: list[str]) -> None:
    with pytest.raises(ValueError, match="api_hosts"):
        render(PEERS, NdbSettings(api_hosts=hosts))


def test_automatic_partial_start_is_disabled() -> None:
    defaults = sections(render(PEERS, NdbSettings()))[0][1]
    assert defaults["StartPartialTimeout"] == defaults["StartPartitionedTimeout"] == "0"
    assert defaults["NoOfReplicas"] == "3"


@pytest.mark.parametrize(("tls", "expected"), [("allow", []), ("prefer", ["RequireCertificate"])])
def test_tls_modes(tls: str, expected: list[str]) -> None:
    data, management, *_ = sections(render(PEERS, NdbSettings(tls=tls)))
    required = [[name for name in each if name.startswith("Require")] for _, each in (data, management)]
    assert required == [expected, expected]
    _, strict = sections(render(PEERS, NdbSettings(tls="require")))[0]
    assert strict["RequireCertificate"] == strict["RequireTls"] == "true"


def test_output_is_deterministic_and_options_override_defaults() -> None:
    assert render(PEERS, NdbSettings()) == render(dict(PEERS), NdbSettings())
    defaults = sections(render(PEERS, NdbSettings(options=["MaxNoOfTables=7", "ODirect=1"])))[0][1]
    assert defaults["MaxNoOfTables"] == "7"
    assert defaults["ODirect"] == "1"


@pytest.mark.parametrize(("nodes", "replicas", "expected"), [(1, 0, 1), (2, 0, 2), (3, 0, 3), (4, 2, 2), (6, 0, 3)])
def test_replica_count(nodes: int, replicas: int, expected: int) -> None:
    assert replica_count(nodes, replicas) == expected


@pytest.mark.parametrize(("nodes", "replicas"), [(0, 0), (11, 0), (3, 2), (6, 6), (5, 0), (7, 0)])
def test_invalid_replica_count(nodes: int, replicas: int) -> None:
    with pytest.raises(ValueError, match="nodes"):
        replica_count(nodes, replicas)


def test_node_groups_and_connectstring() -> None:
    assert groups("abcdef", 3) == (("a", "b", "c"), ("d", "e", "f"))
    assert connectstring(PEERS, 1186, "n2") == "10.0.0.2:1186,10.0.0.1:1186,10.0.0.3:1186"


# --- the management protocol


def test_status_reply_is_parsed() -> None:
    host = FakeHost()
    answer = b"node status\nnodes: 2\nnode.11.type: NDB\nnode.11.status: STARTING\nnode.11.startphase: 4\n"
    host.serve(("h", 1186), answer + b"node.12.status: NO_CONTACT\nnode.12.address: \n\n")
    found = client.status(client.ManagementSessions(host), ("h", 1186), "NDB", Deadline(host.clock, 1))
    assert {node: repr(state) for node, state in found.items()} == {11: "STARTING, start phase 4", 12: "NO_CONTACT"}


@pytest.mark.parametrize("answer", [b"ERROR\n\n", b"\n\n", b"HTTP/1.0 200 OK\r\n\n\n"])
def test_reply_of_another_protocol_is_rejected(answer: bytes) -> None:
    host = FakeHost()
    host.serve(("h", 1186), answer)
    with pytest.raises(HealthCheckError, match="not an NDB management node"):
        client.status(client.ManagementSessions(host), ("h", 1186), "NDB", Deadline(host.clock, 1))


STATUS = b"node status\nnodes: 1\nnode.11.type: NDB\nnode.11.status: STARTED\n\n"
TLS_REQUIRED = b"Authorization failed\nError: Requires TLS\n\n"
TLS_ACCEPTED = b"start tls reply\nresult: Ok\n\n"


@pytest.mark.parametrize(
    ("certificate", "reason"),
    [("own", ""), ("untrusted", "TLS connection to"), ("lost", "Cannot load certificate"), ("", "has no certificate")],
)
def test_client_uses_tls_if_the_server_requires_it(tmp_path: Path, certificate: str, reason: str) -> None:
    own = issue(tmp_path, "own")
    untrusted = issue(tmp_path, "untrusted")
    other_end = TlsSocket(server(own, clients=own), STATUS, clear=(TLS_REQUIRED, TLS_ACCEPTED))
    host = FakeHost()
    host.sockets["h", 1186] = lambda: other_end
    certificate = {"own": own, "untrusted": untrusted, "lost": f"{tmp_path}/lost", "": ""}[certificate]
    if reason:
        with pytest.raises(TlsVerificationError, match=reason):
            client.status(client.ManagementSessions(host), ("h", 1186), "NDB", Deadline(host.clock, 1), certificate)
        return
    assert (
        client.status(client.ManagementSessions(host), ("h", 1186), "NDB", Deadline(host.clock, 1), certificate)[
            11
        ].status
        == STARTED
    )
    assert other_end.received == [b"get status\ntypes: NDB\n\n", b"start tls\n\n", b"get status\ntypes: NDB\n\n"]


def test_tls_shutdown_without_a_reply_is_an_error(tmp_path: Path) -> None:
    own = issue(tmp_path, "own")
    other_end = TlsSocket(server(own), b"", clear=(TLS_REQUIRED, TLS_ACCEPTED))
    host = FakeHost()
    host.sockets["h", 1186] = lambda: other_end
    with pytest.raises(HealthCheckError, match="closed the connection without an answer"):
        client.status(client.ManagementSessions(host), ("h", 1186), "NDB", Deadline(host.clock, 1), own)


class TlsManagementNode:
    """A management node that requires TLS, and one client's sessions with it."""

    def __init__(self, directory: Path) -> None:
        self.host = FakeHost()
        self.connections: list[TlsSocket] = []
        self._certificate = issue(directory, "own")
        self._sessions = client.ManagementSessions(self.host)
        self.host.sockets["h", 1186] = self._accept

    def _accept(self) -> TlsSocket:
        self.connections.append(TlsSocket(server(self._certificate), STATUS, clear=(TLS_REQUIRED, TLS_ACCEPTED)))
        return self.connections[-1]

    def status(self) -> str:
        deadline = Deadline(self.host.clock, 1)
        return client.status(self._sessions, ("h", 1186), "NDB", deadline, self._certificate)[11].status


def test_a_tls_session_is_used_again_until_it_expires(tmp_path: Path) -> None:
    node = TlsManagementNode(tmp_path)
    for _ in range(3):
        assert node.status() == STARTED
        node.host.clock.sleep(5)
    assert len(node.connections) == 1
    node.host.clock.sleep(client.SESSION_LIFETIME)
    assert node.status() == STARTED
    assert len(node.connections) == 2


def test_a_session_that_the_server_has_closed_fails_no_request(tmp_path: Path) -> None:
    node = TlsManagementNode(tmp_path)
    node.status()
    node.connections[0].answer = b""
    assert node.status() == STARTED


def test_a_kept_session_does_not_hide_a_server_that_has_exited(tmp_path: Path) -> None:
    node = TlsManagementNode(tmp_path)
    node.status()
    node.connections[0].answer = b""
    del node.host.sockets["h", 1186]
    with pytest.raises(HealthCheckError) as failure:
        node.status()
    assert failure.value.refused


# --- the system file


def test_sysfile_lists_down_nodes_and_their_last_gci() -> None:
    system = ndb_sysfile.decode(sysfile(90, down={13: 20}))
    assert system is not None
    assert system.last == {11: 90, 12: 90, 13: 20}
    assert system.down == {13}


def test_node_that_missed_checkpoints_is_down_before_its_status_says_so() -> None:
    system = ndb_sysfile.decode(sysfile(90, down={12: 89, 13: 20}, marked_down=False))
    assert system is not None
    assert system.down == {13}


def test_truncated_sysfile_is_rejected() -> None:
    complete = sysfile(90, down={13: 20})
    assert all(ndb_sysfile.decode(complete[:length]) is None for length in range(len(complete) - 4))
    assert ndb_sysfile.decode(b"NDBSYSF1" + complete[8:]) is None


def test_newer_sysfile_wins_and_a_single_damaged_one_is_an_error() -> None:
    files = FakeHost().files
    assert ndb_sysfile.read(files, DATADIR, 11).last == {}
    files.content[f"{OWN}/D1/DBDIH/P0.sysfile"] = b"rubbish"
    with pytest.raises(ValueError, match="cannot be read"):
        ndb_sysfile.read(files, DATADIR, 11)
    files.content[f"{OWN}/D2/DBDIH/P0.sysfile"] = sysfile(90)
    assert ndb_sysfile.read(files, DATADIR, 11).last[11] == 90
    files.content[f"{OWN}/D1/DBDIH/P0.sysfile"] = sysfile(91)
    assert ndb_sysfile.read(files, DATADIR, 11).last[11] == 91


def test_interrupted_node_restart_leaves_no_restorable_data() -> None:
    files = FakeHost().files
    files.content[f"{OWN}/D1/DBDIH/P0.sysfile"] = sysfile(90)
    files.content[f"{OWN}/D1/NDBCNTR/P0.sysfile"] = b"\1\0\0\0" + b"\0\0\0\0" + b"\0" * 8
    assert ndb_sysfile.read(files, DATADIR, 11).last[11] == 90
    files.content[f"{OWN}/D1/NDBCNTR/P0.sysfile"] = b"\1\0\0\0" + b"\1\0\0\0" + b"\0" * 8
    assert ndb_sysfile.read(files, DATADIR, 11).last == {}
