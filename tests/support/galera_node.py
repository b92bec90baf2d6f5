"""A fake Galera node for testing the agent."""

from __future__ import annotations

from quorate.agents.galera.agent import Galera
from quorate.agents.galera.state import WAIT, GaleraState
from quorate.lib.rc import SUCCESS, Rc
from tests.support.calling import RecordingLog, run_action
from tests.support.fake_host import FakeCluster, FakeHost

PEERS = {"peers": "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3"}
U = "6b1e0000-0000-0000-0000-000000000001"


def packet(sequence: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([sequence]) + payload


def result_set(rows: list[tuple[str, ...]]) -> bytes:
    encoded = [b"".join(bytes([len(field)]) + field.encode() for field in row) for row in rows]
    columns = [b"\x03def" + b"\0" * 20] * len(rows[0])
    parts = [bytes([len(columns)]), *columns, b"\xfe\0\0\2\0", *encoded, b"\xfe\0\0\2\0"]
    return b"".join(packet(n + 1, part) for n, part in enumerate(parts))


class GaleraNode:
    """A fake host on which MariaDB reports Primary and Synced as soon as it is spawned."""

    def __init__(self, cluster: FakeCluster, name: str = "n1") -> None:
        self.host = FakeHost(name, cluster)
        self.name = name
        self.log = RecordingLog()
        self.host.files.put("/usr/sbin/mariadbd", mode=0o755)
        self.host.files.put("/var/lib/mysql/mysql/db.frm")
        self.host.files.directories |= {"/var/lib", "/var/lib/mysql"}
        self.host.on_spawn = lambda process: self.set_status()

    def grastate(self, seqno: int, safe: int) -> None:
        text = f"# GALERA saved state\nversion: 2.1\nuuid:    {U}\nseqno:   {seqno}\nsafe_to_bootstrap: {safe}\n"
        self.host.files.put("/var/lib/mysql/grastate.dat", text)

    def set_status(self, component: str = "Primary", ready: str = "ON", **more: str) -> None:
        """Return this status for every later query. *more* adds variables and counters."""
        status = {
            "wsrep_cluster_state_uuid": U,
            "wsrep_cluster_status": component,
            "wsrep_local_state_comment": "Synced",
            "wsrep_ready": ready,
            **more,
        }
        self._serve(result_set(list(status.items())))

    def reject_queries(self) -> None:
        """Return an SQL error for every later query."""
        self._serve(packet(1, b"\xff\xcf\x04#42000Variable 'wsrep_provider_options' can't be set"))

    def _serve(self, reply: bytes) -> None:
        self.host.serve(
            "/run/mysqld/mysqld.sock",
            packet(2, b"\0\0\0\2\0\0\0"),
            reply,
            greeting=packet(0, b"\x0a10.11\0" + b"\0" * 40),
        )

    def sent_sql(self) -> str:
        """Return everything that was sent to the server."""
        return b"".join(socket.sent for socket in self.host.opened).decode("latin-1")

    def act(
        self, action: str, *, depth: int = 0, probe: bool = False, timeout: float = 60, **given: str
    ) -> tuple[Rc, str]:
        return run_action(
            Galera,
            self.host,
            action,
            {**PEERS, **given},
            instance="galera",
            timeout=timeout,
            depth=depth,
            probe=probe,
            log=self.log,
            node=self.name,
        )

    def published_state(self) -> str | None:
        return self.host.cluster.views[self.name].get(("quorate-galera", self.name))


def others_wait_at(cluster: FakeCluster, seqno: int) -> None:
    for name in ("n2", "n3"):
        cluster.write(name, "quorate-galera", GaleraState(WAIT, U, seqno).encode())


def others_probed(cluster: FakeCluster) -> None:
    """Pacemaker has probed the resource on n2 and n3, but does not start it there."""
    for name in ("n2", "n3"):
        node = GaleraNode(cluster, name)
        node.host.files.put("/var/lib/mysql.timeline", "[]")
        node.act("monitor", probe=True)


def gvwstate(own: str, *others: str) -> str:
    """``gvwstate.dat``, as Galera 26.4 writes it."""
    members = "".join(f"member: {each} 0\n" for each in (own, *others))
    return f"my_uuid: {own}\n#vwbeg\nview_id: 3 {own} 5\nbootstrap: 0\n{members}#vwend\n"


def started(cluster: FakeCluster) -> GaleraNode:
    """Return n1 after it has bootstrapped, while n2 and n3 are still waiting."""
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_wait_at(cluster, 11)
    assert node.act("start") == (SUCCESS, "")
    return node
