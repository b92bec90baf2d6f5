"""The ``sriov-vfs`` agent."""

from __future__ import annotations

import errno
import os

from quorate.agents.compute import values
from quorate.agents.compute.setting import HostSetting
from quorate.lib.ocf.declare import Parameter
from quorate.lib.rc import ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system.sriov import BUS, VFIO_DRIVER, PciDevice

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

MLX4_DRIVER = "mlx4_core"
"""The driver of ConnectX-2 and -3. It creates the VFs when it loads, and cannot change their number afterwards."""


class InUseError(OcfError):
    """A change was refused because it would remove a virtual function (VF) that is in use."""


class SriovVfs(HostSetting):
    name = "sriov-vfs"
    shortdesc = "Keeps a number of SR-IOV virtual functions on a PCI device"
    longdesc = (
        "Creates virtual functions (VFs) on a PCI device, and optionally binds them to vfio-pci. A recurring monitor "
        "restores them, for example after the driver was reloaded. The kernel can change the number only by removing "
        "all VFs, so the agent refuses that while any of them is in use. A stop then leaves them all in place and "
        "succeeds."
    )
    parameters = (
        Parameter(
            "device",
            required=True,
            unique_group="device",
            shortdesc="PCI address",
            longdesc="The PCI address of the physical function, such as 0000:03:00.0.",
        ),
        Parameter("count", "integer", required=True, shortdesc="Number of VFs", minimum=1, maximum=65535),
        Parameter(
            "vfio",
            "boolean",
            "false",
            shortdesc="Bind the VFs to vfio-pci",
            longdesc="Whether to keep every VF bound to vfio-pci, which needs the IOMMU. If false, the agent does not "
            "change their drivers.",
        ),
    )
    syntax = {"device": values.pci_address}
    target = "device"

    def check_host(self) -> None:
        device = self._device
        count = self.params.number("count")
        problem = device.capability_problem(count) or (device.iommu_problem() if self.params.flag("vfio") else "")
        if not problem and device.linked("driver") == MLX4_DRIVER and device.count() != count:
            problem = f"{MLX4_DRIVER} has {device.count()} VFs: set its module option num_vfs={count} and reboot"
        if problem:
            raise OcfError(ERR_INSTALLED, problem)

    def drift(self) -> str:
        device = self._device
        count = self.params.number("count")
        if device.count() != count:
            return f"{device.address} has {device.count()} VFs instead of {count}"
        unbound = self._unbound()
        return f"VF {unbound[0].address} is not bound to {VFIO_DRIVER}" if unbound else ""

    def apply(self) -> None:
        self.check_host()
        device = self._device
        count = self.params.number("count")
        if self.params.flag("vfio") and not self.host.files.exists(f"{BUS}/drivers/{VFIO_DRIVER}"):
            result = self.command(["modprobe", VFIO_DRIVER], "kmod")
            if result.rc:
                raise OcfError(ERR_INSTALLED, f"Cannot load {VFIO_DRIVER}: {result.last_line()}")
        if device.count() != count:
            self._remove_idle(device)
            self._change(f"create {count} VFs on {device.address}", lambda: self._create(device, count))
        self._change(f"bind the VFs of {device.address} to {VFIO_DRIVER}", self._bind_idle)
        if drift := self.drift():
            raise OcfError(ERR_GENERIC, f"{drift}: see the kernel log")

    def remove(self, target: str) -> None:
        device = PciDevice(self.host.files, target)
        if device.linked("driver") in ("", MLX4_DRIVER):
            return
        try:
            self._remove_idle(device)
        except InUseError as error:
            self.log.warning(f"{self.context.action}: leaving all VFs in place: {error.reason}")

    @property
    def _device(self) -> PciDevice:
        return PciDevice(self.host.files, self.value("device"))

    def _unbound(self) -> list[PciDevice]:
        functions = self._device.virtual_functions() if self.params.flag("vfio") else []
        return [function for function in functions if "vfio" not in function.linked("driver")]

    def _create(self, device: PciDevice, count: int) -> None:
        autoprobe = device.read("sriov_drivers_autoprobe")
        # Turn off autoprobe for VFs that are meant for instances. Otherwise the host's driver initialises each VF
        # first, and a network manager may begin to use the VF.
        device.write("sriov_drivers_autoprobe", 0 if self.params.flag("vfio") else autoprobe)
        try:
            device.write("sriov_numvfs", count)
        finally:
            device.write("sriov_drivers_autoprobe", autoprobe)

    def _bind_idle(self) -> None:
        refused = ""
        for function in self._unbound():
            # Read the driver before checking that the VF is idle, and unbind only that driver. libvirt may give the VF
            # to an instance at any time.
            driver = function.linked("driver")
            if "vfio" in driver:
                continue
            if use := function.use():
                refused = f"VF {function.address} {use}, so it cannot be bound to {VFIO_DRIVER}"
            else:
                function.bind(VFIO_DRIVER, driver)
        if refused:
            raise InUseError(ERR_GENERIC, refused)

    def _remove_idle(self, device: PciDevice) -> None:
        """Remove all VFs of *device*, or raise InUseError. The kernel would ask QEMU to unplug one that is in use."""
        functions = device.virtual_functions()
        consequence = f"so the {len(functions)} VFs of {device.address} cannot be removed or changed in number"
        for function in functions:
            if use := function.use():
                raise InUseError(ERR_GENERIC, f"VF {function.address} {use}, {consequence}")
        # A VFIO group can be open only once. Keeping each group open prevents an instance from taking a VF that was
        # just found idle.
        held = []
        try:
            for group, function in {other.linked("iommu_group"): other for other in functions}.items():
                try:
                    held += [os.open(f"/dev/vfio/{group}", os.O_RDWR)] if group else []
                except OSError as error:
                    if error.errno not in (errno.ENOENT, errno.ENODEV):
                        raise InUseError(
                            ERR_GENERIC, f"VF {function.address} is open through VFIO, {consequence}"
                        ) from None
            if functions:
                self._change(f"remove the VFs of {device.address}", lambda: device.write("sriov_numvfs", 0))
        finally:
            for descriptor in held:
                os.close(descriptor)

    def _change(self, description: str, change: Callable[[], None]) -> None:
        try:
            self.host.call_with_timeout(change, self.deadline.at_most(self.context.timeout))
        except OSError as error:
            advice = "see the kernel log"
            if error.errno == errno.ENOMEM:
                advice = "enable SR-IOV and above-4G decoding in the BIOS, or boot with pci=realloc"
            raise OcfError(ERR_GENERIC, f"Cannot {description} ({error.strerror or error}): {advice}") from None
