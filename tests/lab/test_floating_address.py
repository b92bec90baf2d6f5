"""Clients follow the floating address to the majority, although its holder is alive and cannot be fenced.

This uses the running lab, which must have lab/topologies/vip.yaml. Run with ``-s`` to see the times.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPException

import pytest

from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import forget_penalties
from quorate.lab.faults import helpers
from quorate.lab.faults.firewall import Drops, dropping
from quorate.lab.faults.partitions import all_pairs
from quorate.lab.healing import healed_by
from tests.support.lab.environment import NAME

pytestmark = pytest.mark.stage("address")


def cut_off(lab: Lab, node: str) -> AbstractContextManager[object]:
    return dropping(lab, Drops(frozenset(pair for pair in all_pairs(lab.nodes) if node in pair)))


@contextmanager
def frozen(lab: Lab, node: str) -> Iterator[None]:
    """The node's kernel keeps the address, answers ARP requests and accepts connections."""
    with healed_by(partial(helpers.unfreeze, lab, node)):
        helpers.freeze(lab, node)
        yield


def neighbour(*arguments: str) -> list[str]:
    """Run ``ip neighbour`` on this host, which is the client."""
    return subprocess.run(["ip", "neighbour", *arguments], capture_output=True, text=True, check=True).stdout.split()


def keystone_answers(address: str) -> bool:
    try:
        with closing(HTTPConnection(address, 5000, timeout=1)) as connection:
            connection.request("GET", "/v3")
            return connection.getresponse().status == 200
    except (OSError, HTTPException):
        return False


def expect(description: str, condition: Callable[[], bool], since: float, limit: float) -> None:
    while not condition():
        assert time.monotonic() - since < limit, f"not within {limit} s: {description}"
        time.sleep(0.2)
    print(f"{time.monotonic() - since:5.1f} s: {description}")


@pytest.mark.timeout(900)
@pytest.mark.parametrize("fault", [cut_off, frozen])
def test_clients_end_up_at_the_majority(fault: Callable[[Lab, str], AbstractContextManager[object]]) -> None:
    lab = open_lab(NAME, engine.connect())
    assert lab.topology.frontend.addresses, "run: quorate lab up --topology lab/topologies/vip.yaml"
    address = lab.client_address
    (public,) = (network for network in lab.layout.further_networks if network.contains(address))
    # After earlier faults, a ban would last longer than this test waits.
    forget_penalties(lab)
    lab.wait_healthy(180)
    mac_file = f"/sys/class/net/{public.interface}/address"
    macs = {node: lab.exec(node, ["cat", mac_file]).out.strip() for node in lab.nodes}

    def holders() -> list[str]:
        return [node for node in lab.nodes if lab.exec(node, ["ip", "-o", "address", "show", "to", address]).out]

    def served_by(nodes: list[str]) -> bool:
        return any(macs[node] in neighbour("show", address) for node in nodes) and keystone_answers(address)

    def served_by_the_only_holder() -> bool:
        nodes = holders()
        return len(nodes) == 1 and served_by(nodes)

    expect("Keystone answers before the fault", partial(keystone_answers, address), time.monotonic(), 30)
    (holder,) = holders()
    majority = [node for node in lab.nodes if node != holder]
    at_majority = partial(served_by, majority)
    print(f"{holder} has the address, and {lab.health().dc} is the DC")
    switch = lab.require_machines().switch_fence_device
    # The device's failed starts may have banned it from every node.
    clean_up = partial(lab.exec, majority[0], ["crm_resource", "--cleanup", "--resource", "power"], check=False)
    with healed_by(partial(switch, on=True), clean_up):
        switch(on=False)
        began = time.monotonic()
        with fault(lab, holder):
            expect("the majority serves the client", at_majority, began, 20)
            if fault is cut_off:
                expect(f"{holder} has dropped the address", lambda: holder not in holders(), began, 30)
            # The start's announcements have ended after this, so only a monitor can correct the entry.
            time.sleep(2)
            device = neighbour("show", address)[2]
            neighbour("replace", address, "dev", device, "lladdr", macs[holder], "nud", "reachable")
            expect("a client with the old ARP entry is back at the majority", at_majority, time.monotonic(), 10)
        returned = time.monotonic()
        # Pacemaker acts on the return only when the current fencing attempt has ended.
        expect(f"after the return of {holder}, one node has the address", served_by_the_only_holder, returned, 120)
    # The cluster looks healthy until the pending fencing succeeds, which it can now that the device works again.
    lab.exec(majority[0], ["crm_resource", "--wait", "--timeout", "600s"], timeout=620)
    lab.wait_healthy(400)
    expect("the healthy cluster serves the client", lambda: keystone_answers(address), time.monotonic(), 10)
    assert len(holders()) == 1
