"""A real :class:`ClusterUnderTest` on a fake Remote and a fake Power, for tests that need no Docker."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path

from lxml import etree

from quorate.cib.topology.model import Node, Topology
from quorate.lab import paths
from quorate.lab.cluster import secrets
from quorate.lab.cluster.power import OFF, RUNNING, BootState, Machines
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.layout import read_topology
from quorate.lib.system.host import Result
from tests.support.remote import Call, FakeRemote

PLACEHOLDERS = secrets.Secrets({**secrets.generate().files, "nova-service-password": b"0" * 40})


class FakePower:
    """Switches the nodes of *remote*, which are unreachable while off. ``calls`` has entries such as ``off n1``."""

    def __init__(self, remote: FakeRemote) -> None:
        self.calls: list[str] = []
        self._remote = remote
        self._states = dict.fromkeys(remote.nodes, BootState(RUNNING, "first"))

    def state(self, node: str) -> BootState:
        return self._states[node]

    def off(self, node: str) -> None:
        self.calls.append(f"off {node}")
        self._states[node] = self._states[node]._replace(status=OFF)
        self._remote.unreachable.add(node)

    def on(self, node: str) -> None:
        self.calls.append(f"on {node}")
        if self._states[node].status == OFF:
            self._states[node] = BootState(RUNNING, str(len(self.calls)))
        self._remote.unreachable.discard(node)


def run_here(call: Call) -> Result:
    """An answer for a FakeRemote that really runs the command, on this machine."""
    done = subprocess.run(call.argv, input=call.stdin or b"", capture_output=True, check=False)
    return Result(done.returncode, done.stdout.decode(), done.stderr.decode())


def cib_xml(clones: Iterable[str]) -> str:
    """Return a CIB that has empty clones with the ids *clones*."""
    resources = "".join(f'<clone id="{clone}"/>' for clone in clones)
    return f"<cib><configuration><resources>{resources}</resources></configuration><status/></cib>"


def crm_mon_xml(nodes: Sequence[str], started: Iterable[tuple[str, str]] = (), *, quorate: bool = True) -> str:
    """Return the status of a cluster whose *nodes* are online and run the (clone id, node) pairs *started*."""
    root = etree.fromstring("<pacemaker-result><summary/><nodes/><resources/></pacemaker-result>")
    summary, members, resources = root
    etree.SubElement(summary, "current_dc", present="true", name=nodes[0], with_quorum=str(quorate).lower())
    for node in nodes:
        etree.SubElement(members, "node", name=node, online="true")
    for clone, node in started:
        parent = etree.SubElement(resources, "clone", id=clone)
        resource = etree.SubElement(parent, "resource", id=clone.removesuffix("-clone"), role="Started")
        etree.SubElement(resource, "node", name=node)
    return etree.tostring(root, encoding="unicode")


def answer_healthy(remote: FakeRemote, *clones: str) -> FakeRemote:
    """Make *remote* answer as an idle Pacemaker cluster that runs *clones* on every node, and return it."""
    started = [(clone, node) for clone in clones for node in remote.nodes]
    remote.on("true").on("crm_resource").on("quorate-recover --cleanup").on("cibadmin").on(
        "cibadmin --query", cib_xml(clones)
    )
    return remote.on("crm_mon", crm_mon_xml(remote.nodes, started))


@cache
def _topology() -> Topology:
    return read_topology(paths.DEFAULT_TOPOLOGY)


def fake_cluster(
    remote: FakeRemote | None = None,
    *,
    address: str = "",
    folder: Path = Path("/nonexistent"),
    machines: Machines | None = None,
    topology: Topology | None = None,
) -> ClusterUnderTest:
    """Return the cluster ``fake`` with the lab's default topology, on the nodes of *remote* and a :class:`FakePower`.

    With *address*, all nodes have that address. A test that takes a lock must give a *folder*.
    A *topology* replaces the default one, and is used with its own nodes.
    """
    remote = remote or answer_healthy(FakeRemote())
    nodes = tuple(Node(name, address or f"172.30.77.{host}") for host, name in enumerate(remote.nodes, 11))
    return ClusterUnderTest(
        topology or replace(_topology(), nodes=nodes),
        remote,
        "fake",
        power=FakePower(remote),
        load_secrets=lambda: PLACEHOLDERS,
        folder=folder,
        machines=machines,
    )
