"""Run an operator's procedure under the lab's clients and checkers."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

from quorate.lab.chaos import runner
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.base import Injected
from quorate.lab.logs import events
from quorate.lab.services import tls_context
from quorate.lab.workloads.base import LoadProfile
from tests.support.lab.outcomes import assert_valid, print_verdicts


@dataclass(frozen=True)
class Procedure:
    """An operator's procedure, in the role of a fault."""

    perform: Callable[[], None]
    name: str = "procedure"
    description: str = "follow an operator's procedure"
    needs_machines = False

    def unavailable_reason(self, lab: ClusterUnderTest) -> str:
        return ""

    @contextmanager
    def inject(self, lab: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        # The checkers judge the requests that follow the injection, so the procedure must come after it.
        yield Injected(lab.nodes, self.description)
        self.perform()


def under_load(
    lab: Lab,
    directory: Path,
    perform: Callable[[], None],
    workloads: tuple[str, ...],
    uninterrupted: tuple[str, ...] = (),
) -> None:
    """Call *perform* under client load. No write may be lost, no resource may fail, and no node may be fenced."""
    began = time.time()
    procedure = Procedure(perform)
    profiles = dict.fromkeys(workloads, LoadProfile(rate=4.0))
    scenario = Scenario(procedure.name, "", procedure, workloads, profiles=profiles, uninterrupted=uninterrupted)
    outcome = runner.run(scenario, lab, directory / "run")
    print_verdicts(outcome)
    assert not outcome.error, outcome.error
    assert not [event for event in events.cluster_events(lab, began) if event.kind in (events.FAILED, events.FENCED)]
    assert_valid(outcome)


@contextmanager
def keep_alive_clients(lab: Lab) -> Iterator[None]:
    """Ask Keystone through each floating address, and reconnect only after `Connection: close`. No request may fail."""
    done = threading.Event()

    def ask(address: str) -> None:
        if lab.ca_file:
            connection = HTTPSConnection(address, 5000, timeout=30, context=tls_context(lab.ca_file))
        else:
            connection = HTTPConnection(address, 5000, timeout=30)
        with closing(connection):
            while not done.wait(0.1):
                connection.request("GET", "/v3")
                response = connection.getresponse()
                response.read()
                assert response.status == 200

    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(ask, address) for _, address in lab.topology.frontend.addresses]
        try:
            yield
        finally:
            done.set()
    for client in clients:
        client.result()
