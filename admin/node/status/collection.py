"""Ask the nodes for their observations in parallel, and decide how long to wait for each node."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from functools import partial

from quorate.admin.node.status.observation import Evidence, Observation
from quorate.admin.node.status.sick_nodes import agreed
from quorate.agents.sentinel.decide.reports import UNKNOWN
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import LocalRemote, Remote, TimedOut, Unreachable
from quorate.lib.cluster.ssh import LoginFailed, SshRemote, is_host_name
from quorate.lib.errors import Unavailable
from quorate.lib.system.host import Result

# Each *_SHARE constant is a fraction of the time limit for the whole report.
_LOGIN_SHARE = 0.4
"""The wait for an ssh login, once another node has answered. A silent node is probably only busy."""
_SHORT_LOGIN_SHARE = 0.08
"""The wait for an ssh login if Pacemaker is missing a node, or if the operator has not named the node."""
_SICK_SHARE = 0.01
"""The further wait for a node, once the other nodes' answers say that it is sick."""
_QUICK_SHARE = 0.1
"""The wait for the answer of any node, if another node has already delivered the results of the sentinels."""
_STRAGGLER_SHARE = 0.015
"""The minimum further wait for the other nodes, after one node has delivered the results of the sentinels."""
_OWN_TIME = 1.0
"""Seconds that are kept for this program's start and output."""
_TRANSPORT_TIME = 1.0
"""Seconds that are kept for the login to a node and its reply."""
OBSERVE = ("/usr/sbin/quorate-status", "--observe")
"""The command that prints a node's Observation. Its next argument is the time limit in seconds."""
MEMBERS = ("sh", "-c", "crm_node --name && crm_node --partition")
"""The command that prints a node's name in the cluster, and then the names of all members."""
_MAX_NODES = 32
"""Corosync's limit for the number of nodes. A longer list is invalid, and must not cause that many logins."""


def ask_nodes(
    remote: Remote, ssh: str | None, timeout: int, evidence: Evidence
) -> tuple[list[Observation], dict[str, str]]:
    """Return the observations, and by node the reason why there is none. See :func:`.command.collect`."""
    collector = _Collector(timeout, evidence)
    answers: dict[str, Observation] = {}
    no_login: dict[str, str] = {}

    def ask(through: Remote, node: str) -> None:
        try:
            observation = collector.ask(through, node, is_named=node in remote.nodes)
            if observation:
                answers[node] = observation
            elif collector.is_covered_by_sentinels(node):
                no_login[node] = f"{node}: no answer in time"
        except TimedOut:
            answers[node] = collector.no_answer(node)
        except Unreachable as error:
            if isinstance(error, LoginFailed) and node not in remote.nodes:
                no_login[node] = str(error)
            else:
                answers[node] = Observation(node, error=str(error))

    def ask_others(command: str) -> None:
        others = _other_members(remote, collector.remaining() / 4)
        # Record a timeout as the default error of each login, because a firewall may drop the connection instead of
        # refusing it.
        no_login.update({node: f"{node}: no answer in time" for node in others})
        try:
            through = SshRemote(others, command)
        except Unavailable as error:
            # Record the error and continue, because a node need not have an ssh client.
            no_login.update(dict.fromkeys(others, str(error)))
            return
        call_each(partial(ask, through), others)

    steps: list[Callable[[], None]] = [partial(ask, remote, node) for node in remote.nodes]
    if ssh is not None and isinstance(remote, LocalRemote):
        steps.append(partial(ask_others, ssh))
    call_each(lambda step: step(), steps, collector.remaining())
    # Copy the results, because threads that are late may still add to both dictionaries.
    observations = {node: collector.no_answer(node) for node in remote.nodes if node not in no_login}
    observations.update(sorted(answers.copy().items()))
    by_name = {observation.node: observation for observation in observations.values()}
    # A host that claims the name of another one must not replace that one's own answer.
    by_name.update({host: observation for host, observation in observations.items() if observation.node == host})
    return list(by_name.values()), no_login.copy()


class _Collector:
    """The requests for one report, which must be ready in *timeout* seconds. Each node is asked in its own thread."""

    def __init__(self, timeout: int, evidence: Evidence) -> None:
        self._timeout = timeout
        self._evidence = evidence
        self._began = time.monotonic()
        self._limit = timeout - min(_OWN_TIME, timeout / 10)
        self._has_answer = False
        self._answered_at = 0.0
        # The first answer that has the sentinels' results for most nodes.
        self._overview: Observation | None = None
        self._overview_at = 0.0
        self._misses_node = False
        self._answers: list[Observation] = []
        self._sick_since: dict[str, float] = {}

    def _elapsed(self) -> float:
        return time.monotonic() - self._began

    def remaining(self) -> float:
        return max(0.1, self._limit - self._elapsed())

    def no_answer(self, node: str) -> Observation:
        return Observation(node, error=f"no answer within {self._elapsed():.0f} s", late=True)

    def ask(self, remote: Remote, node: str, *, is_named: bool) -> Observation | None:
        """Return the observation of *node*, or None if it is silent. Raises Unreachable."""
        # If this process was slow to get here, the node will also be slow to start the command.
        transport = _TRANSPORT_TIME + self._elapsed()
        limit = self.remaining() - min(transport, self.remaining() / 4)
        answer = self._start(remote, node, [*OBSERVE, f"{limit:.1f}", f"--evidence={self._evidence}"])
        login: Future[Result] | None = None
        while not answer.done():
            if self._elapsed() >= self._answer_limit(node):
                if self._evidence is Evidence.RECENT and self._overview:
                    return None
                raise TimedOut(f"{node}: no answer in time")
            if self._evidence is Evidence.RECENT and self._has_answer and not self._overview:
                # Without sentinels, only a login tells a node that is off or frozen from one whose checks take time.
                login = login or self._start(remote, node, ["true"])
                if not login.done() and self._elapsed() >= self._login_limit(is_named=is_named):
                    return None
            wait([answer], timeout=0.05)
        result = answer.result()
        if result.rc == 127:
            return Observation(node, error="quorate-status is not installed there; name a cluster node with --host")
        observation = Observation.decode(node, result.out, result.err)
        if observation.crm_mon and not self._has_answer:
            self._answered_at = self._elapsed()
            self._has_answer = True
        if not self._overview and observation.has_cluster_overview():
            self._overview_at = self._elapsed()
            self._overview = observation
        if observation.missing_nodes():
            self._misses_node = True
        self._answers.append(observation)
        sick = agreed(self._answers).unusable_nodes()
        self._sick_since = {name: self._sick_since.get(name, self._elapsed()) for name in sick}
        return observation

    def is_covered_by_sentinels(self, node: str) -> bool:
        """Return whether the sentinels hear *node*, have a verdict on all its instances, and do not find it sick."""
        verdicts = self._overview.readiness.get(node) if self._overview else None
        if not verdicts or node in self._sick_since:
            return False
        return all(verdict.state != UNKNOWN for verdict in verdicts.values())

    def _answer_limit(self, node: str) -> float:
        """Return the age of the collector, in seconds, at which it stops waiting for *node*."""
        if self._evidence is not Evidence.RECENT:
            return self._limit
        if (since := self._sick_since.get(node)) is not None:
            return since + self._timeout * _SICK_SHARE
        overview = self._overview
        if overview is None:
            return self._limit
        if node in overview.readiness:
            # Wait for the node until the time limit if only its own checks can replace a missing sentinel verdict, or
            # can confirm that a floating address is unreachable.
            has_late_address = overview.majority and any(late.address for late in overview.majority.late)
            if has_late_address or not self.is_covered_by_sentinels(node):
                return self._limit
        elif overview.pacemaker and any(peer.name == node and peer.remote for peer in overview.pacemaker.nodes):
            return self._timeout * _LOGIN_SHARE
        return max(self._timeout * _QUICK_SHARE, self._overview_at + self._timeout * _STRAGGLER_SHARE)

    def _login_limit(self, *, is_named: bool) -> float:
        share = _LOGIN_SHARE if is_named and not self._misses_node else _SHORT_LOGIN_SHARE
        return self._answered_at + self._timeout * share

    def _start(self, remote: Remote, node: str, command: list[str]) -> Future[Result]:
        future: Future[Result] = Future()

        def run() -> None:
            try:
                future.set_result(remote.run(node, command, timeout=self.remaining()))
            except Exception as error:
                future.set_exception(error)

        # Use a daemon thread, because the thread of an executor would delay the exit until a hung node has answered.
        threading.Thread(target=run, daemon=True).start()
        return future


def _other_members(local: Remote, timeout: float) -> list[str]:
    """Return the other members of this machine's partition, or none if Pacemaker does not say within *timeout* s."""
    try:
        result = local.run(local.nodes[0], MEMBERS, timeout=timeout)
    except Unreachable:
        return []
    names = [] if result.rc else result.out.split()
    return sorted(set(filter(is_host_name, names)) - {*local.nodes, *names[:1]})[:_MAX_NODES]
