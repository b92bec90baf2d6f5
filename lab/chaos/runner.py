"""Runs one scenario against a lab: load, fault, healing, recovery, final reads, audits, verdicts.

Whatever happens on the way, the fault is healed and what was recorded is kept and judged: Ctrl-C, a node that never
comes back and an engine that restarts all end in a report.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import docker.errors

from quorate.lab import history, workloads
from quorate.lab.audits import runner
from quorate.lab.chaos import cpu_load
from quorate.lab.chaos.recorder import Recorder
from quorate.lab.chaos.scenario import MIRRORED, Scenario, adapt_to_topology
from quorate.lab.checkers.audits import Audits
from quorate.lab.checkers.availability import ENOUGH, Availability
from quorate.lab.checkers.base import INVALID, UNKNOWN, Checker, Verdict, run_checker, worst
from quorate.lab.checkers.recovery import Recovery
from quorate.lab.cluster import health, provision, state
from quorate.lab.cluster.lab import Lab
from quorate.lab.faults.base import NotInjected
from quorate.lab.history import History, HistoryLog, read_history
from quorate.lab.interrupt import Interrupted, Interrupts, interrupts
from quorate.lab.logs import collect, events
from quorate.lab.progress import Progress
from quorate.lab.workloads.base import Endpoint, LoadProfile, Workload
from quorate.lib.errors import Failed, Problem

CIB_BEFORE = "cib-before.xml"
"""The file in a scenario's folder that holds the CIB as it was before anything was broken."""
WARM_UP = 180.0
"""Seconds in which every client must have had enough success, before anything is broken. A dashboard that nobody has
used yet takes most of them where seven loads share two slow processors."""
FEWEST = 5
BEFORE = 5.0
"""Seconds of undisturbed load ahead of the fault: what "before" means in every figure."""
ROOM = 0.7
"""The share of the processors' time that the lab and its load may take before the fault."""
HALVINGS = 2
"""How many times a load's pace is halved at most for it: it has to show something still."""
SLOW_START = 30.0
"""Seconds after which a load that has not had enough success yet is one that the machine has no room for."""
BETWEEN_ACTIONS = 15.0
"""Seconds that may pass between two actions of a recovery that goes on."""
AFTER = 5.0
"""Seconds of load after the recovery."""
SETTLE, SETTLE_BROKEN = 60.0, 15.0
"""Seconds that each final read is tried for: in a cluster that is whole, and in one that is not."""


@dataclass(frozen=True)
class Outcome:
    """A scenario that ran: its *verdicts*, and the one that counts. *trouble* is what cut it short, if anything.

    *remade* is why the lab was made anew before it; empty when it was not.
    """

    scenario: Scenario
    seed: int
    folder: Path
    history: History
    verdicts: tuple[Verdict, ...]
    error: str = ""
    interrupted: bool = False
    lab_rebuilt_reason: str = ""

    @property
    def value(self) -> str:
        """invalid as soon as a checker found a broken promise; unknown when the run was cut short."""
        return worst([*(verdict.value for verdict in self.verdicts), *([UNKNOWN] if self.error else [])])

    @property
    def expected(self) -> bool:
        return self.value == self.scenario.expect


@dataclass
class _Run:
    lab: Lab
    scenario: Scenario
    seed: int
    log: HistoryLog
    progress: Progress
    interrupts: Interrupts
    cib_before: str = ""
    recorders: list[Recorder] = field(default_factory=list)
    halvings: int = 0
    """How many times the loads' pace was halved, for a machine that has no room for it."""
    broken: bool = False
    """The injection has begun: what the clients have done since is worth the final reads."""
    hurt: bool = False
    """The fault was seen to have happened."""

    def go(self, loads: Sequence[Workload]) -> None:
        """The whole run. Raises :class:`Failed` with what cut it short; the fault is healed in any case."""
        places = [Endpoint(node, self.lab.address(node)) for node in self.lab.nodes]
        with self.progress.step("preparing tables, queues and users"):
            for load in loads:
                load.prepare(self.lab)
        self.recorders = [Recorder(self.log, load, places, self.scenario.paces.get(load.name)) for load in loads]
        failure: Failed | None = None
        try:
            with self.progress.step("load before the fault"):
                for recorder in self.recorders:
                    recorder.start()
                self._warm_up()
                self._make_room()
            self._break()
            with self.progress.step("load after the recovery"):
                time.sleep(AFTER)
        except NotInjected:
            raise
        except Failed as caught:
            # What is lost can be told even of a cluster that did not become whole, if it still answers.
            failure = caught
        finally:
            with ThreadPoolExecutor(max(1, len(self.recorders))) as pool:
                list(pool.map(lambda recorder: recorder.stop(), self.recorders))
        if self.broken:
            self._settle(SETTLE if failure is None else SETTLE_BROKEN)
        if failure is not None:
            raise failure

    def _settle(self, patience: float) -> None:
        self.log.mark(history.FINAL)
        if any(recorder.workload.service == "rabbitmq" for recorder in self.recorders):
            self._readmit()
        with self.progress.step("final reads"):
            for recorder in self.recorders:
                if not recorder.run_final_reads(patience):
                    self.log.mark(
                        history.HARNESS_ERROR, seen=f"{recorder.workload.name}: a final read was never answered"
                    )
        with self.progress.step("audits of the cluster"):
            for finding in runner.audit(self.lab, self.cib_before):
                self.log.mark(history.AUDIT, name=finding.name, value=finding.value, seen=finding.detail)

    def _readmit(self) -> None:
        """Brokers that have lost their users let nobody see what else they have lost."""
        try:
            if provision.amqp_user(self.lab, self.lab.nodes[0]):
                seen = "the services' user was gone after the recovery: nobody could log in"
                self.log.mark(history.AUDIT, name="rabbitmq users", value=INVALID, seen=seen)
        except Failed as failure:
            self.log.mark(
                history.HARNESS_ERROR, seen=f"the brokers do not tell their users: {str(failure).splitlines()[0]}"
            )

    def _warm_up(self) -> None:
        needed = [(recorder, enough(recorder.pace)) for recorder in self.recorders]
        begun = time.monotonic()
        while cold := [recorder for recorder, count in needed if recorder.ok_count < count]:
            waited = time.monotonic() - begun
            if waited > WARM_UP:
                why = cold[0].last_error or "no operation ended"
                raise Failed(f"the load {cold[0].workload.name} has too little success to begin: {why}")
            if waited > (self.halvings + 1) * SLOW_START:
                self._ease(f"{cold[0].workload.name} is not warm after {waited:.0f} s")
            time.sleep(0.2)

    def _make_room(self) -> None:
        """Let the load be for :data:`BEFORE` seconds, at a pace that leaves the processors time for a recovery.

        Else it is the queue for the processors that is measured: a broker's boot takes minutes, and nothing is in time.
        """
        while (share := cpu_load.cpu_utilization(BEFORE)) > ROOM:
            if not self._ease(f"the processors were busy for {share:.0%} of the time"):
                return

    def _ease(self, why: str) -> bool:
        """Halve the pace of every load that is not slow anyhow; False when that has been done often enough."""
        if self.halvings == HALVINGS:
            return False
        self.halvings += 1
        for recorder in self.recorders:
            if recorder.pace.rate > 1:
                recorder.slow_down(0.5)
        self.progress.detail(f"half the pace: {why}")
        return True

    def _break(self) -> None:
        scenario = self.scenario
        rng = random.Random(self.seed)
        with self.progress.step(f"fault: {scenario.fault.description}"), ExitStack() as fault:
            self.log.mark(history.FAULT, fault=scenario.fault.name, halvings=self.halvings)
            self.broken = True
            try:
                # A half-made fault could not be healed, and half a healing is none.
                with self.interrupts.deferred():
                    injected = fault.enter_context(scenario.fault.inject(self.lab, rng))
                    facts = dict(injected.facts)
                    self.log.mark(history.INJECTED, nodes=list(injected.nodes), words=injected.message, facts=facts)
                    self.hurt = True
                self.progress.detail(injected.message)
                self.interrupts.check()
                time.sleep(scenario.hold)
                if scenario.hold:
                    self.log.mark(history.HEALING)
            finally:
                with self.interrupts.deferred():
                    fault.close()
                    if self.hurt:
                        self.log.mark(history.HEALED)
        self.interrupts.check()
        with self.progress.step("waiting until the cluster is whole"):
            self._recover(scenario.recovery, self.progress.detail)

    def _recover(self, patience: float, tell: Callable[[str], None]) -> None:
        """Wait for *patience* seconds, and up to twice that while Pacemaker still does one thing after another:
        a slow machine makes a recovery long, not wrong."""
        begun = time.monotonic()
        until = begun + patience
        while missing := health.health_problems(self.lab):
            tell(missing[0])
            now = time.monotonic()
            if now > until - BETWEEN_ACTIONS and self._acting():
                until = min(now + BETWEEN_ACTIONS, begun + 2 * patience)
            if now > until:
                # An engine that is gone hides the cluster: then nobody knows, and this raises.
                self.lab.client.ping()
                seen = f"the cluster is not whole {now - begun:.0f} s after the fault: {'; '.join(missing)}"
                self.log.mark(history.GAVE_UP, seen=seen)
                raise Failed(seen)
            time.sleep(health.POLL_INTERVAL)
        self.log.mark(history.RECOVERED)

    def _acting(self) -> bool:
        try:
            return self.lab.health().has_pending_actions
        except Failed:
            return False


def enough(pace: LoadProfile) -> int:
    """Successful operations that a load of this *pace* must have before the fault: what it does in a few seconds.

    A login every 1.5 s that had to succeed twenty times would make every run half a minute longer.
    """
    return max(FEWEST, min(ENOUGH, round(pace.rate * BEFORE))) if pace.rate else ENOUGH


def run(
    scenario: Scenario, lab: Lab, folder: Path, *, seed: int | None = None, progress: Progress | None = None
) -> Outcome:
    """Run *scenario* against *lab*, which must be whole; everything it leaves goes into *folder*.

    Raises :class:`Problem` and changes nothing when the lab cannot have this scenario.
    """
    progress = progress or Progress()
    seed = random.SystemRandom().randrange(2**31) if seed is None else seed
    why = scenario.fault.unavailable_reason(lab)
    if why:
        raise Problem(f"scenario {scenario.name}: {why}")
    asked, scenario = scenario, adapt_to_topology(scenario, lab.topology)
    if scenario is not asked:
        progress.note(f"left out: the workload {MIRRORED}: this lab's topology mirrors no queues (mirror=none)")
    loads = [workloads.make(name) for name in scenario.workloads]
    with state.exclusive_lock(lab.name):
        return _run(scenario, lab, folder, seed, loads, progress)


def _run(
    scenario: Scenario, lab: Lab, folder: Path, seed: int, loads: Sequence[Workload], progress: Progress
) -> Outcome:
    folder.mkdir(parents=True, exist_ok=True)
    with progress.step("waiting until the lab is whole"):
        health.wait_serving(lab)
    cib = lab.cib()
    (folder / CIB_BEFORE).write_text(cib, encoding="utf-8")
    noted = collect.log_offsets(lab)
    header = {
        "scenario": scenario.name,
        "seed": seed,
        "fault": scenario.fault.name,
        "workloads": list(scenario.workloads),
        "enough": {load.name: enough(scenario.paces.get(load.name) or load.pace) for load in loads},
        "nodes": list(lab.nodes),
        "lab": lab.name,
    }
    trouble, began = "", time.time()
    path = folder / "history.jsonl"
    with interrupts() as caught, HistoryLog(path, header) as log:
        try:
            _Run(lab, scenario, seed, log, progress, caught, cib).go(loads)
        except Interrupted as signal:
            trouble = f"interrupted by {signal}"
        except (Failed, OSError, docker.errors.DockerException) as failure:
            trouble = str(failure)
        except Exception as error:  # a fault of the harness, which must not cost what was recorded
            trouble = f"the run itself failed: {type(error).__name__}: {error}"
        if trouble:
            log.mark(history.HARNESS_ERROR, seen=trouble)
        with caught.deferred():
            _collect_evidence(lab, log, folder, noted, began, progress)
        log.mark(history.END)
    seen = read_history(path)
    verdicts = tuple(run_checker(checker, seen) for checker in checkers(scenario, loads))
    # One that came after the cluster was whole again has stopped nothing, but no further run is wanted.
    return Outcome(scenario, seed, folder, seen, verdicts, trouble, bool(caught.received))


def _collect_evidence(
    lab: Lab,
    log: HistoryLog,
    folder: Path,
    noted: Mapping[str, Mapping[str, int]],
    began: float,
    progress: Progress,
) -> None:
    """What the cluster's own logs say of the run, and what it left: kept also when the run was cut short."""
    with progress.step("collecting logs"):
        try:
            for event in events.cluster_events(lab, began):
                log.mark(history.EVENT, at=log.at_wall(event.wall), kind=event.kind, node=event.node, text=event.text)
            (folder / "cib-after.xml").write_text(lab.cib(), encoding="utf-8")
        except (Failed, OSError, docker.errors.DockerException) as failure:
            log.mark(history.HARNESS_ERROR, seen=f"the cluster could not be asked afterwards: {failure}")
        for trouble in collect.collect_run(lab, folder, noted, began):
            log.mark(history.HARNESS_ERROR, seen=trouble)


def checkers(scenario: Scenario, loads: Sequence[Workload]) -> tuple[Checker, ...]:
    """Everything that judges a run: recovery and audits, then what each load promises, then its availability."""
    return (
        Recovery(),
        Audits(),
        *(checker for load in loads for checker in load.checkers()),
        *(Availability(load.name) for load in loads),
    )
