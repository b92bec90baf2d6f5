"""Three simulated Galera servers under the real agent, for exploring more histories than a lab could run.

The servers follow what Galera 26.4 was seen to do: every change of the membership takes a seqno, the only member of a
primary component has ``safe_to_bootstrap: 1``, and a joiner gets an IST or SST without any comparison of the data.
"""

from __future__ import annotations

import heapq
import itertools
import threading
from collections.abc import Callable, Iterable, Sequence

from quorate.lib.system.host import Result
from quorate.lib.system.process import PidRecord
from tests.support.fake_host import SIGKILL, SIGTERM, FakeClock, FakeCluster, FakeProcess, FakeSocket
from tests.support.galera_node import GaleraNode, U, gvwstate, packet, result_set

ADDRESSES = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
DATADIR = "/var/lib/mysql"
SOCKET = "/run/mysqld/mysqld.sock"


class SharedClock(FakeClock):
    """Runs actions side by side, repeatably: one thread runs at a time, and only ``sleep`` lets another continue."""

    def __init__(self) -> None:
        super().__init__()
        self._sleepers: list[tuple[float, int, threading.Semaphore]] = []
        self._order = itertools.count()
        self._idle = threading.Semaphore(0)

    def _enqueue(self, seconds: float) -> threading.Semaphore:
        turn = threading.Semaphore(0)
        heapq.heappush(self._sleepers, (self.now + seconds, next(self._order), turn))
        return turn

    def sleep(self, seconds: float, /) -> None:
        if not threading.current_thread().name.startswith("action"):
            self.now += seconds
            return
        turn = self._enqueue(seconds)
        self._idle.release()
        turn.acquire()

    def together(self, actions: Iterable[Callable[[], object]]) -> list[object]:
        """Run *actions* until all have returned, and return their results. An exception is raised again."""
        results: dict[int, object] = {}

        def run(index: int, action: Callable[[], object], turn: threading.Semaphore) -> None:
            turn.acquire()
            try:
                results[index] = action()
            except BaseException as error:
                results[index] = error
            self._idle.release()

        for index, action in enumerate(actions):
            threading.Thread(target=run, args=(index, action, self._enqueue(0)), name="action", daemon=True).start()
        while self._sleepers:
            self.now, _, turn = heapq.heappop(self._sleepers)
            turn.release()
            self._idle.acquire()
        for result in results.values():
            if isinstance(result, BaseException):
                raise result
        return [results[index] for index in sorted(results)]


class Component:
    """A set of connected servers. *view_seqno* is the seqno of its last primary view, and *views* counts those."""

    def __init__(self) -> None:
        self.members: list[Server] = []
        self.primary = True
        self.views = self.view_seqno = 0


class Server(GaleraNode):
    """One node. *history* has one entry per seqno, and *unreplicated* the rows written with ``wsrep_on=OFF``."""

    def __init__(self, world: World, name: str) -> None:
        super().__init__(world.cluster, name)
        self.world = world
        self.history: list[str] = ["created"]
        self.unreplicated: list[str] = []
        self.component: Component | None = None
        self.process: FakeProcess | None = None
        self.member = ""
        self.replicates = True
        self.grastate(len(self.history), 0)
        self.host.on_spawn = lambda process: self._run(process, self.host.spawned[-1])
        self.host.commands.update({"/usr/sbin/mariadbd": self._recover, "du": Result(0, "1\ttotal", "")})
        self.host.commands.update({"mv": self._move, "sync": Result(0, "", ""), "find": Result(0, "", "")})

    def _recover(self, argv: Sequence[str]) -> Result:
        if "--print-defaults" in argv:
            return Result(0, "mariadbd --wsrep_sst_method=mariabackup", "")
        return Result(0, "", f"Recovered position: {U}:{len(self.history)}" if "--wsrep-recover" in argv else "")

    def _move(self, argv: Sequence[str]) -> Result:
        for path in argv[argv.index("--") + 1 :]:
            self.host.files.rename(path, f"{argv[3]}/{path.rpartition('/')[2]}")
        self.history = []
        self.unreplicated = []
        return Result(0, "", "")

    def bootstrap_by_hand(self) -> None:
        """Do what ``galera_new_cluster`` does, and record the process as the agent does when it adopts it."""
        process = self.host.add("mariadbd")
        self.host.files.put("/run/quorate/galera.pid", PidRecord(process.pid, process.start).encode().decode())
        self.host.files.directories.add("/run/quorate")
        self._run(process, ["--wsrep-new-cluster"])

    def _run(self, process: FakeProcess, argv: Sequence[str]) -> None:
        self.process = process
        self.replicates = True
        end = process.end
        self.member = f"{next(self.world.ids):08}{U[8:]}"

        def exit_with(status: int) -> None:
            end(status)
            self._leave(orderly=status == -SIGTERM)

        process.end = exit_with  # type: ignore[method-assign]
        component = Component() if "--wsrep-new-cluster" in argv else next(iter(self.world.primaries()), None)
        if component is None:
            return
        if component.members:
            theirs = component.members[0].history
            if self.unreplicated or theirs[: len(self.history)] != self.history:
                self.world.overwritten.append(f"{self.name} with {self.history + self.unreplicated} joins {theirs}")
            self.history = list(theirs)
            self.host.files.put(f"{DATADIR}/mysql/db.frm")
        self.component = component
        component.members.append(self)
        self.host.sockets[SOCKET] = lambda: _Session(self)
        for each in self.world.servers.values():
            each.host.serve((ADDRESSES[self.name], 4567))
        self.world.new_view(component)

    def _leave(self, *, orderly: bool) -> None:
        component = self.component
        self.component = None
        self.process = None
        if component is None:
            return
        del self.host.sockets[SOCKET]
        for each in self.world.servers.values():
            del each.host.sockets[ADDRESSES[self.name], 4567]
        if orderly:
            self.grastate(len(self.history), int(component.primary and len(component.members) == 1))
            self.host.files.remove(f"{DATADIR}/gvwstate.dat")
        component.members.remove(self)
        component.primary &= orderly or 2 * len(component.members) > len(component.members) + 1
        if component.primary and component.members:
            self.world.new_view(component)

    def kill(self) -> None:
        if self.process:
            self.process.signalled(SIGKILL)

    def answer(self, query: bytes) -> list[tuple[str, ...]]:
        assert self.component
        if b"view_seqno" in query:
            return [(str(self.component.view_seqno),)]
        status = {
            "wsrep_on": "ON" if self.replicates else "OFF",
            "wsrep_cluster_state_uuid": U,
            "wsrep_cluster_status": "Primary" if self.component.primary else "non-Primary",
            "wsrep_ready": "ON" if self.component.primary else "OFF",
            "wsrep_cluster_size": str(len(self.component.members)),
            "wsrep_cluster_conf_id": str(self.component.views),
        }
        if self.replicates:
            status |= {"wsrep_local_state_comment": "Synced", "wsrep_gcomm_uuid": self.member}
        return list(status.items())


class _Session(FakeSocket):
    def __init__(self, server: Server) -> None:
        super().__init__(server.host.clock, [packet(2, b"\0\0\0\2\0\0\0")], greeting=packet(0, b"\x0a10\0" + bytes(40)))
        self._server = server

    def sendall(self, data: bytes, /) -> None:
        if data[3:5] == b"\0\x03":
            self._answers.append(result_set(self._server.answer(data)))
        super().sendall(data)


class World:
    """The servers by name. *overwritten* describes each join that destroyed or corrupted a node's data."""

    def __init__(self) -> None:
        self.clock = SharedClock()
        self.cluster = FakeCluster(tuple(ADDRESSES), self.clock)
        self.ids = itertools.count(1)
        self.servers = {name: Server(self, name) for name in ADDRESSES}
        self.overwritten: list[str] = []

    def primaries(self) -> list[Component]:
        found = (server.component for server in self.servers.values())
        return list(dict.fromkeys(each for each in found if each and each.primary))

    def commit(self, component: Component, kind: str = "row") -> None:
        entry = f"{kind} {next(self.ids)}"
        for server in component.members:
            server.history.append(entry)

    def new_view(self, component: Component) -> None:
        self.commit(component, "view")
        component.views = component.views + 1
        component.view_seqno = len(component.members[0].history)
        for server in component.members:
            server.grastate(-1, int(len(component.members) == 1))
            others = [each.member for each in component.members if each is not server]
            server.host.files.put(f"{DATADIR}/gvwstate.dat", gvwstate(server.member, *others))
