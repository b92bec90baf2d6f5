"""Run one scenario: load, fault injection, healing, recovery, final reads, audits and checkers.

The fault is always healed and the history is always checked. A run still produces a report after Ctrl-C, a node that
never returns, or a restart of Docker.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path

from quorate.admin.workstation.cluster import pause_after_query
from quorate.admin.workstation.progress import Progress
from quorate.lab import history, workloads
from quorate.lab.audits import runner
from quorate.lab.audits.restriction import Snapshot, snapshot
from quorate.lab.chaos import boot_priority, cpu_load, keepalived
from quorate.lab.chaos.known_failures import KNOWN_FAILURES
from quorate.lab.chaos.recorder import Recorder
from quorate.lab.chaos.scenario import FAILOVER_LIMIT, Scenario, adapt_to_topology
from quorate.lab.chaos.status_sampler import StatusSampler
from quorate.lab.checkers.audits import Audits
from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Checker, Verdict, run_checker, worst
from quorate.lab.checkers.failover import DEADLINE, QUIET_REQUESTS
from quorate.lab.checkers.false_green import FalseGreen
from quorate.lab.checkers.recovery import FencingChecker, Recovery
from quorate.lab.checkers.violations import MIN_SUCCESSES
from quorate.lab.cluster import health
from quorate.lab.cluster.power import BootState
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.cluster.users import ensure_amqp_user
from quorate.lab.faults.base import Injected, NotInjected, Prepared
from quorate.lab.faults.operations import Maintenance
from quorate.lab.faults.roles import gather_on_first_node
from quorate.lab.history import OK, History, HistoryLog, read_history
from quorate.lab.interrupt import Interrupted, Interrupts, interrupts
from quorate.lab.logs import events, run_logs
from quorate.lab.services import service
from quorate.lab.workloads.base import Hosted, LoadProfile, Pooled, Workload
from quorate.lab.workloads.endpoints import Resolver, resolver
from quorate.lab.workloads.heartbeats import Heartbeats
from quorate.lab.workloads.rpc import STOCK_RPC
from quorate.lab.workloads.sql_set import ProxiedSqlSet
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed, Problem, Unavailable, with_notes
from quorate.lib.system.deadline import Deadline

CIB_BEFORE = "cib-before.xml"
"""The file in a scenario's directory that holds the CIB from before the fault."""
WARM_UP = 180.0
"""Timeout in seconds for every workload to reach its required successes before the fault.

A cold dashboard needs most of this time when seven workloads share two slow CPUs.
"""
_MIN_SUCCESSES_FLOOR = 5
_WARM_UP_TARGET = 5.0
"""Seconds that a slow workload should need to reach its required successes."""
MAX_CPU = 0.5
"""Highest CPU utilization before the fault, above which rates are halved. A booting node needs one of two cores."""
_MIN_CPU_SAMPLE = 3.0
"""The minimum seconds for measuring the utilization. A shorter sample can fall between the expensive requests."""
MAX_HALVINGS = 2
"""How often the request rates may be halved. With less traffic the results would be meaningless."""
SLOW_START = 15.0
"""Seconds of incomplete warm-up after which the cluster counts as overloaded, even if this host has free CPU time."""
BETWEEN_ACTIONS = 15.0
"""Longest pause in seconds between two Pacemaker actions of a recovery that is still progressing."""
_GOOD_REQUESTS_TIMEOUT = 60.0
"""Seconds for which the load continues after the recovery while requests are still bad."""
FINAL_READ_TIMEOUT = 60.0
"""Seconds to retry each final read in a healthy cluster."""
UNHEALTHY_FINAL_READ_TIMEOUT = 15.0
"""Seconds to retry each final read in an unhealthy cluster."""


@dataclass(frozen=True)
class Outcome:
    """The result of one scenario.

    *error* is why the run was aborted, and *lab_rebuilt_reason* is why the lab was rebuilt before it. Both are normally
    empty. *is_own_lab* says that the cluster is a lab with Quorate's agents, to which the known failures apply.
    """

    scenario: Scenario
    seed: int
    folder: Path
    history: History
    verdicts: tuple[Verdict, ...]
    error: str = ""
    interrupted: bool = False
    lab_rebuilt_reason: str = ""
    is_own_lab: bool = True

    @property
    def value(self) -> str:
        """The worst verdict of all checkers. An aborted run is at best unknown."""
        return worst([*(verdict.value for verdict in self.verdicts), *([UNKNOWN] if self.error else [])])

    @property
    def expected(self) -> bool:
        return self.value == self.scenario.expect

    @property
    def known_failure(self) -> str:
        """The description of the known failure, if the scenario is listed and only its clients' checks failed.

        Otherwise an empty string.
        """
        scenario = self.scenario
        is_stricter = (
            (scenario.max_failover or 0) < FAILOVER_LIMIT
            or scenario.deadline < DEADLINE
            or scenario.max_failed is not None
        )
        if not self.is_own_lab or is_stricter or self.expected or self.error or self.value != INVALID:
            return ""
        availability_checkers = {Availability(workload).name for workload in scenario.workloads}
        if any(verdict.value != VALID and verdict.checker not in availability_checkers for verdict in self.verdicts):
            return ""
        return KNOWN_FAILURES.get(self.scenario.name, "")


@dataclass
class _Run:
    cluster: ClusterUnderTest
    scenario: Scenario
    seed: int
    log: HistoryLog
    progress: Progress
    interrupts: Interrupts
    cib_before: str = ""
    recorders: list[Recorder] = field(default_factory=list)
    halvings: int = 0
    """How often the request rates have been halved because the host is overloaded."""
    injection_started: bool = False
    injection_confirmed: bool = False
    hit_nodes: tuple[str, ...] = ()
    before_fault: Mapping[str, Snapshot] = field(default_factory=dict)
    boots: Mapping[str, BootState] = field(default_factory=dict)

    def execute(self, loads: Sequence[Workload]) -> None:
        """Execute the scenario. Raises :class:`Failed` if it is aborted; the fault is healed first."""
        with ExitStack() as hosts:
            with self.progress.step("preparing tables, queues and users"):
                self.recorders = prepare_all(
                    loads, lambda workload: self._prepare(workload, hosts), concurrently=self.cluster.disposable
                )
            self._load_and_verify()

    def _prepare(self, workload: Workload, hosts: ExitStack) -> Recorder:
        workload.prepare(self.cluster)
        if isinstance(workload, Pooled):
            hosts.callback(workload.close)
        profile = self.scenario.profiles.get(workload.name)
        if isinstance(workload, Hosted):
            return Recorder(self.log, workload, hosts.enter_context(workload.hosts(self.cluster)), profile)
        endpoints = self.cluster.endpoints(workload.service)
        is_front_end = service(workload.service, self.cluster.topology).is_http
        return Recorder(
            self.log,
            workload,
            endpoints,
            profile=profile,
            resolver=self._resolver(workload.service),
            is_front_end=is_front_end,
        )

    def _load_and_verify(self) -> None:
        failure: Failed | None = None
        try:
            with self.progress.step("load before the fault"):
                self._measure_baseline(self._start_load())
                if self.halvings:
                    # The overload can have got a member cut off, and the fault would then be the second one.
                    health.wait_serving(self.cluster)
                    # The servers still have the backlog of the higher rates, which would count as the fault's outage.
                    self._wait_for_good_requests()
            judged = [recorder for recorder in self.recorders if recorder.workload.name != STOCK_RPC]
            sampler = StatusSampler(self.cluster, self.log, self.progress, judged, self.scenario.deadline)
            sampling = sampler.running() if _judges_status(self.scenario, self.cluster) else nullcontext()
            with self._sharing_host_cpu(), sampling:
                self._inject_and_recover(sampler)
                with self.progress.step("load after the recovery"):
                    time.sleep(self.scenario.steady_load)
                    self._wait_for_good_requests()
        except NotInjected:
            raise
        except Failed as caught:
            # Data loss can still be checked in a cluster that did not fully recover.
            failure = caught
        finally:
            with ThreadPoolExecutor(max(1, len(self.recorders))) as pool:
                list(pool.map(lambda recorder: recorder.stop(), self.recorders))
        if self.injection_started:
            self._record_reboots()
            self._verify(FINAL_READ_TIMEOUT if failure is None else UNHEALTHY_FINAL_READ_TIMEOUT)
        if failure is not None:
            raise failure

    def _wait_for_good_requests(self) -> None:
        """Continue the load until every outage has ended.

        A single good request does not show that an outage has ended.
        """
        for _ in Deadline(time, _GOOD_REQUESTS_TIMEOUT).polls(0.2):
            if all(map(self._is_good_again, self.recorders)):
                return

    def _is_good_again(self, recorder: Recorder) -> bool:
        if recorder.workload.name == STOCK_RPC:
            return True
        # While all requests hang, the last ones that have ended are still good.
        if recorder.longest_wait > self.scenario.deadline:
            return False
        ops = tuple(recorder.ops)
        machines = len({op.direct_to for op in ops}) if recorder.workload.name in self.scenario.per_node else 1
        # The operations are sorted by their end, so some of these good operations may have started before a bad one.
        latest = ops[-2 * QUIET_REQUESTS * machines :]
        return all(op.outcome == OK and op.seconds <= self.scenario.deadline for op in latest)

    @contextmanager
    def _sharing_host_cpu(self) -> Iterator[None]:
        """Let booting nodes yield a lab's CPUs, and record if other work saturates them. A real node has its own."""
        if (machines := self.cluster.machines) is None:
            yield
            return
        with (
            boot_priority.lowered(self.cluster.power, machines, self.cluster.nodes),
            cpu_load.watching(
                machines.other_cpu_ticks, lambda reason: self.log.mark(history.SATURATED, message=reason)
            ),
        ):
            yield

    def _resolver(self, service: str) -> Resolver | None:
        path = self.cluster.client_path(service)
        return (lambda: path) if path else resolver(self.cluster.topology, service, self.cluster.ca_file)

    def _verify(self, timeout: float) -> None:
        """Run the final reads and, if the scenario asks for them, the audits."""
        self.log.mark(history.FINAL)
        uses_broker = any(recorder.workload.service == "rabbitmq" for recorder in self.recorders)
        if self.scenario.audit and uses_broker and self.cluster.disposable:
            self._restore_amqp_user()
        with self.progress.step("final reads"):
            for recorder in self.recorders:
                completed = recorder.run_final_reads(timeout)
                if not completed:
                    self.log.mark(history.HARNESS_ERROR, message=f"{recorder.workload.name}: a final read timed out")
        if not self.scenario.audit:
            return
        with self.progress.step("auditing the cluster"):
            findings = list(runner.audit(self.cluster, self.cib_before))
            if self.scenario.restriction:
                findings.append(self.scenario.restriction.audit(self.cluster, self.before_fault, self.hit_nodes))
            for finding in findings:
                self.log.mark(
                    history.AUDIT, name=finding.name, value=finding.value, message=self.cluster.masked(finding.detail)
                )

    def _restore_amqp_user(self) -> None:
        """Record the loss of the AMQP user and recreate it, so that the final reads can check for lost messages."""
        try:
            was_missing = ensure_amqp_user(self.cluster, self.cluster.nodes[0])
            if was_missing:
                message = "the AMQP user of the services was missing after the recovery, so clients could not log in"
                self.log.mark(history.AUDIT, name="rabbitmq users", value=INVALID, message=message)
        except Failed as failure:
            self.log.mark(
                history.HARNESS_ERROR, message=f"cannot list the RabbitMQ users: {str(failure).splitlines()[0]}"
            )

    def _start_load(self) -> cpu_load.Meter:
        """Warm up all workloads, and return the meter that has run since the load last changed.

        The heartbeats start last, because the first requests to an API are expensive, and both loads together can
        saturate a host.
        """
        last = [recorder for recorder in self.recorders if recorder.workload.name == Heartbeats.name]
        first = [recorder for recorder in self.recorders if recorder not in last]
        if not first or not last:
            return self._warm_up(self.recorders)
        if (utilization := self._warm_up(first).utilization(_MIN_CPU_SAMPLE)) > MAX_CPU:
            self._halve_rates(f"CPU utilization is {utilization:.0%}")
        return self._warm_up(last)

    def _warm_up(self, recorders: Sequence[Recorder]) -> cpu_load.Meter:
        for recorder in recorders:
            recorder.start()
        meter = cpu_load.Meter()
        needed = [(recorder, required_successes(recorder.profile)) for recorder in recorders]
        deadline = Deadline(time, WARM_UP)
        rates_since = 0.0
        for _ in deadline.polls(0.2):
            cold = [recorder for recorder, count in needed if recorder.ok_count < count]
            if not cold:
                return meter
            # Every second of overload leaves a backlog, and the fault has to wait until that is gone.
            waited = deadline.elapsed() - rates_since
            is_measured = waited >= _MIN_CPU_SAMPLE * (self.halvings + 1)
            is_overloaded = waited > SLOW_START or (is_measured and meter.utilization(0.0) >= cpu_load.SATURATED)
            if is_overloaded and self._halve_rates(f"{cold[0].workload.name} is still warming up"):
                meter, rates_since = cpu_load.Meter(), deadline.elapsed()
        reason = cold[0].last_error or "no operation completed"
        raise Failed(f"workload {cold[0].workload.name} had too few successes during warm-up: {reason}")

    def _measure_baseline(self, meter: cpu_load.Meter) -> None:
        """Run the load without a fault, lowering the rates until enough CPU is free for a recovery."""
        time.sleep(self.scenario.steady_load)
        while (utilization := meter.utilization(_MIN_CPU_SAMPLE)) > MAX_CPU:
            slowed_down = self._halve_rates(f"CPU utilization is {utilization:.0%}")
            if not slowed_down or self.halvings == MAX_HALVINGS:
                return
            meter = cpu_load.Meter()

    def _halve_rates(self, reason: str) -> bool:
        """Halve each rate, down to its minimum. Return False if :data:`MAX_HALVINGS` was already reached."""
        if self.halvings == MAX_HALVINGS:
            return False
        self.halvings += 1
        for recorder in self.recorders:
            recorder.slow_down(0.5)
        self.progress.detail(f"halving the request rates: {reason}")
        return True

    def _inject_and_recover(self, sampler: StatusSampler) -> None:
        scenario = self.scenario
        rng = random.Random(self.seed)
        self.boots = call_each(self.cluster.power.state, self.cluster.nodes)
        if scenario.restriction:
            self.before_fault = {node: snapshot(self.cluster, node) for node in self.cluster.nodes}
        with self.progress.step(f"fault: {scenario.fault.description}"), ExitStack() as fault:
            if scenario.peer:
                fault.enter_context(Maintenance().inject(self.cluster, rng))
            self.log.mark(history.FAULT, fault=scenario.fault.name, halvings=self.halvings)
            self.injection_started = True
            try:
                # Defer Ctrl-C during injection and healing: a partly injected fault cannot be healed.
                with self.interrupts.deferred():
                    injected = fault.enter_context(scenario.fault.inject(self.cluster, rng))
                    facts = dict(injected.facts)
                    self.log.mark(history.INJECTED, nodes=list(injected.nodes), message=injected.message, facts=facts)
                    self.injection_confirmed = True
                    self.hit_nodes = injected.nodes
                self.progress.detail(injected.message)
                self.interrupts.check()
                self._hold(sampler)
                if scenario.hold:
                    self.log.mark(history.HEALING)
            finally:
                with self.interrupts.deferred():
                    fault.close()
                    if self.injection_confirmed:
                        self.log.mark(history.HEALED)
                        _record_healing(self.log, scenario.fault.name, injected)
        self.interrupts.check()
        with self.progress.step("waiting for the cluster to recover"):
            wait_for_recovery(self.cluster, injected, scenario.recovery, self.log, self.progress)

    def _hold(self, sampler: StatusSampler) -> None:
        """Wait until the fault is to be healed."""
        sampler.is_continuous = self.scenario.samples_status
        try:
            time.sleep(self.scenario.hold)
        finally:
            sampler.is_continuous = False

    def _record_reboots(self) -> None:
        after = call_each(self.cluster.power.state, self.cluster.nodes)
        self.log.mark(history.REBOOTED, nodes=[node for node, state in after.items() if state != self.boots[node]])


def prepare_all(
    loads: Sequence[Workload], prepare: Callable[[Workload], Recorder], *, concurrently: bool
) -> list[Recorder]:
    """Call *prepare* for each workload, and return the recorders in the order of *loads*.

    With *concurrently*, the clients' machines start while the other workloads are prepared. A real cluster does not
    allow that, because the first workload that needs an account creates the account there.
    """
    if not concurrently:
        return [prepare(load) for load in loads]
    # Use one thread, because concurrent logins or schema changes would make a node look unready.
    pool = ThreadPoolExecutor(1)
    try:
        local = {load.name: pool.submit(prepare, load) for load in loads if not isinstance(load, Hosted)}
        hosted = {load.name: prepare(load) for load in loads if isinstance(load, Hosted)}
        return [hosted.get(load.name) or local[load.name].result() for load in loads]
    finally:
        pool.shutdown(cancel_futures=True)


def wait_for_recovery(
    cluster: ClusterUnderTest, injected: Injected, timeout: float, log: HistoryLog, progress: Progress
) -> None:
    """Wait up to *timeout* seconds for *cluster* to be healthy, and mark the result in *log*. Raises :class:`Failed`.

    To allow for slow hosts, the wait extends to twice *timeout* while Pacemaker is still running actions.
    """
    started = time.monotonic()
    deadline = started + timeout
    while True:
        # A query takes seconds on a busy host. Give up only for problems that were seen after Pacemaker's last action.
        now = time.monotonic()
        if now > deadline - BETWEEN_ACTIONS and _has_pending_actions(cluster):
            deadline = min(time.monotonic() + BETWEEN_ACTIONS, started + 2 * timeout)
        # Check the fault's remaining effects first, so that Pacemaker's status is newer than the result of that check.
        if not (problems := injected.outstanding() or health.health_problems(cluster)):
            break
        progress.detail(problems[0])
        if now > deadline:
            # Raises Unavailable if Docker is unreachable, which makes the verdict unknown instead of invalid.
            cluster.power.state(cluster.nodes[0])
            message = f"the cluster did not recover within {now - started:.0f} s: {'; '.join(problems)}"
            log.mark(history.GAVE_UP, message=message)
            raise Failed(message)
        # Keep the pauses short near the deadline, so that Pacemaker's actions can still extend it.
        time_left = deadline - BETWEEN_ACTIONS - time.monotonic()
        time.sleep(min(pause_after_query(time.monotonic() - now), max(time_left, BETWEEN_ACTIONS / 4)))
    log.mark(history.RECOVERED)


def _has_pending_actions(cluster: ClusterUnderTest) -> bool:
    try:
        return cluster.health().has_pending_actions
    except Failed:
        return False


def required_successes(profile: LoadProfile) -> int:
    """Return how many operations of a workload must succeed before the fault.

    Slow workloads need fewer successes: twenty logins at one per 1.5 s would add half a minute to every run.
    """
    return (
        max(_MIN_SUCCESSES_FLOOR, min(MIN_SUCCESSES, round(profile.rate * _WARM_UP_TARGET)))
        if profile.rate
        else MIN_SUCCESSES
    )


def run(
    scenario: Scenario,
    cluster: ClusterUnderTest,
    folder: Path,
    *,
    seed: int | None = None,
    progress: Progress | None = None,
) -> Outcome:
    """Run *scenario* against a healthy *cluster*, and write the history, CIBs and logs to *folder*.

    Raises :class:`Problem`, without changing anything, if the cluster does not support the scenario.
    """
    progress = progress or Progress()
    seed = random.SystemRandom().randrange(2**31) if seed is None else seed
    reason = scenario.unavailable_reason(cluster)
    if reason:
        raise Problem(f"scenario {scenario.name}: {reason}")
    # Only a lab's scenario is adapted. The drill has already chosen its workloads, also for APIs that Pacemaker does
    # not manage.
    if cluster.disposable:
        scenario = adapt_to_topology(scenario, cluster.topology)
    loads = [workloads.make(name, cluster.topology) for name in scenario.workloads]
    with cluster.exclusive_lock():
        return _run(scenario, cluster, folder, seed=seed, loads=loads, progress=progress)


def _run(
    scenario: Scenario,
    cluster: ClusterUnderTest,
    folder: Path,
    *,
    seed: int,
    loads: Sequence[Workload],
    progress: Progress,
) -> Outcome:
    folder.mkdir(parents=True, exist_ok=True)
    with progress.step("waiting for the cluster to be healthy"):
        health.wait_serving(cluster)
        if scenario.peer:
            keepalived.take_over(cluster)
            health.wait_serving(cluster)
        if scenario.gathers_roles:
            gather_on_first_node(cluster)
        if isinstance(scenario.fault, Prepared):
            scenario.fault.prepare(cluster)
    cib = cluster.cib()
    _save_cib(cluster, folder / CIB_BEFORE, cib)
    log_offsets = run_logs.log_offsets(cluster)
    header = {
        "scenario": scenario.name,
        "seed": seed,
        "fault": scenario.fault.name,
        "workloads": list(scenario.workloads),
        "min_successes": {
            workload.name: required_successes(scenario.profiles.get(workload.name) or workload.profile)
            for workload in loads
        },
        "nodes": list(cluster.nodes),
        "lab": cluster.name,
    }
    error = ""
    began = time.time()
    path = folder / "history.jsonl"
    with interrupts() as caught, HistoryLog(path, header) as log:
        try:
            execution = _Run(
                cluster, scenario, seed=seed, log=log, progress=progress, interrupts=caught, cib_before=cib
            )
            execution.execute(loads)
        except Interrupted as signal:
            error = f"interrupted by {with_notes(signal)}"
        except (Failed, OSError, Unavailable) as failure:
            error = with_notes(failure)
        except Exception as bug:  # keep the history even if the harness crashes
            error = f"internal error in the chaos runner: {type(bug).__name__}: {with_notes(bug)}"
        if error := cluster.masked(error):
            log.mark(history.HARNESS_ERROR, message=error)
        with caught.deferred():
            _collect_evidence(cluster, log, folder, log_offsets=log_offsets, began=began, progress=progress)
        log.mark(history.END)
    recorded = read_history(path)
    judged = [load for load in loads if not scenario.peer or service(load.service, cluster.topology).is_http]
    checks = checkers(scenario, judged, judges_status=_judges_status(scenario, cluster))
    verdicts = tuple(run_checker(checker, recorded) for checker in checks)
    # A signal during log collection did not abort this scenario, but it must still end the suite.
    interrupted = bool(caught.received)
    return Outcome(
        scenario=scenario,
        seed=seed,
        folder=folder,
        history=recorded,
        verdicts=verdicts,
        error=error,
        interrupted=interrupted,
        is_own_lab=_is_own_lab(scenario, cluster),
    )


def _save_cib(cluster: ClusterUnderTest, path: Path, cib: str) -> None:
    """Write *cib* to *path* with secrets masked.

    The CIB of a real cluster often has the passwords of its fence devices.
    """
    path.write_text(cluster.masked(cib), encoding="utf-8")


def _record_healing(log: HistoryLog, fault: str, injected: Injected) -> None:
    """Record the events and findings that the *fault* has collected while it was held and healed."""
    _record_events(log, injected.events)
    for problem in injected.findings:
        log.mark(history.AUDIT, name=fault, value=INVALID if problem else VALID, message=problem or "as expected")
    if injected.set_aside:
        log.mark(history.SET_ASIDE, workload=ProxiedSqlSet.name, elements=injected.set_aside)


def _record_events(log: HistoryLog, observed: Iterable[events.Event]) -> None:
    for event in observed:
        log.mark(history.EVENT, at=log.at_wall(event.wall), kind=event.kind, node=event.node, text=event.text)


def _collect_evidence(
    cluster: ClusterUnderTest,
    log: HistoryLog,
    folder: Path,
    *,
    log_offsets: Mapping[str, Mapping[str, int]],
    began: float,
    progress: Progress,
) -> None:
    """Add the cluster's events to the history, and save the final CIB and the logs."""
    with progress.step("collecting logs"):
        try:
            observed = events.cluster_events(cluster, began)
            _record_events(log, (replace(event, text=cluster.masked(event.text)) for event in observed))
            _save_cib(cluster, folder / "cib-after.xml", cluster.cib())
        except (Failed, OSError, Unavailable) as failure:
            log.mark(history.HARNESS_ERROR, message=f"cannot read the cluster's events and CIB: {failure}")
        for error in run_logs.collect_run(cluster, folder, log_offsets, began):
            log.mark(history.HARNESS_ERROR, message=error)


def _is_own_lab(scenario: Scenario, cluster: ClusterUnderTest) -> bool:
    return cluster.disposable and bool(cluster.topology.services) and not scenario.peer


def _judges_status(scenario: Scenario, cluster: ClusterUnderTest) -> bool:
    """Return whether the run samples ``quorate status``. The status is useful only with Quorate's agents."""
    return scenario.samples_status or _is_own_lab(scenario, cluster)


def checkers(scenario: Scenario, loads: Sequence[Workload], *, judges_status: bool = False) -> tuple[Checker, ...]:
    """Return the checkers for a run: cluster-wide ones, then consistency and availability per workload."""
    judged = tuple(workload.name for workload in loads if workload.name != STOCK_RPC)
    return (
        Recovery(limit=scenario.max_recovery),
        *([FencingChecker()] if scenario.requires_fencing else []),
        *([FalseGreen(judged, scenario.per_node, scenario.deadline)] if judges_status else []),
        *scenario.checkers,
        *([Audits()] if scenario.audit else []),
        *(checker for workload in loads for checker in workload.checkers()),
        *(availability(scenario, workload.name) for workload in loads),
    )


def availability(scenario: Scenario, workload: str) -> Availability:
    """Return the checker of *workload*'s failover time. Stock RPC clients are measured only for comparison."""
    measured = Availability(
        workload,
        fails_over=scenario.fails_over,
        deadline=scenario.deadline,
        per_node=workload in scenario.per_node,
        everywhere=scenario.everywhere,
    )
    if workload == STOCK_RPC:
        return measured
    return replace(
        measured,
        max_failover=scenario.max_failover,
        max_failed=scenario.max_failed,
        uninterrupted=workload in scenario.uninterrupted,
    )
