"""A node for the doctor's checks, on a fake host with systemd."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from quorate.admin.node.doctor.model import Check, Finding, Report, inspect
from quorate.admin.node.doctor.node import Node, Request
from quorate.admin.node.doctor.resources import Resource
from quorate.agents import registry
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeHost

ADDRESSES = {"n1": "192.0.2.1", "n2": "192.0.2.2", "n3": "192.0.2.3"}
PEERS = " ".join(f"{name}={address}" for name, address in ADDRESSES.items())
GALERA = Resource("db", "ocf:quorate:galera", {"peers": PEERS})
RABBITMQ = Resource("mq", "ocf:quorate:rabbitmq", {"peers": PEERS})


class FakeNode(Node):
    """The node *name* of a cluster of *members*. With any other name, it is a remote node.

    Attributes:
        properties: What systemd knows about each unit. By default, a unit is loaded and disabled.
    """

    host: FakeHost

    def __init__(self, *resources: Resource, name: str = "n1", members: Sequence[str] = tuple(ADDRESSES)) -> None:
        host = FakeHost(name)
        host.files.directories.add("/run/systemd/system")
        host.commands["systemctl"] = self._systemctl
        self.properties: dict[str, dict[str, str]] = {}
        addresses = {each: [ADDRESSES[each]] for each in members}
        super().__init__(host, Request(name, list(resources), addresses, salt="salt"), registry.BY_NAME)

    def install(self, *programs: str) -> None:
        """Create executable files. A name without a directory is put in ``/usr/bin``."""
        for program in programs:
            self.host.files.put(program if "/" in program else f"/usr/bin/{program}", mode=0o755)

    def which(self, *programs: str) -> str:
        return next(filter(self.host.files.executable, (f"/usr/bin/{each}" for each in programs)), "")

    def _systemctl(self, argv: Sequence[str]) -> Result:
        unit = {"LoadState": "loaded", "UnitFileState": "disabled"} | self.properties.get(argv[-1], {})
        if "is-enabled" in argv:
            return Result(int(unit["UnitFileState"] != "enabled"), f"{unit['UnitFileState']}\n", "")
        wanted = argv[-2].removeprefix("--property=").split(",")
        return Result(0, "".join(f"{name}={unit.get(name, '')}\n" for name in wanted), "")


def examine(check: Check, *nodes: Node) -> list[Finding]:
    """Run *check* on each node and compare the nodes, as the command does."""
    return Report({node.name: inspect(node, [check]) for node in nodes}, [check]).findings


def summary(findings: Iterable[Finding]) -> list[tuple[str, str]]:
    """Return the subject and severity of each finding."""
    return [(each.subject, each.severity) for each in findings]


def node_with(*resources: Resource) -> Node:
    host = FakeHost()
    host.files.directories.add("/run/systemd/system")
    return Node(host, Request("n1", list(resources)), registry.BY_NAME)
