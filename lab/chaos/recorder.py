"""Start a workload's operations on a schedule, and record each of them.

An operation starts when it is due, whether or not the earlier ones have ended, as the requests of independent users
do. It takes an idle session or opens a new one. If too many are in flight, it is recorded as missed.

Recording, timeouts and node selection are implemented here, so that a workload cannot omit a record or hang the run.
If a node refuses a request, the next node is tried, as with a DNS name that has several addresses.

A watchdog shuts down the connections of an operation that exceeds its timeout, which unblocks its thread. If the
thread stays blocked, the operation is recorded as ``info`` and its session is given up. A late result is discarded.
"""

from __future__ import annotations

import itertools
import math
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from quorate.lab.cluster.clients import Endpoint
from quorate.lab.history import FAIL, HARNESS_ERROR, INFO, MISSED, OK, HistoryLog, Op
from quorate.lab.workloads.base import (
    Call,
    Follower,
    Interruptible,
    LoadProfile,
    Refused,
    Rejected,
    Uncertain,
    Workload,
    WorkloadSession,
)
from quorate.lab.workloads.endpoints import Resolver
from quorate.lib.system.deadline import Deadline

_INTERRUPT_DELAY = 0.1
"""Seconds after the timeout at which an operation's connections are shut down."""
_ABANDON_DELAY = 0.6
"""Seconds after the timeout at which an operation is abandoned."""
_WATCHDOG_INTERVAL = 0.1
_MAX_BACKLOG = 1.0
"""After a stall of this program, the operations of at most this many seconds are started late. The rest are dropped."""
_MAX_IDLE = 5.0
"""Seconds after which a session that is not needed any more is closed."""
_FINAL_RETRY_DELAY = 0.5


@dataclass(eq=False)
class _Client:
    """A *session* with its *number* in the history, and the monotonic time at which its last operation ended.

    Its thread waits for *is_assigned*. It then runs *assignment*, or closes the session if that is None.
    """

    number: int
    session: WorkloadSession
    is_assigned: threading.Event
    assignment: _Running | None = None
    idle_since: float = 0.0

    def assign(self, assignment: _Running | None) -> None:
        self.assignment = assignment
        self.is_assigned.set()


class _Result(NamedTuple):
    outcome: str
    node: str = ""
    result: Any = None
    error: str = ""


@dataclass(eq=False)
class _Running:
    """An operation in flight. *since* is monotonic time, *began* is seconds since the start of the run.

    *lock* ensures that either the worker or the watchdog completes the operation, and that the watchdog never
    interrupts a completed one. It is per operation, so that workers do not contend.
    """

    worker: int
    turn: int
    call: Call
    session: WorkloadSession
    final: bool
    since: float
    index: int = 0
    began: float = 0.0
    lock: threading.Lock = field(default_factory=threading.Lock)
    node: str = ""
    direct_to: str = ""
    interrupted: bool = False
    completed: bool = False
    abandoned: bool = False
    op: Op | None = None
    done: threading.Event | None = None


class Recorder:
    """Runs and records one workload. Call :meth:`start`, :meth:`stop` and then :meth:`run_final_reads`.

    *endpoints* are the nodes. With *resolver*, only calls that name a node are sent to them directly. *is_front_end*
    says that the other calls use the same path as real users, so they count on whichever node serves them.
    """

    def __init__(
        self,
        log: HistoryLog,
        workload: Workload,
        endpoints: Sequence[Endpoint],
        profile: LoadProfile | None = None,
        resolver: Resolver | None = None,
        *,
        is_front_end: bool = False,
    ) -> None:
        self._resolver = resolver
        self._is_front_end = is_front_end
        self.workload = workload
        self.profile = profile or workload.profile
        self._log = log
        self._endpoints = tuple(endpoints)
        self._calls: Iterator[Call] = workload.ops()
        self._lock = threading.Lock()
        self._turns: Counter[str] = Counter()
        self._stopping = threading.Event()
        self._stopped = threading.Event()
        self._numbers = itertools.count(1)
        self._slots = threading.Semaphore(self.profile.max_in_flight)
        self._idle: list[_Client] = []
        self._running: set[_Running] = set()
        self._follower = workload if isinstance(workload, Follower) else None
        self._last_error = ""
        self.ops: list[Op] = []
        """The operations completed so far. Append-only, so other threads may read it during the run."""

    def start(self) -> None:
        self._thread(self._schedule, name="schedule")
        self._thread(self._watchdog, self._stopped, name="watch")

    def slow_down(self, factor: float) -> None:
        """Multiply the request rate by *factor*, down to the profile's minimum. An unlimited rate stays unlimited."""
        profile = self.profile
        if profile.rate > profile.min_rate:
            self.profile = replace(profile, rate=max(profile.rate * factor, profile.min_rate))

    def halt(self) -> None:
        """Stop starting operations, without waiting for those in flight."""
        with self._lock:
            self._stopping.set()

    def stop(self) -> None:
        """Stop starting operations, wait for those in flight at most until their timeout, and close the sessions."""
        self.halt()
        for _ in Deadline(time, self.profile.timeout + _ABANDON_DELAY + 1.0).polls(0.02):
            if not self._running:
                break
        self._stopped.set()
        self._enforce_timeouts(math.inf)
        self._close_idle_sessions(math.inf)

    @property
    def ok_count(self) -> int:
        """The number of successful operations so far, excluding final reads."""
        return sum(op.outcome == OK and not op.final for op in tuple(self.ops))

    @property
    def longest_wait(self) -> float:
        """The seconds for which the oldest operation in flight has run, or 0."""
        now = time.monotonic()
        return max((now - running.since for running in list(self._running)), default=0.0)

    @property
    def last_error(self) -> str:
        """The error text of the most recent unsuccessful operation."""
        return self._last_error

    def run_final_reads(self, timeout: float = 60.0) -> bool:
        """Run the final reads, retrying each for up to *timeout* seconds. Return whether all succeeded."""
        with self._watchdog_running():
            final = self.workload.final()
            session = self.workload.open()
            try:
                call = next(final)
                while True:
                    for _ in Deadline(time, timeout).polls(_FINAL_RETRY_DELAY):
                        with self._lock:
                            running = self._begin(0, session, call, final=True)
                        running.done = threading.Event()
                        self._thread(self._read, running, name="final")
                        # The watchdog bounds this wait.
                        running.done.wait()
                        assert running.op is not None, "done is only set after the operation has been recorded"
                        if running.op.outcome == OK:
                            call = final.send(running.op)
                            break
                        if not running.abandoned:
                            self._thread(self._close, session, name="close")
                        session = self.workload.open()
                    else:
                        return False
            except StopIteration:
                return True
            except Exception as error:
                # A bug in the workload. Keep what has been recorded.
                message = f"{self.workload.name}: final reads: {type(error).__name__}: {error}"
                self._log.mark(HARNESS_ERROR, message=message[:300])
                return False
            finally:
                self._thread(self._close, session, name="close")

    # -- one operation -----------------------------------------------------------------------------------

    def _begin(self, worker: int, session: WorkloadSession, call: Call, *, final: bool = False) -> _Running:
        """Register *call* as in flight. The caller must hold the lock."""
        turn = self._turns[call.f]
        self._turns[call.f] += 1
        running = _Running(worker=worker, turn=turn, call=call, session=session, final=final, since=time.monotonic())
        self._running.add(running)
        return running

    def _record(self, running: _Running) -> _Result:
        """Record the invocation and execute it."""
        call = running.call
        running.index = self._log.invoke(self.workload.name, running.worker, call.f, call.value, final=running.final)
        running.began = self._log.now()
        return self._invoke(running)

    def _finish(self, running: _Running, completion: _Result) -> bool:
        """Record the completion. Return False if another thread has already done so."""
        with running.lock:
            if running.completed:
                return False
            running.completed = True
        outcome, node, result, error = completion
        self._log.complete(running.index, outcome, node, result, error, direct_to=running.direct_to)
        running.op = op = Op(
            index=running.index,
            workload=self.workload.name,
            worker=running.worker,
            f=running.call.f,
            value=running.call.value,
            began=running.began,
            ended=self._log.now(),
            outcome=outcome,
            node=node,
            result=result,
            error=error,
            final=running.final,
            direct_to=running.direct_to,
        )
        self.ops.append(op)
        if outcome != OK:
            self._last_error = error
        if self._follower is not None:
            with self._lock:
                self._follower.ended(op)
        # Discard the operation only after writing its completion: stop() waits for this step, and the caller of stop()
        # then closes the history.
        self._running.discard(running)
        if running.done is not None:
            running.done.set()
        return True

    def _invoke(self, running: _Running) -> _Result:
        """Try the nodes in turn until one accepts the call."""
        call = running.call
        deadline = running.since + self.profile.timeout
        refusals = []
        endpoints = self._order(running.turn, call)
        names_a_node = any(endpoint.node == call.node for endpoint in self._endpoints)
        if endpoints and (names_a_node or not self._is_front_end):
            running.direct_to = endpoints[0].node
        for endpoint in endpoints:
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                break
            running.node = endpoint.node
            try:
                return _Result(OK, endpoint.node, running.session.invoke(call, endpoint, remaining))
            except Refused as refusal:
                refusals.append(f"{endpoint.node}: {refusal}")
            except Rejected as rejection:
                return _Result(FAIL, endpoint.node, None, self._error_text(running, str(rejection)))
            except Uncertain as uncertain:
                return _Result(INFO, endpoint.node, uncertain.result, self._error_text(running, str(uncertain)))
            except Exception as error:
                message = self._error_text(running, f"{type(error).__name__}: {error}")
                return _Result(self._outcome_after_error(call), endpoint.node, None, message)
        return _Result(
            FAIL,
            node="",
            result=None,
            error=f"no node accepted the request: {'; '.join(refusals) or 'no address'}"[:300],
        )

    def _error_text(self, running: _Running, message: str) -> str:
        return f"{self._timeout_text()}: {message}"[:200] if running.interrupted else message[:200]

    def _timeout_text(self) -> str:
        return f"no answer within {self.profile.timeout:g} s"

    def _outcome_after_error(self, call: Call) -> str:
        """Return ``fail`` for a call without side effects, and ``info`` for one that may have taken effect."""
        return FAIL if call.f in self.workload.pure else INFO

    def _order(self, turn: int, call: Call) -> Sequence[Endpoint]:
        first = next((i for i, endpoint in enumerate(self._endpoints) if endpoint.node == call.node), None)
        if first is not None and call.pinned:
            return (self._endpoints[first],)
        endpoints = tuple(self._resolver()) if self._resolver and first is None else self._endpoints
        start = turn % max(1, len(endpoints)) if first is None else first
        return endpoints[start:] + endpoints[:start]

    # -- the threads -------------------------------------------------------------------------------------

    def _thread(self, work: Any, *args: Any, name: str) -> None:
        # A daemon thread, so that a client blocked in a library cannot prevent the program from exiting.
        threading.Thread(target=work, args=args, daemon=True, name=f"{self.workload.name}-{name}").start()

    def _schedule(self) -> None:
        """Start each operation when it is due, until the recorder is stopping or the workload has no more."""
        due = time.monotonic()
        with self._recording_bugs():
            while not self._stopping.wait(max(0.0, due - time.monotonic())):
                rate = self.profile.rate
                has_slot = self._slots.acquire(timeout=0 if rate else _WATCHDOG_INTERVAL)
                if has_slot:
                    started = self._start_next()
                    if not started:
                        return
                elif rate:
                    self._log.mark(MISSED, workload=self.workload.name)
                if rate:
                    due = max(due + 1 / rate, time.monotonic() - _MAX_BACKLOG)

    def _start_next(self) -> bool:
        """Start the workload's next operation. Return False if there is none."""
        with self._lock:
            call = None if self._stopping.is_set() else next(self._calls, None)
            if call is None:
                return False
            # Reuse the most recent session, so that the extra sessions from a stall become idle and can be closed.
            is_new = not self._idle
            client = (
                _Client(next(self._numbers), self.workload.open(), threading.Event()) if is_new else self._idle.pop()
            )
            running = self._begin(client.number, client.session, call)
        client.assign(running)
        if is_new:
            self._thread(self._work, client, name=str(client.number))
        return True

    def _work(self, client: _Client) -> None:
        with self._recording_bugs():
            while client.is_assigned.wait() and (running := client.assignment):
                client.is_assigned.clear()
                # If the watchdog has abandoned the operation, the watchdog has also freed the operation's slot.
                finished = self._finish(running, self._record(running))
                if not finished:
                    break
                self._make_idle(client)
                self._slots.release()
        self._close(client.session)

    def _make_idle(self, client: _Client) -> None:
        client.idle_since = time.monotonic()
        with self._lock:
            self._idle.append(client)
        if self._stopping.is_set():
            self._close_idle_sessions(math.inf)

    def _close_idle_sessions(self, now: float) -> None:
        with self._lock:
            unneeded = [client for client in self._idle if now - client.idle_since > _MAX_IDLE]
            self._idle = [client for client in self._idle if client not in unneeded]
        for client in unneeded:
            client.assign(None)

    @contextmanager
    def _recording_bugs(self) -> Iterator[None]:
        """Record an exception in the workload's own code.

        Otherwise a run without load would look like one without errors.
        """
        try:
            yield
        except Exception as error:
            self._last_error = f"a client died: {type(error).__name__}: {error}"[:300]
            self._log.mark(HARNESS_ERROR, message=f"{self.workload.name}: {self._last_error}")

    def _read(self, running: _Running) -> None:
        finished = self._finish(running, self._record(running))
        if not finished:
            self._close(running.session)

    @staticmethod
    def _close(session: WorkloadSession) -> None:
        with suppress(Exception):
            session.close()

    @staticmethod
    def _interrupt(session: WorkloadSession) -> None:
        if isinstance(session, Interruptible):
            # If the interrupt fails, the operation is abandoned shortly afterwards.
            with suppress(Exception):
                session.interrupt()

    # -- watchdog ---------------------------------------------------------------------------------------

    @contextmanager
    def _watchdog_running(self) -> Iterator[None]:
        ended = threading.Event()
        self._thread(self._watchdog, ended, name="watch")
        try:
            yield
        finally:
            ended.set()

    def _watchdog(self, ended: threading.Event) -> None:
        while not ended.wait(_WATCHDOG_INTERVAL):
            self._enforce_timeouts(time.monotonic())
            self._close_idle_sessions(time.monotonic())

    def _enforce_timeouts(self, now: float) -> None:
        """Interrupt the operations that are overdue at *now*, and abandon those that stay blocked."""
        for running in list(self._running):
            overdue = now - running.since - self.profile.timeout
            if overdue > _INTERRUPT_DELAY and not running.interrupted:
                with running.lock:
                    running.interrupted = True
                    # The lock keeps the worker from starting its next operation on this session meanwhile.
                    if not running.completed:
                        self._interrupt(running.session)
            if overdue > _ABANDON_DELAY:
                running.abandoned = True
                # Always `info`, even for a pure call: a blocked consumer may still acknowledge a message.
                late = _Result(INFO, running.node, None, self._timeout_text())
                finished = self._finish(running, late)
                if finished and not running.final:
                    self._slots.release()
