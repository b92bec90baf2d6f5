"""How soon one service is whole on all nodes again: run by one topology's agent and by another's, by turns.

Everything happens in one run, on the same nodes, with nothing else on them: what differs is who runs the service.
"""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from threading import Event
from typing import TYPE_CHECKING

from quorate.cib.generate.xml import render_cib
from quorate.cib.safe_xml import parse_xml
from quorate.cib.topology.build import build
from quorate.lab import paths
from quorate.lab.chaos.restore import reset_brokers
from quorate.lab.cluster import health, ndb, sentinels
from quorate.lab.cluster.bringup import remove_clones
from quorate.lab.cluster.crm_mon import clones_of
from quorate.lab.faults import helpers
from quorate.lab.faults.process import Processes
from quorate.lab.healing import healed_by, retry
from quorate.lab.layout import read_topology
from quorate.lab.logs import actions
from quorate.lab.progress import Progress
from quorate.lab.services import Service
from quorate.lib.errors import Failed, Problem

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab

START, KILL, RESTART = "first start", "kill -9 on a node", "planned stop and start"
POWER_OFF, OUTAGE = "a node without power", "all without power"
CASES = (START, KILL, RESTART, POWER_OFF, OUTAGE)
"""What happens to the service in each round, in this order. Power that nobody gives back at once is given by fencing;
all nodes get it back together."""
TOPOLOGIES = (paths.DEFAULT_TOPOLOGY, paths.HEARTBEAT_TOPOLOGY)
"""Who is compared unless somebody says whom: our agents with the sentinel, and the other provider's."""
RECOVERY_TIMEOUT = 300.0
"""Seconds in which the service must be whole again."""
_EMPTY = {"rabbitmq": "rm -rf /var/lib/rabbitmq/mnesia"}
"""What makes a start the first one. A database would need the services' tables again: it starts with its data."""
_NDB = frozenset({"ndb-mgmd-clone", "ndb-data-clone", "ndb-sql-clone"})
"""None of these serves without the others."""
_GONE = 180.0
_ANSWER = 0.2
"""Seconds between two questions at a door: how exactly its silence ends. An answer may take five times as long."""
_SILENT = 2.0
"""Seconds after which a door that is closed has been found so."""
_LOOK = 1.0
_NO_FIRMWARE = "/var/lib/quorate-lab.no-firmware"
"""Where this file is, a node that gets its power back boots at once."""
_REST = 5.0
"""Seconds in which what follows a recovery, such as a first deep monitor, may end before the next case."""


@dataclass(frozen=True)
class Contender:
    """Who runs the service: the *label* of a topology, and the *cib* that has this service and no other."""

    label: str
    cib: str


@dataclass(frozen=True)
class Rounds:
    """How often each of *cases* happens, and whether a node that gets its power back has *firmware* to wait for."""

    number: int = 5
    cases: tuple[str, ...] = CASES
    firmware: bool = True


@dataclass(frozen=True)
class Recovery:
    """One *case* (of :data:`CASES`) under the agent of *label*: *seconds* until the service was whole."""

    label: str
    case: str
    seconds: float


# -- figures ---------------------------------------------------------------------------------------------------------


def rows(recoveries: Iterable[Recovery]) -> tuple[list[str], list[list[str]]]:
    """Headings and cells: a line for each case, the median and the range of each label, and the first one's share."""
    found: dict[str, dict[str, list[float]]] = {}
    for one in recoveries:
        found.setdefault(one.case, {}).setdefault(one.label, []).append(one.seconds)
    labels = list(dict.fromkeys(label for case in found.values() for label in case))
    headings = ["whole again after (s)", *(f"{label} (median, range)" for label in labels)]
    headings += [f"{labels[0]} / {label}" for label in labels[1:]]
    lines = []
    for case, seen in found.items():
        medians = {label: statistics.median(times) for label, times in seen.items()}
        cells = [_spread(seen[label]) if label in seen else "-" for label in labels]
        shares = [_share(medians.get(labels[0]), medians.get(label)) for label in labels[1:]]
        lines.append([case, *cells, *shares])
    return headings, lines


def _spread(times: Sequence[float]) -> str:
    return f"{statistics.median(times):.1f} ({min(times):.1f}-{max(times):.1f})"


def _share(ours: float | None, theirs: float | None) -> str:
    return f"{ours / theirs:.2f}" if ours is not None and theirs else "-"


# -- measuring -------------------------------------------------------------------------------------------------------


def contender(lab: Lab, topology: Path, service: Service) -> Contender:
    """What *topology* would run *service* with in *lab*. Raises :class:`Problem` when it does not have it."""
    xml = render_cib(build(read_topology(topology, lab.layout.subnet)))
    clones = clones_of(xml)
    if service.clone not in clones:
        raise Problem(f"{topology}: it has no {service.name}")
    needed = _NDB if service.clone in _NDB else {service.clone}
    label = "sentinel" if topology.resolve() == paths.DEFAULT_TOPOLOGY else topology.stem
    return Contender(label, remove_clones(xml, set(clones) - {*needed, sentinels.CLONE}))


def measure(
    lab: Lab,
    service: Service,
    contenders: Sequence[Contender],
    rounds: Rounds,
    progress: Progress | None = None,
) -> list[Recovery]:
    """The cases of *rounds* under each of *contenders*, who take turns at going first.

    Each is told as it ends, and stays true when a later one does not: then this raises :class:`Failed`. The former
    configuration is loaded again in any case. Nobody else may be hurting the lab.
    """
    progress = progress or Progress()
    former = lab.cib()
    found: list[Recovery] = []
    with healed_by(partial(_tell_boots, lab, "rm -f"), partial(_restore, lab, former)):
        if not rounds.firmware:
            _tell_boots(lab, "touch")
        for number in range(rounds.number):
            order = contenders if number % 2 == 0 else contenders[::-1]
            for one in order:
                with progress.step(f"round {number + 1} of {rounds.number}: {one.label}"):
                    for case, act in _cases(lab, service, one, lab.nodes[number % len(lab.nodes)], rounds.cases):
                        seconds = _recover(lab, service, act)
                        progress.note(f"{one.label}, {case}: {seconds:.1f} s")
                        found.append(Recovery(one.label, case, seconds))
    return found


def _cases(
    lab: Lab, service: Service, contender: Contender, node: str, wanted: Collection[str]
) -> Iterator[tuple[str, Callable[[], float | None]]]:
    """Each *wanted* case, with what begins it: that returns when it began, if not as it was called."""
    _clear(lab, service, contender)
    if START in wanted:
        yield START, partial(lab.load_cib, contender.cib)
    else:
        lab.load_cib(contender.cib)
    watched = sentinels.CLONE in clones_of(contender.cib)
    for case, act in (
        (KILL, partial(_kill, lab, service, node)),
        (RESTART, partial(_restart, lab, service)),
        (POWER_OFF, partial(_cut, lab, [node])),
        (OUTAGE, partial(_cut, lab, lab.nodes)),
    ):
        if case not in wanted:
            continue
        time.sleep(_REST)
        health.wait_serving(lab)
        # Brokers that began without data lack the monitors' login, too. Pacemaker begins monitors whose first result
        # was "degraded" anew whenever it does anything, and the node that recovers has to share the machine with them.
        reset_brokers(lab)
        lab.cleanup()
        health.wait_serving(lab)
        if watched:
            sentinels.await_watching(lab, instances=[service.name])
        yield case, act


def _clear(lab: Lab, service: Service, contender: Contender) -> None:
    """Nothing runs, and nothing is left of the last contender's cluster."""
    empty = remove_clones(contender.cib, clones_of(contender.cib))
    lab.load_cib(empty)
    fencing = {each.get("id") for each in parse_xml(empty).iterfind(".//primitive")}
    helpers.wait_until("every service stopped", lambda: not _running(lab, fencing), _GONE, _LOOK)
    for node in lab.nodes:
        if service.name in _EMPTY:
            lab.exec(node, ["sh", "-c", _EMPTY[service.name]], timeout=30)


def _running(lab: Lab, but: Collection[str | None]) -> bool:
    """Whether Pacemaker has a resource on a node that is none of *but*: also one that no configuration has any more."""
    try:
        return any(each.node and each.resource not in but for each in lab.health().instances)
    except Failed:
        return True


def _kill(lab: Lab, service: Service, node: str) -> float:
    return Processes(service.user, service.commands).send_signal(lab, node, "KILL", again=_ANSWER).over


def _restart(lab: Lab, service: Service) -> None:
    """As an operator does it: one command for all nodes."""
    argv = ["crm_resource", "--restart", "--resource", service.clone]
    lab.exec(lab.nodes[0], argv, timeout=RECOVERY_TIMEOUT)


def _cut(lab: Lab, nodes: Sequence[str]) -> None:
    """The power of *nodes* at once. All nodes get it back together; one is left to fencing."""
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(lab.power_off, nodes))
        if len(nodes) == len(lab.nodes):
            list(pool.map(lab.power_on, nodes))


def _recover(lab: Lab, service: Service, act: Callable[[], float | None]) -> float:
    """Seconds from what *act* did until *service* was started by Pacemaker and answered clients on every node."""
    noted = {node: actions.log_position(lab, node) for node in lab.nodes}
    with _asking(lab, service) as doors:
        began = time.time()
        began = act() or began
        until = time.monotonic() + RECOVERY_TIMEOUT
        time.sleep(_SILENT)
        while missing := (*(f"{service.name} on {node} is silent" for node in doors.silent()), *lab.health_problems()):
            if time.monotonic() > until:
                raise Failed(f"{service.name} is not whole after {RECOVERY_TIMEOUT:.0f} s: {'; '.join(missing)}")
            # A look costs what a recovery needs: when it ended is told by the doors and by Pacemaker's log.
            time.sleep(_LOOK)
    served = began
    if service.clone in _NDB:
        # The doors of its SQL nodes are open without any data node.
        helpers.wait_until(
            "every SQL node taking writes", lambda: not ndb.health_problems(lab), RECOVERY_TIMEOUT, _ANSWER
        )
        served = time.time()
    started = [
        actions.recovery_times(actions.events_since(lab, node, noted[node], began), service.name, node, began).up or 0.0
        for node in lab.nodes
    ]
    return round(max(served, doors.open(), *started) - began, 2)


class Doors:
    """What clients find at each node's door: since when it has answered, None while it is silent."""

    def __init__(self, nodes: Sequence[str]) -> None:
        self._since: dict[str, float | None] = dict.fromkeys(nodes)

    def tell(self, node: str, answers: bool) -> None:
        if not answers:
            self._since[node] = None
        elif self._since[node] is None:
            self._since[node] = time.time()

    def silent(self) -> list[str]:
        return [node for node, since in self._since.items() if since is None]

    def open(self) -> float:
        """When the last of them had begun to answer, in seconds of the wall clock."""
        return max(since or 0.0 for since in self._since.values())


@contextmanager
def _asking(lab: Lab, service: Service) -> Iterator[Doors]:
    doors, ended = Doors(lab.nodes), Event()

    def ask(node: str) -> None:
        address = lab.address(node)
        while True:
            doors.tell(node, not service.connection_problem(address, _ANSWER * 5))
            if ended.wait(_ANSWER):
                return

    with ThreadPoolExecutor(len(lab.nodes)) as pool:
        for node in lab.nodes:
            pool.submit(ask, node)
        try:
            yield doors
        finally:
            ended.set()


def _tell_boots(lab: Lab, command: str) -> None:
    """*command* (touch, rm -f) for the file that keeps a node from waiting as long as firmware does."""
    for node in lab.nodes:
        lab.exec(node, [*command.split(), _NO_FIRMWARE])


def _restore(lab: Lab, former: str) -> None:
    """The configuration of *former*, whole, with the services' user that emptied brokers have lost."""
    retry(partial(lab.load_cib, former))
    retry(lab.cleanup)
    health.wait_serving(lab, 2 * RECOVERY_TIMEOUT)
    reset_brokers(lab)
