"""Three fake MySQL Cluster nodes for testing the agents."""

from __future__ import annotations

from quorate.agents.ndb.data import NdbData
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.params import Params
from quorate.lib.rc import Rc
from tests.support.calling import RecordingLog, context, run_action
from tests.support.fake_host import FakeCluster, FakeHost, FakeProcess, FakeSocket
from tests.support.galera_node import packet
from tests.support.ndb_files import sysfile

NAMES = ("n1", "n2", "n3")
ADDRESSES = dict(zip(NAMES, ("10.0.0.1", "10.0.0.2", "10.0.0.3"), strict=True))
PEERS = {"peers": " ".join(f"{name}={address}" for name, address in ADDRESSES.items())}
BIN = "/opt/mysql-cluster/bin"
DATA = "/var/lib/mysql-cluster/data"


class Site:
    """Three fake hosts, whose management nodes report the data node statuses in *states*."""

    def __init__(self) -> None:
        self.cluster = FakeCluster(NAMES)
        self.states = dict.fromkeys((11, 12, 13), "NO_CONTACT")
        # The start phase that the management nodes report for every data node.
        self.start_phase = 0
        self.config = "DataMemory=1"
        self.api_slots: list[str] = []
        self.requests: list[bytes] = []
        self.hosts = {name: self.make_host(name) for name in NAMES}

    def make_host(self, name: str) -> FakeHost:
        host = FakeHost(name, self.cluster)
        for program in ("ndb_mgmd", "ndbmtd", "mysqld"):
            host.files.put(f"{BIN}/{program}", mode=0o755)
        host.files.put("/var/lib/mysql-cluster/sql/mysql.ibd")
        host.files.directories.add("/var/lib/mysql-cluster")
        for address in ADDRESSES.values():
            host.sockets[address, 1186] = lambda: Management(self)
        host.on_spawn = lambda process: self.start_data_node(name, process)
        return host

    def start_data_node(self, name: str, process: FakeProcess) -> None:
        if process.comm == "ndbmtd":
            number = 11 + NAMES.index(name)
            self.states[number] = "STARTING"
            self.cluster.clock.at(20, lambda: self.states.update({number: "STARTED"}))

    def write_sysfile(self, name: str, gci: int, **down: int) -> None:
        number = 11 + NAMES.index(name)
        gone = {11 + NAMES.index(node): last for node, last in down.items()}
        path = f"{DATA}/ndb_{number}_fs/D1/DBDIH/P0.sysfile"
        self.hosts[name].files.content[path] = sysfile(gci, down=gone)

    def act(
        self, agent: type[Agent], action: str, name: str = "n1", *, depth: int = 0, timeout: float = 100, **given: str
    ) -> tuple[Rc, str]:
        self.log = RecordingLog()
        return run_action(
            agent,
            self.hosts[name],
            action,
            {**PEERS, **given},
            instance=agent.name,
            timeout=timeout,
            depth=depth,
            node=name,
            log=self.log,
        )

    def data_node(self, name: str = "n1", peers: dict[str, str] = PEERS) -> NdbData:
        """Return the agent as ``quorate status`` and ``quorate-recover`` use it."""
        host = self.hosts[name]
        return NdbData(context(host, action="monitor", instance="ndb-data"), Params(NdbData.parameters, peers))

    def publish(self, name: str, value: str | None) -> None:
        self.cluster.write(name, "quorate-ndb-data", value)


class Management(FakeSocket):
    """One connection to a management node."""

    def __init__(self, site: Site) -> None:
        super().__init__(site.cluster.clock, [])
        self._site = site

    def sendall(self, data: bytes, /) -> None:
        self._site.requests.append(data)
        if data.startswith(b"get status"):
            lines = ["node status", f"nodes: {len(self._site.states)}"]
            for node, status in self._site.states.items():
                lines += [f"node.{node}.type: NDB", f"node.{node}.status: {status}"]
                lines.append(f"node.{node}.startphase: {self._site.start_phase}")
        elif data.startswith(b"show config\nName: HostName"):
            lines = ["show config reply", *self._site.api_slots]
        elif data.startswith(b"show config"):
            # Each node's configuration contains its own id.
            lines = ["show config reply", data.decode().splitlines()[1].replace(": ", "="), self._site.config]
        else:
            lines = ["stop reply", "result: Ok", "stopped: 1"]
            for node in self._site.states:
                if f"node: {node}\n".encode() in data or data.startswith(b"stop all"):
                    self._site.states[node] = "NO_CONTACT"
        self._pending += ("\n".join(lines) + "\n\n").encode()


def set_ready_data_nodes(host: FakeHost, ready: str) -> None:
    column = b"\x03def" + b"\0" * 20
    row = b"".join(bytes([len(w)]) + w for w in (b"Ndb_number_of_ready_data_nodes", ready.encode()))
    parts = [b"\x02", column, column, b"\xfe\0\0\2\0", *([row] if ready else []), b"\xfe\0\0\2\0"]
    host.serve(
        "/run/mysqld/mysqld.sock",
        packet(2, b"\0\0\0\2\0\0\0"),
        b"".join(packet(n + 1, part) for n, part in enumerate(parts)),
        greeting=packet(0, b"\x0a9.7.4\0" + b"\0" * 40),
    )
