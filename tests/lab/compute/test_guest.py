"""The installed agents on Debian's kernel, in a QEMU guest."""

from __future__ import annotations

import json
import platform
import shlex
from functools import partial

import pytest

from quorate.admin.workstation.nodeconfig import compute
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.compute.setting import TIMER_SCRIPT
from quorate.cib.topology.reader import parse_topology
from quorate.lib.rc import ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from tests.support.lab.guest import NVME, PHYSICAL_FUNCTION, TOTAL_VFS, Guest, boot
from tests.support.lab.hypervisor import ADDRESS_ECHO, add_linux_bridge, request_metadata
from tests.support.lab.sandbox import Sandbox

pytestmark = [
    pytest.mark.stage("compute"),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="the guest runs the host's x86 programs"),
]

AGENT = "sriov-vfs"
DEVICE = f"/sys/bus/pci/devices/{PHYSICAL_FUNCTION}"
# Open a VF as QEMU does, and keep it open in a child. See Documentation/driver-api/vfio.rst.
OPEN_VF = f"""
import fcntl, os, signal, struct, sys
VFIO_SET_IOMMU, VFIO_GROUP_SET_CONTAINER, VFIO_GROUP_GET_DEVICE_FD, TYPE1 = 0x3B66, 0x3B68, 0x3B6A, 1
path = os.path.realpath("{DEVICE}/virtfn1")
group = os.open("/dev/vfio/" + os.path.basename(os.readlink(path + "/iommu_group")), os.O_RDWR)
if sys.argv[1] == "device":
    container = os.open("/dev/vfio/vfio", os.O_RDWR)
    fcntl.ioctl(group, VFIO_GROUP_SET_CONTAINER, struct.pack("i", container))
    fcntl.ioctl(container, VFIO_SET_IOMMU, TYPE1)
    fcntl.ioctl(group, VFIO_GROUP_GET_DEVICE_FD, bytearray(os.path.basename(path).encode() + b"\\0"))
print(os.fork() or signal.pause())
"""


def load_driver(guest: Guest) -> None:
    guest.sh("modprobe nvme; until [ -e /sys/block/nvme0n1 ] || grep -q live /sys/class/nvme/*/state; do sleep 1; done")


def drivers(guest: Guest) -> list[str]:
    """Return the driver of each VF, or "-"."""
    return guest.sh(f"""shopt -s nullglob
        for vf in {DEVICE}/virtfn*; do basename -- $(readlink $vf/driver || echo -); done""").split()


def doctor(guest: Guest, *devices: str) -> list[str]:
    """Return the fixes that the doctor proposes for a host whose timer manages *devices*."""
    vfs = {f"card{index}": {"device": device, "count": 2, "vfio": True} for index, device in enumerate(devices)}
    cluster = {"nodes": [{"name": "n1", "address": "10.0.0.1"}], "fencing": "none", "services": {}}
    topology = parse_topology(json.dumps(cluster | {"compute": {"hosts": ["guest"], "sriov-vfs": vfs}}))
    (script,) = (each.content.decode() for each in compute.files(Site(topology))["guest"] if each.path == TIMER_SCRIPT)
    guest.sh(f"mount -t tmpfs none /usr/local/sbin; printf %s {shlex.quote(script)} > {TIMER_SCRIPT}")
    report = json.loads(guest.run("quorate-doctor", "--check", "sriov", "--json").output)
    return [finding["fix"] for finding in report["findings"]]


@pytest.mark.timeout(1800)
def test_vfs_are_created_bound_and_never_taken_from_their_user(hypervisor: Sandbox) -> None:
    with boot(hypervisor) as guest:
        load_driver(guest)
        agent = partial(guest.agent, AGENT, device=PHYSICAL_FUNCTION, count=3, vfio=True)
        assert agent("start") == agent("monitor") == (SUCCESS, "")
        assert drivers(guest) == ["vfio-pci"] * 3
        # A recreated VF has a new inode in sysfs.
        identity = partial(guest.sh, f"stat -L -c %i {DEVICE}/virtfn*")
        created = identity()

        for changed, rc, named in (
            ({"count": TOTAL_VFS + 1}, ERR_INSTALLED, f"supports {TOTAL_VFS} VFs"),
            ({"count": 0}, ERR_CONFIGURED, "count"),
            ({"device": "../01:00.0"}, ERR_CONFIGURED, "not a PCI address"),
            ({"device": "07:00.0"}, ERR_INSTALLED, "No PCI device"),
            ({"device": "00:00.0"}, ERR_INSTALLED, "enable SR-IOV in the BIOS"),
            ({"device": "01:00.1"}, ERR_INSTALLED, "is a virtual function"),
        ):
            outcome = agent("start", **changed)
            assert outcome.rc == rc, outcome.output
            assert named in outcome.output, outcome.output

        for opened in ("device", "group"):
            outcome = guest.run("python3", "-ISc", OPEN_VF, opened)
            assert outcome.rc == 0, outcome.output
            refusal = agent("start", count=2)
            assert refusal.rc == ERR_GENERIC, refusal.output
            assert "0000:01:00.2 is open" in refusal.output, refusal.output
            assert agent("stop") == (SUCCESS, "")
            assert agent("monitor").rc == NOT_RUNNING
            assert agent("start") == (SUCCESS, "")
            pid = outcome.output.strip()
            guest.sh(f"kill {pid}; while [ -e /proc/{pid}/fd/3 ]; do sleep 1; done")
        assert identity() == created

        guest.sh(f"echo 0000:01:00.1 > {DEVICE}/virtfn0/driver/unbind")
        assert agent("monitor").rc == ERR_GENERIC
        assert agent("start").rc == SUCCESS
        assert drivers(guest) == ["vfio-pci"] * 3
        assert identity() == created

        assert agent("start", count=2) == (SUCCESS, "")
        assert drivers(guest) == ["vfio-pci"] * 2
        assert agent("stop") == (SUCCESS, "")
        assert drivers(guest) == []


def test_ocf_tester_and_the_doctor_find_nothing(hypervisor: Sandbox) -> None:
    with boot(hypervisor) as guest:
        load_driver(guest)
        guest.assert_ocf_tester_passes(AGENT, device=PHYSICAL_FUNCTION, count="1", vfio="true")
        assert doctor(guest, PHYSICAL_FUNCTION) == []


@pytest.mark.parametrize(
    ("machine", "cause"), [({"options": "intel_iommu=off"}, "intel_iommu=on"), ({"devices": NVME}, "enable VT-d")]
)
def test_start_names_the_cause_without_an_iommu(hypervisor: Sandbox, machine: dict[str, str], cause: str) -> None:
    with boot(hypervisor, **machine) as guest:
        load_driver(guest)
        outcome = guest.agent(AGENT, "start", device=PHYSICAL_FUNCTION, count=2, vfio=True)
        assert outcome.rc == ERR_INSTALLED, outcome.output
        assert cause in outcome.output, outcome.output
        assert drivers(guest) == []

        fixes = doctor(guest, PHYSICAL_FUNCTION, "00:00.0")
        assert [cause in fix for fix in fixes] == [True, False, True]
        assert "enable SR-IOV in the BIOS" in fixes[1]


def test_metadata_rules_match_by_bridge_if_the_kernel_can(hypervisor: Sandbox) -> None:
    """The kernel under the other tests may lack CONFIG_NFT_BRIDGE_META."""
    with boot(hypervisor) as guest:
        guest.sh("modprobe -a bridge veth nft_meta_bridge nft_redir nft_chain_nat" + ADDRESS_ECHO)
        add_linux_bridge(guest, 1)
        add_linux_bridge(guest, 2)
        guest.sh("ip link set p-vm1 nomaster; ip link set br1 address 52:54:00:00:01:01")
        assert guest.agent("metadata-redirect", "start", bridges="br1") == (SUCCESS, "")
        guest.sh("ip link set p-vm1 master br1")
        assert [request_metadata(guest, each).strip() for each in (1, 2)] == ["10.0.1.10", ""]
        assert guest.agent("metadata-redirect", "monitor", bridges="br1") == (SUCCESS, "")
