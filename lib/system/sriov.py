"""SR-IOV devices in sysfs. See Documentation/ABI/testing/sysfs-bus-pci in the Linux sources."""

from __future__ import annotations

import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Files

BUS = "/sys/bus/pci"
VFIO_DRIVER = "vfio-pci"
_IFF_UP = 1


class PciDevice:
    """The physical or virtual function at the canonical *address*, which need not exist."""

    __slots__ = ("_files", "address", "path")

    def __init__(self, files: Files, address: str) -> None:
        self._files = files
        self.address = address
        self.path = f"{BUS}/devices/{address}"

    def read(self, attribute: str) -> str:
        """Return an attribute, or "" if the device does not have it."""
        try:
            return self._files.read(f"{self.path}/{attribute}").decode().strip()
        except FileNotFoundError:
            return ""

    def linked(self, attribute: str) -> str:
        """Return the name that a link such as ``driver`` or ``iommu_group`` points to, or ""."""
        return self._files.link(f"{self.path}/{attribute}").rpartition("/")[2]

    def write(self, attribute: str, value: object) -> None:
        """Write an attribute. Raises OSError with the kernel's error and the path."""
        _write(f"{self.path}/{attribute}", str(value))

    def count(self) -> int:
        """Return the number of enabled VFs."""
        return int(self.read("sriov_numvfs") or 0)

    def virtual_functions(self) -> list[PciDevice]:
        """Return the enabled VFs. Their addresses need not be consecutive."""
        addresses = (self.linked(f"virtfn{index}") for index in range(self.count()))
        return [PciDevice(self._files, address) for address in addresses if address]

    def bind(self, driver: str, previous: str) -> None:
        """Move the device from the driver *previous*, or "", to *driver*, which may reject the device without an error.

        Raises:
            OSError: ENODEV if *previous* no longer has the device, which is then not taken from its new driver.
        """
        self.write("driver_override", driver)
        if previous:
            _write(f"{BUS}/drivers/{previous}/unbind", self.address)
        _write(f"{BUS}/drivers_probe", self.address)

    def use(self) -> str:
        """Return how this VF is in use, or "" if it is known to be idle."""
        driver = self.linked("driver")
        if not driver:
            return ""
        # Variants of the VFIO driver, such as mlx5_vfio_pci, count too. Such a driver enables the device while a
        # process has it open.
        if "vfio" in driver:
            return "" if self.read("enable") == "0" else "is open through VFIO"
        if not self._files.exists(f"{self.path}/net"):
            return f"is bound to {driver}"
        # RDMA and vDPA work while the interface is down, and sysfs does not show whether they have users.
        for child in self._files.listdir(self.path):
            if child == "infiniband" or self.linked(f"{child}/subsystem") == "vdpa":
                return f"has an RDMA or vDPA device (unbind it from {driver} if it is idle)"
        interfaces = self._files.listdir(f"{self.path}/net")
        if not interfaces:
            return "is in another network namespace"
        for name in interfaces:
            entries = self._files.listdir(f"{self.path}/net/{name}")
            if int(self.read(f"net/{name}/flags"), 16) & _IFF_UP or any(
                entry.startswith("upper_") for entry in entries
            ):
                return f"is the active interface {name}"
        return ""

    def capability_problem(self, count: int) -> str:
        """Return why this device cannot have *count* VFs, and the setting that changes it, or ""."""
        if not self._files.exists(self.path):
            return f"No PCI device has the address {self.address}: see 'lspci -D'"
        if parent := self.linked("physfn"):
            return f"{self.address} is a virtual function: give the address of its physical function, {parent}"
        total = int(self.read("sriov_totalvfs") or 0)
        if not total:
            return f"{self.address} has no SR-IOV capability: enable SR-IOV in the BIOS and in the card's firmware"
        if count > total:
            return f"{self.address} supports {total} VFs, not {count}: lower the count, or raise the firmware's limit"
        if not self.linked("driver"):
            return f"{self.address} has no driver: load the kernel module of the physical function"
        return ""

    def iommu_problem(self) -> str:
        """Return why this device cannot be passed to an instance, and the setting that changes it, or "".

        The kernel command line proves nothing, because distributions differ in their default.
        """
        if self.linked("iommu_group"):
            return ""
        if self._files.exists("/sys/firmware/acpi/tables/DMAR"):
            return "The IOMMU is off in the kernel: boot with intel_iommu=on"
        if self._files.exists("/sys/firmware/acpi/tables/IVRS"):
            return "The IOMMU is off in the kernel: boot without amd_iommu=off and iommu=off"
        return "The firmware reports no IOMMU: enable VT-d (Intel), AMD-Vi or the SMMU (Arm) in the BIOS"


def _write(path: str, text: str) -> None:
    # Files.write() renames a new file into place, which sysfs does not allow.
    fd = os.open(path, os.O_WRONLY)
    try:
        os.write(fd, text.encode())
    except OSError as error:
        error.filename = path
        raise
    finally:
        os.close(fd)
