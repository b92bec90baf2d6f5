"""sriov-vfs on a copy of sysfs, for the cards that QEMU does not emulate. tests/lab/compute uses a real kernel."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.agents.compute import setting, sriov_vfs
from quorate.agents.compute.sriov_vfs import SriovVfs
from quorate.lib.ocf import declare
from quorate.lib.rc import ERR_GENERIC, ERR_INSTALLED, SUCCESS, Rc
from quorate.lib.system import sriov
from quorate.lib.system.host import RealHost
from tests.support.calling import RecordingLog, run_action

PF = "0000:03:00.0"
VF = "0000:03:10.0"


@pytest.fixture(autouse=True)
def devices(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A network card with one VF, whose interface is down."""
    for module in (sriov, sriov_vfs):
        monkeypatch.setattr(module, "BUS", str(tmp_path))
    for module in (declare, setting):
        monkeypatch.setattr(module, "RUN_DIR", str(tmp_path / "run"))
    root = tmp_path / "devices"
    (root / PF).mkdir(parents=True)
    (root / VF / "net/eth5").mkdir(parents=True)
    for path, text in ((f"{PF}/sriov_numvfs", "1"), (f"{PF}/sriov_totalvfs", "7"), (f"{VF}/net/eth5/flags", "0x1002")):
        (root / path).write_text(f"{text}\n")
    for path, target in ((f"{PF}/virtfn0", f"../{VF}"), (f"{PF}/driver", "../igb"), (f"{VF}/driver", "../igbvf")):
        (root / path).symlink_to(target)
    return root


def call(action: str, count: int = 1) -> tuple[Rc, str]:
    return run_action(SriovVfs, RealHost(), action, {"device": PF, "count": str(count)}, log=RecordingLog())


def enabled(devices: Path) -> int:
    return int((devices / PF / "sriov_numvfs").read_text())


def test_stop_removes_idle_vfs_only_after_a_start(devices: Path) -> None:
    assert call("stop")[0] == SUCCESS
    assert enabled(devices) == 1
    assert call("start")[0] == SUCCESS
    assert call("stop")[0] == SUCCESS
    assert enabled(devices) == 0


@pytest.mark.parametrize("use", ["up", "enslaved", "namespace", "no interface", "rdma", "vdpa"])
def test_vf_in_use_survives_a_change_and_a_stop(devices: Path, use: str) -> None:
    interface = devices / VF / "net/eth5"
    if use == "up":
        (interface / "flags").write_text("0x1003\n")
    elif use == "enslaved":
        (interface / "upper_macvtap0").touch()
    elif use == "rdma":
        (devices / VF / "infiniband").mkdir()
    elif use == "vdpa":
        (devices / VF / "any-name").mkdir()
        (devices / VF / "any-name/subsystem").symlink_to("../../bus/vdpa")
    else:
        (interface if use == "namespace" else interface.parent).rename(devices / "gone")
    rc, reason = call("start", 2)
    assert rc == ERR_GENERIC
    assert VF in reason
    assert call("stop")[0] == SUCCESS
    assert enabled(devices) == 1


def test_vf_that_an_instance_takes_after_the_check_is_not_unbound(
    devices: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    drivers = devices.parent / "drivers"
    link = devices / VF / "driver"
    for name in ("igbvf", "vfio-pci"):
        (drivers / name).mkdir(parents=True)
        (drivers / name / "unbind").touch()
    for path in (devices.parent / "drivers_probe", devices / VF / "driver_override"):
        path.touch()
    (devices / PF / "iommu_group").symlink_to("../7")
    check = sriov.PciDevice.use

    def check_and_lose(function: sriov.PciDevice) -> str:
        use = check(function)
        link.unlink()
        link.symlink_to(drivers / "vfio-pci")
        return use

    monkeypatch.setattr(sriov.PciDevice, "use", check_and_lose)
    run_action(SriovVfs, RealHost(), "start", {"device": PF, "count": "1", "vfio": "true"}, log=RecordingLog())
    assert [(drivers / name / "unbind").read_text() for name in ("igbvf", "vfio-pci")] == [VF, ""]


def test_mlx4_vfs_are_only_verified(devices: Path) -> None:
    (devices / PF / "driver").unlink()
    (devices / PF / "driver").symlink_to("../mlx4_core")
    rc, reason = call("start", 4)
    assert rc == ERR_INSTALLED
    assert "num_vfs=4" in reason
    assert [call(action)[0] for action in ("start", "monitor", "stop")] == [SUCCESS] * 3
    assert enabled(devices) == 1
