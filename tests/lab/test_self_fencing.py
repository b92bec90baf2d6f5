"""``template: sbd``, ``template: watchdog`` and the power key, on machines in QEMU. ``-s`` shows the times.

Emulation is slow, so the tests share the machines. The first needs them unprepared, and the last shuts one down.
"""

from __future__ import annotations

import platform
import shlex
import time
from collections.abc import Iterator

import pytest
import yaml

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.nodes.fence_packages import fence_packages
from quorate.admin.workstation.nodeconfig import power_key
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.reader import parse_topology
from quorate.lab.drill.undo import IGNORE_POWER_BUTTON
from quorate.lib.cluster.parallel import call_each
from tests.support.lab.release import RELEASE
from tests.support.lab.virtual_machines import ADDRESSES, BOOT_TIMEOUT, SHARED_DISK, VirtualMachines, boot, ensure_image
from tests.support.waiting import until

pytestmark = [
    pytest.mark.stage("host"),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="the image is built with the guests' x86 programs"),
    pytest.mark.timeout(3600),
]

WATCHDOG_TIMEOUT = 30
"""In seconds. An emulated machine on a busy host would miss the default of 5 s."""
WAIT = 2 * WATCHDOG_TIMEOUT
"""Seconds until a node counts as fenced. This is the least that deploy accepts."""
PATIENT = {"start": {"timeout": "300s"}, "monitor": {"interval": "1h", "timeout": "300s"}}
DEVICES = {
    "watchdog": {"name": "watchdog", "template": "watchdog", "timeout": f"{WAIT}s"},
    "sbd": {"name": "disk", "template": "sbd", "parameters": {"devices": SHARED_DISK}, "operations": PATIENT},
}
PACKAGE_DEPENDENCIES = ("bind9-dnsutils", "iptables", "nftables")
FILES = "find /etc /usr/lib/ocf /var/lib /var/backups /root -xdev -printf '%p %C@\\n' | sort"
HANG = "sysctl kernel.panic=0; echo c >/proc/sysrq-trigger"


def topology(template: str) -> str:
    return yaml.safe_dump(
        {
            "cluster": {"options": {"stonith-timeout": f"{3 * WAIT}s", "load-threshold": "9000%"}},
            "nodes": [{"name": name, "address": address} for name, address in ADDRESSES.items()],
            "fencing": [DEVICES[template]],
            "services": {},
            # Under emulation, an agent in Python can miss its deadlines.
            "resources": {"service": {"agent": "ocf:pacemaker:Dummy", "clone": {}, "operations": PATIENT}},
            "config": {"corosync": {"token": 10000}},
        }
    )


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[VirtualMachines]:
    packages = projects.packages(Site(parse_topology(topology("sbd"))), "n1")
    image = ensure_image([*packages, *PACKAGE_DEPENDENCIES, *fence_packages(["fence_sbd"], f"debian {RELEASE}")])
    directory = tmp_path_factory.mktemp("guests")
    for template in DEVICES:
        (directory / f"{template}.yaml").write_text(topology(template))
    with boot(image, directory) as booted:
        # With these scripts, each `systemctl enable` would reload systemd several times.
        everywhere(booted, "rm /etc/init.d/*")
        yield booted


def everywhere(machines: VirtualMachines, script: str) -> dict[str, str]:
    return call_each(lambda node: machines.sh(node, script), ADDRESSES)


def install_sbd(machines: VirtualMachines) -> None:
    """The package enables its unit."""
    everywhere(machines, "command -v sbd || dpkg --install /var/cache/apt/archives/*.deb")


def setting(name: str, value: object) -> str:
    return f"sed -i '/^{name}=/d' /etc/default/sbd; echo {name}={value} >>/etc/default/sbd"


def assert_refused(machines: VirtualMachines, template: str, cause: str) -> None:
    before = everywhere(machines, FILES)
    result = machines.quorate("deploy", f"{template}.yaml", "--yes")
    assert result.returncode == 2, result.stdout
    assert cause in " ".join(result.stdout.split())
    assert everywhere(machines, FILES) == before


def test_unprepared_machines_are_refused_before_any_change(machines: VirtualMachines) -> None:
    assert_refused(machines, "watchdog", "sbd is not installed on n")
    install_sbd(machines)
    assert_refused(machines, "sbd", "does not watch exactly these disks")


def deploy(machines: VirtualMachines, template: str) -> None:
    """Prepare the machines as docs/guides/fencing.md says, and deploy. An earlier cluster loses its CIB."""
    install_sbd(machines)
    everywhere(machines, "systemctl stop pacemaker")
    everywhere(machines, "systemctl stop corosync; rm -f /var/lib/pacemaker/cib/*")
    everywhere(machines, setting("SBD_WATCHDOG_TIMEOUT", WATCHDOG_TIMEOUT))
    everywhere(machines, setting("SBD_DEVICE", SHARED_DISK if template == "sbd" else ""))
    if template == "sbd":
        machines.sh("n1", f"sbd -d {SHARED_DISK} -1 {WATCHDOG_TIMEOUT} -4 {WAIT} create")
    result = machines.quorate("deploy", f"{template}.yaml", "--yes")
    assert result.returncode == 0, result.stdout
    # This run examines the running sbd.
    result = machines.quorate("deploy", f"{template}.yaml", "--dry-run")
    assert "The cluster matches the topology." in result.stdout


def assert_fenced_after_its_reset(machines: VirtualMachines, node: str, since: float) -> None:
    """Wait for Pacemaker's confirmation. The guests have the host's time, within a second."""
    query = f"journalctl --quiet --since @{since:.0f} --output short-unix --grep 'Peer {node} was terminated' || true"

    def confirmation() -> str:
        time.sleep(10)
        return machines.sh("n1", query)

    until(confirmation, BOOT_TIMEOUT, f"{node} is fenced")
    confirmed = float(confirmation().split()[0])
    reset = min(each for each in machines.monitors[node].times_of("RESET") if each > since)
    print(f"{node} was reset after {reset - since:.0f} s, and counted as fenced after {confirmed - since:.0f} s")
    assert reset < confirmed


def await_return(machines: VirtualMachines) -> None:
    def serves_everywhere() -> bool:
        time.sleep(10)
        return machines.sh("n1", "crm_resource --locate --resource service-clone").count("is running on") == 3

    until(serves_everywhere, BOOT_TIMEOUT, "the service runs on all nodes")


@pytest.mark.parametrize("template", DEVICES)
def test_a_node_is_reset_before_it_counts_as_fenced_and_then_returns(machines: VirtualMachines, template: str) -> None:
    deploy(machines, template)

    # Only sbd can end a node that has lost its network.
    since = time.time()
    with machines.unplugged("n2"):
        assert_fenced_after_its_reset(machines, "n2", since)
    await_return(machines)

    if template == "watchdog":
        # Only the watchdog can end a node whose kernel has stopped.
        since = time.time()
        machines.sh("n3", shlex.join(["systemd-run", "--quiet", "sh", "-c", f"sleep 3; {HANG}"]))
        assert_fenced_after_its_reset(machines, "n3", since)
        assert any(each > since for each in machines.monitors["n3"].times_of("WATCHDOG"))
        await_return(machines)

    assert not machines.monitors["n1"].times_of("RESET")
    assert_ignores_power_button(machines, "n1")


def assert_ignores_power_button(machines: VirtualMachines, node: str) -> None:
    seen = "journalctl --boot --unit systemd-logind --grep 'Power key pressed' --quiet | wc -l"
    before = machines.sh(node, seen)
    machines.monitors[node].execute("system_powerdown")
    until(lambda: machines.sh(node, seen) != before, 120, "logind sees the power key")
    # logind answers only after it has handled the key.
    manager = "org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager"
    assert machines.sh(node, f"busctl get-property {manager} PreparingForShutdown") == "b false"
    assert machines.has_booted(node)


def test_without_our_file_the_power_key_shuts_a_node_down_unless_the_drill_inhibits_it(
    machines: VirtualMachines,
) -> None:
    everywhere(machines, f"rm -f {power_key.PATH}; systemctl restart systemd-logind")
    machines.sh("n1", shlex.join(IGNORE_POWER_BUTTON))
    until(lambda: "handle-power-key" in machines.sh("n1", "systemd-inhibit --list"))
    assert_ignores_power_button(machines, "n1")

    machines.monitors["n2"].execute("system_powerdown")
    until(lambda: machines.monitors["n2"].times_of("SHUTDOWN"), BOOT_TIMEOUT, "the shutdown of n2")
    assert machines.has_booted("n1")
