"""The lab's BMC and PDU, switched by Debian's fence agents through the real gateway. Only Docker is simulated."""

from __future__ import annotations

import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import yaml

from quorate.cib.topology.reader import parse_topology
from quorate.lab import paths
from quorate.lab.docker import fence_gateway
from quorate.lab.layout import layout_of
from quorate.lab.power_devices import PowerDevice, power_devices
from quorate.lib.errors import Problem
from tests.support.lab.fake_engine import FakeEngine
from tests.support.reference_clusters import REFERENCES

TOPOLOGY = (paths.LAB / "topologies/ipmi.yaml").read_text()
PROGRAMS = paths.IMAGE / "power/files/usr/lib/quorate-lab"
SECRET = "the lab's secret"
needs_agents = pytest.mark.skipif(
    not (shutil.which("ipmitool") and Path("/usr/sbin/fence_apc").exists())
    or not Path("/usr/lib/python3/dist-packages/pyghmi").exists(),
    reason="needs the packages fence-agents, ipmitool and python3-pyghmi",
)


def devices_of(text: str) -> tuple[PowerDevice, ...]:
    topology = parse_topology(text)
    return power_devices(topology, layout_of("alpha", topology))


def test_the_topology_has_the_fencing_of_the_recommended_example() -> None:
    example = (paths.PROJECT / "examples/vip-haproxy.yaml").read_text().replace("198.51.100.", "172.28.77.")
    sections = {key: yaml.safe_load(example)[key] for key in ("fencing", "levels")}
    assert yaml.safe_load(TOPOLOGY) == yaml.safe_load((paths.LAB / "topologies/vip.yaml").read_text()) | sections


def test_each_device_is_on_its_own_network_and_on_the_gateways() -> None:
    devices = devices_of(TOPOLOGY)
    assert [device.name for device in devices] == ["bmc-n1", "bmc-n2", "bmc-n3", "pdu-pdu"]
    assert devices[1].networks == {"alpha-net": "172.30.77.201", "alpha-net-eth2": "172.28.77.112"}
    assert devices[3].plugs == {"1": "n1", "2": "n2", "3": "n3"}
    assert devices_of(paths.DEFAULT_TOPOLOGY.read_text()) == ()


def test_the_devices_of_the_recommended_reference_cluster_are_simulated() -> None:
    (recommended,) = (reference for reference in REFERENCES if reference.name == "recommended")
    devices = devices_of(yaml.safe_dump(recommended.topology()))
    assert [device.address for device in devices] == [f"172.28.93.{host}" for host in (111, 112, 113, 120)]


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("172.28.77.120", "192.0.2.120", "not 192.0.2.120"),
        ("172.28.77.120", "172.28.77.1", "a free address"),
        ("password_script: /etc/quorate/ipmi-password", "cipher: 3", "needs the parameter password_script"),
        ("ssh: 1, ", "", "with ssh only"),
    ],
)
def test_a_device_that_cannot_be_simulated_is_refused(old: str, new: str, cause: str) -> None:
    with pytest.raises(Problem, match=cause):
        devices_of(TOPOLOGY.replace(old, new))


@dataclass
class Rack:
    """The node n1, which runs, behind a gateway. *agent* is the command line that reaches the gateway."""

    engine: FakeEngine
    agent: list[str]
    directory: Path

    def settings(self, device: PowerDevice) -> Path:
        """Write the files of *device* and of a node, and return the path of the device's settings."""
        (self.directory / "password").write_bytes(device.node_file(SECRET).content)
        (self.directory / "password").chmod(0o700)
        (self.directory / "device.json").write_bytes(device.settings(SECRET, self.agent))
        return self.directory / "device.json"

    def fence(self, agent: str, action: str, **options: object) -> int:
        """Call *agent* as Pacemaker does."""
        login = {"ip": "127.0.0.1", "username": "fence", "password_script": self.directory / "password"}
        stdin = "".join(f"{name}={value}\n" for name, value in ({"action": action} | login | options).items())
        environment = {"PATH": "/usr/sbin:/usr/bin:/bin", "PCMK_service": "pacemaker-fenced"}
        return subprocess.run([agent], input=stdin, text=True, env=environment, timeout=120, check=False).returncode


@pytest.fixture
def rack(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Rack]:
    monkeypatch.setattr(fence_gateway, "SWITCHING_DELAY", 0)
    monkeypatch.setattr(fence_gateway, "OUTLETS", tmp_path)
    engine = FakeEngine()
    (tmp_path / "secret").write_text(SECRET)
    with fence_gateway.Server(("127.0.0.1", 0), SECRET.encode(), fence_gateway.Switch("alpha", engine)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        # The agent reads either its arguments or its standard input.
        options = f"ip=127.0.0.1\nipport={server.server_address[1]}\nsecret_file={tmp_path}/secret"
        program = paths.IMAGE / "config/files/usr/sbin/fence_quorate_lab"
        yield Rack(engine, ["sh", "-c", '{ echo "$0"; cat; } | "$@"', options, sys.executable, str(program)], tmp_path)
        server.shutdown()


@pytest.fixture
def bmc(rack: Rack) -> Iterator[dict[str, object]]:
    """Run the BMC of n1, and yield the options for fence_ipmilan."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    settings = rack.settings(replace(devices_of(TOPOLOGY)[0], address="127.0.0.1", port=port))
    with subprocess.Popen(["/usr/bin/python3", "-B", PROGRAMS / "bmc.py", settings]) as process:
        try:
            while not subprocess.check_output(["ss", "-Hlun", f"sport = :{port}"]):
                assert process.poll() is None
            yield {"lanplus": 1, "ipport": port, "power_wait": 0}
        finally:
            process.kill()


@needs_agents
def test_fence_ipmilan_reboots_the_node(rack: Rack, bmc: dict[str, object]) -> None:
    assert rack.fence("fence_ipmilan", "reboot", **bmc, password_script="/bin/hostname") == 1
    assert rack.fence("fence_ipmilan", "monitor", **bmc) == 0
    assert rack.engine.requests == []
    assert rack.fence("fence_ipmilan", "reboot", **bmc) == 0
    assert rack.engine.requests == ["cut container:id-n1", "kill id-n1", "start id-n1"]


@needs_agents
def test_a_reboot_succeeds_while_a_fault_keeps_the_node_from_booting(rack: Rack, bmc: dict[str, object]) -> None:
    (rack.directory / "n1").write_text(f"{fence_gateway.HELD} {2**40}")
    assert rack.fence("fence_ipmilan", "reboot", **bmc) == 0
    assert rack.engine.containers["id-n1"]["state"] == "exited"


@needs_agents
def test_fence_apc_reboots_the_node(rack: Rack) -> None:
    settings = rack.settings(devices_of(TOPOLOGY)[3])
    ssh = rack.directory / "ssh"
    ssh.write_text(f"#!/bin/sh\nprintf Password:\nread -r _\nexec {sys.executable} -B {PROGRAMS}/pdu.py {settings}\n")
    ssh.chmod(0o700)
    assert rack.fence("fence_apc", "status", ssh=1, ssh_path=ssh, plug=2) == 2
    assert rack.fence("fence_apc", "reboot", ssh=1, ssh_path=ssh, plug=1) == 0
    assert rack.engine.requests == ["cut container:id-n1", "kill id-n1", "start id-n1"]
